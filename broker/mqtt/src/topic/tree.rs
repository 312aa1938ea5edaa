//! The tree of topic filters, which are looked up by a topic name.

use std::cmp::Ordering;
use std::fmt;

use super::incremental_match::Name;
use super::node::{Branch, Node, byte_at, rest};
use super::{TopicError, validate_filter};

/// A map from topic filters to values that finds every filter that matches a topic name, at a cost
/// that depends on the matching branches and not on the number of filters.
///
/// It is a radix tree over the bytes of the filters. So filters are sorted, and the unique suffix of a filter costs
/// only one slot in its branch. `K` is the stored text of a filter, such as `Arc<str>`.
///
/// Clients choose the filters, and a branch can be as deep as a filter has bytes: nothing here recurses.
pub struct FilterTree<K, V> {
    root: Branch<K, V>,
    len: usize,
}

impl<K, V> Default for FilterTree<K, V> {
    fn default() -> Self {
        Self {
            root: Branch::default(),
            len: 0,
        }
    }
}

impl<K: AsRef<str>, V> FilterTree<K, V> {
    /// An empty tree.
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of topic filters with a value.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether nothing is stored.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The entry for exactly this topic filter.
    pub fn get(&self, filter: &str) -> Option<(&K, &V)> {
        let (mut branch, mut at) = (&self.root, 0);
        loop {
            match branch.child(byte_at(filter.as_bytes(), at))? {
                Node::Leaf(key, value) => {
                    return (key.as_ref() == filter).then_some((key, value));
                }
                // A leaf holds the full text, so the shared prefixes are compared there.
                Node::Branch(next) => branch = next,
            }
            at += 1 + branch.common.len();
        }
    }

    /// The mutable value for exactly this topic filter.
    pub fn get_mut(&mut self, filter: &str) -> Option<&mut V> {
        let (mut branch, mut at) = (&mut self.root, 0);
        loop {
            match branch.child_mut(byte_at(filter.as_bytes(), at))? {
                Node::Leaf(key, value) => return ((*key).as_ref() == filter).then_some(value),
                Node::Branch(next) => branch = next,
            }
            at += 1 + branch.common.len();
        }
    }

    /// The entry for this topic filter; `make` creates it if it is missing.
    ///
    /// # Errors
    /// The rule that an invalid topic filter breaks; nothing is stored then.
    pub fn get_or_insert_with(
        &mut self,
        filter: &str,
        make: impl Fn() -> (K, V),
    ) -> Result<(&K, &mut V), TopicError> {
        validate_filter(filter)?;
        let text = filter.as_bytes();
        let (mut branch, mut at) = (&mut self.root, 0);
        loop {
            let byte = byte_at(text, at);
            let place = branch.place(byte).unwrap_or_else(|| {
                self.len += 1;
                let (key, value) = make();
                branch.insert(byte, Node::Leaf(key, value))
            });
            let child = &mut branch.children[place];
            child.split_unless_like(text, at + 1);
            match child {
                Node::Leaf(key, value) => return Ok((&*key, value)),
                Node::Branch(next) => branch = next,
            }
            at += 1 + branch.common.len();
        }
    }

    /// Removes exactly this topic filter, and the branch that only it needed.
    pub fn remove(&mut self, filter: &str) -> Option<(K, V)> {
        self.get(filter)?;
        let text = filter.as_bytes();
        let (mut branch, mut at) = (&mut self.root, 0);
        let removed = loop {
            let byte = byte_at(text, at);
            let Some(Node::Branch(next)) = branch.child(byte) else {
                break branch.remove(byte);
            };
            at += 1 + next.common.len();
            let byte_below = byte_at(text, at);
            let is_leaf = matches!(next.child(byte_below), Some(Node::Leaf(..)));
            let one_is_left = is_leaf && next.children.len() == 2;
            if one_is_left {
                let child = branch.child_mut(byte)?;
                let Node::Branch(next) = child else {
                    return None;
                };
                let removed = next.remove(byte_below);
                if let Some(last) = next.take_last() {
                    *child = last;
                }
                break removed;
            }
            let Some(Node::Branch(next)) = branch.child_mut(byte) else {
                return None;
            };
            branch = next;
        };
        match removed {
            Some(Node::Leaf(key, value)) => {
                self.len -= 1;
                Some((key, value))
            }
            _ => None,
        }
    }

    /// Visits every filter that matches the topic name (as [`super::matches`] says), in no particular
    /// order.
    pub fn for_each_match<'a>(&'a self, name: &str, mut visit: impl FnMut(&'a K, &'a V)) {
        let name = Name::new(name);
        // Most branches have one matching child. Further matching children go on the `others` stack.
        let (mut next, mut others) = (Some((&self.root, 0, 0)), Vec::new());
        while let Some((branch, depth, at)) = next.take().or_else(|| others.pop()) {
            for byte in name.bytes_of_filters(at) {
                let Some(child) = branch.child(byte) else {
                    continue;
                };
                let Some(at) = name.follow_byte(byte, at) else {
                    continue;
                };
                match child {
                    Node::Leaf(key, value) => {
                        let text = key.as_ref().as_bytes();
                        if name.is_followed_to_its_end(rest(text, depth + 1), at) {
                            visit(key, value);
                        }
                    }
                    Node::Branch(below) => {
                        let Some(at) = name.follow(&below.common, at) else {
                            continue;
                        };
                        let found = (&**below, depth + 1 + below.common.len(), at);
                        others.extend(next.replace(found));
                    }
                }
            }
        }
    }

    /// Filters in the order of their bytes, from `first` on.
    pub fn range_from<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        self.seek(first, Ordering::Less)
    }

    /// Filters in descending order, from `last` on; `None`: all.
    pub fn range_down_from<'a>(
        &'a self,
        last: Option<&str>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let all = || Filters {
            ahead: vec![self.root.children.iter()],
            is_descending: true,
        };
        last.map_or_else(all, |last| self.seek(last, Ordering::Greater))
    }

    /// The filters from `start` on, without those that compare to it as `passed`.
    fn seek(&self, start: &str, passed: Ordering) -> Filters<'_, K, V> {
        let (text, is_descending) = (start.as_bytes(), passed == Ordering::Greater);
        let (mut branch, mut at) = (&self.root, 0);
        let mut ahead = Vec::new();
        loop {
            let byte = byte_at(text, at);
            let from = branch.first_from(byte);
            let mut later = branch.children[from..].iter();
            at += 1;
            let child = branch.place(byte).and_then(|_| later.next());
            ahead.push(match is_descending {
                true => branch.children[..from].iter(),
                false => later,
            });
            let Some(child) = child else {
                break;
            };
            let wanted = rest(text, at);
            let order = match child {
                Node::Leaf(key, _) => rest(key.as_ref().as_bytes(), at).cmp(wanted),
                Node::Branch(next) => {
                    let alike = wanted.len().min(next.common.len());
                    next.common[..].cmp(&wanted[..alike])
                }
            };
            match (order, child) {
                _ if order == passed => break,
                (Ordering::Equal, Node::Branch(next)) => {
                    branch = next;
                    at += next.common.len();
                }
                _ => {
                    ahead.push(std::slice::from_ref(child).iter());
                    break;
                }
            }
        }
        Filters {
            ahead,
            is_descending,
        }
    }

    /// Whether no branch is left: pruning leaves nothing behind.
    #[cfg(test)]
    pub(super) fn has_no_branches(&self) -> bool {
        self.root.children.is_empty()
    }
}

/// Filters in their order.
struct Filters<'a, K, V> {
    /// A stack of the unvisited children of each branch, the deepest branch last.
    ahead: Vec<std::slice::Iter<'a, Node<K, V>>>,
    is_descending: bool,
}

impl<'a, K, V> Iterator for Filters<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let children = self.ahead.last_mut()?;
            let child = match self.is_descending {
                true => children.next_back(),
                false => children.next(),
            };
            match child {
                None => {
                    self.ahead.pop();
                }
                Some(Node::Leaf(key, value)) => return Some((key, value)),
                Some(Node::Branch(branch)) => self.ahead.push(branch.children.iter()),
            }
        }
    }
}

impl<K, V> Drop for FilterTree<K, V> {
    fn drop(&mut self) {
        let mut nodes = std::mem::take(&mut self.root.children);
        while let Some(node) = nodes.pop() {
            if let Node::Branch(mut branch) = node {
                nodes.append(&mut branch.children);
            }
        }
    }
}

impl<K: AsRef<str> + Clone, V: Clone> Clone for FilterTree<K, V> {
    fn clone(&self) -> Self {
        let mut clone = Self::new();
        for (key, value) in self.range_from("") {
            // Cannot fail: all stored filters are valid.
            let _ = clone.get_or_insert_with(key.as_ref(), || (key.clone(), value.clone()));
        }
        clone
    }
}

impl<K: AsRef<str>, V: fmt::Debug> fmt::Debug for FilterTree<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self
            .range_from("")
            .map(|(key, value)| (key.as_ref(), value));
        f.debug_map().entries(entries).finish()
    }
}

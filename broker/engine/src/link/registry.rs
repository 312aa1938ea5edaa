//! All links of a node, by index.
//!
//! A link's index never changes, because the shards keep their counters by it. Every member gets a link, at the latest
//! on first use. The link to a removed member keeps its index and stays idle, in case the node returns.

use super::{Link, cluster_log::ClusterLog, sender};
use crate::{cluster_port::endpoint, engine::Engine, shard::event_loop::mailbox::Mailbox};
use parking_lot::RwLock;
use raftmq_store::PeerChannel;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::runtime::Handle;
use tonic::transport::Channel;

/// Polling interval for the membership.
const MEMBERS_POLL: Duration = Duration::from_millis(200);

/// The links at one moment.
pub type LinkList = Arc<Vec<Arc<Link>>>;

/// Creates and owns the links.
pub struct Links {
    list: RwLock<LinkList>,
    /// The length of the list, readable without the lock.
    count: AtomicUsize,
    window_bytes: usize,
    mailboxes: Vec<Arc<Mailbox>>,
    /// The configured peer addresses, used until the cluster has a membership.
    configured: BTreeMap<u64, String>,
    /// The runtime and engine for the links' tasks. Set by `run`.
    tasks: OnceLock<(Handle, Weak<Engine>)>,
}

impl Links {
    /// Creates a link to each configured peer. Each link holds at most about `window_bytes`.
    pub fn new(
        configured: BTreeMap<u64, String>,
        window_bytes: usize,
        mailboxes: Vec<Arc<Mailbox>>,
    ) -> Links {
        let links = Links {
            list: RwLock::default(),
            count: AtomicUsize::new(0),
            window_bytes,
            mailboxes,
            configured,
            tasks: OnceLock::new(),
        };
        for peer in links.configured.keys() {
            links.place_of(*peer);
        }
        links
    }

    /// Starts the streams of all current and future links.
    pub fn run(&self, engine: &Arc<Engine>, runtime: &Handle) {
        // Hold the lock, so that a link created meanwhile is not left unstarted.
        let list = self.list.write();
        let tasks = (runtime.clone(), Arc::downgrade(engine));
        if self.tasks.set(tasks).is_ok() {
            list.iter().for_each(|link| self.start(link));
        }
    }

    /// All links.
    pub fn list(&self) -> LinkList {
        Arc::clone(&self.list.read())
    }

    /// The links to current members.
    pub fn at_work(&self) -> Vec<Arc<Link>> {
        let list = self.list();
        let at_work = list.iter().filter(|link| !link.rests());
        at_work.cloned().collect()
    }

    /// The number of links. It never decreases.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// The index of the link to `node`. Creates the link if necessary.
    pub fn place_of(&self, node: u64) -> usize {
        let place = |list: &LinkList| list.iter().position(|link| link.peer() == node);
        if let Some(place) = place(&self.list.read()) {
            return place;
        }
        let mut list = self.list.write();
        if let Some(place) = place(&list) {
            return place;
        }
        let link = Link::new(node, self.window_bytes, self.mailboxes.clone());
        let link = Arc::new(link);
        self.start(&link);
        Arc::make_mut(&mut *list).push(link);
        self.count.store(list.len(), Ordering::Release);
        list.len() - 1
    }

    /// The link to `node`, if there is one.
    pub fn find(&self, node: u64) -> Option<Arc<Link>> {
        let list = self.list.read();
        list.iter().find(|link| link.peer() == node).cloned()
    }

    /// The channel for requests to the peer's current address, or `None` if the peer is not a member.
    pub fn channel(&self, engine: &Engine, link: &Link) -> Option<Channel> {
        let members = engine.store.members();
        let known = match members.is_empty() {
            true => self.configured.get(&link.peer()),
            false => members.get(&link.peer()),
        };
        link.set_rests(known.is_none());
        let (runtime, _) = self.tasks.get()?;
        // The connection belongs to the node, not to the shard that happens to need it first.
        let _entered = runtime.enter();
        link.channel_to(known?, |address| {
            let dialer = engine.cluster_port.dialer();
            Ok(PeerChannel::new(dialer, endpoint(address)?))
        })
    }

    /// Like [`Links::channel`], but returns the address.
    pub(super) fn follow_address(&self, engine: &Engine, link: &Link) -> Option<String> {
        self.channel(engine, link).map(|_| link.address())
    }

    fn start(&self, link: &Arc<Link>) {
        if let Some((runtime, engine)) = self.tasks.get()
            && let Some(engine) = engine.upgrade()
        {
            runtime.spawn(sender::run(engine, Arc::clone(link)));
        }
    }
}

/// Keeps a link to every member and logs changes of the cluster's state, until the node stops.
pub async fn follow_members(engine: Arc<Engine>) {
    let mut ended = engine.ended.clone();
    let mut log = ClusterLog::new(Instant::now());
    while !*ended.borrow_and_update() {
        log.follow(&engine);
        let members = engine.store.members();
        let others = members.keys().filter(|id| **id != engine.node_id);
        for other in others {
            engine.links.place_of(*other);
        }
        look_at_nodes(&engine);
        let _ = tokio::time::timeout(MEMBERS_POLL, ended.changed()).await;
    }
}

/// Records in each link whether the table shows both of its ends as up.
fn look_at_nodes(engine: &Engine) {
    let table = engine.store.table().read();
    let own_is_up = table.is_node_up(engine.node_id.into());
    for link in engine.links.at_work() {
        link.nodes_seen(own_is_up && table.is_node_up(link.peer().into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_one_link_with_a_permanent_index() {
        let links = Links::new(BTreeMap::from([(7, "seven:1".into())]), 100, Vec::new());
        assert_eq!((links.place_of(7), links.place_of(3)), (0, 1));
        assert_eq!((links.place_of(7), links.count()), (0, 2));
        assert!(links.find(9).is_none(), "looking makes none");
        let before = links.list();
        links.place_of(9);
        assert_eq!((before.len(), links.list().len()), (2, 3));
    }
}

//! Formats nodes and lists for use in a sentence.

/// "node 3", "nodes 1 and 2", "nodes 1, 2 and 3".
pub(crate) fn nodes(ids: &[u64]) -> String {
    let names: Vec<_> = ids.iter().map(u64::to_string).collect();
    let word = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{word} {}", list(&names))
}

/// "a", "a and b", "a, b and c".
pub(crate) fn list(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Capitalizes the first letter, for the beginning of a sentence.
pub(crate) fn capital(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_listed_as_in_a_sentence() {
        assert_eq!(nodes(&[3]), "node 3");
        assert_eq!(nodes(&[1, 2]), "nodes 1 and 2");
        assert_eq!(nodes(&[1, 2, 3]), "nodes 1, 2 and 3");
        assert_eq!(capital(&nodes(&[3])), "Node 3");
    }
}

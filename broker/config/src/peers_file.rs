//! The file `cluster.peers_file`.

use std::path::Path;

use super::load::Layers;
use super::origin::Origin;
use super::types::Peer;
use super::value::{Input, Raw, Value};

/// Reads a list of members. Commas, spaces and line breaks separate them, and `#` begins a comment.
///
/// # Errors
///
/// The reason why the file is no such list. An empty one is none, because an editor may be writing it.
pub fn read_peers_file(path: &Path) -> Result<Vec<Peer>, String> {
    let text = super::file::text_of(path)?;
    let lines = text.lines();
    let lines = lines.map(|line| line.split_once('#').map_or(line, |(before, _)| before));
    let entries = lines.flat_map(|line| line.split(|c: char| c == ',' || c.is_whitespace()));
    let entries: Vec<&str> = entries.filter(|entry| !entry.is_empty()).collect();
    let input = Input {
        at: Origin::Default,
        raw: Raw::Word(entries.join(",")),
    };
    let mut peers = Vec::<Peer>::new();
    Value::read(&mut peers, &input, None).map_err(|problems| {
        let messages = problems.into_iter().map(|problem| problem.message);
        format!("has a mistake: {}", messages.collect::<Vec<_>>().join("; "))
    })?;
    match peers.is_empty() {
        true => Err("names no node".to_owned()),
        false => Ok(peers),
    }
}

pub(super) fn complete(layers: &mut Layers) {
    let Some(path) = layers.config.cluster.peers_file.clone() else {
        return;
    };
    match read_peers_file(&path) {
        Ok(peers) => layers.config.cluster.peers = peers,
        Err(reason) => {
            let message = format!("cluster.peers_file: {} {reason}", path.display());
            layers.contradiction(&["cluster.peers_file"], message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<u64>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read_peers_file(file.path()).map(|peers| peers.iter().map(|peer| peer.id).collect())
    }

    #[test]
    fn a_file_works_as_editors_save_it() {
        let text = "\u{feff}# members\r\n1@a:1, 2@b:1,\r\n\r\n  3@c:1 # new\r\n";
        assert_eq!(read(text), Ok(vec![1, 2, 3]));
    }

    #[test]
    fn an_empty_or_cut_file_is_no_list() {
        assert_eq!(read("# none\n"), Err("names no node".to_owned()));
        assert!(read("1@a:1\n2@b").unwrap_err().contains("host:port"));
    }
}

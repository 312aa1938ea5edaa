//! RMQTT settings that have no effect here. They may stay in a file, because no guarantee depends on them. The log and
//! the plugin's `attrs` report them.

use super::file;
use toml::de::DeTable;

/// A group of ignored top-level keys. The name of a table includes its contents.
pub struct IgnoredSettings {
    /// The keys.
    pub names: &'static [&'static str],
    /// Describes the behaviour that applies instead.
    pub instead: &'static str,
}

/// Lists the ignored settings of a file with their lines, in file order.
pub fn remarks(text: &str, ignored: &[IgnoredSettings]) -> Vec<String> {
    let Ok(Ok(root)) = raftmq_config::check_nesting(text).map(|()| DeTable::parse(text)) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for (name, _) in root.get_ref() {
        let known = |ignored: &&IgnoredSettings| ignored.names.contains(&&**name.get_ref());
        if let Some(IgnoredSettings { instead, .. }) = ignored.iter().find(known) {
            let (line, name) = (file::line_of(text, name.span().start), name.get_ref());
            found.push((
                line,
                format!("line {line}: {name} has no effect: {instead}"),
            ));
        }
    }
    found.sort();
    found.into_iter().map(|(_, remark)| remark).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
        names: &["storage", "a"],
        instead: "there is another one",
    }];

    #[test]
    fn only_ignored_settings_are_skipped_and_reported() {
        let text = "storage.type = 'x'\nown = 1\nstorage.x.y = 2\na = 3";
        let settings: BTreeMap<String, u8> = file::parse_without(&IGNORED, text).expect("good");
        assert_eq!(settings, BTreeMap::from([("own".to_owned(), 1)]));
        assert_eq!(
            remarks(text, &IGNORED),
            [
                "line 1: storage has no effect: there is another one",
                "line 4: a has no effect: there is another one"
            ]
        );
    }
}

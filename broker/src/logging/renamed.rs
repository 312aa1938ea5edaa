//! Keeps a `log.filter` working that names a module of a released version.

/// In each line, the earlier and the later path of a module that writes log lines. The second list follows the first.
const RENAMED: [&str; 2] = [
    include_str!("renamed_modules.txt"),
    include_str!("renamed_in_engine.txt"),
];

fn renamed(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.lines().filter_map(|line| line.split_once(' '))
}

/// Replaces the released module paths in the directives of a filter. A directive for a module also applies to its parts
/// that have moved elsewhere.
pub(super) fn with_present_paths(directives: &str) -> String {
    RENAMED
        .iter()
        .fold(directives.to_owned(), |directives, list| {
            rename(&directives, list)
        })
}

fn rename(directives: &str, list: &str) -> String {
    let (mut inherited, mut own) = (Vec::new(), Vec::new());
    for directive in directives.split(',').map(str::trim) {
        let end = directive.find(['=', '[']).unwrap_or(directive.len());
        let (target, rest) = directive.split_at(end);
        let present = present(target, list);
        let is_covered = |moved: &str| moved.starts_with(&present);
        let is_part = |released| below(released, target).is_some_and(|part| !part.is_empty());
        let parts =
            renamed(list).filter(|(released, moved)| is_part(released) && !is_covered(moved));
        inherited.extend(parts.map(|(_, moved)| (target.len(), format!("{moved}{rest}"))));
        own.push(format!("{present}{rest}"));
    }
    // Of two directives for one module the later one wins, so the more specific must come later.
    inherited.sort_by_key(|(specificity, _)| *specificity);
    let inherited = inherited.into_iter().map(|(_, directive)| directive);
    inherited.chain(own).collect::<Vec<_>>().join(",")
}

fn present(target: &str, list: &str) -> String {
    let found =
        renamed(list).filter_map(|(released, present)| Some((present, below(target, released)?)));
    let nearest = found.min_by_key(|(_, rest)| rest.len());
    nearest.map_or_else(
        || target.to_owned(),
        |(present, rest)| format!("{present}{rest}"),
    )
}

/// The rest of `path`, if it is `module` or lies in it.
fn below<'p>(path: &'p str, module: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(module)?;
    (rest.is_empty() || rest.starts_with("::")).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn released_paths_are_replaced_and_others_stay() {
        assert_eq!(
            with_present_paths(
                "info, raftmq::plugin::web_hook::sending=off,raftmq::observer=debug"
            ),
            "info,raftmq_plugins::observers::web_hook::sending=off,raftmq_engine::runtime::table_observer=debug"
        );
        let others = "warn,raftmq=debug,raftmq_engine::node::link=debug,raftmq::observers=off";
        assert_eq!(with_present_paths(others), others);
    }

    #[test]
    fn a_module_includes_its_parts_in_other_crates_unless_they_have_their_own_level() {
        let bridge = |filter| {
            let filter = with_present_paths(filter);
            let mut levels = filter.rsplit(',');
            levels.find_map(|it| Some(it.strip_prefix("raftmq_connector_mqtt=")?.to_owned()))
        };
        assert_eq!(bridge("raftmq::plugin=debug").as_deref(), Some("debug"));
        let both = "raftmq::plugin::bridge=off,raftmq::plugin=debug";
        assert_eq!(bridge(both).as_deref(), Some("off"));
        assert_eq!(bridge("raftmq::shard=debug"), None);
        let network = with_present_paths("raftmq_store::network=debug");
        assert!(
            network.contains("raftmq_store::raft::client=debug,"),
            "{network}"
        );
        let node = with_present_paths("raftmq::node=off");
        assert!(
            node.starts_with("raftmq_engine::runtime::lifecycle::cluster_watch=off,"),
            "{node}"
        );
    }

    #[test]
    fn a_module_of_the_engine_includes_the_parts_that_have_left_it() {
        assert_eq!(
            with_present_paths("raftmq_engine::link=trace"),
            "raftmq_engine::node::link=trace"
        );
        for released in ["raftmq::shard=debug", "raftmq_engine::shard=debug"] {
            let filter = with_present_paths(released);
            for module in ["shard", "connect", "streams::readers"] {
                let directive = format!("raftmq_engine::{module}=debug");
                assert!(filter.split(',').any(|own| own == directive), "{filter}");
            }
        }
    }

    #[test]
    fn each_present_path_is_a_module() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let manifest = std::fs::read_to_string(root.join("Cargo.toml")).expect("the workspace");
        let manifest: toml::Table = manifest.parse().expect("a manifest");
        let crates = &manifest["workspace"]["dependencies"];
        for (_, later) in RENAMED.into_iter().flat_map(renamed) {
            let present = &*present(later, RENAMED[1]);
            let (krate, module) = present.split_once("::").unwrap_or((present, ""));
            let folder = match krate {
                "raftmq" => "broker",
                _ => crates[krate.replace('_', "-")]["path"]
                    .as_str()
                    .expect("a path"),
            };
            let path = root
                .join(folder)
                .join("src")
                .join(module.replace("::", "/"));
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{present}"
            );
        }
    }
}

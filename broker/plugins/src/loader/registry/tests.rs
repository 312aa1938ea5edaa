//! Tests of loading, unloading and reloading, also across restarts.

use std::assert_matches;

use super::*;
use crate::{
    authentication::acl::AccessControl,
    limits::shared_subscription::SharedSubscription,
    loader::{built_in::BuiltIn, protection::Standing},
};
use raftmq_config::{Compatibility, RmqttVariable};
use raftmq_mqtt::share::ShareStrategy;
use raftmq_proto::v1::{self, PluginNoticeKind};

const NAME: &str = "rmqtt-shared-subscription";

const RULES: &str = "rmqtt-acl";
const ALLOW_ALL: &str = "rules = [['allow', 'all']]";

struct Fixture {
    dir: tempfile::TempDir,
    registry: PluginRegistry,
    cell: Arc<ExtensionsCell>,
    notes: String,
}

fn start(startups: &[&str], text: &str) -> Result<Fixture, Vec<String>> {
    let dir = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(dir.path().join(format!("{NAME}.toml")), text).expect("a file");
    start_in(dir, startups, &[])
}

fn start_in(
    dir: tempfile::TempDir,
    startups: &[&str],
    variables: &[(&str, &str)],
) -> Result<Fixture, Vec<String>> {
    let variables = variables.iter().map(|(name, value)| RmqttVariable {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
    });
    let deployment = Deployment {
        dir: dir.path().to_owned(),
        startups: startups.iter().map(|name| (*name).to_owned()).collect(),
        data_dir: dir.path().to_owned(),
        variables: variables.collect(),
        ..Deployment::default()
    };
    prepare_and_begin(dir, deployment)
}

fn prepare_and_begin(
    dir: tempfile::TempDir,
    deployment: Deployment,
) -> Result<Fixture, Vec<String>> {
    let plugins: Vec<Box<dyn Plugin>> = vec![
        Box::new(SharedSubscription {
            compatibility: Compatibility::Off,
        }),
        Box::new(AccessControl {
            compatibility: Compatibility::Off,
        }),
        Box::new(BuiltIn::counter()),
    ];
    let (mut registry, notes) = PluginRegistry::prepare(deployment, plugins)?;
    registry.begin();
    registry.forget_overruled().expect("a writable folder");
    let cell = registry.extensions();
    let notes: Vec<_> = notes.iter().map(ToString::to_string).collect();
    let notes = notes.join("\n");
    Ok(Fixture {
        dir,
        registry,
        cell,
        notes,
    })
}

impl Fixture {
    fn write(&self, text: &str) {
        let path = self.dir.path().join(format!("{NAME}.toml"));
        std::fs::write(path, text).expect("a file");
    }

    /// Restarts in the same folder with another configuration.
    fn restart(self, startups: &[&str]) -> Fixture {
        start_in(self.dir, startups, &[]).expect("good files")
    }

    async fn is_active(&self, name: &str) -> bool {
        let rows = self.registry.rows().await;
        rows.iter().any(|row| row.name == name && row.active)
    }

    fn strategy(&self) -> ShareStrategy {
        self.cell.current().share_strategy
    }

    async fn row(&self) -> PluginRow {
        let rows = self.registry.rows().await;
        rows.into_iter().find(|row| row.name == NAME).expect("it")
    }
}

#[tokio::test]
async fn a_plugin_is_loaded_unloaded_and_loaded_again() {
    let f = start(&[], "strategy = \"random\"").expect("good files");
    assert!(!f.row().await.active && !f.row().await.inited);
    assert_eq!(f.strategy(), ShareStrategy::default());
    assert_eq!(f.registry.command(NAME, Command::Load).await, Ok(true));
    assert!(f.row().await.active && f.row().await.inited);
    assert_eq!(f.strategy(), ShareStrategy::Random);
    assert_eq!(f.registry.command(NAME, Command::Load).await, Ok(false));
    assert_eq!(f.registry.command(NAME, Command::Unload).await, Ok(true));
    assert_eq!(f.strategy(), ShareStrategy::default());
    assert_eq!(f.registry.command(NAME, Command::Unload).await, Ok(false));
}

#[tokio::test]
async fn a_reload_with_an_invalid_file_keeps_the_old_settings() {
    let f = start(&[NAME], "strategy = \"random\"").expect("good files");
    f.write("strategy = \"random\"\nfoo = 1\n");
    let refused = f
        .registry
        .command(NAME, Command::Reload(Consent::Withheld))
        .await;
    assert_matches!(&refused, Err(CommandError::Refused(why)) if why.contains("line 2"));
    assert_eq!(f.strategy(), ShareStrategy::Random);
    f.write("strategy = \"sticky\"\n");
    assert_eq!(
        f.registry
            .command(NAME, Command::Reload(Consent::Withheld))
            .await,
        Ok(true)
    );
    assert_eq!(f.strategy(), ShareStrategy::Sticky);
    let config = f.registry.config(NAME).await.expect("its settings");
    assert_eq!(config, r#"{"strategy":"sticky"}"#);
}

#[tokio::test]
async fn ignored_rmqtt_settings_are_reported() {
    let f = start(&[NAME], "strategy = \"local\"\nsticky_cache_size = 5").expect("good files");
    assert_eq!(f.strategy(), ShareStrategy::LocalFirst);
    let attributes = f.row().await.attributes_json;
    assert!(
        attributes.contains("line 2: sticky_cache_size has no effect"),
        "{attributes}"
    );
    f.write("strategy = \"local\"");
    assert_eq!(
        f.registry
            .command(NAME, Command::Reload(Consent::Withheld))
            .await,
        Ok(true)
    );
    assert_eq!(f.row().await.attributes_json, "{}");
}

#[tokio::test]
async fn a_reload_does_not_load_an_inactive_plugin() {
    let f = start(&[], "strategy = \"random\"").expect("good files");
    assert_eq!(
        f.registry
            .command(NAME, Command::Reload(Consent::Withheld))
            .await,
        Ok(false)
    );
    assert!(!f.row().await.active);
    assert_eq!(f.strategy(), ShareStrategy::default());
}

#[tokio::test]
async fn an_immutable_plugin_refuses_and_an_unknown_one_is_not_found() {
    let f = start(&[], "").expect("good files");
    for command in [
        Command::Load,
        Command::Unload,
        Command::Reload(Consent::Withheld),
    ] {
        let refused = f.registry.command("rmqtt-counter", command).await;
        assert_matches!(refused, Err(CommandError::Refused(_)));
        let unknown = f.registry.command("rmqtt-nothing", command).await;
        assert_eq!(unknown, Err(CommandError::UnknownPlugin));
    }
}

#[test]
fn all_startup_errors_are_reported_at_once() {
    let problems = start(&[NAME, "rmqtt-nothing"], "strategy = 1").err();
    let problems = problems.expect("two problems");
    assert_eq!(problems.len(), 2, "{problems:?}");
}

#[tokio::test]
async fn only_the_acl_plugin_is_activated_by_its_file_alone() {
    let dir = tempfile::tempdir().expect("a folder");
    for (name, text) in [(RULES, ALLOW_ALL), (NAME, "")] {
        std::fs::write(dir.path().join(format!("{name}.toml")), text).expect("a file");
    }
    let f = start_in(dir, &[], &[]).expect("good files");
    assert!(f.is_active(RULES).await && !f.is_active(NAME).await);
    assert!(
        f.notes
            .contains("rmqtt-acl is active because it has settings in "),
        "{}",
        f.notes
    );
    let inactive = format!("warning: {NAME} is inactive, so its file");
    assert!(f.notes.contains(&inactive), "{}", f.notes);
    let notices = f.registry.notices().await;
    let inactive = notices
        .iter()
        .filter(|notice| notice.kind() == PluginNoticeKind::InactiveWithFile);
    let inactive: Vec<_> = inactive.map(|notice| &*notice.plugin).collect();
    assert_eq!(inactive, [NAME]);
}

#[tokio::test]
async fn the_last_command_survives_restarts_until_the_configuration_changes() {
    let f = start(&[], "strategy = \"random\"").expect("good files");
    std::fs::write(f.dir.path().join("rmqtt-acl.toml"), ALLOW_ALL).expect("a file");
    let f = f.restart(&[]);
    assert_eq!(f.registry.command(NAME, Command::Load).await, Ok(true));
    assert_eq!(f.registry.command(RULES, Command::Unload).await, Ok(true));
    let f = f.restart(&[]);
    assert!(f.is_active(NAME).await && !f.is_active(RULES).await);
    assert_eq!(f.strategy(), ShareStrategy::Random);
    let note = "rmqtt-acl is inactive because it was unloaded";
    assert!(f.notes.contains(note), "{}", f.notes);
    // Listing a plugin in the configuration deletes its command, which does not return when the name is removed.
    let f = f.restart(&[NAME]);
    assert!(f.is_active(NAME).await && !f.is_active(RULES).await);
    let note = "so the command to load it over the HTTP API is forgotten";
    assert!(f.notes.contains(note), "{}", f.notes);
    let f = f.restart(&[]);
    assert!(!f.is_active(NAME).await && !f.is_active(RULES).await);
    let f = f.restart(&[RULES]);
    assert!(f.is_active(RULES).await, "named, not only there");
}

#[tokio::test]
async fn an_invalid_file_of_a_loaded_plugin_fails_the_startup() {
    let f = start(&[], "").expect("good files");
    assert_eq!(f.registry.command(NAME, Command::Load).await, Ok(true));
    f.write("strategy = 1");
    let problems = start_in(f.dir, &[], &[]).err().expect("refused");
    let [problem] = &problems[..] else {
        panic!("{problems:?}");
    };
    assert!(problem.contains("line 1"), "{problem}");
    assert!(problem.contains("plugin-commands.json"), "{problem}");
}

#[tokio::test]
async fn a_command_that_cannot_be_stored_is_refused_and_changes_nothing() {
    let f = start(&[], "").expect("good files");
    let path = f.dir.path().join(crate::COMMANDS_FILE);
    std::fs::create_dir(path).expect("a folder in its place");
    let refused = f.registry.command(NAME, Command::Load).await;
    assert_matches!(refused, Err(CommandError::Failed(_)));
    assert!(!f.is_active(NAME).await);
}

#[tokio::test]
async fn rmqtt_variables_override_settings_and_unused_ones_are_reported() {
    let dir = tempfile::tempdir().expect("a folder");
    let strategy = "RMQTT_PLUGIN_RMQTT_SHARED_SUBSCRIPTION_STRATEGY";
    let variables = [
        (strategy, "sticky"),
        ("RMQTT_PLUGIN_RMQTT_ACL_RULES", "[]"),
        ("RMQTT_NODE_ID", "1"),
    ];
    let f = start_in(dir, &[NAME], &variables).expect("good settings");
    assert_eq!(f.strategy(), ShareStrategy::Sticky);
    assert!(f.row().await.attributes_json.contains(strategy));
    for note in [
        format!("note: {strategy} is a setting of {NAME}"),
        "note: RMQTT_PLUGIN_RMQTT_ACL_RULES is a setting of rmqtt-acl".into(),
        "warning: RMQTT_NODE_ID has no effect".into(),
    ] {
        assert!(f.notes.contains(&note), "{note}: {}", f.notes);
    }
    let dir = tempfile::tempdir().expect("a folder");
    let problems = start_in(dir, &[NAME], &[(strategy, "none")]).err();
    let problems = problems.expect("refused");
    assert!(
        problems[0].starts_with(&format!("{strategy}: ")),
        "{problems:?}"
    );
}

#[test]
fn unknown_plugin_names_are_refused_unless_the_feature_is_built_in() {
    let problems = start(&["rmqtt-auth-htpp"], "").err().expect("refused");
    assert!(
        problems[0].contains("remove the name from the list"),
        "{problems:?}"
    );
    let f = start(&["rmqtt-session-storage", "rmqtt-cluster-broadcast"], "");
    let f = f.expect("accepted");
    assert!(
        f.notes.contains("whose work every node does"),
        "{}",
        f.notes
    );
}

#[tokio::test]
async fn differences_from_rmqtt_are_reported_until_compatibility_is_set() {
    for is_compatibility_given in [false, true] {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let rules = "## rmqtt-acl\nrules = [[\"deny\", \"all\", \"pubsub\", [\"secret/#\"]]]";
        std::fs::write(dir.path().join("rmqtt-acl.toml"), rules).expect("a file");
        let deployment = Deployment {
            dir: dir.path().to_owned(),
            data_dir: dir.path().to_owned(),
            is_compatibility_given,
            ..Deployment::default()
        };
        let f = prepare_and_begin(dir, deployment).expect("good files");
        let notices = f.registry.notices().await.into_iter();
        let differs = PluginNoticeKind::DiffersFromRmqtt as i32;
        let count = notices.filter(|notice| notice.kind == differs).count();
        assert_eq!(count == 0, is_compatibility_given, "{}", f.notes);
    }
}

#[tokio::test]
async fn a_file_that_has_vanished_changes_nothing() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("rmqtt-acl.toml");
    std::fs::write(&file, "rules = [[\"deny\", \"all\"]]").expect("a file");
    let f = start_in(dir, &[], &[]).expect("good files");
    let rules = || {
        f.cell
            .current()
            .access
            .as_ref()
            .map(|access| access.rules.len())
    };
    assert_eq!(rules(), Some(1));
    std::fs::remove_file(&file).expect("the file");
    let refused = f
        .registry
        .command(RULES, Command::Reload(Consent::Withheld))
        .await;
    assert_matches!(&refused, Err(CommandError::Refused(why)) if why.contains("the file is gone"));
    assert_eq!(rules(), Some(1));
}

#[cfg(unix)]
#[test]
fn a_dangling_symlink_is_not_treated_as_a_missing_file() {
    let dir = tempfile::tempdir().expect("a folder");
    let link = dir.path().join("rmqtt-acl.toml");
    std::os::unix::fs::symlink("/nowhere/at/all", link).expect("a link");
    let problems = start_in(dir, &[], &[]).err().expect("refused");
    assert!(
        problems[0].contains("a link to a file that is not there"),
        "{problems:?}"
    );
}

fn folder_with(name: &str, text: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join(name), text).expect("a file");
    dir
}

#[test]
fn a_misnamed_or_empty_file_of_rules_stops_the_start_unless_the_plugin_is_disabled() {
    for (name, text) in [
        ("rmqtt-acl.toml", ""),
        ("rmqtt-acl.toml", "# rules = [['deny', 'all']]\r\n"),
        ("rmqtt-acl.toml", "rules = []"),
        ("rmqtt-acl.toml", "exempt_wills = true"),
        ("ACL.toml", ALLOW_ALL),
        ("rmqt_acls.toml.txt", ALLOW_ALL),
        ("topics.toml", ALLOW_ALL),
    ] {
        for startups in [&[][..], &[RULES]] {
            let problems = start_in(folder_with(name, text), startups, &[]).err();
            assert_matches!(problems.as_deref(), Some([problem]) if problem.contains(name));
        }
        let dir = folder_with(name, text);
        let deployment = Deployment {
            dir: dir.path().to_owned(),
            disabled: vec![RULES.to_owned()],
            ..Deployment::default()
        };
        assert!(prepare_and_begin(dir, deployment).is_ok(), "{name}");
    }
    for (name, text) in [
        ("rmqtt-acl.toml", "no_match = 'allow'"),
        ("rmqtt-acl.toml.example", ALLOW_ALL),
        ("topics.toml", "rules = ['allow']"),
    ] {
        assert!(
            start_in(folder_with(name, text), &[], &[]).is_ok(),
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_directory_that_is_missing_at_the_start_locks_the_node_until_a_restart() {
    let dir = tempfile::tempdir().expect("a folder");
    let missing = dir.path().join("plugins");
    let deployment = Deployment {
        dir: missing.clone(),
        is_dir_required: true,
        ..Deployment::default()
    };
    let f = prepare_and_begin(dir, deployment).expect("a start");
    std::fs::create_dir(missing).expect("a folder");
    let standing = f.registry.protection().await.standing(&[], &[]);
    assert_matches!(standing, Standing::Lost(gap) if gap.problem.contains("plugins.dir"));
}

fn stored_load(plugin: &str) -> v1::PluginLoad {
    v1::PluginLoad {
        plugin: plugin.to_owned(),
        is_loaded: true,
        ..v1::PluginLoad::default()
    }
}

#[tokio::test]
async fn the_file_of_an_older_release_is_reported_once_and_then_the_table_decides() {
    let file = format!(
        r#"{{"format_version": 1, "plugins": {{"{NAME}": {{"wanted": "active", "configured": "inactive"}}}}}}"#
    );
    let f = start_in(folder_with(crate::COMMANDS_FILE, &file), &[], &[]).expect("good files");
    let report = f.registry.follow_table(Some(&[])).await.expect("a report");
    assert_eq!(report.changed, [stored_load(NAME)]);
    f.registry.reported().await;
    let f = f.restart(&[]);
    assert_eq!(f.registry.follow_table(Some(&report.changed)).await, None);
    assert!(f.is_active(NAME).await);
    // As on an old copy of the data directory.
    f.registry.follow_table(Some(&[])).await;
    assert!(!f.is_active(NAME).await);
}

#[tokio::test]
async fn a_new_disk_gets_the_commands_of_the_table_but_a_later_command_wins() {
    let f = start(&[], "").expect("good files");
    let stored = [stored_load(NAME)];
    f.registry.follow_table(Some(&stored)).await;
    f.registry.reported().await;
    let f = f.restart(&[]);
    assert!(f.is_active(NAME).await);
    // Without a quorum.
    assert_eq!(f.registry.command(NAME, Command::Unload).await, Ok(true));
    let f = f.restart(&[]);
    let report = f.registry.follow_table(Some(&stored)).await;
    assert_eq!(report.expect("a report").forgotten, [NAME]);
    assert!(!f.is_active(NAME).await);
}

#[tokio::test]
async fn only_a_failing_load_of_a_protection_locks_the_node() {
    let f = start(&[], "strategy = 1").expect("an inactive file");
    let standing = async || f.registry.protection().await.standing(&[], &[]);
    f.registry.follow_table(Some(&[stored_load(NAME)])).await;
    assert_eq!(standing().await, Standing::Protected);
    let notices = f.registry.notices().await;
    let is_trouble = |notice: &PluginNotice| notice.kind() == PluginNoticeKind::Trouble;
    assert!(notices.iter().any(is_trouble), "{notices:?}");

    std::fs::write(f.dir.path().join("rmqtt-acl.toml"), "rules = 1").expect("a file");
    let stored = [v1::PluginLoad {
        configured: v1::PluginConfigured::ByFile.into(),
        ..stored_load(RULES)
    }];
    f.registry.follow_table(Some(&stored)).await;
    assert_matches!(standing().await, Standing::Lost(_));
    assert_eq!(f.registry.command(RULES, Command::Unload).await, Ok(false));
    f.registry.follow_table(Some(&stored)).await;
    assert_eq!(standing().await, Standing::Protected);
}

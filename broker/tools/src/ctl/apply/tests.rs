//! Tests of reading the files, and of the plan. `cluster-tests` has those that need a node.

use super::{
    losses::{loss_of_change, loss_of_removal},
    plan::{Present, plan},
    wanted::{Kind, Passwords, Wanted},
};
use serde_json::{Value, json};

/// Reads the folder with these files. The mistakes have paths relative to it.
fn read(files: &[(&str, &[u8])]) -> Result<Wanted, Vec<String>> {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).expect("a file");
    }
    let prefix = format!("{}/", folder.path().display());
    let wanted = Wanted::read(&[folder.path().to_owned()], Passwords::Read, Ok);
    wanted.map_err(|all| all.iter().map(|it| it.replace(&prefix, "")).collect())
}

fn good(text: &str) -> Wanted {
    read(&[("a.toml", text.as_bytes())]).expect(text)
}

fn bodies(wanted: &Wanted) -> Vec<&Value> {
    wanted.objects.values().map(|it| &it.fields).collect()
}

#[test]
fn toml_and_json_mean_the_same_however_they_are_saved() {
    let toml = "[streams.s]\ntopics = ['ä/#']\nmax_age = '2d'\nmax_bytes = '1.5GiB'\n\
                [users.ann]\npassword_file = 'pw'\n\
                [connectors.c]\nurl = 'http://h'\nmapping = 'm.json'\nsettings.header.a = 1\n";
    let json = json!({
        "streams": {"s": {"topics": ["ä/#"], "max_age_seconds": 172_800.0, "max_bytes": 3 << 29}},
        "users": {"ann": {"password_file": "pw"}},
        "connectors": {"c": {"url": "http://h", "mapping": {"a": null}, "settings": {"header.a": "1"}}},
    });
    let expected = read(&[("a.json", json.to_string().as_bytes()), ("pw", b"x y")]);
    let expected = expected.expect("JSON");
    assert_eq!(bodies(&expected)[2]["password"], "x y");
    let windows = format!("\u{feff}{}", toml.replace('\n', "\r\n"));
    let wide = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for file in [toml.as_bytes(), windows.as_bytes(), &wide] {
        let password = "\u{feff}x y\r\n".as_bytes();
        let wanted = read(&[
            ("a.toml", file),
            ("pw", password),
            ("m.json", b"{\"a\": null}"),
        ]);
        assert_eq!(bodies(&wanted.expect("TOML")), bodies(&expected));
    }
}

#[test]
fn each_mistake_has_its_line_and_its_cause_and_no_password() {
    for (text, line, cause) in [
        ("", 0, "declares nothing"),
        ("\n[role.a]", 2, "did you mean \"roles\""),
        ("[[roles]]\nname = 'a'", 1, "[roles.NAME]"),
        ("[roles.a]\n[roles.a]", 2, "twice"),
        ("{\"roles\": {\"a\": {},\n\"a\": {}}}", 2, "twice"),
        ("{\"roles\": {},\n}", 2, "trailing comma"),
        ("```toml\n[roles.a]", 1, "fence"),
        ("[roles.a]\n\nrule = []", 3, "did you mean \"rules\""),
        (
            "[roles.a]\nrules = [{action = 'pub', topic = 'a'}]",
            2,
            "unknown variant",
        ),
        (
            "[roles.a]\nrules = [{action = 'publish', topic = 'a-%u'}]",
            2,
            "whole levels",
        ),
        ("[roles.a]\nlimits.queue_bytes = '1 gig'", 2, "not a unit"),
        ("[users.a.b]\nroles = []", 1, "needs quotes"),
        ("[users.a]\npassword = 'hunter2'", 2, "password_file"),
        ("[users.a]\npassword = hunter2", 2, "quotes"),
        ("[users.a]\npassword_file = 'hunter2'", 2, "cannot be read"),
        ("[users.a]\npassword_variable = 'hunter2'", 2, "is not set"),
        ("[users.a]\npassword_hash = 'hunter2'", 2, "cannot be used"),
        ("[streams.s]\nmax_bytes = '1GiB'", 1, "topics"),
        (
            "[streams.s]\ntopics = ['a']\nmax_age = 7",
            3,
            "needs a unit",
        ),
        ("[streams.'a b']\ntopics = ['a']", 1, "name"),
        (
            "[connectors.c]\nsecrets.password = 'hunter2'",
            1,
            "does not belong",
        ),
        (
            "[connectors.c]\nurl = 'http://h?api_key=hunter2'",
            1,
            "does not belong",
        ),
        ("[policy]\nrequire_login = 'yes'", 2, "boolean"),
        ("[owns]\nusers = ['a*b']", 2, "one *"),
        (
            &(format!("{}a = {{", "a.".repeat(70)).repeat(70) + &"}".repeat(70)),
            1,
            "nested more than",
        ),
    ] {
        let mistakes = read(&[("a.toml", text.as_bytes())])
            .err()
            .expect(text)
            .join("\n");
        let place = if line == 0 {
            "a.toml: ".to_owned()
        } else {
            format!("a.toml:{line}: ")
        };
        assert!(
            mistakes.starts_with(&place) && mistakes.contains(cause),
            "{text}: {mistakes}"
        );
        assert!(!mistakes.contains("hunter2"), "{mistakes}");
    }
    let twice = read(&[("a.toml", b"[roles.a]"), ("b.toml", b"\n[roles.a]")]);
    assert_eq!(
        twice.err(),
        Some(vec!["b.toml:2: role a: it is also in a.toml:1".to_owned()])
    );
}

fn present(rows: &[(Kind, &str, Value)]) -> Present {
    let rows = rows
        .iter()
        .map(|(kind, name, row)| ((*kind, (*name).to_owned()), row.clone()));
    Present {
        rows: rows.collect(),
    }
}

#[test]
fn the_order_of_topics_and_the_unit_of_a_limit_are_no_change() {
    let stream = json!({
        "topics": ["b", "a"], "max_age_seconds": 604_800, "max_bytes": 1 << 30, "when_full": "drop_oldest",
    });
    let present = present(&[(Kind::Stream, "s", stream)]);
    for (line, changes) in [("max_bytes = '1024MiB'", 0), ("max_bytes = '5MiB'", 1)] {
        let wanted = good(&format!("[streams.s]\ntopics = ['a', 'b']\n{line}"));
        let steps = plan(&wanted, &present, Vec::new()).expect(line);
        assert_eq!(steps.len(), changes, "{line}");
    }
}

#[test]
fn a_change_without_a_forecast_counts_as_a_loss() {
    assert_eq!(loss_of_change(Some(0)), None);
    assert_eq!(
        loss_of_change(Some(2)).as_deref(),
        Some("up to 2 unread messages")
    );
    assert!(loss_of_change(None).is_some());
}

#[test]
fn a_connector_loses_only_messages_that_it_still_holds() {
    let definition = json!({"name": "c", "url": "http://h", "stream": "s", "topics": ["a", "b"]});
    let row = |state: Value| {
        let mut row = state;
        row["definition"] = definition.clone();
        row
    };
    let removal = |state| loss_of_removal(Kind::Connector, &row(state));
    assert_eq!(removal(json!({})), None);
    assert_eq!(
        removal(json!({"dead_letters": 2})).as_deref(),
        Some("2 dead letters")
    );
}

#[test]
fn a_whole_float_of_helm_is_an_integer_at_any_depth() {
    let file = |number: &str| {
        good(&format!(
            "[roles.r]\nrules = [{{action = 'publish', topic = 'a', priority = -{number}}}]\n\
             [groups.g]\nroles = [{{name = 'r', priority = {number}}}]"
        ))
    };
    assert_eq!(bodies(&file("5.0")), bodies(&file("5")));
}

#[test]
fn nothing_goes_that_a_plugin_defines_or_another_object_needs() {
    let reading = |stream| json!({"definition": {"stream": stream, "direction": "out"}});
    let present = present(&[
        (Kind::Stream, "rmqtt-message-storage", json!({})),
        (Kind::Stream, "s", json!({})),
        (Kind::Connector, "c", reading("s")),
        (
            Kind::Connector,
            "of-file",
            json!({"defined_by": "kafka.toml"}),
        ),
        (Kind::Role, "r", json!({})),
    ]);
    let steps = plan(
        &good("[owns]\nstreams = ['*']\nconnectors = ['*']"),
        &present,
        Vec::new(),
    );
    assert_eq!(
        Vec::from_iter(steps.expect("steps").iter().map(|it| &it.name)),
        ["c", "s"]
    );
    for (text, cause) in [
        ("[owns]\nstreams = ['s']", "connector c needs it"),
        (
            "[owns]\nroles = ['*']\n[groups.g]\nroles = ['r']",
            "role r is not declared",
        ),
        ("[connectors.of-file]", "kafka.toml defines it"),
        ("[connectors.c]\ntopics = ['a']", "its stream cannot change"),
        ("[connectors.d]\nstream = 't'", "stream t does not exist"),
    ] {
        let mistakes = plan(&good(text), &present, Vec::new()).expect_err(text);
        assert!(mistakes.concat().contains(cause), "{mistakes:?}");
    }
}

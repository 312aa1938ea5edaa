//! Inputs outside the folder of the main file. The main file is in `own`, and names paths in `host`.

use super::{Case, assert_has};
use std::{fs, os::unix::fs::symlink};

const OPEN: &str = "allow_anonymous true";
const CLOSED: &str = "allow_anonymous false";

/// `HOST` in the main file stands for the absolute path of `host`.
fn case(files: &[(&str, &str)]) -> Case {
    let case = Case::new(files);
    let host = case.folder.path().join("host");
    let text = files[0].1.replace("HOST", &host.display().to_string());
    fs::write(&case.request.file, text).expect("a file");
    case
}

#[test]
fn each_file_from_outside_is_named() {
    let case = case(&[
        (
            "own/m.conf",
            "include_dir HOST/conf.d\nacl_file ../host/acl\npassword_file pw\ninclude_dir more",
        ),
        ("host/conf.d/a.conf", OPEN),
        ("host/acl", "topic a"),
        ("host/users", ""),
        ("own/acl", "topic b"),
        ("own/more/b.conf", ""),
    ]);
    symlink("../host/users", case.folder.path().join("own/pw")).expect("a link");
    let report = case.run().expect("converted");
    for named in [
        "1: host/conf.d",
        "1: host/conf.d/a.conf",
        "2: host/acl",
        "3: host/users",
    ] {
        assert_has(
            &report,
            &format!("LOOK own/m.conf:{named} is used, which is outside"),
        );
    }
    assert_eq!(report.matches("which is outside").count(), 4, "{report}");
}

#[test]
fn a_different_input_beside_the_main_file_stops() {
    let include = ("own/m.conf", "include_dir HOST/conf.d");
    let acl = ("own/m.conf", "acl_file HOST/acl");
    let rmqtt = ("own/rmqtt.toml", "plugins.dir = 'HOST/plugins'");
    let rules = "rules = [['allow', 'all']]";
    for (files, stops) in [
        (
            [
                include,
                ("host/conf.d/README", ""),
                ("own/conf.d/a.conf", CLOSED),
            ],
            true,
        ),
        (
            [
                include,
                ("host/conf.d/a.conf", OPEN),
                ("own/conf.d/README", ""),
            ],
            true,
        ),
        (
            [
                include,
                ("host/conf.d/a.conf", OPEN),
                ("own/conf.d/a.conf", CLOSED),
            ],
            true,
        ),
        (
            [
                include,
                ("host/conf.d/a.conf", OPEN),
                ("own/conf.d/a.conf", OPEN),
            ],
            false,
        ),
        (
            [
                include,
                ("host/conf.d/a.pem", ""),
                ("own/conf.d/README", ""),
            ],
            false,
        ),
        ([acl, ("host/acl", "topic #"), ("own/acl", "topic a")], true),
        (
            [acl, ("host/acl", "topic #"), ("own/acl", "topic #")],
            false,
        ),
        ([acl, ("host/acl", "topic #"), ("own/acl/a", "")], false),
        (
            [
                rmqtt,
                ("host/plugins/README", ""),
                ("own/plugins/rmqtt-acl.toml", rules),
            ],
            true,
        ),
        (
            [
                rmqtt,
                ("host/plugins/README", ""),
                ("own/rmqtt-plugins/rmqtt-acl.toml", rules),
            ],
            true,
        ),
    ] {
        let mut case = case(&files);
        match case.run() {
            Ok(report) => assert!(!stops, "{files:?}: {report}"),
            Err(report) => {
                assert!(stops, "{files:?}: {report}");
                assert_eq!(
                    report.matches("fit, and they differ").count(),
                    1,
                    "{report}"
                );
                case.request.force = true;
                assert_has(&case.run().expect("converted"), "which is outside");
            }
        }
    }
}

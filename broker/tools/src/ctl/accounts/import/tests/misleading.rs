//! Cells and headings that would give other logins than their file means.

use super::{DIGEST, Secret, assert_refused, good, hash};
use serde_json::json;

fn assert_warned(file: &str, cause: &str) {
    let warnings = good("", &[file.as_bytes()]).findings.warnings();
    assert!(warnings.concat().contains(cause), "{file}: {warnings:?}");
}

#[test]
fn a_hash_never_becomes_a_password() {
    let (digest, options) = ("ab".repeat(32), "--algorithm sha256 --salt-position suffix");
    let secret = |options, file: String| good(options, &[file.as_bytes()]).users.remove(0).secret;
    let expected = secret(options, format!("name,password_hash,salt\na,{digest},s"));
    assert!(secret(options, format!("name,password,salt\na,{digest},s")) == expected);
    assert!(
        secret(
            options,
            json!([{"user_id": "a", "Password": digest, "SALT": "s"}]).to_string()
        ) == expected
    );
    assert!(secret("", format!("name,password\na,{}", hash())) == Secret::Hash(hash()));
    assert!(
        secret("--algorithm plain", format!("name,password\na,{digest}"))
            == Secret::Plain(digest.clone())
    );
    assert!(
        secret("", "name,password\na,\"=\"\"007\"\"\"".to_owned())
            == Secret::Plain("007".to_owned())
    );
    for password in [
        "$ecret$",
        "#Secret!",
        "hidden",
        "correct-horse-battery-staple",
        "Correct-Horse-Battery-Staple-With-Five-More-Words",
        "3f2b8c1e-9a7d-4e55-b1c0-7d2f6a9e4b13",
        "Zq7mK2vX9pL4nR8tW3yB6cD1",
    ] {
        assert!(
            secret("", format!("name,password\na,{password}"))
                == Secret::Plain(password.to_owned())
        );
    }
    for (cells, cause) in [
        ("pw,pepper", "--algorithm"),
        ("{SSHA}0123456789abcdefghijklmn", "the hash is not"),
        ("pbkdf2_sha256$1000$salt$0123456789", "the hash is not"),
        ("$1$saltsalt$0123456789abcdefghij", "the hash is not"),
    ] {
        assert_refused("", &format!("name,password,salt\na,{cells}"), cause);
    }
    let warnings = good(options, &[b"name,password\na,pw"]).findings.warnings();
    assert!(warnings.concat().contains("no effect"), "{warnings:?}");
}

#[test]
fn the_hashes_of_other_programs_stop_the_import() {
    for (start, digits, cause) in [
        ("$P$B", 30, "the hash is not"),
        ("$S$D", 51, "the hash is not"),
        ("md5", 32, "the hash is not"),
        ("AQAAAA", 78, "the hash is not"),
        ("{SMD5}", 28, "the hash is not"),
        ("SCRAM-SHA-256$4096:", 60, "the hash is not"),
    ] {
        let file = format!("name,password\na,{start}{}", "c".repeat(digits));
        assert_refused("", &file, cause);
    }
}

#[test]
fn a_password_that_looks_like_a_digest_is_imported_with_a_warning() {
    let (hex, base64) = ("ab".repeat(32), &DIGEST[..43]);
    for cell in [
        hex[..32].to_owned(),
        format!("{hex}.ab12"),
        format!("{hex}ab12cd34"),
        format!("b'{hex}'"),
        format!("salt#{hex}"),
        base64.to_owned(),
        base64.replace('+', "-"),
        DIGEST[..27].to_owned(),
        DIGEST[..64].to_owned(),
        DIGEST[..50].to_owned(),
    ] {
        let file = format!("name,password\na,{cell}");
        assert_warned(&file, "look like hashes");
        assert!(good("", &[file.as_bytes()]).users[0].secret == Secret::Plain(cell.clone()));
        let user = good("--algorithm plain", &[file.as_bytes()])
            .users
            .remove(0);
        assert!(user.secret == Secret::Plain(cell));
    }
    let wrapped = format!("name,password\na,b'{hex}'");
    assert_refused("--algorithm sha256", &wrapped, "f1:2");
    for start in ["!", "*", "b'"] {
        let file = format!("name,password\na,{start}$2b$10${}", "x".repeat(53));
        assert_refused("", &file, "the hash is not");
    }
}

#[test]
fn a_destroyed_or_missing_password_is_refused() {
    for cell in [
        "#NAME?",
        "#WERT!",
        "#DIV/0!",
        "#N/A",
        "Err:509",
        "1.23E+15",
        "NULL",
        "\\N",
        "******",
        "!",
        "*",
        "-",
        "[REDACTED]",
        "<hidden>",
        "(null)",
        "#N/B",
        "1.23e+15",
    ] {
        assert_refused("", &format!("name,password\na,pw\nb,{cell}"), "f1:3");
    }
}

#[test]
fn a_column_that_restricts_is_applied_or_stops_the_import() {
    let csv = "name,is_active,Locked,status\na,t,0,online\nb,f,0,\nc,1,yes,\nd,,,Revoked\n";
    let json = json!([
        {"user_id": "a", "password": "x", "enabled": true},
        {"user_id": "b", "password": "x", "enabled": 0},
        {"user_id": "c", "password": "x", "isLocked": "true"},
        {"user_id": "d", "password": "x", "status": "blocked"},
    ]);
    for file in [csv.to_owned(), json.to_string()] {
        let users = good("", &[file.as_bytes()]).users;
        assert_eq!(
            Vec::from_iter(users.iter().map(|it| it.disabled)),
            [false, true, true, true]
        );
    }
    for (file, heading) in [
        ("name,account_locked\na,Y", "account_locked"),
        ("name,is_suspended\na,1", "is_suspended"),
        ("name,user_status\na,blocked", "user_status"),
    ] {
        assert_refused("", file, heading);
        good(&format!("--ignore-column {heading}"), &[file.as_bytes()]);
    }
    assert_warned("name,state\na,Texas", "unknown status");
    assert_warned("name,warranty_expires\na,2030-01-01", "seems to limit");
    assert_warned(
        r#"[{"user_id": "a", "password": "x", "acl": ["a"]}]"#,
        "seems to limit",
    );
}

#[test]
fn a_column_that_may_only_describe_a_device_causes_a_warning() {
    for (file, cause) in [
        ("name,tls_enabled\na,false", "seems to limit"),
        ("name,sim_status\na,expired", "seems to limit"),
        ("name,warranty_expired\na,yes", "seems to limit"),
        ("name,firmware_hash\na,00", "may have the passwords"),
        ("name,token\na,00", "may have the passwords"),
        ("name,active,deleted\na,2026-01-01,NULL", "unknown status"),
        ("name,enabled\na,", "column 2 is empty"),
        (
            r#"[{"user_id": "a", "password": "x", "enabled": null}]"#,
            "unknown status",
        ),
    ] {
        assert_warned(file, cause);
        assert!(!good("", &[file.as_bytes()]).users[0].disabled, "{file}");
    }
}

#[test]
fn heading_and_cell_together_tell_whether_an_unknown_column_restricts() {
    let file = |heading: &str, cell: &str| format!("name,password,{heading}\na,pw,{cell}");
    for (heading, restricting, harmless) in [
        ("can_login", "false", "true"),
        ("rolcanlogin", "f", "t"),
        ("login_allowed", "0", "1"),
        ("mqtt_enabled", "no", "yes"),
        ("activated", "false", "2026-01-01"),
        ("approved", "N", "Y"),
        ("is_valid", "0", "1"),
        ("device_status", "blocked", "in stock"),
        ("date_deleted", "2026-01-01", ""),
        ("valid_till", "2026-01-01", ""),
        ("end_date", "2026-01-01", ""),
        ("cert_expiry", "2026-01-01", ""),
        ("read_only", "true", "false"),
        ("permission", "false", ""),
        ("acl", "0", ""),
        ("topic_acls", "1", ""),
        ("topics", "dev/a/#", ""),
        ("ipaddr", "10.0.0.7", ""),
        ("mqtt_client_id", "pc-1", ""),
    ] {
        good("", &[file(heading, harmless).as_bytes()]);
        let user = json!([{"user_id": "a", "password": "x", heading: restricting}]);
        for file in [file(heading, restricting), user.to_string()] {
            match restricting.contains(['-', '/', '.']) {
                true => assert_warned(&file, "seems to limit"),
                false => assert_refused("", &file, heading),
            }
        }
    }
    for (heading, cell) in [
        ("place", "hall 3"),
        ("has_battery", "false"),
        ("last_login", "2026-01-01"),
        ("ip_address", "10.0.0.7"),
    ] {
        good("", &[file(heading, cell).as_bytes()]);
    }
    good("", &[b"name,topic\na,dev/a/temperature"]);
}

#[test]
fn an_unknown_heading_gets_a_warning() {
    let warns = |text: String| {
        good("", &[text.as_bytes()])
            .findings
            .warnings()
            .concat()
            .contains("--name-column")
    };
    for heading in [
        "MAC",
        "Sensor",
        "DevEUI",
        "Gerät",
        "Seriennummer",
        "Benutzername",
        "设备",
    ] {
        assert!(warns(format!("{heading}\nsensor-1\nsensor-2")), "{heading}");
        assert!(warns(format!("{heading}\nann\nbob")), "{heading}");
    }
    assert!(warns("Gerät\nPumpe\nLüfter".to_owned()) && warns("Sensor\nAnna\nBernd".to_owned()));
    assert!(!warns("ann\nbob".to_owned()) && !warns("Gate-1\ngate-2".to_owned()));
}

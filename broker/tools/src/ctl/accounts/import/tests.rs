//! Tests of reading the files of an import.

mod misleading;

use super::{
    Import,
    catalog::{Catalog, Link, Secret},
};
use clap::Parser;
use serde_json::json;

/// "secret", from `mosquitto_ctrl dynsec init`.
const SALT: &str = "90Csh+ixSUSJS2RL";
const DIGEST: &str =
    "4zyv+creSzggSCnNBELka3ePSlOVhVljZ7JjMdH72inMPWhpt5JxynYT8zRh5ld74VyIvCinTQMyZPX7fxvPkw==";

fn hash() -> String {
    format!("$7$101${SALT}${DIGEST}")
}

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    import: Import,
}

/// The files are called `f1`, `f2`, and so on.
fn read(options: &str, files: &[&[u8]]) -> Catalog {
    let words = ["import", "file"]
        .into_iter()
        .chain(options.split_whitespace());
    let files = (1..)
        .zip(files)
        .map(|(number, bytes)| (format!("f{number}"), Ok(bytes.to_vec())));
    Line::try_parse_from(words)
        .expect("options")
        .import
        .catalog(files)
}

fn good(options: &str, files: &[&[u8]]) -> Catalog {
    let catalog = read(options, files);
    assert_eq!(
        catalog.findings.errors(),
        [""; 0],
        "{}",
        String::from_utf8_lossy(files[0])
    );
    catalog
}

fn names(catalog: &Catalog) -> Vec<&str> {
    catalog
        .users
        .iter()
        .map(|user| user.name.as_str())
        .collect()
}

fn linked(links: &[Link]) -> Vec<&str> {
    links.iter().map(|link| link.name.as_str()).collect()
}

fn places(findings: &[String]) -> Vec<&str> {
    findings
        .iter()
        .filter_map(|text| Some(text.split_once(": ")?.0))
        .collect()
}

#[test]
fn a_list_is_the_same_however_a_spreadsheet_saves_it() {
    let utf_16 = |text: &str, bytes: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(bytes).collect::<Vec<_>>()
    };
    let mut files = vec![
        utf_16(
            "\u{feff}Name\tPlace\r\nGerät-1\ta,b\r\n007\tc\r\n",
            u16::to_le_bytes,
        ),
        utf_16("\u{feff}Gerät-1\n007", u16::to_be_bytes),
    ];
    for text in [
        "Gerät-1\n007",
        "\u{feff}name\r\nGerät-1\r\n007\r\n",
        "Gerät-1\r007\r",
        "```csv\nGerät-1\n007\n```\n",
        "sep=;\nUser Name;Place\nGerät-1;a,b\n007;c,d\n",
        ";;\n;Gerät-1;\n\n;007;\n;;\n",
        "\"username\",\"id\"\n\" Gerät-1\u{a0}\",1\n=\"007\",2\n",
        "Devices of hall 3\n\nname\nGerät-1\n007\n",
        "Inventory\nname\nGerät-1\n# spare parts\n007\n",
        "name,role\nGerät-1\nname,role\n007,\nGerät-1,\n",
    ] {
        files.push(text.into());
    }
    for file in files {
        let catalog = good("", &[&file]);
        assert_eq!(
            names(&catalog),
            ["Gerät-1", "007"],
            "{}",
            String::from_utf8_lossy(&file)
        );
        assert!(
            catalog
                .users
                .iter()
                .all(|user| user.secret == Secret::Generated)
        );
    }
}

#[test]
fn only_the_comments_of_mosquitto_may_have_another_encoding() {
    let passwords = |name: &[u8]| [b"# K\xfcche\n", name, b":", hash().as_bytes()].concat();
    let acl = |topic: &[u8]| [b"# K\xfcche\ntopic read ", topic].concat();
    let catalog = good("", &[&passwords("böb".as_bytes()), &acl(b"a # K\xfcche")]);
    assert_eq!(names(&catalog), ["böb"]);
    for file in [passwords(b"b\xf6b"), acl(b"k\xfcche")] {
        let errors = read("", &[&file]).findings.errors();
        assert!(errors[0].contains("is not UTF-8 (in line 2)"), "{errors:?}");
    }
}

#[test]
fn columns_give_password_roles_groups_and_client_identifier() {
    let with_header = "Role;Name;Password;Group;Client-ID\na, b;ann;\"x;\"\"y \";staff;pc-1\n";
    let without = "\"a,b\",ann,\"x;\"\"y \",staff,pc-1,unused\n";
    for (options, text) in [
        ("", with_header),
        ("--columns role,name,password,group,client_id,", without),
    ] {
        let catalog = good(
            &format!("--role b --role all {options}"),
            &[text.as_bytes()],
        );
        let ann = &catalog.users[0];
        assert!(ann.secret == Secret::Plain("x;\"y ".to_owned()));
        assert_eq!(
            (linked(&ann.roles), linked(&ann.groups)),
            (vec!["a", "b", "all"], vec!["staff"])
        );
        assert_eq!(ann.client_id, "pc-1");
    }
    assert_eq!(
        names(&good(
            "--name-column gerät",
            &["Ort;Gerät\nx;a\n".as_bytes()]
        )),
        ["a"]
    );
}

#[test]
fn each_bad_line_is_named_without_its_password() {
    let text = "name,password\r\n\r\n,hunter2\r\na,b,hunter2\r\n3.52E+14,\r\n\
                c,x\r\n\r\nc,hunter2\r\nd,\"hunter2\r\ne,f\r\n";
    let errors = read("", &[text.as_bytes()]).findings.errors();
    assert_eq!(places(&errors), ["f1:3", "f1:4", "f1:5", "f1:8", "f1:9"]);
    assert!(!errors.concat().contains("hunter2"), "{errors:?}");
}

#[test]
fn no_advice_hashes_a_hash_again() {
    let hash = "$7$101$c2FsdHNhbHRzYWx0$".to_owned() + &"A".repeat(86) + "==";
    for other in ["bob:two".to_owned(), format!("b:ob:{hash}")] {
        for file in [
            format!("ann:{hash}\n{other}\n"),
            format!("{other}\nann:{hash}\n"),
        ] {
            let errors = read("", &[file.as_bytes()]).findings.errors();
            assert_eq!(errors.len(), 1, "{errors:?}");
            assert!(errors[0].contains("ctl user add"), "{errors:?}");
            assert!(!errors[0].contains("mosquitto_passwd"), "{errors:?}");
        }
    }
}

#[test]
fn an_ambiguous_or_foreign_file_is_refused_with_its_remedy() {
    let files: [(&[u8], &str); 12] = [
        (b"sensor-1,hall,device\nsensor-2,yard,gate\n", "--columns"),
        (b"Our devices\na\nb\n", "title"),
        (b"client_id,role\na,b\n", "--name-column"),
        (b"ann:secret\nbob:other\n", "mosquitto_passwd -U"),
        (b"user_id,password_hash,salt\na,00,s\n", "--algorithm"),
        (b"PK\x03\x04", "save the sheet as CSV"),
        (b"Ger\xc3\xa4t\nGer\xe4t\n", "is not UTF-8 (in line 2)"),
        (b"name\rGer\xe4t\r", "is not UTF-8 (in line 2)"),
        (b"G\0\xe4\0\n\0", "UTF-16 without a byte order mark"),
        (b"name\n", "no user"),
        (b"name\nab\0\ncd\n", "has a zero byte in line 2"),
        (b"{}", "no user"),
    ];
    for (file, remedy) in files {
        let errors = read("", &[file]).findings.errors();
        assert!(
            errors.len() == 1 && errors[0].contains(remedy),
            "{remedy}: {errors:?}"
        );
    }
}

#[test]
fn emqx_has_the_same_users_in_csv_and_json() {
    let digest = "ab".repeat(32);
    let csv = format!("user_id,password_hash,salt,is_superuser\nann,{digest},pepper,true\n");
    let json = json!([{"user_id": "ann", "password_hash": digest, "salt": "pepper", "is_superuser": true}]).to_string();
    let user = |position: &str, file: &str| {
        good(
            &format!("--algorithm sha256 --salt-position {position}"),
            &[file.as_bytes()],
        )
        .users
        .remove(0)
    };
    assert!(user("suffix", &csv).superuser && user("suffix", &json).superuser);
    assert!(user("suffix", &csv).secret == user("suffix", &json).secret);
    assert!(user("suffix", &csv).secret != user("prefix", &csv).secret);
    let plain = good(
        "--algorithm plain --salt-position prefix",
        &[b"user_id,password_hash,salt\nann,pepperpw,pepper"],
    );
    assert!(plain.users[0].secret == Secret::Plain("pw".to_owned()));
    let errors = read(
        "",
        &[b"[\n{\"user_id\": \"a\", \"password\": \"x\"},\n\n{\"user_id\": 7}]"],
    )
    .findings
    .errors();
    assert_eq!(places(&errors), ["f1:4"]);
}

#[test]
fn the_last_line_of_a_user_in_a_password_file_counts() {
    let (first, last) = (hash(), hash().replace("$101$", "$102$"));
    let text = format!("# users\nann:{first}\nbob:clear\nann:{last}\nnothing\n");
    let catalog = read("", &[text.as_bytes()]);
    assert_eq!(places(&catalog.findings.errors()), ["f1:3", "f1:5"]);
    assert!(catalog.users.len() == 1 && catalog.users[0].secret == Secret::Hash(last));
}

#[test]
fn users_with_equal_rules_share_a_role() {
    let acl = "user a\ntopic dev/a/#\ntopic read news\nuser b\ntopic read news\ntopic dev/b/#\n\
               user c\ntopic x\nuser stale\ntopic x\n";
    let users = ["a", "b", "c", "d"]
        .map(|user| format!("{user}:{}\n", hash()))
        .concat();
    let catalog = good("", &[acl.as_bytes(), users.as_bytes()]);
    let roles: Vec<_> = catalog
        .users
        .iter()
        .map(|user| linked(&user.roles))
        .collect();
    assert!(
        roles[0] == roles[1] && roles[0] != roles[2] && roles[3].is_empty(),
        "{roles:?}"
    );
    assert_eq!(catalog.roles.len(), 3);
    assert!(
        catalog
            .users
            .iter()
            .all(|user| linked(&user.groups) == ["mosquitto-acl"])
    );
    assert_eq!(catalog.additions[0].name, "stale");

    let catalog = read(
        "",
        &[
            b"topic a\nusr b\ntopic reed c\npattern dev-%u\ntopic dev/%u\n",
            users.as_bytes(),
        ],
    );
    assert_eq!(places(&catalog.findings.errors()), ["f1:2", "f1:3", "f1:4"]);
    assert_eq!(places(&catalog.findings.warnings()), ["f1:5"]);
}

#[test]
fn dynamic_security_fills_in_names_only_in_2_1() {
    let mut file = json!({
        "defaultACLAccess": {"publishClientReceive": true},
        "clients": [{"username": "ann", "password": DIGEST, "salt": SALT, "iterations": 101, "clientid": "pc",
            "roles": [{"rolename": "own", "priority": 4}, {"rolename": "gone"}]}],
        "groups": [{"groupname": "staff", "clients": [{"username": "ann", "priority": 2}]}],
        "roles": [{"rolename": "own", "acls": [{"acltype": "publishClientSend", "topic": "a/%u", "allow": true}]}],
        "anonymousGroup": "staff",
    });
    let catalog = good("", &[file.to_string().as_bytes()]);
    let ann = &catalog.users[0];
    assert!(ann.secret == Secret::Hash(hash()) && ann.client_id == "pc");
    assert_eq!(
        json!([ann.roles, ann.groups]),
        json!([[{"name": "own", "priority": 4}], [{"name": "staff", "priority": 2}]])
    );
    assert_eq!(catalog.roles[0].fields["rules"], json!([]));
    assert_eq!(catalog.findings.warnings().len(), 2);
    assert_eq!(catalog.defaults.expect("defaults").1["unsubscribe"], "deny");

    file["clients"] = json!([{"username": "ann", "encoded_password": hash()}]);
    let catalog = good("", &[file.to_string().as_bytes()]);
    assert!(catalog.users[0].secret == Secret::Hash(hash()));
    assert_eq!(catalog.roles[0].fields["rules"][0]["topic"], "a/%u");

    file["roles"][0]["acls"][0]["topic"] = "a/${username}".into();
    let warnings = good("", &[file.to_string().as_bytes()]).findings.warnings();
    assert!(warnings.concat().contains("write %u"), "{warnings:?}");

    let bad = b"{\"roles\": [],\n\"clients\": [\n{\"username\": \"a\"},\n\
                {\"username\": \"b\", \"encoded_password\": \"x\"}]}";
    assert_eq!(places(&read("", &[bad]).findings.errors()), ["f1:4"]);
}

#[track_caller]
fn assert_refused(options: &str, file: &str, cause: &str) {
    let errors = read(options, &[file.as_bytes()]).findings.errors();
    assert!(
        errors.len() == 1 && errors[0].contains(cause),
        "{file}: {errors:?}"
    );
}

#[test]
fn dynamic_security_has_its_keys_in_any_case() {
    let file = json!({
        "DefaultAclAccess": {"PublishClientReceive": true},
        "Clients": [{"userName": "ann", "clientId": "c1", "Disabled": true, "colour": 1, "roles": [{"roleName": "r"}]}],
        "roles": [{"roleName": "r", "ACLs": [{"aclType": "publishClientSend", "Topic": "a", "Allow": true}]}],
    });
    let catalog = good("", &[file.to_string().as_bytes()]);
    let ann = &catalog.users[0];
    assert_eq!(
        (&*ann.client_id, ann.disabled, linked(&ann.roles)),
        ("c1", true, vec!["r"])
    );
    assert_eq!(catalog.roles[0].fields["rules"][0]["allow"], true);
    assert!(catalog.findings.warnings().concat().contains("\"colour\""));
    assert_eq!(catalog.defaults.expect("defaults").1["receive"], "allow");
}

#[test]
fn a_broken_or_foreign_file_is_called_so() {
    for (file, cause) in [
        ("// ours\n{\"clients\": []}", "JSON has no comments"),
        ("```json\n{\"clients\": []}\n```", "fence"),
        (
            "{\"clients\": [],\n}",
            "f1:2: this is not JSON: trailing comma",
        ),
        (
            "{\"clients\": [\n{\"iterations\": \"101\"}]}",
            "f1:2: iterations has to be a whole number",
        ),
        (
            r#"{"clients": [{"clientid": "a", "clientId": "b"}]}"#,
            "clientid is given twice",
        ),
        (r#"{"version": "4.4", "auth_mnesia": []}"#, "EMQX 4"),
        (r#"{"data": [], "meta": {}}"#, "no hashes"),
        (r#"{"accounts": []}"#, "format is unknown"),
        (
            r#"{"users": [{"name": "a"}], "roles": []}"#,
            "format is unknown",
        ),
        ("ann=secret\nbob=other", "format is unknown"),
        ("[users]\nann=secret", "format is unknown"),
        ("<users>\n<user>ann</user>\n</users>", "format is unknown"),
        (
            "users:\n  - name: ann\n    password: x",
            "format is unknown",
        ),
        (
            "h1:PBKDF2$sha512$1000$c2FsdA==$aGFzaGhhc2g=",
            "not supported",
        ),
    ] {
        assert_refused("", file, cause);
    }
}

#[test]
fn a_hash_of_go_auth_is_taken() {
    let catalog = good(
        "",
        &[b"username,password_hash\nann,PBKDF2$sha512$1000$c2FsdA==$aGFzaGhhc2g="],
    );
    assert!(
        catalog.users[0].secret
            == Secret::Hash("$pbkdf2$sha512$1000$c2FsdA$aGFzaGhhc2g".to_owned())
    );
}

#[test]
fn a_star_means_any_client_identifier_only_in_the_table_of_vernemq() {
    for (heading, expected) in [("mountpoint", ""), ("description", "*")] {
        let file = format!("{heading},client_id,username,password\n,*,meter,{}", hash());
        assert_eq!(good("", &[file.as_bytes()]).users[0].client_id, expected);
    }
}

//! Secrets from systemd's credentials.

use super::*;

fn directory_with(name: &str, content: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join(name), content).expect("written");
    dir
}

fn variable(dir: &tempfile::TempDir) -> (&str, &str) {
    ("CREDENTIALS_DIRECTORY", dir.path().to_str().expect("UTF-8"))
}

fn token(loaded: &Loaded) -> Option<&str> {
    loaded.config.http.bearer_token.as_ref().map(Secret::expose)
}

#[test]
fn a_credential_overrides_the_file_and_yields_to_the_environment() {
    let dir = directory_with("http.bearer_token", "\u{feff}s3cret \r\n");
    let loaded = accepted("[http]\nbearer_token = 'file'\n", &[variable(&dir)], &[]);
    assert_eq!(token(&loaded), Some("s3cret"));
    let origin = loaded.origin("http.bearer_token");
    assert_eq!(origin.to_string(), "credential http.bearer_token");
    let both = [variable(&dir), ("RAFTMQ_HTTP_BEARER_TOKEN", "variable")];
    assert_eq!(token(&accepted("", &both, &[])), Some("variable"));
}

#[test]
fn other_credentials_are_not_settings() {
    for name in ["key.pem", "passwords", "http.tls_key"] {
        let dir = directory_with(name, "s3cret");
        let loaded = accepted("", &[variable(&dir)], &[]);
        assert_eq!(loaded.config, Config::default(), "{name}");
    }
}

#[test]
fn an_unusable_credential_is_refused_and_not_shown() {
    for (name, content, why) in [
        ("http.bearer_token", "\n", "must not be empty"),
        ("http.bearer_token", "s3cret\nmore", "control characters"),
        ("http-bearer-token", "s3cret", "mean \"http.bearer_token\""),
    ] {
        let dir = directory_with(name, content);
        let report = refused("", &[variable(&dir)], &[]).join("\n");
        assert!(report.contains(why), "{report}");
        assert!(!report.contains("s3cret"), "{report}");
    }
    let lines = refused("", &[("CREDENTIALS_DIRECTORY", "/nonexistent")], &[]);
    assert!(lines[0].contains("cannot be read"), "{lines:?}");
}

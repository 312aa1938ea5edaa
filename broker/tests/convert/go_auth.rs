//! The settings of mosquitto-go-auth.

use super::{Case, assert_has};

const SETTINGS: &str = "listener 1883\nauth_plugin /lib/go-auth.so\nauth_opt_backends http\nauth_opt_http_host 127.0.0.1\n\
    plugin_opt_http_port 9\nauth_opt_http_getuser_uri /user\nauth_opt_http_aclcheck_uri /acl\nauth_opt_http_superuser_uri /root\n";

/// The report and the plugin's file.
fn forced(text: &str) -> (String, String) {
    let mut case = Case::of(text);
    let report = case.run().expect_err("a stop");
    case.request.force = true;
    assert!(
        !case.run().expect("converted").contains("would not start"),
        "{text}"
    );
    assert_eq!(case.load("raftmq.toml").mqtt.allow_anonymous, Some(false));
    (
        report,
        std::fs::read_to_string(case.out("plugins/rmqtt-auth-http.toml")).unwrap_or_default(),
    )
}

#[test]
fn each_option_reaches_the_plugin_and_only_the_check_of_deliveries_stops() {
    for (option, expected) in [
        (
            "http_with_tls true",
            "http_super_req.url = \"https://127.0.0.1:9/root\"",
        ),
        ("http_method PUT", "http_auth_req.method = \"put\""),
        (
            "http_params_mode form",
            "http_acl_req.headers.content-type = \"application/x-www-form",
        ),
        ("http_response_mode text", "response_mode = \"text\""),
        ("http_timeout 2", "http_timeout = \"2s\""),
        ("http_user_agent plant", "user-agent = \"plant\""),
        ("cache true", "acl_cache_time = \"30s\""),
    ] {
        let (report, file) = forced(&format!(
            "per_listener_settings true\n{SETTINGS}auth_opt_{option}"
        ));
        assert_has(&report, "(1):\n  STOP m.conf:8: auth_opt_http_aclcheck_uri");
        assert_has(&file, expected);
    }
    for option in ["disable_superuser true", "http_register user, acl"] {
        let (_, file) = forced(&format!("{SETTINGS}auth_opt_{option}"));
        assert!(file.contains("/acl") && !file.contains("/root"), "{file}");
    }
}

#[test]
fn another_source_or_an_unknown_option_is_a_stop_with_its_line() {
    for (more, line) in [
        ("auth_opt_backends http, files", 2),
        ("auth_opt_http_register user", 2),
        ("password_file pw", 2),
        ("auth_opt_check_prefix true", 9),
        ("auth_opt_http_headers secret", 9),
    ] {
        let (report, file) = forced(&format!("{SETTINGS}{more}"));
        assert_has(&report, &format!("STOP m.conf:{line}: "));
        assert_eq!(file.is_empty(), line == 2, "{more}");
    }
}

#[test]
fn a_flag_waives_only_the_stop_about_deliveries() {
    let mut case = Case::of(SETTINGS);
    assert_has(&case.run().expect_err("a stop"), "--no-delivery-checks");
    case.request.no_delivery_checks = true;
    assert_has(
        &case.run().expect("converted"),
        "LOOK m.conf:7: auth_opt_http_aclcheck_uri",
    );

    let mut case = Case::of(&format!("{SETTINGS}auth_opt_check_prefix true"));
    case.request.no_delivery_checks = true;
    assert_has(&case.run().expect_err("a stop"), "(1):\n  STOP m.conf:9: ");
}

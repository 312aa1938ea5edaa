//! Users, groups, roles, the policy of logins and tokens, managed from the dashboard.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON, Setup};
use serde_json::{Value, json};

use super::{HOSTILE, assert_quiet, base, dashboard, pictures, view};
use crate::accounts::create;

const ACCOUNTS: &str = "/api/v1/accounts";

/// Clicks a button of the open dialog.
pub(super) async fn act(page: &Page, action: &str) {
    let button = format!("dialog[open] [data-action={action}]");
    page.click(&button, SOON).await;
}

/// Types into the last field of this name in the open dialog.
pub(super) async fn fill(page: &Page, name: &str, text: &str) {
    let fields = format!("[...document.querySelectorAll('dialog[open] [name={name}]')]");
    page.wait_for(&format!("{fields}.length > 0"), SOON).await;
    let typed = format!("{fields}.at(-1).value = {}", json!(text));
    page.try_value(&typed).await.expect("a field");
}

pub(super) async fn add(page: &Page, to: &str, name: &str) {
    view(page, to).await;
    page.click(".heading [data-action=add]", SOON).await;
    fill(page, "name", name).await;
}

pub(super) async fn confirm(page: &Page, result: &str) {
    act(page, "confirm").await;
    page.wait_for_text(".said", result, SOON).await;
}

/// Opens the dialog of a row, and clicks one of its buttons.
pub(super) async fn choose(page: &Page, row: &str, action: &str) {
    page.click(&format!("[{row}] button"), SOON).await;
    act(page, action).await;
}

/// Reads the secret that a dialog shows, and checks that the page no longer has it afterwards.
async fn take_secret(page: &Page) -> String {
    page.wait_for_text("dialog .secret", "", SOON).await;
    let shown = "document.querySelector('.secret').textContent";
    let secret = page.try_value(shown).await.expect("a secret");
    pictures(page, "secret").await;
    page.click("dialog[open] .actions .quiet", SOON).await;
    let is_gone = format!("!document.documentElement.outerHTML.includes({secret})");
    page.wait_for(&is_gone, SOON).await;
    secret.as_str().expect("a text").to_owned()
}

async fn has_rows(page: &Page, noun: &str, rows: usize) {
    let shown = format!("document.querySelectorAll('[data-{noun}]').length === {rows}");
    page.wait_for(&shown, SOON).await;
}

async fn logs_in(cluster: &Cluster, user: &str, password: &str) -> bool {
    let connect = cluster.connect(1, "device").username(user);
    connect.password(password).try_open().await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_gets_a_role_a_group_and_a_password_and_loses_them() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let http = cluster.node(1).http();
    create(&cluster, "users", json!({"name": "other"})).await;
    let page = dashboard(&browser, &cluster, 1).await;

    add(&page, "roles", "device").await;
    fill(&page, "topic", "dev/%u/#").await;
    fill(&page, "queue_bytes", "2 MiB").await;
    confirm(&page, "The role device was added").await;
    choose(&page, "data-role=device", "edit").await;
    fill(&page, "topic", "up/%u/#").await;
    fill(&page, "connections", "3").await;
    // Another operator's change survives the open form.
    let path = format!("{ACCOUNTS}/roles/device");
    let rule = json!({"add_rules": [{"action": "subscribe", "topic": "down/%u", "priority": 1}]});
    assert_eq!(http.patch(&path, &rule).await.status, 200);
    act(&page, "confirm").await;
    page.wait_for_text("dialog .notice", "now Allow subscribe down/%u", SOON)
        .await;
    confirm(&page, "The role device was changed").await;
    page.wait_for_text("[data-role]", "3 connections, 2 MiB queued", SOON)
        .await;
    let rules = http.json(&path).await["rules"].take();
    let topics = rules.as_array().expect("rules").iter();
    let topics: Vec<_> = topics.map(|rule| &rule["topic"]).collect();
    assert_eq!(topics, ["down/%u", "up/%u/#"]);

    add(&page, "groups", "fleet").await;
    act(&page, "add-role").await;
    fill(&page, "role", "device").await;
    confirm(&page, "The group fleet was added").await;

    // A browser would resolve this name in a path.
    let (name, row) = ("..", "data-user='..'");
    add(&page, "users", name).await;
    confirm(&page, "The user .. was added").await;
    let first = take_secret(&page).await;
    choose(&page, row, "edit").await;
    act(&page, "add-group").await;
    fill(&page, "group", "fleet").await;
    confirm(&page, "was changed").await;
    let device = cluster.connect(1, "device").username(name).password(&first);
    let device = device.open().await;
    device.subscribed("down/..", 1).await;

    choose(&page, row, "password").await;
    confirm(&page, "has a new password").await;
    let second = take_secret(&page).await;
    assert!(!logs_in(&cluster, name, &first).await);
    for (result, is_admitted) in [("was disabled", false), ("was enabled", true)] {
        choose(&page, row, "switch").await;
        confirm(&page, result).await;
        assert_eq!(logs_in(&cluster, name, &second).await, is_admitted);
    }
    choose(&page, row, "remove").await;
    confirm(&page, "was removed").await;
    assert!(!logs_in(&cluster, name, &second).await);

    let mut stranger = cluster.connect(1, "stranger").open().await;
    view(&page, "policy").await;
    page.wait_for_text("[data-client=stranger]", "stranger", SOON)
        .await;
    page.click(".setting [data-action=edit]", SOON).await;
    fill(&page, "subscribe", "allow").await;
    confirm(&page, "were saved").await;
    assert_eq!(http.json(ACCOUNTS).await["defaults"]["subscribe"], "allow");
    page.click("[data-action=require]", SOON).await;
    page.wait_for_text("dialog", "1 unauthenticated client", SOON)
        .await;
    confirm(&page, "now requires authentication").await;
    stranger.wait_closed(SOON).await;

    view(&page, "audit").await;
    has_rows(&page, "audit", 13).await;
    page.wait_for_text("[data-audit='2']", "device", SOON).await;
    assert_quiet(&page, &base(&cluster, 1));

    // A refusal leaves the form open.
    add(&page, "groups", "fleet").await;
    act(&page, "confirm").await;
    page.wait_for_text("dialog[open] .notice.bad", "fleet", SOON)
        .await;
}

async fn log_in_again(page: &Page, token: &str) {
    page.click("#logout", SOON).await;
    page.submit("#login [name=token]", token, SOON).await;
    view(page, "users").await;
    has_rows(page, "user", 50).await;
}

async fn is_visible(page: &Page, selector: &str) -> bool {
    let visible = format!("Boolean(document.querySelector('{selector}')?.offsetParent)");
    page.try_value(&visible).await == Ok(true.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn odd_names_stay_text_on_a_phone_and_each_token_gets_its_own_page() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let long = format!("{HOSTILE}{}", "x".repeat(150));
    let rules = json!([
        {"action": "publish", "topic": long},
        {"action": "subscribe", "topic": "#", "allow": false},
    ]);
    let mut users =
        vec![json!({"name": long, "text_name": HOSTILE, "roles": [long], "groups": [long]})];
    users.extend((0..59).map(|number| json!({"name": format!("sensor-{number:02}")})));
    let (role, group) = (
        json!({"name": long, "rules": rules}),
        json!({"name": long, "roles": [long]}),
    );
    create(
        &cluster,
        "import",
        json!({"roles": [role], "groups": [group], "users": users}),
    )
    .await;
    let _stranger = cluster.connect(1, &long).open().await;

    let page = dashboard(&browser, &cluster, 1).await;
    let mut tokens = Vec::new();
    for (name, scope) in [
        (&*long, "full"),
        ("viewer", "read_only"),
        ("fleet", "accounts"),
    ] {
        add(&page, "tokens", name).await;
        fill(&page, "scope", scope).await;
        confirm(&page, "was added").await;
        tokens.push(take_secret(&page).await);
        has_rows(&page, "token", tokens.len()).await;
    }
    assert_eq!(cluster.node(1).http().get(ACCOUNTS).await.status, 401);
    page.wait_for("document.querySelector('#login') === null", SOON)
        .await;

    let fits = "[document.documentElement, ...document.querySelectorAll('dialog')]
        .every((box) => box.scrollWidth <= box.clientWidth)";
    for (width, height) in [(360, 740), (1280, 900)] {
        page.resize(width, height).await;
        for name in ["policy", "tokens", "audit", "groups", "roles", "users"] {
            view(&page, name).await;
            page.wait_for_text(".view td", HOSTILE, SOON).await;
            page.wait_for(fits, SOON).await;
            pictures(&page, &format!("{name}-{width}")).await;
            if ["groups", "roles", "users"].contains(&name) {
                page.click(".view td button", SOON).await;
                page.wait_for_text("dialog[open] h2", HOSTILE, SOON).await;
                page.wait_for(fits, SOON).await;
                pictures(&page, &format!("{name}-details-{width}")).await;
                act(&page, "edit").await;
                page.wait_for(fits, SOON).await;
                pictures(&page, &format!("{name}-edit-{width}")).await;
                page.click("dialog[open] .actions .quiet", SOON).await;
            }
        }
    }
    assert_eq!(page.try_value("window.harmed").await, Ok(Value::Null));
    page.click(".pager button:last-child", SOON).await;
    has_rows(&page, "user", 10).await;
    page.submit("[name=prefix]", "sensor-5", SOON).await;
    has_rows(&page, "user", 9).await;

    log_in_again(&page, &tokens[1]).await;
    assert!(is_visible(&page, "nav [data-view=cluster]").await);
    assert!(!is_visible(&page, "nav [data-view=tokens]").await);
    assert!(!is_visible(&page, "[data-action=add]").await);

    log_in_again(&page, &tokens[2]).await;
    assert!(!is_visible(&page, "nav [data-view=cluster]").await);
    assert!(!is_visible(&page, "nav [data-view=tokens]").await);
    add(&page, "users", "a-device").await;
    confirm(&page, "was added").await;
    take_secret(&page).await;
    pictures(&page, "accounts-only").await;
    let errors = page.errors();
    assert!(
        errors.iter().all(|error| error.contains("401")),
        "{errors:?}"
    );
}

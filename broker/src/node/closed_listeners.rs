//! Tells the user of `raftmq convert` whom the other broker has admitted, and the new files do not.
//!
//! Only a new cluster is certain to have no users, so `raftmq check` cannot say this.

use raftmq_config::{CertificateName, Config, ListenerConfig};
use raftmq_plugin_api::{Action, Extensions, Logins, Note, Rule, Subject};

/// A warning for each listener that admits nobody, and one for the rules that no longer admit their clients.
pub(super) fn notes(config: &Config, extensions: &Extensions) -> Vec<Note> {
    let mut notes = Vec::new();
    for (name, own) in config.all_listeners() {
        if !needs_login(&own) {
            continue;
        }
        let (admitting, unconfirmed) = rules_for_connect(name, extensions);
        let admits_somebody = extensions.logins() != Logins::Absent
            || own.certificate_name != CertificateName::Off
            || !admitting.is_empty();
        if !admits_somebody {
            notes.push(Note::warning(format!(
                "listener {name} admits nobody, because it requires a login, and nothing checks one. Add users with \
                 raftmq ctl user add, or give the listener allow_anonymous = true"
            )));
        }
        if !unconfirmed.is_empty() {
            let numbers = Vec::from_iter(unconfirmed.iter().map(|(number, _)| number.to_string()));
            notes.push(Note::warning(format!(
                "on listener {name}, these rules of rmqtt-acl admit no client, because they check no password: {}. If \
                 they are meant to, list their subjects in confirm_without_login",
                numbers.join(", ")
            )));
        }
    }
    notes
}

/// Whether a rule without a password would admit clients to a listener with `allow_anonymous = false`, if it were confirmed.
pub(super) fn has_unconfirmed_rule(config: &Config, extensions: &Extensions) -> bool {
    config.all_listeners().iter().any(|(name, own)| {
        let (_, unconfirmed) = rules_for_connect(name, extensions);
        needs_login(own) && !unconfirmed.is_empty()
    })
}

/// Rules with their numbers in the file.
type Numbered<'e> = Vec<(usize, &'e Rule)>;

/// The listener's rules for CONNECT: those that admit clients, and those that lack a password and a confirmation.
fn rules_for_connect<'e>(
    listener: &str,
    extensions: &'e Extensions,
) -> (Numbered<'e>, Numbered<'e>) {
    let rules = extensions.access.iter().flat_map(|access| &access.rules);
    (1..)
        .zip(rules)
        .filter(|(_, rule)| is_for_connect_on(rule, listener))
        .partition(|(_, rule)| {
            rule.subject.password.is_some() || extensions.confirmed_subjects.contains(&rule.subject)
        })
}

fn needs_login(listener: &ListenerConfig) -> bool {
    listener.allow_anonymous == Some(false) && !listener.trusts_clients()
}

/// `["allow", "all"]` is left out: it ends most lists, and admits no client itself.
fn is_for_connect_on(rule: &Rule, listener: &str) -> bool {
    let is_open_end = rule.action == Action::All && rule.subject == Subject::default();
    let named = rule.subject.listener.as_deref();
    rule.admits_clients() && !is_open_end && named.is_none_or(|name| name == listener)
}

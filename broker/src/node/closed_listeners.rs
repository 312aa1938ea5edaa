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
        let rules = extensions.access.iter().flat_map(|access| &access.rules);
        let (admitting, unconfirmed): (Vec<_>, Vec<_>) = (1..)
            .zip(rules)
            .filter(|(_, rule)| is_for_connect_on(rule, name))
            .partition(|(_, rule): &(usize, &Rule)| {
                rule.subject.password.is_some()
                    || extensions.confirmed_subjects.contains(&rule.subject)
            });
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

fn needs_login(listener: &ListenerConfig) -> bool {
    listener.allow_anonymous == Some(false) && !listener.trusts_clients()
}

/// `["allow", "all"]` is left out: it ends most lists, and admits no client itself.
fn is_for_connect_on(rule: &Rule, listener: &str) -> bool {
    let is_open_end = rule.action == Action::All && rule.subject == Subject::default();
    let named = rule.subject.listener.as_deref();
    rule.admits_clients() && !is_open_end && named.is_none_or(|name| name == listener)
}

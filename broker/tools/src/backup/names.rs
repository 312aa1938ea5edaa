//! The names by which an operator knows the items of a backup.

use raftmq_proto::v1::{self, account_change::Kind as Account, backup_item::Kind};

/// The client identifier, topic or name of an item. That of an account or a ban begins with its kind.
pub fn name_of(item: &Kind) -> String {
    match item {
        Kind::Session(saved) => saved.client_id.clone(),
        Kind::Queue(part) => part.client_id.clone(),
        Kind::Retained(message) => message.topic.clone(),
        Kind::Delayed(saved) => saved.message.as_ref().map_or_default(|it| it.topic.clone()),
        Kind::Ban(ban) => match ban.of() {
            v1::BanOf::User => format!("user {}", ban.who),
            v1::BanOf::Address => format!("address {}", ban.who),
            v1::BanOf::Client | v1::BanOf::Unspecified => format!("client {}", ban.who),
        },
        Kind::Account(change) => match &change.kind {
            Some(Account::PutUser(user)) => format!("user {}", user.name),
            Some(Account::PutGroup(group)) => format!("group {}", group.name),
            Some(Account::PutRole(role)) => format!("role {}", role.name),
            Some(Account::PutToken(token)) => format!("token {}", token.name),
            _ => "the policy".to_owned(),
        },
        Kind::RemovedUser(removed) => format!("removed name {}", removed.name),
        Kind::Stream(saved) => saved.name.clone(),
        Kind::Connector(saved) => saved
            .connector
            .as_ref()
            .map_or_default(|it| it.name.clone()),
        Kind::Block(_) | Kind::PluginLoads(_) | Kind::Audit(_) => String::new(),
    }
}

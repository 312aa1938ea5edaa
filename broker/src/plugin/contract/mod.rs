//! The types and traits that plugins and the engine share.

mod access;
mod authentication;
mod auto_subscription;
mod enhanced_authentication;
mod extensions;
pub mod file;
mod flapping;
mod host;
pub mod ignored_settings;
mod inbox;
mod mistake;
mod note;
mod notice;
pub mod placeholder;
mod plugin;
mod rewrite;
mod rmqtt_reasons;
mod test_host;
mod topic_guard;

pub use access::{
    Access, AccessRequest, AccessRules, Action, Judgement, Options, PasswordMark, Permission,
    Principal, ReadFilter, Rule, RuleIndex, RulesOf, Subject, TopicPattern, Unmatched, Verdict,
};
pub use authentication::{
    AUTHENTICATION_TIME_MAX, AnonymousClients, Authenticator, Credentials, Decision, Denial, Grant,
    LoginKind, Logins, admits_undecided, decide, note_on_anonymous,
};
pub use auto_subscription::AutoSubscription;
pub use enhanced_authentication::{AuthenticationMethod, Exchange, Proven, Step};
pub use extensions::{Extensions, ExtensionsCell, ExtensionsView, RetainLimits};
pub use flapping::{BrokenOn, FlappingDetector};
pub use host::{
    Counters, Host, KnownClient, LocalClient, Message, NodeState, NodeStatus, PublishError, Receipt,
};
pub use ignored_settings::IgnoredSettings;
pub use inbox::{Inbox, InboxLimits};
pub use mistake::Mistake;
pub use note::Note;
pub use notice::{
    Copied, Interest, Introduction, Notice, NoticeKind, NoticeListener, NoticeListeners,
    NoticedMessage, What,
};
pub use plugin::{Plugin, Prepared};
pub use rewrite::{RewriteRule, RewriteRules, Rewritten};
pub use rmqtt_reasons::worded;
pub use test_host::{PublishedMessage, TEST_CLIENT, TestHost};
pub use topic_guard::TopicGuard;

//! The form in which `settings.rs` describes a setting, and the macro that expands it.

use super::settings::{Config, SETTINGS};
use super::value::Value;

/// The smallest and the largest value, both allowed, in the unit of the type: bytes,
/// milliseconds, or the number itself.
pub(super) type Range = (u64, u64);

/// One setting of the configuration.
pub struct Setting {
    /// `group.name`, as in the file.
    pub key: &'static str,
    /// The description in Markdown. Begins with a space.
    pub(super) doc: &'static str,
    pub(super) range: Option<Range>,
    pub(super) slot: for<'a> fn(&'a mut Config) -> &'a mut dyn Value,
}

impl Setting {
    /// The group: the name of the table in the file.
    pub fn group(&self) -> &'static str {
        self.key
            .split_once('.')
            .map_or(self.key, |(group, _)| group)
    }

    /// The name within its group.
    pub fn name(&self) -> &'static str {
        self.key.split_once('.').map_or(self.key, |(_, name)| name)
    }

    /// The environment variable: `RAFTMQ_`, the group, `_`, the name, all in capitals.
    pub fn variable(&self) -> String {
        format!("RAFTMQ_{}", self.key.replace('.', "_").to_uppercase())
    }

    /// The description, as one paragraph of Markdown.
    pub fn doc(&self) -> String {
        self.doc.trim().to_owned()
    }

    /// The setting of this key.
    pub fn find(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }
}

/// A table of the file.
pub(super) struct Group {
    pub name: &'static str,
    pub doc: &'static str,
}

macro_rules! settings {
    ($(
        $(#[doc = $group_doc:literal])+
        $group:ident: $Group:ident {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty = $default:expr $(, $low:expr => $high:expr)?;
        )+}
    )+) => {
        $(
            $(#[doc = $group_doc])+
            #[derive(Clone, Debug, PartialEq)]
            pub struct $Group {$(
                $(#[doc = $doc])+
                pub $field: $type,
            )+}

            impl Default for $Group {
                fn default() -> Self {
                    Self { $($field: $default,)+ }
                }
            }
        )+

        /// The whole configuration of a node, checked.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Config {$(
            $(#[doc = $group_doc])+
            pub $group: $Group,
        )+
            /// Listeners beside `mqtt.addr`, by name.
            pub listeners: Listeners,
            /// Where Docker publishes the ports.
            pub published: crate::PublishedPorts,
        }

        pub(super) static GROUPS: &[Group] = &[$(
            Group { name: stringify!($group), doc: concat!($($group_doc),+) },
        )+];

        /// Every setting, in the order of the reference.
        pub static SETTINGS: &[Setting] = &[$($(
            Setting {
                key: concat!(stringify!($group), ".", stringify!($field)),
                doc: concat!($($doc),+),
                range: settings!(@range $($low => $high)?),
                slot: |config| &mut config.$group.$field,
            },
        )+)+];
    };
    (@range) => { None };
    (@range $low:expr => $high:expr) => { Some(($low, $high)) };
}

pub(super) use settings;

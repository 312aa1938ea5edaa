//! Fills the placeholders of parameters, URLs and the topic prefix. A value is never searched for further placeholders.

use super::{Dialect, request::Purpose};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use raftmq_plugin_api::{Access, AccessRequest, AskedClient, Credentials, LoginAttributes};

/// All bytes but the unreserved ones of RFC 3986 §2.3.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// As for the mount point of a listener.
const PREFIX_BYTES_MAX: usize = 1_024;
const ATTRIBUTE: &str = "client_attrs.";
const NAMES: [&str; 3] = ["clientid", "username", "cert_common_name"];
const OF_CONNECTION: [&str; 5] = [
    "peerhost",
    "peerport",
    "proto_name",
    "proto_ver",
    "cert_subject",
];
const OF_ACCESS: [&str; 6] = ["topic", "action", "access", "qos", "retain", "mountpoint"];
/// RMQTT's placeholders, with EMQX's names.
const SHORT_FORMS: [(&str, &str); 8] = [
    ("%c", "clientid"),
    ("%u", "username"),
    ("%P", "password"),
    ("%a", "peerhost"),
    ("%p", "peerport"),
    ("%r", "proto_ver"),
    ("%t", "topic"),
    ("%A", "access"),
];

/// The forms of placeholders in a text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forms {
    /// `%c`
    Short,
    /// `${clientid}`
    Long,
    Both,
}

/// Whether an attribute that the server sends empty may be a part of the prefix. A missing one never may.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EmptyAttributes {
    Allowed,
    Refused,
}

/// Replaces each placeholder for whose name `value` has a text.
fn filled(text: &str, forms: Forms, mut value: impl FnMut(&str) -> Option<String>) -> String {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let long = rest
            .strip_prefix("${")
            .and_then(|inner| inner.split_once('}'))
            .filter(|_| forms != Forms::Short);
        let short = SHORT_FORMS
            .iter()
            .find_map(|(mark, name)| Some((*name, rest.strip_prefix(mark)?)))
            .filter(|_| forms != Forms::Long);
        if let Some((name, after)) = long.or(short)
            && let Some(value) = value(name)
        {
            filled.push_str(&value);
            rest = after;
        } else {
            filled.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    filled
}

/// The text with `sample` for each of EMQX's placeholders.
///
/// # Errors
/// The request has no value for one of them.
pub(super) fn with_sample(text: &str, purpose: Purpose, sample: &str) -> Result<String, String> {
    let (own, more) = match purpose {
        Purpose::Login => (&["password"][..], ""),
        _ => (&OF_ACCESS[..], ", client_attrs.NAME"),
    };
    let known = [&NAMES[..], &OF_CONNECTION[..], own].concat();
    let is_known = |name: &str| {
        known.contains(&name) || (purpose != Purpose::Login && name.starts_with(ATTRIBUTE))
    };
    let filled = filled(text, Forms::Long, |name| {
        is_known(name).then(|| sample.to_owned())
    });
    match filled.contains("${") {
        true => Err(format!(
            "the placeholders of this request are {}{more}",
            known.join(", ")
        )),
        false => Ok(filled),
    }
}

pub(super) fn check_prefix(template: &str) -> Result<(), &'static str> {
    let sample = filled(template, Forms::Both, |name| {
        (NAMES.contains(&name) || name.starts_with(ATTRIBUTE)).then(|| "x".to_owned())
    });
    match is_prefix(&sample) && !sample.contains(['$', '%']) {
        true => Ok(()),
        false => Err(
            "write a topic without wildcards. It can have ${username}, ${clientid}, ${cert_common_name} and ${client_attrs.NAME}",
        ),
    }
}

fn is_prefix(text: &str) -> bool {
    text.len() <= PREFIX_BYTES_MAX
        && !text.starts_with('$')
        && !text.contains(['+', '#'])
        && !text.contains(char::is_control)
}

/// The values for one request.
pub(super) struct Facts<'a> {
    pub client: &'a Credentials,
    pub attributes: Option<&'a LoginAttributes>,
    pub mount_point: &'a str,
    pub request: Option<AccessRequest<'a>>,
}

impl<'a> Facts<'a> {
    pub fn of_login(client: &'a Credentials) -> Facts<'a> {
        Facts {
            client,
            attributes: None,
            mount_point: "",
            request: None,
        }
    }

    pub fn of_access(client: &'a AskedClient, request: AccessRequest<'a>) -> Facts<'a> {
        Facts {
            client: &client.credentials,
            attributes: Some(&client.attributes),
            mount_point: &client.mount_point,
            request: Some(request),
        }
    }

    pub fn user_name(&self) -> &str {
        self.client.user_name.as_deref().unwrap_or_default()
    }

    pub fn password(&self) -> String {
        String::from_utf8_lossy(self.client.password.as_deref().unwrap_or_default()).into_owned()
    }

    /// A value that the client did not send is empty. `None`: this request has no such placeholder.
    fn value(&self, name: &str) -> Option<String> {
        let client = self.client;
        Some(match (name, self.request.map(|request| request.access)) {
            ("clientid", _) => client.client_id.clone(),
            ("username", _) => self.user_name().to_owned(),
            ("password", _) => self.password(),
            ("peerhost", _) => client.peer.ip().to_canonical().to_string(),
            ("peerport", _) => client.peer.port().to_string(),
            ("proto_ver", _) => client.protocol_version.to_string(),
            ("proto_name", _) if client.protocol_version == 3 => "MQIsdp".to_owned(),
            ("proto_name", _) => "MQTT".to_owned(),
            ("cert_common_name", _) => client.certificate.common_name.clone(),
            ("cert_subject", _) => client.certificate.subject.clone(),
            ("mountpoint", _) => self.mount_point.to_owned(),
            ("topic", Some(access)) => access.topic().to_owned(),
            ("action", Some(Access::Subscribe(_))) => "subscribe".to_owned(),
            ("action", Some(Access::Publish(_))) => "publish".to_owned(),
            ("access", Some(Access::Subscribe(_))) => "1".to_owned(),
            ("access", Some(Access::Publish(_))) => "2".to_owned(),
            ("qos", _) => self.request?.qos.unwrap_or_default().number().to_string(),
            ("retain", _) => self.request?.retain.unwrap_or_default().to_string(),
            _ => self
                .attributes?
                .get(name.strip_prefix(ATTRIBUTE)?)
                .cloned()
                .unwrap_or_default(),
        })
    }

    pub fn parameter(&self, template: &str, dialect: Dialect) -> String {
        let forms = if dialect == Dialect::Emqx5 {
            Forms::Both
        } else {
            Forms::Short
        };
        filled(template, forms, |name| self.value(name))
    }

    /// `None` if a value makes a level of the path `.` or `..`, which no encoding keeps from leading to another path.
    pub fn url(&self, template: &str) -> Option<String> {
        let url = filled(template, Forms::Long, |name| {
            Some(utf8_percent_encode(&self.value(name)?, ENCODED).to_string())
        });
        let strays = url
            .split('?')
            .next()?
            .split('/')
            .any(|level| matches!(level, "." | ".."));
        (!strays).then_some(url)
    }

    /// `None` if a value is missing or unfit. Only an attribute may have slashes: a client chooses its own names, and
    /// could place itself below the prefix of another.
    pub fn prefix(&self, template: &str, empty: EmptyAttributes) -> Option<String> {
        let mut fits = true;
        let prefix = filled(template, Forms::Both, |name| {
            let value = self.value(name)?;
            fits &= match name.strip_prefix(ATTRIBUTE) {
                Some(name) if empty == EmptyAttributes::Allowed => {
                    self.attributes.is_some_and(|all| all.contains_key(name))
                }
                Some(_) => !value.is_empty(),
                None => !value.is_empty() && !value.contains('/'),
            };
            Some(value)
        });
        (fits && is_prefix(&prefix)).then_some(prefix)
    }
}

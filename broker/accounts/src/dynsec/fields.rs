//! Reads the fields of a command, as leniently as mosquitto: keys ignore case, and unknown keys do not matter.

use super::answer::Failure;
use raftmq_mqtt::text::{Keep, shortened};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The longest description of a command in the audit trail.
const ACTION_BYTES_MAX: usize = 2_000;
/// The fields that the audit trail shows. Any other could hold a secret.
const AUDITED: [&str; 10] = [
    "username",
    "groupname",
    "rolename",
    "clientid",
    "acltype",
    "topic",
    "allow",
    "access",
    "allowwildcardsubs",
    "priority",
];
const AUDITED_LISTS: [&str; 4] = ["roles", "groups", "clients", "acls"];

/// A JSON object. Its values are parsed when they are read, so it takes little more memory than its text.
pub(super) struct Fields(BTreeMap<String, Box<RawValue>>);

impl Fields {
    /// `None`: the value is no object.
    pub fn of(value: &RawValue) -> Option<Fields> {
        serde_json::from_str(value.get()).ok().map(Fields)
    }

    fn raw(&self, key: &str) -> Option<&RawValue> {
        let mut fields = self.0.iter();
        let (_, value) = fields.find(|(name, _)| name.eq_ignore_ascii_case(key))?;
        Some(value)
    }

    pub fn has(&self, key: &str) -> bool {
        self.raw(key).is_some()
    }

    /// `None`: the field is missing, or has another type.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.raw(key)?.get()).ok()
    }

    /// A number, cut to a whole one and to the range.
    pub fn number(&self, key: &str, default: i32) -> i32 {
        self.get(key).map_or(default, |number: f64| number as i32)
    }

    pub fn is_set(&self, key: &str) -> bool {
        self.get(key) == Some(true)
    }

    /// The elements of an array, with `None` for each that is no object.
    pub fn elements(&self, key: &str) -> Option<impl Iterator<Item = Option<Fields>> + use<>> {
        let elements: Vec<Box<RawValue>> = self.get(key)?;
        Some(elements.into_iter().map(|element| Fields::of(&element)))
    }

    pub fn required(&self, key: &str) -> Result<String, Failure> {
        self.get(key).ok_or_else(|| missing(key))
    }

    /// A string that is empty if the field is missing. An error calls the field `called`.
    pub fn optional(&self, key: &str, called: &str) -> Result<String, Failure> {
        match self.has(key) {
            true => self.get(key).ok_or_else(|| missing(called)),
            false => Ok(String::new()),
        }
    }

    pub fn user_name(&self) -> Result<String, Failure> {
        printable(self.required("username")?, "Username")
    }

    pub fn group_name(&self) -> Result<String, Failure> {
        printable(self.required("groupname")?, "Group name")
    }

    pub fn role_name(&self) -> Result<String, Failure> {
        printable(self.required("rolename")?, "Role name")
    }

    /// `textname` and `textdescription` of a new object.
    pub fn texts(&self) -> Result<(String, String), Failure> {
        let text = |key| self.optional(key, key);
        Ok((text("textname")?, text("textdescription")?))
    }

    /// Replaces `value` if the field is there and has its type.
    pub fn replace<T: DeserializeOwned>(&self, key: &str, value: &mut T) {
        if let Some(new) = self.get(key) {
            *value = new;
        }
    }

    /// The command for the audit trail, such as `createClient username="a" password=(hidden) roles=[rolename="b"]`.
    pub fn action(&self, command: &str) -> String {
        let mut words = vec![command.to_owned()];
        words.extend(self.audited());
        if self.has("password") {
            words.push("password=(hidden)".to_owned());
        }
        for key in AUDITED_LISTS {
            if let Some(elements) = self.elements(key) {
                let elements = elements.flatten().take(ACTION_BYTES_MAX);
                let elements = elements.map(|element| Vec::from_iter(element.audited()).join(" "));
                words.push(format!("{key}=[{}]", Vec::from_iter(elements).join(", ")));
            }
        }
        shortened(&words.join(" "), Keep::Bytes(ACTION_BYTES_MAX - 3), "...")
    }

    fn audited(&self) -> impl Iterator<Item = String> {
        AUDITED.into_iter().filter_map(|key| {
            let text = self.get(key).map(|text: String| format!("{text:?}"));
            let flag = || self.get(key).map(|flag: bool| flag.to_string());
            let number = || self.get(key).map(|number: f64| number.to_string());
            Some(format!("{key}={}", text.or_else(flag).or_else(number)?))
        })
    }
}

fn missing(called: &str) -> Failure {
    format!("Invalid/missing {called}").into()
}

/// Refuses control characters, which mosquitto counts as invalid UTF-8.
pub(super) fn printable(text: String, called: &str) -> Result<String, Failure> {
    match text.contains(char::is_control) {
        true => Err(format!("{called} not valid UTF-8").into()),
        false => Ok(text),
    }
}

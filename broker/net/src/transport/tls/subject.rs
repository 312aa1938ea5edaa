//! A certificate's subject as text. Operators copy it into access rules from `openssl x509 -subject -nameopt RFC2253`,
//! so it has OpenSSL's spelling.

use x509_cert::{attr::AttributeTypeAndValue, name::Name};

/// Attributes that `x509_cert` names differently.
const SPELLINGS: [(&str, &str); 8] = [
    ("1.2.840.113549.1.9.1", "emailAddress"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.9", "street"),
    ("2.5.4.12", "title"),
    ("2.5.4.13", "description"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.42", "GN"),
    ("2.5.4.46", "dnQualifier"),
];

/// The most specific part comes first (RFC 4514 §2.1).
pub(super) fn text(subject: &Name) -> String {
    let parts = subject.iter_rdn().map(|part| {
        let mut attributes: Vec<_> = part.iter().map(attribute).collect();
        attributes.reverse();
        attributes.join("+")
    });
    let mut parts: Vec<_> = parts.collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue) -> String {
    let (oid, written) = (attribute.oid.to_string(), attribute.to_string());
    let (name, value) = written.split_once('=').unwrap_or_default();
    let spelling = SPELLINGS.iter().find(|(known, _)| *known == oid);
    let mut text = format!("{}=", spelling.map_or(name, |found| found.1));
    for byte in value.bytes() {
        match byte.is_ascii() {
            true => text.push(char::from(byte)),
            false => text += &format!("\\{byte:02X}"),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_spelled_as_openssl_prints_it() {
        let name: Name = "1.2.840.113549.1.9.1=a@example.org,CN=Tür,O=a\\,b,ST=x,C=DE"
            .parse()
            .expect("a name");
        assert_eq!(
            text(&name),
            "emailAddress=a@example.org,CN=T\\C3\\BCr,O=a\\,b,ST=x,C=DE"
        );
    }
}

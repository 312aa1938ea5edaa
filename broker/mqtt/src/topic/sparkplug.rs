//! The topics of Sparkplug 3.0 that concern a broker: births, and the certificates that keep them (its §10.1.4).

/// A certificate has the topic of its birth below this prefix. A mount point comes before both.
const CERTIFICATES: &str = "$sparkplug/certificates/";

/// Whether this is `spBv1.0/<group>/NBIRTH/<node>` or `spBv1.0/<group>/DBIRTH/<node>/<device>`.
pub fn is_birth(name: &str) -> bool {
    name.strip_prefix("spBv1.0/").is_some_and(|rest| {
        let mut levels = rest.split('/');
        let kind = levels.nth(1);
        matches!(
            (kind, levels.count()),
            (Some("NBIRTH"), 1) | (Some("DBIRTH"), 2)
        )
    })
}

/// The topic of the certificate, if `name` is a birth below this mount point.
pub fn certificate_of(name: &str, mount_point: &str) -> Option<String> {
    let own = name.strip_prefix(mount_point).filter(|own| is_birth(own))?;
    Some([mount_point, CERTIFICATES, own].concat())
}

/// The topic of the birth, if `name` looks like a certificate to the clients of some mount point.
pub fn birth_of(name: &str) -> Option<String> {
    // This runs for each message, and a search for one byte is much faster.
    let parts = name.contains('$').then(|| name.split_once(CERTIFICATES));
    parts.flatten().map(|parts| [parts.0, parts.1].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_birth_with_all_its_levels_has_a_certificate() {
        for (name, is_one) in [
            ("spBv1.0/g/NBIRTH/n", true),
            ("spBv1.0/g/DBIRTH/n/d", true),
            ("spBv1.0/g/NBIRTH", false),
            ("spBv1.0/g/NBIRTH/n/d", false),
            ("spBv1.0/g/DBIRTH/n", false),
            ("spBv1.0/g/NDATA/n", false),
            ("spBv1.0/STATE/NBIRTH", false),
            ("site/spBv1.0/g/NBIRTH/n", false),
        ] {
            let expected = is_one.then(|| format!("$sparkplug/certificates/{name}"));
            assert_eq!(certificate_of(name, ""), expected, "{name}");
        }
    }

    #[test]
    fn a_certificate_stays_below_the_mount_point_of_its_birth() {
        let birth = "t/ann/spBv1.0/g/NBIRTH/n";
        let certificate = certificate_of(birth, "t/ann/").unwrap();
        assert_eq!(
            certificate,
            "t/ann/$sparkplug/certificates/spBv1.0/g/NBIRTH/n"
        );
        assert_eq!(birth_of(&certificate).as_deref(), Some(birth));
        assert_eq!(certificate_of(birth, "t/bob/"), None);
        assert_eq!(birth_of(birth), None);
    }
}

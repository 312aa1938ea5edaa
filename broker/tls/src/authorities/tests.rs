//! Trusted files as operators have them: self-signed certificates, old CAs, and several lists.

use std::path::PathBuf;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, NameConstraints,
    RevokedCertParams, date_time_ymd,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tempfile::TempDir;

use crate::verifiers::ServerVerifier;
use crate::{Authorities, ClientVerifier, Followed, ServerNames, Side};

struct Made {
    pem: String,
    der: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate that `by` has signed, or a self-signed one.
fn made(
    name: &str,
    serial: u64,
    by: Option<&Made>,
    change: impl FnOnce(&mut CertificateParams),
) -> Made {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(serial.into());
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    let signed = match by {
        Some(by) => params.signed_by(&key, &by.issuer).unwrap(),
        None => params.self_signed(&key).unwrap(),
    };
    Made {
        pem: signed.pem(),
        der: signed.der().clone(),
        issuer: Issuer::new(params, key),
    }
}

fn ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn ca_until_2040(params: &mut CertificateParams) {
    ca(params);
    params.not_after = date_time_ymd(2040, 1, 1);
}

fn list(by: &Made, serials: &[u64]) -> String {
    let revoked = |serial: &u64| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: 1_u64.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(revoked).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&by.issuer).unwrap().pem().unwrap()
}

fn written(folder: &TempDir, name: &str, text: &str) -> PathBuf {
    let file = folder.path().join(name);
    std::fs::write(&file, text).unwrap();
    file
}

fn trusting(trusted: &[&Made], lists: &str) -> Authorities {
    let folder = tempfile::tempdir().unwrap();
    let pems: String = trusted.iter().map(|one| one.pem.as_str()).collect();
    let read = Authorities::read(&written(&folder, "ca", &pems)).unwrap();
    match lists {
        "" => read,
        _ => read
            .with_revocations(&written(&folder, "crl", lists))
            .unwrap(),
    }
}

fn about(year: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400))
}

#[track_caller]
fn judges(authorities: &Authorities, chain: &[&Made], side: Side, year: u64, expected: &str) {
    let others: Vec<_> = chain[1..].iter().map(|one| one.der.clone()).collect();
    let verdict = format!(
        "{:?}",
        authorities.verify(&chain[0].der, &others, side, about(year))
    );
    assert!(verdict.contains(expected), "{verdict}");
}

#[test]
fn a_trusted_certificate_is_accepted_itself_while_it_is_valid() {
    let (own, twin) = (
        made("own", 1, None, ca_until_2040),
        made("own", 1, None, ca),
    );
    let trusted = trusting(&[&own], "");
    for side in [Side::Client, Side::Server] {
        judges(&trusted, &[&own], side, 2030, "Ok");
        judges(&trusted, &[&own], side, 2050, "Expired");
        judges(&trusted, &[&own], side, 1971, "NotValidYet");
        judges(&trusted, &[&twin, &own], side, 2030, "UnknownIssuer");
    }
    judges(
        &trusting(&[&own], &list(&own, &[1])),
        &[&own],
        Side::Client,
        2030,
        "Revoked",
    );
    let server = made("server", 1, None, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    judges(
        &trusting(&[&server], ""),
        &[&server],
        Side::Client,
        2030,
        "InvalidPurpose",
    );
}

#[test]
fn a_trusted_device_that_is_no_ca_cannot_vouch_for_another() {
    let device = made("device", 1, None, |params| {
        params.is_ca = IsCa::ExplicitNoCa
    });
    let (trusted, other) = (
        trusting(&[&device], ""),
        made("admin", 2, Some(&device), |_| {}),
    );
    judges(&trusted, &[&device], Side::Client, 2030, "Ok");
    judges(
        &trusted,
        &[&other, &device],
        Side::Client,
        2030,
        "UnknownIssuer",
    );
}

#[test]
fn a_ca_counts_only_while_it_and_its_issuers_are_valid_and_not_revoked() {
    let root = made("root", 1, None, ca_until_2040);
    let middle = made("middle", 2, Some(&root), ca);
    let lower = made("lower", 3, Some(&middle), ca);
    let leaf = made("leaf", 4, Some(&lower), |_| {});
    let (all, sent) = ([&root, &middle, &lower], [&leaf, &lower, &middle]);
    for (trusted, chain) in [(&all[..], &sent[..1]), (&all[..1], &sent[..])] {
        for side in [Side::Client, Side::Server] {
            judges(&trusting(trusted, ""), chain, side, 2030, "Ok");
            judges(&trusting(trusted, ""), chain, side, 2050, "Expired");
            judges(
                &trusting(trusted, "").with_unchecked_issuers(),
                chain,
                side,
                2050,
                "Ok",
            );
            judges(
                &trusting(trusted, &list(&root, &[2])),
                chain,
                side,
                2030,
                "Revoked",
            );
            judges(
                &trusting(trusted, &list(&root, &[3, 4])),
                chain,
                side,
                2030,
                "Ok",
            );
        }
    }
    assert_eq!(
        trusting(&all, "").first_to_expire().unwrap().subject,
        "CN=root"
    );
}

#[test]
fn every_list_counts_and_one_of_another_key_admits_nobody() {
    let (root, namesake) = (made("root", 1, None, ca), made("root", 1, None, ca));
    let leaf = made("leaf", 200, Some(&root), |_| {});
    let (empty, other, own) = (list(&root, &[]), list(&root, &[5]), list(&root, &[200]));
    for (lists, expected) in [
        (format!("{empty}{other}"), "Ok"),
        (format!("{empty}{other}{own}"), "Revoked"),
        (format!("{own}{other}"), "Revoked"),
        (list(&namesake, &[5]), "BadSignature"),
    ] {
        judges(
            &trusting(&[&root], &lists),
            &[&leaf],
            Side::Client,
            2030,
            expected,
        );
    }
}

#[test]
fn a_connected_client_stays_unless_it_or_its_ca_is_revoked_or_removed() {
    let (root, other) = (made("root", 1, None, ca), made("other", 1, None, ca));
    let middle = made("middle", 2, Some(&root), ca);
    let chain = [made("leaf", 3, Some(&middle), |_| {}).der];
    let earlier = ClientVerifier::new(trusting(&[&root, &middle], ""));
    for (later, stays) in [
        (trusting(&[&root, &middle], &list(&middle, &[4])), true),
        (trusting(&[&root, &middle, &other], ""), true),
        (trusting(&[&root, &middle], &list(&middle, &[3])), false),
        (trusting(&[&root, &middle], &list(&root, &[2])), false),
        (trusting(&[&other], ""), false),
    ] {
        assert_eq!(
            ClientVerifier::new(later).still_admits(&chain, &earlier),
            stays
        );
    }
}

#[test]
fn the_common_name_of_a_server_counts_only_without_alternative_names_and_constraints() {
    let (root, own) = (made("root", 1, None, ca), made("broker", 1, None, ca));
    let limited = made("limited", 1, None, |params| {
        ca(params);
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName("example.org".to_owned())],
            excluded_subtrees: Vec::new(),
        });
    });
    let named = made("broker", 2, Some(&root), |params| {
        params.subject_alt_names = CertificateParams::new(["other".to_owned()])
            .unwrap()
            .subject_alt_names;
    });
    let version_3 = |params: &mut CertificateParams| params.is_ca = IsCa::ExplicitNoCa;
    let plain = made("broker", 3, Some(&root), version_3);
    let outside = made("broker", 4, Some(&limited), version_3);
    let folder = tempfile::tempdir().unwrap();
    let file = written(
        &folder,
        "ca",
        &format!("{}{}{}", root.pem, own.pem, limited.pem),
    );
    let authorities =
        Followed::open("a test", Vec::new(), move |_| Authorities::read(&file)).unwrap();
    let names = ServerNames::Checked;
    let verifier = ServerVerifier {
        authorities,
        names,
        hints: None,
    };
    for (leaf, host, is_accepted) in [
        (&own, "broker", true),
        (&own, "other", false),
        (&plain, "broker", true),
        (&named, "broker", false),
        (&named, "other", true),
        (&outside, "broker", false),
    ] {
        let name = ServerName::try_from(host).unwrap();
        let verdict = verifier.verify_server_cert(&leaf.der, &[], &name, &[], about(2030));
        assert_eq!(verdict.is_ok(), is_accepted, "{host}: {verdict:?}");
    }
}

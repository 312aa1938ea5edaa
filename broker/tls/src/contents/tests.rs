//! Files that were joined, pasted, edited or damaged.

use std::path::PathBuf;

use super::*;
use crate::{SkippedPart, TlsFiles, skipped_parts};

const CA: &str = include_str!("../../tests/openssl/ca.pem");
const KEY: &str = include_str!("../../tests/openssl/key.pem");
const LIST: &str = include_str!("../../tests/openssl/version-1/crl.pem");
const TRUSTED: &str = include_str!("../../tests/openssl/trusted.pem");

struct File(tempfile::TempDir);

impl File {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("file.pem")
    }

    /// The number of sections that are used.
    fn read(&self, content: impl AsRef<[u8]>, purpose: Purpose) -> Result<usize, String> {
        std::fs::write(self.path(), &content).unwrap();
        let taken = take(&self.path(), content.as_ref(), purpose);
        taken.map(|taken| taken.len()).map_err(|error| error.why)
    }

    fn skipped(&self) -> Vec<SkippedPart> {
        let mut all = skipped_parts();
        all.retain(|part| part.file == self.path());
        all
    }

    fn skipped_lines(&self) -> Vec<usize> {
        self.skipped().iter().map(|part| part.line).collect()
    }
}

fn line_after(text: &str) -> usize {
    text.lines().count() + 1
}

fn each_line(text: &str, prefix: &str) -> String {
    text.lines()
        .map(|line| format!("{prefix}{line}\n"))
        .collect()
}

fn without_line(text: &str, left_out: usize) -> String {
    let lines = text.split_inclusive('\n').enumerate();
    lines
        .filter(|(at, _)| *at != left_out)
        .map(|(_, line)| line)
        .collect()
}

#[test]
fn every_section_of_a_joined_file_is_read() {
    let purposes = [
        (CA, Purpose::Chain),
        (CA, Purpose::Authorities),
        (LIST, Purpose::Revocations),
    ];
    for (one, purpose) in purposes {
        let wide = "\u{FEFF}".encode_utf16().chain(one.encode_utf16());
        let wide = Vec::from_iter(one.bytes().chain(wide.flat_map(u16::to_le_bytes)));
        let texts = [
            format!("{}{one}", one.trim_end()),
            format!("{}{one}", one.trim_end().trim_end_matches('-')),
            format!("{}\u{FEFF}{one}", one.trim_end()),
            format!("{one}\u{FEFF}{}", one.replace('\n', "\r\n")),
            format!("{one}{}", each_line(one, " \t")),
            format!("{one}{}", one.replace('\n', " ")),
            format!("{one}# subject=CN=a\n{}\n{one}", "=".repeat(70)),
            format!("{one}{one}").replace('\n', "\r"),
        ];
        for content in texts.map(String::into_bytes).into_iter().chain([wide]) {
            let file = File::new();
            let shown = String::from_utf8_lossy(&content);
            assert_eq!(file.read(&content, purpose), Ok(2), "{shown}");
            assert_eq!(file.skipped(), [], "{shown}");
        }
    }
}

#[test]
fn a_part_that_cannot_be_used_is_named_by_its_line() {
    let der = include_bytes!("../../tests/openssl/ca.der");
    let texts = [
        each_line(CA, "# "),
        each_line(CA, "-- "),
        format!("#{CA}"),
        without_line(CA, 0),
        each_line(&without_line(CA, 2), " "),
        format!(" {}", CA.replace("-----END CERTIFICATE-----", "")),
        CA.replace("CERTIFICATE", "CERTIFICAT"),
        CA.replace("CERTIFICATE", "certificate"),
        TRUSTED.to_owned(),
        KEY.to_owned(),
        LIST.to_owned(),
    ];
    for part in texts
        .map(String::into_bytes)
        .into_iter()
        .chain([der.to_vec()])
    {
        let file = File::new();
        let content = [CA.as_bytes(), &part, b"\n", CA.as_bytes()].concat();
        let shown = String::from_utf8_lossy(&part);
        assert_eq!(file.read(content, Purpose::Authorities), Ok(2), "{shown}");
        assert_eq!(file.skipped_lines(), [line_after(CA)], "{shown}");
        assert_eq!(file.skipped()[0].may_revoke, part == LIST.as_bytes());
        assert_eq!(file.read(CA, Purpose::Authorities), Ok(1));
        assert_eq!(file.skipped(), []);
    }
}

#[test]
fn damage_to_a_regular_section_is_an_error_with_its_line() {
    let cut = CA.replace("-----END CERTIFICATE-----", "");
    for part in [cut, without_line(CA, 2), CA.replacen("MI", "M!", 1)] {
        let error = File::new().read(format!("{CA}{part}{CA}"), Purpose::Chain);
        let line = format!("(line {})", line_after(CA));
        assert!(
            error.as_ref().is_err_and(|why| why.ends_with(&line)),
            "{error:?}"
        );
    }
}

#[test]
fn a_running_node_keeps_its_lists_if_one_is_damaged_and_a_starting_one_names_it() {
    let damaged = format!("{LIST}{}", without_line(LIST, 0));
    let running = File::new();
    assert_eq!(running.read(LIST.repeat(2), Purpose::Revocations), Ok(2));
    assert!(running.read(&damaged, Purpose::Revocations).is_err());
    let starting = File::new();
    assert_eq!(starting.read(&damaged, Purpose::Revocations), Ok(1));
    assert!(starting.skipped()[0].may_revoke);
}

#[test]
fn one_file_may_have_certificate_and_key_and_only_a_second_key_is_named() {
    let file = File::new();
    let both = format!("{}{KEY}", CA.trim_end());
    let files = TlsFiles {
        certificate: file.path(),
        key: file.path(),
    };
    for (content, skipped) in [
        (both.clone(), vec![]),
        (both.clone() + KEY, vec![line_after(&both)]),
    ] {
        std::fs::write(file.path(), content).unwrap();
        let (chain, key) = files.read().unwrap();
        files.paired(chain, key).unwrap();
        assert_eq!(file.skipped_lines(), skipped);
    }
}

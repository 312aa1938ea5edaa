//! Parses a whole password file.

use super::hash::PasswordHash;
use raftmq_plugin_api::AccessDigest;
use rustc_hash::{FxHashMap, FxHashSet, FxHasher};
use std::{
    hash::{Hash, Hasher},
    io,
    path::Path,
    sync::OnceLock,
};

/// Maximum size of a password file.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of warnings about lines. A file of another format would cause many.
const REMARKS_MAX: usize = 20;
/// Maximum length of a user name in CONNECT (MQTT 5 §1.5.4).
pub(super) const NAME_BYTES_MAX: usize = 65_535;

/// Users with their passwords.
#[derive(Debug, Default)]
pub struct Passwords {
    /// In the order of the file.
    hashes: Vec<PasswordHash>,
    users: FxHashMap<Box<str>, usize>,
    /// Users that appear in an invalid line.
    unreadable: FxHashSet<Box<str>>,
    /// Users with a hash of mosquitto 1.x.
    quick_hashes: usize,
    remarks: Vec<String>,
    /// The sign that the file was not written to its end.
    damage: Option<Damage>,
    /// Computed when the nodes first compare their users.
    digest: OnceLock<AccessDigest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// The file has neither a user nor a comment.
    Empty,
    /// The last line is incomplete, and has no line break.
    CutOff,
}

/// The hash against which a password is verified.
#[derive(Debug)]
pub(crate) enum Candidate<'p> {
    /// The user's own hash.
    Own(&'p PasswordHash),
    /// The user does not exist. This is another user's hash, which takes as long to verify.
    Decoy(&'p PasswordHash),
    /// There are no users at all.
    Nobody,
}

/// One line of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'t> {
    /// Empty, or a comment.
    Blank,
    /// User name and hash.
    User(&'t str, &'t str),
}

/// The parts of a line. A comment may have any encoding.
///
/// # Errors
/// A description of the syntax error.
pub(super) fn line(bytes: &[u8]) -> Result<Line<'_>, &'static str> {
    // Files that were joined have a byte order mark in the middle.
    let bytes = bytes.trim_prefix("\u{feff}".as_bytes());
    if bytes.starts_with(b"#") {
        return Ok(Line::Blank);
    }
    let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8")?;
    if text.trim().is_empty() {
        return Ok(Line::Blank);
    }
    match text.split_once(':') {
        Some((name, hash)) if !name.is_empty() => Ok(Line::User(name, hash.trim())),
        _ => Err("it is not user:hash"),
    }
}

/// The bytes of a file, without a byte order mark, and with LF in the place of each lone CR.
pub(super) fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    // The caller tells a missing file by the kind of this error.
    path.metadata()?;
    let bytes = raftmq_config::text_file::bytes(path, FILE_BYTES_MAX);
    let mut bytes = bytes.map_err(|why| io::Error::other(format!("it {why}")))?;
    for at in 0..bytes.len() {
        if bytes[at] == b'\r' && bytes.get(at + 1) != Some(&b'\n') {
            bytes[at] = b'\n';
        }
    }
    Ok(bytes)
}

fn damage(bytes: &[u8]) -> Option<Damage> {
    if bytes.trim_ascii().is_empty() {
        return Some(Damage::Empty);
    }
    let last = bytes.rsplit(|byte| *byte == b'\n').next()?;
    let is_whole = match line(last) {
        Ok(Line::Blank) => true,
        Ok(Line::User(_, hash)) => PasswordHash::parse(hash).is_ok_and(|hash| !hash.is_short()),
        Err(_) => false,
    };
    (!is_whole).then_some(Damage::CutOff)
}

impl Passwords {
    /// Reads a file.
    ///
    /// # Errors
    /// The file is unreadable, or has invalid lines and no valid user.
    pub fn read(path: &Path) -> Result<Passwords, String> {
        let shown = path.display();
        let bytes = bytes(path).map_err(|error| format!("{shown}: cannot be read: {error}"))?;
        let mut passwords = Passwords::parse(&bytes).map_err(|why| format!("{shown}: {why}"))?;
        for remark in &mut passwords.remarks {
            *remark = format!("{shown}: {remark}");
        }
        Ok(passwords)
    }

    /// Parses the lines of a file. An invalid line becomes a warning and does not lock out other users.
    ///
    /// # Errors
    /// The file has invalid lines and no valid user.
    pub fn parse(bytes: &[u8]) -> Result<Passwords, String> {
        let mut passwords = Passwords::default();
        let mut wrong = Vec::new();
        for (at, bytes) in bytes.split(|byte| *byte == b'\n').enumerate() {
            let added = match line(bytes) {
                Ok(Line::Blank) => Ok(()),
                Ok(Line::User(name, hash)) => passwords.add(name, hash, at + 1),
                Err(problem) => Err(problem.to_owned()),
            };
            if let Err(problem) = added {
                wrong.push(format!("line {}: {problem}", at + 1));
            }
        }
        if passwords.users.is_empty() && !wrong.is_empty() {
            return Err(wrong.swap_remove(0));
        }
        passwords.damage = damage(bytes);
        passwords.forgive_blanks();
        passwords.remark_on(wrong);
        Ok(passwords)
    }

    /// Checks that these users, from `path`, may replace those of `before`.
    ///
    /// # Errors
    /// The file is newly empty or cut off, and a user would lose its login.
    pub(super) fn check_succession(&self, before: &Passwords, path: &Path) -> Result<(), String> {
        let Some(damage) = self.damage.filter(|damage| Some(*damage) != before.damage) else {
            return Ok(());
        };
        let mut users = before.users.keys();
        if users.all(|name| self.hash_of(name) == before.hash_of(name)) {
            return Ok(());
        }
        let why = match damage {
            Damage::Empty => "it is empty; to delete all users, leave a line that begins with #",
            Damage::CutOff => "it ends within a line; if it is complete, add a line break",
        };
        Err(format!("{}: {why}", path.display()))
    }

    /// The hash of a user.
    pub(crate) fn hash_of(&self, user_name: &str) -> Option<&PasswordHash> {
        self.users.get(user_name).map(|at| &self.hashes[*at])
    }

    /// A later line for the same user replaces the earlier one, as in mosquitto.
    fn add(&mut self, name: &str, hash: &str, line: usize) -> Result<(), String> {
        let hash = PasswordHash::parse(hash).inspect_err(|_| {
            self.unreadable.insert(name.trim().into());
        })?;
        if matches!(hash, PasswordHash::SaltedSha512 { .. }) {
            self.quick_hashes += 1;
        }
        let before = self.users.insert(name.into(), self.hashes.len());
        self.hashes.push(hash);
        if let Some(before) = before {
            if matches!(self.hashes[before], PasswordHash::SaltedSha512 { .. }) {
                self.quick_hashes -= 1;
            }
            let remark = format!("line {line}: the user stands there twice; this line counts");
            self.remarks.push(remark);
        }
        Ok(())
    }

    /// mosquitto ignores whitespace around a name.
    fn forgive_blanks(&mut self) {
        let users = self.users.iter();
        let trimmed = users.map(|(name, at)| (Box::<str>::from(name.trim()), *at));
        for (name, at) in trimmed.collect::<Vec<_>>() {
            self.users.entry(name).or_insert(at);
        }
    }

    fn remark_on(&mut self, wrong: Vec<String>) {
        let ignored = wrong.into_iter().map(|problem| {
            format!("{problem}; the line is ignored, and the other users can log in")
        });
        self.remarks.extend(ignored);
        let more = self.remarks.len().saturating_sub(REMARKS_MAX);
        if more > 0 {
            self.remarks.truncate(REMARKS_MAX);
            self.remarks.push(format!("{more} more lines like these"));
        }
        if self.quick_hashes > 0 {
            self.remarks.push(format!(
                "{} passwords have hashes of mosquitto 1.x ($6$), which can be guessed fast: set them anew with raftmq passwd \
                 when you can",
                self.quick_hashes
            ));
        }
    }

    /// A hash of the users and their passwords, whatever the order of the lines.
    pub(crate) fn digest(&self) -> AccessDigest {
        *self.digest.get_or_init(|| {
            let mut users: Vec<_> = self.users.iter().collect();
            users.sort_unstable();
            let lines = users
                .into_iter()
                .map(|(name, at)| format!("{name}:{}", self.hashes[*at]));
            AccessDigest::of(lines)
        })
    }

    /// Number of users.
    pub fn len(&self) -> usize {
        let names = self.users.keys();
        names.filter(|name| name.trim() == &***name).count()
    }

    /// Whether the file has no user.
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Whether the user appears only in an invalid line. Such a user cannot log in.
    pub fn is_unreadable(&self, user_name: &str) -> bool {
        !self.users.contains_key(user_name) && self.unreadable.contains(user_name)
    }

    /// Number of users whose hashes are those of mosquitto 1.x.
    pub fn quick_hashes(&self) -> usize {
        self.quick_hashes
    }

    /// Warnings about the file, with line numbers and without hashes.
    pub fn remarks(&self) -> &[String] {
        &self.remarks
    }

    /// The hash against which to verify a user's password. An unknown user always gets the same hash of an existing
    /// user, so the response time does not reveal which users exist.
    pub(crate) fn candidate(&self, user_name: &str) -> Candidate<'_> {
        if let Some(hash) = self.hash_of(user_name) {
            return Candidate::Own(hash);
        }
        if self.hashes.is_empty() {
            return Candidate::Nobody;
        }
        let mut hasher = FxHasher::default();
        user_name.hash(&mut hasher);
        let at = (hasher.finish() >> 32) as usize % self.hashes.len();
        Candidate::Decoy(&self.hashes[at])
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::hash::tests::{SALTED, cheap};
    use super::*;

    fn parse(text: &str) -> Result<Passwords, String> {
        Passwords::parse(text.as_bytes())
    }

    fn is_of(passwords: &Passwords, name: &str, password: &str) -> bool {
        match passwords.candidate(name) {
            Candidate::Own(hash) => hash.is_of(password.as_bytes()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn users_are_found_between_comments_and_empty_lines() {
        let text = format!("# ours\r\n\nann:{}\r\nbob:{} \n \n", cheap("a"), cheap("b"));
        let passwords = parse(&text).expect("a good file");
        assert_eq!(passwords.len(), 2);
        let own = |name, password| is_of(&passwords, name, password);
        assert!(own("ann", "a") && own("bob", "b") && !own("ann", "b"));
        assert_eq!(passwords.remarks(), [""; 0]);
    }

    #[test]
    fn an_unknown_user_is_verified_against_a_decoy_hash() {
        let passwords = parse(&format!("ann:{}", cheap("a"))).expect("a good file");
        for name in ["eve", "", "Ann"] {
            assert_matches!(passwords.candidate(name), Candidate::Decoy(_), "{name}");
        }
        let nobody = parse("# nobody yet\n").expect("a good file");
        assert_matches!(nobody.candidate("ann"), Candidate::Nobody);
    }

    #[test]
    fn an_invalid_line_is_reported_without_its_hash_and_locks_out_no_other_user() {
        let good = format!("ann:{}\n", cheap("a"));
        for (wrong, word) in [
            (&b"bob"[..], "user:hash"),
            (b":hash", "user:hash"),
            (b"bob:s3cret", "neither"),
            (b"b\xf6b:s3cret", "UTF-8"),
        ] {
            let text = [good.as_bytes(), wrong, b"\neve:", cheap("e").as_bytes()].concat();
            let passwords = Passwords::parse(&text).expect("a file with good lines");
            assert_eq!(passwords.len(), 2);
            assert!(is_of(&passwords, "eve", "e"));
            assert_eq!(passwords.is_unreadable("bob"), wrong == b"bob:s3cret");
            let [remark] = passwords.remarks() else {
                panic!("{:?}", passwords.remarks());
            };
            assert!(remark.starts_with("line 2: "), "{remark}");
            assert!(remark.contains(word), "{remark}");
            assert!(!remark.contains("s3cret"), "{remark}");
        }
        let no_user = parse("\nbob:s3cret\nann").expect_err("no user at all");
        assert!(no_user.starts_with("line 2: "), "{no_user}");
    }

    #[test]
    fn lines_are_read_as_mosquitto_reads_them() {
        let (one, two) = (cheap("1"), cheap("2"));
        let text = format!("  ann : {one}\nbob:{one}\nbob:{two}\n");
        let passwords = parse(&text).expect("a good file");
        assert_eq!(passwords.len(), 2);
        assert!(is_of(&passwords, "ann", "1") && is_of(&passwords, "bob", "2"));
        assert!(!is_of(&passwords, "bob", "1"));
        let remarks = passwords.remarks();
        assert!(
            remarks.len() == 1 && remarks[0].starts_with("line 3: "),
            "{remarks:?}"
        );
    }

    #[test]
    fn a_byte_order_mark_is_not_part_of_the_first_name() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("passwords");
        std::fs::write(&path, format!("\u{feff}ann:{}\r\n", cheap("a"))).expect("a file");
        assert!(is_of(
            &Passwords::read(&path).expect("a good file"),
            "ann",
            "a"
        ));
        assert!(bytes(&path).expect("a text").starts_with(b"ann:"));
        std::fs::write(&path, b"\xff\xfea\0:\0").expect("a file");
        let problem = Passwords::read(&path).expect_err("UTF-16");
        assert!(problem.contains("save it as UTF-8"), "{problem}");
    }

    #[test]
    fn a_comment_may_have_any_encoding() {
        let passwords = Passwords::parse(b"# K\xfcche\r\n").expect("a good file");
        assert_eq!(passwords.remarks(), [""; 0]);
    }

    #[test]
    fn any_line_end_separates_users() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("passwords");
        for end in ["\r", "\r\n", "\r\r\n", "\u{a0}\n", "\n\u{feff}"] {
            let saved = format!("# ours{end}ann:{0}{end}bob:{0}{end}", cheap("a"));
            std::fs::write(&path, saved).expect("a file");
            let passwords = Passwords::read(&path).expect("a good file");
            assert!(is_of(&passwords, "ann", "a") && is_of(&passwords, "bob", "a"));
            assert_eq!(passwords.remarks(), [""; 0], "{end:?}");
            let (edited, _) = super::super::edit::edited(&bytes(&path).expect("it"), "bob", None);
            let edited = String::from_utf8(edited).expect("a text");
            assert!(edited.contains("ann:") && !edited.contains("bob:"));
        }
    }

    #[test]
    fn hashes_of_mosquitto_1_are_counted() {
        let text = format!(
            "ann:{}\nold:{SALTED}\nbob:{SALTED}\nbob:{}",
            cheap("a"),
            cheap("b")
        );
        let passwords = parse(&text).expect("a good file");
        assert_eq!((passwords.len(), passwords.quick_hashes()), (3, 1));
        assert!(is_of(&passwords, "old", "secret") && !is_of(&passwords, "old", "Secret"));
        assert!(
            passwords
                .remarks()
                .iter()
                .any(|remark| remark.contains("$6$"))
        );
    }
}

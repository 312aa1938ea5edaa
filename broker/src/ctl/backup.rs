//! `export` and `import`. Neither holds the file in memory.

use super::{
    Failure,
    output::note,
    request::{Server, json},
};
use crate::backup::file::{self, Reader, Writer};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_proto::v1::backup_item::Kind;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufReader, Seek, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    time::Duration,
};

/// The size of one request of an import.
const PIECE_BYTES: usize = 128 << 10;
const SILENCE_MAX: Duration = Duration::from_secs(45);
const KINDS: [&str; 4] = ["sessions", "retained_messages", "delayed_messages", "bans"];

fn about(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(&format!("{}: {error}", path.display()))
}

fn lines(text: impl Fn(&str) -> String) -> String {
    KINDS
        .map(|kind| format!("{}: {}\n", kind.replace('_', " "), text(kind)))
        .concat()
}

/// Checks the whole file, and counts its items.
fn check(mut input: &File) -> io::Result<Value> {
    let (mut sessions, mut retained, mut delayed, mut bans) = (0_u64, 0, 0, 0);
    input.rewind()?;
    file::read(BufReader::new(input), |kind| match kind {
        Kind::Session(_) => sessions += 1,
        Kind::Retained(_) => retained += 1,
        Kind::Delayed(_) => delayed += 1,
        Kind::Ban(_) => bans += 1,
        Kind::Queue(_) => {}
    })?;
    input.rewind()?;
    Ok(KINDS
        .into_iter()
        .zip([sessions, retained, delayed, bans])
        .collect())
}

pub async fn export(server: &Server, path: &Path) -> Result<(), Failure> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(about(path)(io::Error::other("not a regular file")));
    }
    let partial = path.with_extension(format!("{:08x}.partial", rand::random::<u32>()));
    let out = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&partial)
        .map_err(about(path))?;
    let saved = download(server, &out, path).await.and_then(|()| {
        let counts = check(&out).map_err(about(path))?;
        fs::rename(&partial, path).map_err(about(path))?;
        Ok(counts)
    });
    let counts = saved.inspect_err(|_| drop(fs::remove_file(&partial)))?;
    server.show(&counts, |counts| lines(|kind| counts[kind].to_string()))
}

async fn download(server: &Server, mut out: &File, path: &Path) -> Result<(), Failure> {
    let silent = |_| Failure::refused("the node has stopped sending the backup");
    let mut incoming = tokio::time::timeout(SILENCE_MAX, server.follow("/backup"))
        .await
        .map_err(silent)??;
    while let Some(chunk) = tokio::time::timeout(SILENCE_MAX, incoming.chunk())
        .await
        .map_err(silent)??
    {
        out.write_all(&chunk).map_err(about(path))?;
    }
    out.sync_all().map_err(about(path))
}

pub async fn import(server: &Server, path: &Path) -> Result<(), Failure> {
    let input = File::open(path).map_err(about(path))?;
    check(&input).map_err(about(path))?;
    let mut reader = Reader::open(BufReader::new(input)).map_err(about(path))?;
    let mut totals: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    let mut has_more = true;
    while has_more {
        let mut piece = Writer::begin();
        while has_more && piece.bytes.len() < PIECE_BYTES {
            match reader.item().map_err(about(path))? {
                Some(item) => piece.push(item)?,
                None => has_more = false,
            }
        }
        let body = serde_json::json!({"file": BASE64_STANDARD.encode(piece.finish())});
        let reply = server.post_patiently("/backup", &body).await;
        let report = json(&reply.inspect_err(|_| {
            note("The import is not complete. The same command continues it.")
        })?)?;
        for kind in KINDS {
            for effect in ["imported", "existing", "expired"] {
                let total = totals.entry(kind).or_default().entry(effect).or_default();
                *total += report[kind][effect].as_u64().unwrap_or(0);
            }
        }
    }
    server.show(&serde_json::json!(totals), |totals| {
        lines(|kind| {
            let of = &totals[kind];
            format!(
                "{} imported, {} existing and kept, {} expired",
                of["imported"], of["existing"], of["expired"]
            )
        })
    })
}

//! `export`, `import` and `raftmq check-backup`. None holds the file in memory.

use super::{
    Failure,
    output::{note, print, warn},
    request::{Server, json, typed},
};
use crate::backup::{
    Contents, Partial,
    file::{Decoder, Encoder, is_token},
    opening_warning, remove_openings,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::{ImportCounts, ImportReport};
use raftmq_proto::v1::backup_item::Kind;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufReader, IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

/// The size of one request of an import.
const PIECE_BYTES: usize = 128 << 10;
const SILENCE_MAX: Duration = Duration::from_secs(45);
/// The file name that stands for standard output or input.
const PIPE: &str = "-";
const EXPIRED_ADVICE: &str =
    "To get the expired sessions, too, import again with --restart-expiry.\n";
const PAUSED_ADVICE: &str = "Imported connectors are paused. Set their stored secrets again, and start each with: \
    raftmq ctl connector resume NAME\n";

const REPEATS: &str = "Subscribers and targets get the messages again that they have had since the export. Messages \
    that the old cluster acknowledged after the export are not in the backup.\n";

fn about(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(&format!("{}: {error}", path.display()))
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Export {
    /// The file to write. An existing one is replaced when the backup is complete. - is standard output
    file: PathBuf,
    /// Add the messages of the streams to their definitions and positions
    #[arg(long)]
    with_messages: bool,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Import {
    /// A file that 'raftmq ctl export' or 'raftmq export' wrote. - is standard input
    file: PathBuf,
    /// Start the expiry interval of each session again, so that none is skipped as expired
    #[arg(long)]
    restart_expiry: bool,
}

/// The arguments of `raftmq check-backup`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Needs no cluster, and writes no file.\n\
    Exit status: 0 good, 1 unreadable, damaged or too new, 2 wrong usage, 3 complete but empty.")]
pub struct CheckBackup {
    /// A file that 'raftmq ctl export' or 'raftmq export' wrote. - is standard input
    file: PathBuf,
    /// Print the counts as JSON
    #[arg(long)]
    json: bool,
}

impl CheckBackup {
    /// Checks the whole file as an import does, and prints its counts.
    ///
    /// # Errors
    /// The file cannot be imported, or is empty.
    pub fn run(&self) -> Result<(), Failure> {
        let contents = match self.file == Path::new(PIPE) {
            true => {
                Contents::read(io::stdin().lock()).map_err(about(Path::new("standard input")))?
            }
            false => File::open(&self.file)
                .and_then(Contents::read)
                .map_err(about(&self.file))?,
        };
        print(&match self.json {
            true => format!("{}\n", serde_json::json!(contents)),
            false if contents.is_empty() => contents.to_string(),
            false => format!("{contents}the backup is good\n"),
        })?;
        match contents.is_empty() {
            true => Err(Failure::Unfit(
                "the backup is complete, but empty".to_owned(),
            )),
            false => Ok(()),
        }
    }
}

/// The counts of a report, in the order in which they are shown. The last four concern streams and connectors.
fn by_kind(report: &ImportReport) -> [(&'static str, &ImportCounts); 10] {
    [
        ("sessions", &report.sessions),
        ("retained_messages", &report.retained_messages),
        ("delayed_messages", &report.delayed_messages),
        ("bans", &report.bans),
        ("accounts", &report.accounts),
        ("streams", &report.streams),
        ("stream_readers", &report.stream_readers),
        ("stream_messages", &report.stream_messages),
        ("connectors", &report.connectors),
        ("plugin_loads", &report.plugin_loads),
    ]
}

pub async fn export(server: &Server, wish: Export) -> Result<(), Failure> {
    let path = &*wish.file;
    let route = match wish.with_messages {
        false => "/backup",
        true => "/backup?with_messages=true",
    };
    if path == Path::new(PIPE) {
        return export_to_pipe(server, route).await;
    }
    let partial = Partial::create(path).map_err(about(path))?;
    download(server, route, &partial.file, path).await?;
    let contents = partial.finish().map_err(about(path))?;
    server.show(&serde_json::json!(contents), |_| contents.to_string())
}

/// Passes only a complete and checked backup on. The counts go to standard error.
async fn export_to_pipe(server: &Server, route: &str) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        return Err(Failure::refused(
            "a backup is binary: send it to a file or a pipe",
        ));
    }
    let folder = std::env::temp_dir();
    let mut file = tempfile::tempfile().map_err(about(&folder))?;
    download(server, route, &file, &folder).await?;
    let contents = Contents::of(&file).map_err(about(&folder))?;
    let mut out = io::stdout().lock();
    let written = io::copy(&mut file, &mut out).and_then(|_| out.flush());
    written.map_err(about(Path::new("standard output")))?;
    contents.to_string().lines().for_each(note);
    Ok(())
}

/// Standard input goes through a temporary file, because a backup is checked whole before it changes anything.
fn open(path: &Path) -> io::Result<File> {
    if path != Path::new(PIPE) {
        return File::open(path);
    }
    let mut file = tempfile::tempfile()?;
    io::copy(&mut io::stdin().lock(), &mut file)?;
    Ok(file)
}

async fn download(
    server: &Server,
    route: &str,
    mut out: &File,
    path: &Path,
) -> Result<(), Failure> {
    let silent = |_| Failure::refused("the node has stopped sending the backup");
    let mut incoming = tokio::time::timeout(SILENCE_MAX, server.follow(route))
        .await
        .map_err(silent)??;
    while let Some(chunk) = tokio::time::timeout(SILENCE_MAX, incoming.chunk())
        .await
        .map_err(silent)??
    {
        out.write_all(&chunk).map_err(about(path))?;
    }
    Ok(())
}

/// Warns if the cluster has taken messages that the backup's sessions, streams and connectors should have got.
async fn gap_warning(server: &Server) -> Option<String> {
    let answer = json(&server.try_get("/metrics/sum").await.ok()?).ok()?;
    let kinds = ["custom", "admin", "bridge", "lastwill"];
    let counts = kinds.map(|kind| {
        answer[format!("messages.publish.{kind}")]
            .as_u64()
            .unwrap_or(0)
    });
    let taken: u64 = counts.iter().sum();
    (taken > 0).then(|| {
        format!(
            "the nodes have taken messages before the end of this import: {taken}. The imported sessions, streams and \
             connectors lack them. For a restore without this gap, start the nodes with mqtt.closed"
        )
    })
}

pub async fn import(server: &Server, wish: Import) -> Result<(), Failure> {
    let path = &*wish.file;
    let input = open(path).map_err(about(path))?;
    let contents = Contents::of(&input).map_err(about(path))?;
    let queued = contents.queued_messages;
    let shown = match (contents.connectors, contents.streams) {
        _ if contents.plugin_loads > 0 => 10,
        (1.., _) => 9,
        (0, 1..) => 8,
        (0, 0) => 5,
    };
    let kinds = &by_kind(&ImportReport::default()).map(|(kind, _)| kind)[..shown];
    let mut reader = Decoder::open(BufReader::new(input)).map_err(about(path))?;
    let mut totals: BTreeMap<&str, ImportCounts> = BTreeMap::new();
    let mut has_more = true;
    while has_more {
        let mut piece = Encoder::begin(reader.format());
        // The tokens are the last items. The first one closes an open API, so they share a request.
        let mut has_tokens = false;
        while has_more && (has_tokens || piece.bytes.len() < PIECE_BYTES) {
            match reader.item().map_err(about(path))? {
                Some(item) => {
                    has_tokens = is_token(&item);
                    if let Kind::PluginLoads(saved) = &item {
                        for plugin in remove_openings(&mut saved.clone()) {
                            warn(&opening_warning(&plugin));
                        }
                    }
                    piece.push(item)?;
                }
                None => has_more = false,
            }
        }
        let mut body = serde_json::json!({"file": BASE64_STANDARD.encode(piece.finish())});
        if wish.restart_expiry {
            body["restart_expiry"] = true.into();
        }
        let reply = server.post_patiently("/backup", &body).await;
        let report = json(&reply.inspect_err(|_| {
            note("The import is not complete. The same command continues it.")
        })?)?;
        for (kind, counts) in &by_kind(&typed(&report)?)[..shown] {
            let total = totals.entry(kind).or_default();
            total.imported += counts.imported;
            total.existing += counts.existing;
            total.expired += counts.expired;
        }
    }
    let is_new = |kind: &&str| totals.get(kind).is_some_and(|it| it.imported > 0);
    let has_receivers = ["sessions", "streams", "connectors"].iter().any(is_new);
    if has_receivers && let Some(gap) = gap_warning(server).await {
        warn(&gap);
    }
    if is_new(&"plugin_loads") {
        warn(
            "the nodes now load the plugins that the backup names. A node that lacks the file of such access rules or \
             of such a login plugin takes no clients: see raftmq ctl doctor",
        );
    }
    server.show(&serde_json::json!(totals), |_| {
        let lines = kinds.iter().map(|&kind| {
            let (name, of) = (kind.replace('_', " "), &totals[kind]);
            format!(
                "{name}: {} imported, {} existing and kept, {} expired\n",
                of.imported, of.existing, of.expired
            )
        });
        let mut text = format!(
            "{}queued messages in the backup: {queued}\n",
            lines.collect::<String>()
        );
        if has_receivers {
            text += REPEATS;
        }
        if is_new(&"connectors") {
            text += PAUSED_ADVICE;
        }
        match !wish.restart_expiry && totals["sessions"].expired != 0 {
            true => text + EXPIRED_ADVICE,
            false => text,
        }
    })
}

//! `import`: sends a backup in pieces, and reports what has come back.

use super::{
    Failure,
    backup::{PIPE, about},
    output::{name, note, warn},
    request::{Server, json, typed},
};
use crate::backup::{
    Contents,
    file::{Decoder, Encoder, is_token},
    opening_warning, remove_openings,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::{ImportCounts, ImportReport, SkipReason};
use raftmq_proto::v1::backup_item::Kind;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
};

/// The size of one request of an import.
const PIECE_BYTES: usize = 128 << 10;
/// The report names so many items that are harmless to skip.
const HARMLESS_NAMES_MAX: usize = 10;
/// cluster.sh sets this variable, because it has checked the file already. A copy could take the space of the import.
const IS_CHECKED_VARIABLE: &str = "BACKUP_IS_CHECKED";

const PAUSED_ADVICE: &str = "Imported connectors are paused. Set their stored secrets again, and start each with: \
    raftmq ctl connector resume NAME\n";
const REMOVED_ADVICE: &str = "To get the removed accounts back, with their old passwords and secrets, import again with --revive-removed.\n";
const REPEATS: &str = "Subscribers and targets get the messages again that they have had since the export. Messages \
    that the old cluster acknowledged after the export are not in the backup.\n";
const MISSED: &str = "messages of the backup have not come back, because the cluster has other sessions, streams or \
    connectors with the names above, or has begun them from another backup. To get the messages, delete those, and import again";

#[derive(Debug, PartialEq, clap::Args)]
#[command(
    after_help = "Exit status: 1 if the import is incomplete, or if valid messages have not come back. \
    Items that have expired, were removed or exist already are no failure."
)]
pub struct Import {
    /// A file that 'raftmq ctl export' or 'raftmq export' wrote. - is standard input
    file: PathBuf,
    /// Also import the users and tokens that the cluster has removed, with their old passwords and secrets
    #[arg(long)]
    revive_removed: bool,
    /// Import only the audit log, from a file of 'export --only-accounts'. The cluster must have no accounts yet
    #[arg(long)]
    only_audit: bool,
    /// Has no effect, because it is the default
    #[arg(long)]
    restart_expiry: bool,
}

/// The counts of a report, in the order in which they are shown.
fn by_kind(report: &ImportReport) -> [(&'static str, &ImportCounts); 11] {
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
        ("audit_entries", &report.audit_entries),
    ]
}

/// The kinds that the report on this backup shows.
fn shown_kinds(contents: &Contents) -> Vec<&'static str> {
    let count = match (contents.connectors, contents.streams) {
        _ if contents.plugin_loads > 0 => 10,
        (1.., _) => 9,
        (0, 1..) => 8,
        (0, 0) => 5,
    };
    let mut kinds = by_kind(&ImportReport::default()).map(|(kind, _)| kind)[..count].to_vec();
    kinds.extend((contents.audit_entries > 0).then_some("audit_entries"));
    kinds
}

/// Checks the whole backup before it changes anything. So standard input goes through a temporary file.
fn open_checked(path: &Path) -> io::Result<Box<dyn Read>> {
    let file = if path != Path::new(PIPE) {
        File::open(path)?
    } else if std::env::var_os(IS_CHECKED_VARIABLE).is_some() {
        return Ok(Box::new(io::stdin()));
    } else {
        let mut file = tempfile::tempfile()?;
        io::copy(&mut io::stdin().lock(), &mut file)?;
        file
    };
    Contents::of(&file)?;
    Ok(Box::new(file))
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
             connectors can lack them. For a restore without this gap, start the nodes with mqtt.closed"
        )
    })
}

/// The next items as a backup of their own, and whether further ones follow.
fn next_piece(
    reader: &mut Decoder<impl Read>,
    wish: &Import,
    contents: &mut Contents,
) -> io::Result<(Vec<u8>, bool)> {
    let mut piece = Encoder::begin(reader.format());
    // The tokens are the last items. The first one closes an open API, so they share a request.
    let mut has_tokens = false;
    while has_tokens || piece.bytes.len() < PIECE_BYTES {
        let Some(item) = reader.item()? else {
            return Ok((piece.finish(), false));
        };
        if wish.only_audit && !matches!(item, Kind::Audit(_)) {
            continue;
        }
        has_tokens = is_token(&item);
        if let Kind::PluginLoads(saved) = &item {
            for plugin in remove_openings(&mut saved.clone()) {
                warn(&opening_warning(&plugin));
            }
        }
        contents.add(&item);
        piece.push(item)?;
    }
    Ok((piece.finish(), true))
}

pub async fn import(server: &Server, wish: Import) -> Result<(), Failure> {
    let path = &*wish.file;
    let input = BufReader::new(open_checked(path).map_err(about(path))?);
    let mut reader = Decoder::open(input).map_err(about(path))?;
    let mut contents = Contents::default();
    let mut totals: BTreeMap<&str, ImportCounts> = BTreeMap::new();
    let mut has_more = true;
    while has_more {
        let piece;
        (piece, has_more) = next_piece(&mut reader, &wish, &mut contents).map_err(about(path))?;
        // Base64 needs no escapes, and a large backup spends much of its time here.
        let file = BASE64_STANDARD.encode(piece);
        let revives = wish.revive_removed;
        let body =
            format!(r#"{{"restart_expiry":true,"revive_removed":{revives},"file":"{file}"}}"#);
        let reply = server.post_text_patiently("/backup", &body).await;
        let report = json(&reply.inspect_err(|_| {
            note("The import is not complete. The same command continues it.")
        })?)?;
        for (kind, counts) in by_kind(&typed(&report)?) {
            totals.entry(kind).or_default().add(counts);
        }
    }
    let kinds = shown_kinds(&contents);
    totals.retain(|kind, _| kinds.contains(kind));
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
        let mut text = String::from_iter(kinds.iter().map(|kind| lines_of(kind, &totals[kind])));
        text += &format!(
            "queued messages in the backup: {}\n",
            contents.queued_messages
        );
        if has_receivers {
            text += REPEATS;
        }
        if totals["accounts"].removed > 0 {
            text += REMOVED_ADVICE;
        }
        if is_new(&"connectors") {
            text += PAUSED_ADVICE;
        }
        text
    })?;
    if totals.values().any(|counts| counts.missed > 0) {
        return Err(Failure::refused(MISSED));
    }
    Ok(())
}

/// The counts of one kind, and a line with names for each reason to skip an item.
fn lines_of(kind: &str, counts: &ImportCounts) -> String {
    let mut text = format!(
        "{}: {} imported, {} existing and kept, {} expired\n",
        kind.replace('_', " "),
        counts.imported,
        counts.existing,
        counts.expired
    );
    for (reason, names) in &counts.names {
        let count = counts.skipped(*reason);
        let (label, shown_max) = match reason {
            SkipReason::Existing => ("existing".to_owned(), HARMLESS_NAMES_MAX),
            SkipReason::Expired => ("expired".to_owned(), HARMLESS_NAMES_MAX),
            SkipReason::Removed => (
                format!("{count} skipped, because the cluster has removed the account"),
                usize::MAX,
            ),
            SkipReason::Missed => (format!("{count} NOT IMPORTED"), usize::MAX),
        };
        let shown = Vec::from_iter(names.iter().take(shown_max).map(|it| shown_name(kind, it)));
        // The messages of a stream share its name.
        let more = if kind == "stream_messages" || count == shown.len() as u64 {
            ""
        } else {
            ", ..."
        };
        text += &format!("    {label}: {}{more}\n", shown.join(", "));
    }
    text
}

/// The names of these kinds are phrases already.
fn shown_name(kind: &str, text: &str) -> String {
    match kind {
        "accounts" | "bans" | "stream_readers" => super::output::printable(text),
        _ => name(text),
    }
}

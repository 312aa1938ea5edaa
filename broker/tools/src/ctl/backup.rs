//! `export` and `raftmq check-backup`. Neither holds the file in memory.

use super::{
    Failure,
    output::{note, print, printable},
    request::Server,
};
use crate::backup::{Access, Contents, ExtentOptions, Partial};
use raftmq_api_types::BackupExtent;
use std::{
    fs::File,
    io::{self, IsTerminal, Read, Write},
    path::{Path, PathBuf},
    time::Duration,
};

/// The names for each effect of a restore.
const UNDONE_NAMES_MAX: usize = 100;
const SILENCE_MAX: Duration = Duration::from_secs(45);
/// The file name that stands for standard output or input.
pub(super) const PIPE: &str = "-";

pub(super) fn about(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(&format!("{}: {error}", path.display()))
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Export {
    /// The file to write. An existing one is replaced when the backup is complete. - is standard output
    file: PathBuf,
    #[command(flatten)]
    extent: ExtentOptions,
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
    /// Print instead what a restore would undo of the accounts and bans in this later backup. 'export --only-accounts'
    /// writes one
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    replacing: Option<PathBuf>,
}

impl CheckBackup {
    /// Checks the whole file as an import does, and prints its counts.
    ///
    /// # Errors
    /// The file cannot be imported, or is empty.
    pub fn run(&self) -> Result<(), Failure> {
        if let Some(present) = &self.replacing {
            let present = read_with(present, Access::read)?;
            return print(&undone(&read_with(&self.file, Access::read)?, &present));
        }
        let contents = read_with(&self.file, Contents::read)?;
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

fn read_with<T>(path: &Path, read: fn(Box<dyn Read>) -> io::Result<T>) -> Result<T, Failure> {
    if path == Path::new(PIPE) {
        return read(Box::new(io::stdin())).map_err(about(Path::new("standard input")));
    }
    let file = File::open(path).map_err(about(path))?;
    read(Box::new(file)).map_err(about(path))
}

fn undone(saved: &Access, present: &Access) -> String {
    let all = saved.undone_of(present);
    if all.is_empty() {
        return "The restore would undo no change of accounts or bans.\n".to_owned();
    }
    let mut text = "The restore would undo these changes of accounts and bans:\n".to_owned();
    for (undone, names) in all {
        let shown = printable(&names[..names.len().min(UNDONE_NAMES_MAX)].join(", "));
        let more = if names.len() > UNDONE_NAMES_MAX {
            ", ..."
        } else {
            ""
        };
        text += &format!("    {} ({}): {shown}{more}\n", undone.effect(), names.len());
    }
    text
}

pub async fn export(server: &Server, wish: Export) -> Result<(), Failure> {
    let path = &*wish.file;
    let route = match wish.extent.chosen() {
        BackupExtent::WithoutMessages => "/backup?with_messages=false",
        BackupExtent::OnlyAccounts => "/backup?only_accounts=true",
        BackupExtent::WithMessages => "/backup?with_messages=true",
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

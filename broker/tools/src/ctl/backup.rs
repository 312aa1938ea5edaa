//! `export` and `raftmq check-backup`. Neither holds the file in memory.

use super::{
    Failure,
    output::{note, print},
    request::Server,
};
use crate::backup::{Contents, ExtentOptions, Partial};
use raftmq_api_types::BackupExtent;
use std::{
    fs::File,
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    time::Duration,
};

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

pub async fn export(server: &Server, wish: Export) -> Result<(), Failure> {
    let path = &*wish.file;
    let route = match wish.extent.chosen() {
        BackupExtent::WithoutMessages => "/backup?with_messages=false",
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

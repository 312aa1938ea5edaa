//! `raftmq export`: a backup from the data directory of a stopped node.

use super::{failed, report};
use clap::Args;
use raftmq_engine::carry_all;
use raftmq_legacy::JOURNAL_DIR;
use raftmq_store::{StoppedDir, StoppedNode};
use raftmq_telemetry::clock::steady_ms;
use raftmq_tools::{
    backup::{Contents, ExtentOptions, Partial, ReadStream, Source, folder_of},
    ctl::{
        Failure,
        output::{Page, print},
    },
};
use std::{
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
};

/// The directory to read, and the file to write.
#[derive(Args, Debug)]
#[command(
    after_help = "Needs no other node, and changes nothing in the directory. 'raftmq ctl import' reads the file.\n\
                  While the cluster serves, use 'raftmq ctl export'."
)]
pub struct Export {
    /// Data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The file to write, or - for standard output. An existing one is replaced when the backup is complete
    file: PathBuf,
    #[command(flatten)]
    extent: ExtentOptions,
    /// If the log is damaged: keep the data from before the damage, and give up the later changes
    #[arg(long)]
    salvage: bool,
}

impl Export {
    /// Writes the backup, and prints its content and its age.
    ///
    /// # Errors
    /// The directory cannot be read, or the file cannot be written.
    pub fn run(&self) -> Result<(), Failure> {
        crate::node::private_files::create_only_private_files();
        let dir = StoppedDir::open(&self.data_dir).map_err(failed)?;
        if self.file == Path::new("-") {
            return self.to_standard_output(&dir);
        }
        let about = |error| failed(format!("{}: {error}", self.file.display()));
        self.check_is_outside().map_err(about)?;
        let partial = Partial::create(&self.file).map_err(about)?;
        let node = self.read(&dir)?;
        self.write(&node, &partial.file).map_err(about)?;
        let contents = partial.finish().map_err(about)?;
        print(&summary(&node, &contents))
    }

    fn to_standard_output(&self, dir: &StoppedDir) -> Result<(), Failure> {
        if io::stdout().is_terminal() {
            return Err(failed(
                "standard output is a terminal: redirect it, or name a file",
            ));
        }
        let node = self.read(dir)?;
        let written = self.write(&node, io::stdout().lock());
        let contents = written.map_err(|error| failed(format!("standard output: {error}")))?;
        eprint!("{}", summary(&node, &contents));
        Ok(())
    }

    fn check_is_outside(&self) -> io::Result<()> {
        let folder = folder_of(&self.file).canonicalize()?;
        match folder.starts_with(self.data_dir.canonicalize()?) {
            true => Err(io::Error::other(
                "this is inside the data directory. Name a file elsewhere, or - for standard output",
            )),
            false => Ok(()),
        }
    }

    fn read(&self, dir: &StoppedDir) -> Result<StoppedNode, Failure> {
        let mut node = dir.read().map_err(failed)?;
        if !self.salvage {
            report::check_is_whole(&node)?;
        }
        node.catch_up(carry_all).map_err(failed)?;
        if self.data_dir.join(JOURNAL_DIR).exists() {
            return Err(failed(format!(
                "the queued messages in {} are still in the journal of version 0.1.0. Run 'raftmq recover' on the \
                 directory or on a copy, and start that node: it imports them. Then use 'raftmq ctl export'",
                self.data_dir.display()
            )));
        }
        Ok(node)
    }

    fn write(&self, node: &StoppedNode, mut out: impl Write) -> io::Result<Contents> {
        let read: ReadStream<'_> = &|id, from, limits| node.streams().read(id, from, limits);
        let source = Source {
            table: &node.table().freeze(),
            queues: node.queues(),
            read_stream: read,
            spill_files: &|| node.streams().spill_files(),
            extent: self.extent.chosen(),
            now_ms: steady_ms(),
        };
        let contents = source.write(|bytes| out.write_all(&bytes))?;
        out.flush()?;
        Ok(contents)
    }
}

fn summary(node: &StoppedNode, contents: &Contents) -> String {
    let mut sentences = report::gaps(node);
    let exists = |id, client_id: &str| {
        node.table()
            .session(client_id)
            .is_some_and(|session| session.id == id)
    };
    let with_jobs = node.queues().sessions_with_spilled_jobs();
    let ended = with_jobs.filter(|(id, queue)| !exists(*id, queue.client_id()));
    if let count @ 1.. = ended.map(|it| node.queues().spilled(it.1)).sum::<u64>() {
        sentences.push(format!(
            "The backup lacks {count} messages of an ended session that were on their way to other members of its share \
             group. 'raftmq recover' keeps them."
        ));
    }
    let notes = Page::of_terminal().sentences(&sentences);
    format!("{}{contents}{notes}", report::recency(node))
}

//! `raftmq recover`: makes a stopped node a cluster of one.

use super::{failed, report};
use clap::Args;
use raftmq_legacy::JOURNAL_DIR;
use raftmq_store::{RecoverableDir, Recovered, StoppedDir, StoppedNode};
use raftmq_telemetry::clock::steady_ms;
use raftmq_tools::{
    backup::Contents,
    ctl::{
        Failure,
        output::{Page, nodes, print, printable, terminal},
    },
};
use std::path::PathBuf;

/// The directory to recover.
#[derive(Args, Debug)]
#[command(
    after_help = "For a cluster that has lost a majority of its data directories for good. Run it on one node only:\n\
                  the one with the latest data, as --dry-run shows. Then start that node as before.\n\
                  The other nodes start with empty data directories, and 'raftmq ctl join' admits them."
)]
pub struct Recover {
    /// Data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Only show how recent the data is, and what would happen
    #[arg(long)]
    dry_run: bool,
    /// If the log is damaged: keep the data from before the damage, and give up the later changes
    #[arg(long)]
    salvage: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Recover {
    /// Prints the forecast, asks, and recovers the directory.
    ///
    /// # Errors
    /// The directory cannot be read or written, or the user does not agree.
    pub fn run(&self) -> Result<(), Failure> {
        crate::node::private_files::create_only_private_files();
        if self.dry_run {
            let node = StoppedDir::open(&self.data_dir).and_then(|dir| dir.read());
            return print(&self.forecast(&node.map_err(failed)?));
        }
        let dir = RecoverableDir::open(&self.data_dir).map_err(failed)?;
        if let Some(recovered) = dir.resume().map_err(failed)? {
            print("The interrupted recovery is complete.\n")?;
            return print(&next_steps(&recovered));
        }
        let node = dir.read().map_err(failed)?;
        print(&self.forecast(&node))?;
        if !self.salvage {
            report::check_is_whole(&node)?;
        }
        // Unlike `ctl`, this also asks in a pipeline: a second recovery makes a second cluster.
        if !self.yes {
            let id = node.identity().node_id;
            match terminal::confirm(&format!("Make node {id} a new cluster of one?")) {
                Err(Failure::Declined) if !terminal::is_interactive() => {
                    return Err(failed(
                        "nothing was changed. In a script, confirm with --yes",
                    ));
                }
                answer => answer?,
            }
        }
        print(&next_steps(&dir.recover(node).map_err(failed)?))
    }

    fn forecast(&self, node: &StoppedNode) -> String {
        let (id, mut contents) = (node.identity().node_id, Contents::default());
        let table = node.table().freeze();
        let items = table.backup(node.queues(), steady_ms());
        items.for_each(|item| contents.add(&item));
        let sessions = table.persistent_sessions();
        let queues = sessions.filter_map(|session| node.queues().queue(session.id));
        contents.queued_messages += queues.map(|it| node.queues().spilled(it)).sum::<u64>();
        contents.connectors = table.connectors().len() as u64;
        for (stream, definition) in table.streams() {
            let state = node.queues().stream(stream);
            contents.streams +=
                u64::from(raftmq_store::streams::connector_of(&definition.name).is_none());
            contents.stream_messages += state.map_or(0, |state| state.next() - state.first());
        }
        let mut sentences = vec![format!(
            "Node {id} becomes the only member of a new cluster, with this data."
        )];
        sentences.extend(report::gaps(node));
        if self.data_dir.join(JOURNAL_DIR).exists() {
            sentences.push(
                "The node also imports its journal of version 0.1.0. The messages in the journals of other nodes \
                 are lost."
                    .to_owned(),
            );
        }
        let mut others = node.members();
        others.retain(|member| *member != id);
        if !others.is_empty() {
            sentences.push(format!(
                "With the old data, {} will stop serving on contact with the new cluster.",
                nodes(&others)
            ));
        }
        sentences.push("The expiry interval of every session starts again.".to_owned());
        let notes = Page::of_terminal().sentences(&sentences);
        format!("{}{contents}{notes}", report::recency(node))
    }
}

fn next_steps(recovered: &Recovered) -> String {
    let identity = &recovered.identity;
    let (id, cluster) = (identity.node_id, identity.cluster_id.as_deref());
    let old_files = printable(&recovered.old_files.display().to_string());
    format!(
        "Node {id} is now the only member of cluster {}.\n\
         1. Start it with its usual settings. It serves alone.\n\
         2. Start each other node with an empty data directory, and admit it:\n   \
         raftmq ctl join NODE HOST:PORT\n\
         3. When all is well, delete the old files: {old_files}\n",
        cluster.unwrap_or_default()
    )
}

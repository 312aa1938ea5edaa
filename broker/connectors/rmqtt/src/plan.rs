//! The steps that make the table follow a plugin's file, without I/O.
//!
//! Each node has its own file, and the files can differ. These rules make the nodes settle all the same:
//!
//! - A node writes the definitions of its file once, when a majority of the nodes with that entry has the same one.
//! - A node whose file has an entry keeps that connector alive, at all times.
//! - A node whose file lacks an entry, as a majority's does, asks once whether another node still has it.
//!
//! ```text
//!   Defined -- a loaded file lacks it --> Doubted -- no objection --> Retired -- nothing waits --> (removed)
//!      ^                                     |                           |
//!      +--------- a file has it -------------+---------------------------+
//! ```
//!
//! A retired connector takes no new messages, and sends those that it has.

use raftmq_connector_api::Definition;
use raftmq_connector_runner::Known;

/// The stage of a connector of a file. The table has it in `defined_by`, so these texts never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Defined,
    Doubted,
    Retired,
}

impl Stage {
    pub fn label(self, plugin: &str) -> String {
        let suffix = match self {
            Stage::Defined => "",
            Stage::Doubted => " (missing on a node)",
            Stage::Retired => " (no longer in the file)",
        };
        format!("{plugin}.toml{suffix}")
    }

    /// `None`: an operator or another file defines the connector.
    pub fn of(plugin: &str, known: &Known) -> Option<Stage> {
        let stages = [Stage::Defined, Stage::Doubted, Stage::Retired];
        stages
            .into_iter()
            .find(|stage| stage.label(plugin) == known.connector.defined_by)
    }
}

/// The next step for one connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Add,
    /// Writes the file's definition.
    Define,
    /// Writes the file's definition, and ends the pause of a retired inbound connector.
    Revive,
    /// Changes only the stage.
    Mark(Stage),
    Retire,
    Remove,
    /// Tells the operator.
    Report(&'static str),
}

/// All that a node knows about one name.
#[derive(Clone, Copy)]
pub(crate) struct Case<'a> {
    /// The entry of this node's file.
    pub wanted: Option<&'a Definition>,
    pub known: Option<&'a Known>,
    pub stage: Option<Stage>,
    /// Whether a majority has the same entry, or lacks it too.
    pub is_agreed: bool,
    /// Whether the node has not dealt with the name since it loaded its file.
    pub is_fresh: bool,
    /// Whether the connector has been unchanged so long that every node has seen it.
    pub is_settled: bool,
}

impl Case<'_> {
    pub fn step(self) -> Option<Step> {
        let Some(known) = self.known else {
            return self.wanted.map(|_| Step::Add);
        };
        let differs = self
            .wanted
            .is_some_and(|wanted| *wanted != known.connector.definition);
        match (self.wanted.is_some(), self.stage) {
            (true, None) => Some(Step::Report("an operator has added a connector of this name; remove it")),
            (true, Some(Stage::Retired)) => Some(Step::Revive),
            (true, Some(_)) if differs && self.is_fresh && self.is_agreed => Some(Step::Define),
            (true, Some(Stage::Doubted)) => Some(Step::Mark(Stage::Defined)),
            (true, Some(Stage::Defined)) => differs.then_some(Step::Report(
                "it differs from this node's file; make the files of all nodes equal, and reload the plugin",
            )),
            (false, None) => None,
            (false, Some(Stage::Defined)) if self.is_fresh && self.is_agreed => Some(Step::Mark(Stage::Doubted)),
            (false, Some(Stage::Defined)) => Some(Step::Report(
                "this node's file lacks it; make the files of all nodes equal, and reload the plugin",
            )),
            (false, Some(_)) if !self.is_settled || !self.is_agreed => None,
            (false, Some(Stage::Doubted)) => Some(Step::Retire),
            (false, Some(Stage::Retired)) if known.lag == 0 && known.dead_letters_waiting == 0 => Some(Step::Remove),
            (false, Some(Stage::Retired)) => Some(Step::Report(
                "no file has it any more, and it stays until its messages and dead letters are sent or discarded",
            )),
        }
    }
}

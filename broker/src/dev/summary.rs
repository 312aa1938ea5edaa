//! Collects the members' startup reports into one summary for the user.

use std::fmt::Write;

use super::plan::Member;
use crate::startup::{BUILD_NOTE, report::Report};

/// The reports of all members.
#[derive(Debug)]
pub(super) struct Board(Vec<Row>);

#[derive(Debug)]
struct Row {
    member: Member,
    process: u32,
    dashboard: String,
    commands: Vec<String>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Starting,
    Waiting(String),
    Ready,
}

impl Board {
    /// Creates a board without reports, from the members and their process ids.
    pub fn new(members: impl IntoIterator<Item = (Member, u32)>) -> Board {
        let row = |(member, process)| Row {
            member,
            process,
            dashboard: String::new(),
            commands: Vec::new(),
            state: State::Starting,
        };
        Board(members.into_iter().map(row).collect())
    }

    /// Records a member's report.
    pub fn note(&mut self, id: usize, report: Report) {
        let Some(row) = self.0.iter_mut().find(|row| row.member.id == id) else {
            return;
        };
        match report {
            Report::Waiting(reason) => row.state = State::Waiting(reason),
            Report::Dashboard(url) => row.dashboard = url,
            Report::Try(command) => row.commands.push(command),
            Report::Ready => row.state = State::Ready,
        }
    }

    /// Whether every member serves.
    pub fn is_complete(&self) -> bool {
        self.0.iter().all(|row| row.state == State::Ready)
    }

    /// One line for each member that does not serve, with the reason.
    pub fn missing(&self) -> String {
        let missing = self.0.iter().filter_map(|row| match &row.state {
            State::Ready => None,
            State::Starting => Some(format!("node {} is not ready yet", row.member.id)),
            State::Waiting(reason) => {
                Some(format!("node {} is not ready: {reason}", row.member.id))
            }
        });
        missing.collect::<Vec<_>>().join("\n")
    }

    /// A table of the members, and commands to try.
    pub fn summary(&self) -> String {
        let mut text = match self.0.len() {
            1 => "\nThe node is ready.\n\n".to_owned(),
            count => format!("\nAll {count} nodes are ready.\n\n"),
        };
        let mut head = Vec::from(["NODE", "DASHBOARD", "MQTT"].map(str::to_owned));
        let first = self.0.iter().take(1);
        head.extend(first.flat_map(|row| row.member.listeners.keys().cloned()));
        head.extend(["DATA", "PROCESS"].map(str::to_owned));
        let columns = head.len();
        let rows = self.0.iter().map(|row| {
            let mut cells = vec![
                row.member.id.to_string(),
                row.dashboard.clone(),
                format!("127.0.0.1:{}", row.member.mqtt_port),
            ];
            cells.extend(row.member.listeners.values().map(ToString::to_string));
            cells.push(row.member.data_dir.display().to_string());
            cells.push(row.process.to_string());
            cells
        });
        let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
        let width = |column: usize| {
            let cells = rows.iter().map(|row| row[column].chars().count());
            cells.max().unwrap_or(0)
        };
        let widths = Vec::from_iter((0..columns).map(width));
        for row in &rows {
            let cells = row.iter().zip(widths.iter().copied());
            let cells = cells.map(|(cell, width)| format!("{cell:<width$}"));
            let line = cells.collect::<Vec<_>>().join("  ");
            writeln!(text, "{}", line.trim_end()).expect("a String takes every write");
        }
        let commands = self.commands();
        if !commands.is_empty() {
            let commands = commands.join("\n  ");
            write!(
                text,
                "\nTry, each in a terminal of its own:\n  {commands}\n"
            )
            .expect("a String takes every write");
        }
        text.push_str("\nCtrl-C stops everything and keeps the data.\n");
        text + BUILD_NOTE + "\n"
    }

    /// Each node suggests the same commands with its own address. Takes the first command from the first node and the
    /// others from the last node, so that a message travels between the two.
    fn commands(&self) -> Vec<&str> {
        let count = self
            .0
            .iter()
            .map(|row| row.commands.len())
            .min()
            .unwrap_or(0);
        let of = |place: usize| match place {
            0 => self.0.first(),
            _ => self.0.last(),
        };
        let commands = (0..count).filter_map(|place| Some(&*of(place)?.commands[place]));
        commands.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::plan;
    use super::*;

    fn board() -> Board {
        let plan = plan("--data-dir dev").expect("a plan");
        Board::new(plan.members().into_iter().zip(100..))
    }

    #[test]
    fn the_summary_subscribes_on_one_node_and_publishes_on_another() {
        let mut board = board();
        for id in 1..=3 {
            assert!(!board.is_complete());
            board.note(id, Report::Dashboard(format!("http://node-{id}/")));
            for command in ["sub", "pub", "ask"] {
                board.note(id, Report::Try(format!("{command} {id}")));
            }
            board.note(id, Report::Ready);
        }
        assert!(board.is_complete());
        let text = board.summary();
        assert!(text.contains(":\n  sub 1\n  pub 3\n  ask 3\n"), "{text}");
        let row = "\n2     http://node-2/  127.0.0.1:1884  dev/node-2  101\n";
        assert!(text.contains(row), "{text}");
    }

    #[test]
    fn the_summary_has_no_commands_if_the_members_suggest_none() {
        let mut board = board();
        (1..=3).for_each(|id| board.note(id, Report::Ready));
        let text = board.summary();
        assert!(!text.contains("Try"), "{text}");
    }

    #[test]
    fn only_a_debug_build_says_that_it_is_not_for_measurements() {
        let has_note = board().summary().contains("not for measurements");
        assert_eq!(has_note, cfg!(debug_assertions));
    }

    #[test]
    fn members_that_do_not_serve_say_why() {
        let mut board = board();
        board.note(1, Report::Ready);
        board.note(3, Report::Waiting("node 2 does not answer".to_owned()));
        assert_eq!(
            board.missing(),
            "node 2 is not ready yet\nnode 3 is not ready: node 2 does not answer"
        );
    }
}

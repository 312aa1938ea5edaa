//! Prints the steps of a run: as text when each is made, or as JSON at the end.

use super::{
    Apply,
    plan::{Action, Step},
    wanted::Kind,
};
use crate::ctl::{
    Failure, Format,
    output::{count, json_line, print, printable, warn},
    streams::measures::{shown_age, shown_size},
};
use serde_json::{Value, json};

pub struct Report {
    format: Format,
    planned: Vec<Value>,
    made: Vec<Value>,
    suspended_subscriptions: u64,
    /// The streams that some attempt of this run has found missing.
    new_streams: Vec<String>,
}

impl Report {
    pub fn new(format: Format) -> Report {
        Report {
            format,
            planned: Vec::new(),
            made: Vec::new(),
            suspended_subscriptions: 0,
            new_streams: Vec::new(),
        }
    }

    /// Called before the steps are made, because a stream can be added although its answer is lost.
    pub fn note_new_streams(&mut self, steps: &[Step]) {
        for step in steps {
            if (step.kind, step.action) == (Kind::Stream, Action::Add)
                && !self.is_new_stream(&step.name)
            {
                self.new_streams.push(step.name.clone());
            }
        }
    }

    pub fn is_new_stream(&self, name: &str) -> bool {
        self.new_streams.iter().any(|it| it == name)
    }

    pub fn suspends(&mut self, subscriptions: u64) {
        if subscriptions > 0 {
            self.suspended_subscriptions = subscriptions;
            let subscriptions = count(subscriptions, "subscription", "subscriptions");
            warn(&format!(
                "the new permissions suspend {subscriptions}. Restore a permission within mqtt.revocation_grace to undo that"
            ));
        }
    }

    /// A step that is not made.
    pub fn planned(&mut self, step: &Step) -> Result<(), Failure> {
        self.planned.push(json!(step));
        self.print(step, ["add", "change", "remove"])
    }

    pub fn made(&mut self, step: &Step) -> Result<(), Failure> {
        self.made.push(json!(step));
        self.print(step, ["added", "changed", "removed"])
    }

    fn print(&self, step: &Step, verbs: [&str; 3]) -> Result<(), Failure> {
        if self.format == Format::Json {
            return Ok(());
        }
        let verb = match step.action {
            Action::Add => verbs[0],
            Action::Change => verbs[1],
            Action::Remove => verbs[2],
        };
        let details = step
            .fields
            .iter()
            .flat_map(|(field, sides)| details(field, sides));
        let details = details.chain(step.loss.iter().map(|it| format!("LOSES {it}")));
        let details = String::from_iter(details.map(|it| format!("    {}\n", printable(&it))));
        // A reader that has left must not end a run half way.
        match print(&format!("{verb} {}\n{details}", step.kind.with(&step.name))) {
            Err(Failure::Terminal(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => {
                Ok(())
            }
            printed => printed,
        }
    }

    pub fn end(self, apply: &Apply, ended: Result<(), Failure>) -> Result<(), Failure> {
        let changes = |steps: &[Value]| count(steps.len() as u64, "change", "changes");
        let printed = print(&match (self.format, &ended) {
            (Format::Json, _) => json_line(
                &json!({"made": self.made, "planned": self.planned, "suspended_subscriptions": self.suspended_subscriptions}),
            ),
            (_, Err(_)) => String::new(),
            _ if !self.planned.is_empty() => {
                format!("A real run would make {}.\n", changes(&self.planned))
            }
            _ if !self.made.is_empty() => format!("Made {}.\n", changes(&self.made)),
            _ => "The cluster equals the files.\n".to_owned(),
        });
        match ended {
            Err(why) if !self.made.is_empty() => Err(Failure::Refused(format!(
                "{why}\nThe run is not complete. The same command goes on with the rest."
            ))),
            Ok(()) if apply.check && !self.planned.is_empty() => Err(Failure::Differs),
            ended => ended.and(printed),
        }
    }
}

/// A list shows only the elements that come and go.
fn details(field: &str, [old, new]: &[Value; 2]) -> Vec<String> {
    let shown = |value: &Value| match value.as_u64() {
        Some(bytes) if field.ends_with("_bytes") => shown_size(bytes),
        Some(seconds @ 1..) if field.ends_with("_seconds") => shown_age(seconds),
        _ if value.is_null() => "none".to_owned(),
        _ => value.to_string(),
    };
    let (Some(before), Some(after)) = (old.as_array(), new.as_array()) else {
        return vec![match [old, new].map(shown) {
            _ if field == "password" => "password: another one".to_owned(),
            [before, after] if before == after => format!("{field}: {old} -> {new}"),
            [before, after] => format!("{field}: {before} -> {after}"),
        }];
    };
    let gone = before
        .iter()
        .filter(|it| !after.contains(it))
        .map(|it| ('-', it));
    let come = after
        .iter()
        .filter(|it| !before.contains(it))
        .map(|it| ('+', it));
    let lines = Vec::from_iter(
        gone.chain(come)
            .map(|(sign, it)| format!("{field}: {sign} {it}")),
    );
    match lines.is_empty() {
        true => vec![format!("{field}: another order")],
        false => lines,
    }
}

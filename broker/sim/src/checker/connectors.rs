//! G12: each acknowledged message is one row or one dead letter, only bad or overtaken messages stay dead letters, the
//! rows are in order, and no topic ends on an older value.

#[cfg(test)]
mod tests;

use super::{Checker, streams};
use crate::{
    connectors::waits_for_operator,
    history::{ConnectorHistory, Item, Letter, Row},
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(checker: &mut Checker<'_>) {
    let Some(connector) = &checker.history.connector else {
        return;
    };
    let (mut faults, mut items) = (Vec::new(), BTreeMap::new());
    let rows = connector.rows.iter().map(|row| (row.sequence, row.item));
    // Exception: a letter whose answer was lost is a row, too.
    let is_row = |letter: &Letter| {
        connector
            .rows
            .iter()
            .any(|row| row.sequence == letter.sequence)
    };
    let letters = connector
        .letters
        .iter()
        .filter(|letter| !(is_stranded(connector, letter) && is_row(letter)))
        .map(|message| (message.sequence, message.item));
    for (sequence, item) in rows.chain(letters) {
        let (first, count) = items.entry(sequence).or_insert((item, 0));
        *count += 1;
        if *first != item {
            faults.push(format!("message {sequence} is {first:?} and {item:?}"));
        } else if connector.is_filtered && matches!(item, Item::Will(..)) {
            faults.push(format!("message {sequence} does not match the topics"));
        // Exception: each rewind sends a message again.
        } else if *count > 1 + connector.progress.generation {
            faults.push(format!(
                "message {sequence} is {count} rows and dead letters"
            ));
        }
    }
    order(connector, &mut faults);
    last_values(connector, &mut faults);
    gaps(connector, &items.keys().copied().collect(), &mut faults);
    checker
        .violations
        .extend(faults.into_iter().map(|fault| format!("G12: {fault}")));
    let items = items
        .into_iter()
        .map(|(sequence, (item, _))| (sequence, item));
    streams::check_export(checker, connector, items.collect());
}

/// Exception: a message that was refused, or has failed alone, can be sent again, at any later time.
fn order(connector: &ConnectorHistory, faults: &mut Vec<String>) {
    let rows = connector.rows.iter().filter(|row| {
        !connector.refused.contains(&row.sequence) && !connector.retried.contains(&row.sequence)
    });
    let place = |row: &Row| (row.generation, row.sequence);
    for (earlier, row) in rows.clone().zip(rows.skip(1)) {
        if place(row) <= place(earlier) {
            faults.push(format!("{row:?} follows {earlier:?}"));
        }
    }
}

/// Whether the letter has failed alone, and the order of its topic forbids its retry.
fn is_stranded(connector: &ConnectorHistory, letter: &Letter) -> bool {
    connector.is_plain
        && connector.retried.contains(&letter.sequence)
        && waits_for_operator(letter, &connector.rows, &connector.letters)
}

/// The last copy of each topic is that of its newest message, unless the repeat of that message is a dead letter.
fn last_values(connector: &ConnectorHistory, faults: &mut Vec<String>) {
    let last = BTreeMap::from_iter(
        connector
            .confirmed
            .iter()
            .map(|row| (row.item.topic(), row.sequence)),
    );
    for row in &connector.confirmed {
        let end = last[&row.item.topic()];
        if end < row.sequence
            && connector
                .letters
                .iter()
                .all(|letter| letter.sequence != row.sequence)
        {
            faults.push(format!(
                "the topic of {row:?} ends on the older message {end}"
            ));
        }
    }
}

fn gaps(connector: &ConnectorHistory, seen: &BTreeSet<u64>, faults: &mut Vec<String>) {
    let (progress, refused) = (connector.progress, &connector.refused);
    // Exception: a full stream can drop the first messages of a rewind before that takes effect. They count as missed,
    // and must have been sent before.
    let may_miss = connector.is_small && progress.generation > 0;
    if progress.missed > 0 && !may_miss {
        faults.push(format!(
            "the stream has dropped {} unsent messages",
            progress.missed
        ));
    }
    for letter in connector
        .letters
        .iter()
        .filter(|it| !refused.contains(&it.sequence))
        .filter(|letter| !is_stranded(connector, letter))
        // Exception: a rewind ends the retries of a dead letter.
        .filter(|letter| progress.generation == 0 || !connector.retried.contains(&letter.sequence))
    {
        faults.push(format!("the target has never refused {letter:?}"));
    }
    let rewound = connector
        .rows
        .iter()
        .filter(|row| row.generation == progress.generation);
    let rewound: BTreeSet<_> = rewound.map(|row| row.sequence).collect();
    for sequence in 1..progress.next {
        match seen.contains(&sequence) {
            // Exception: a will does not match the topics. The check of the acknowledged messages finds other gaps.
            false if connector.is_filtered => {}
            false => faults.push(format!(
                "message {sequence} is neither a row nor a dead letter"
            )),
            true if sequence < connector.start + progress.missed
                || rewound.contains(&sequence)
                || refused.contains(&sequence) => {}
            true => faults.push(format!(
                "the rewind to {} has skipped message {sequence}",
                connector.start
            )),
        }
    }
}

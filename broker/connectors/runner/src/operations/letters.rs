//! The operations on dead letters. They are a stream with one position, so a letter in its middle cannot simply leave.
//! The table lists those that are discarded singly. The runner reaches a chosen one by moving the earlier ones to the end.

use super::{ConnectorError, Connectors, Known};
use crate::Fate;
use raftmq_proto::v1;
use raftmq_store::{Batch, ReadLimits};
use std::ops::Range;

/// The most numbers in each of the table's two lists.
const LISTED_MAX: usize = 1_000;

impl Connectors {
    /// The waiting dead letters from the number `from` on, for [`DeadLetter::parse`](crate::DeadLetter::parse).
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn dead_letters(
        &self,
        name: &str,
        from: u64,
        limits: ReadLimits,
    ) -> Result<Batch, ConnectorError> {
        let Known {
            connector,
            progress,
            ..
        } = self.known(&self.find(name).await?.0);
        let next = from.max(progress.next_dead_letter);
        let Some(stream) = connector.dead_letters else {
            return Ok(Batch {
                next,
                at_end: true,
                ..Batch::default()
            });
        };
        let files = self.engine.store.queues().streams();
        let mut batch = files.read(stream, next, limits).await?;
        batch
            .entries
            .retain(|it| connector.fate_of(it.sequence) != Fate::Discarded);
        Ok(batch)
    }

    /// Orders the runner to send the dead letters with these numbers again, or without numbers all. Returns how many.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn resend(&self, name: &str, numbers: &[u64]) -> Result<u64, ConnectorError> {
        let verb = "is to send dead letters again";
        self.edit(name, verb, |stored, connector| {
            let known = self.known(stored);
            let chosen = waiting_among(&known, numbers)?;
            if !chosen.is_empty() && known.dead_letters_to_resend > 0 {
                let why = "earlier dead letters are still being sent again; wait for them";
                return Err(ConnectorError::Conflict(why.to_owned()));
            }
            let all = (places_of(&known).end, known.dead_letters_waiting);
            let (end, count) = chosen
                .last()
                .map_or(all, |last| (last + 1, chosen.len() as u64));
            (connector.resend_before, connector.chosen_letters) = (end, chosen);
            Ok(count)
        })
        .await
    }

    /// Gives up the dead letters with these numbers, or without numbers all. Returns how many.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn discard(&self, name: &str, numbers: &[u64]) -> Result<u64, ConnectorError> {
        if numbers.is_empty() {
            return self.discard_before(name, u64::MAX).await;
        }
        self.edit(name, "has discarded dead letters", |stored, connector| {
            let known = self.known(stored);
            let chosen = waiting_among(&known, numbers)?;
            let places = places_of(&known);
            list_as_discarded(connector, &chosen, places.start);
            match connector.discarded_letters.len() <= LISTED_MAX {
                true => Ok(chosen.len() as u64),
                false => Err(ConnectorError::Full(format!(
                    "at most {LISTED_MAX} single dead letters can be discarded behind one that waits; discard or resend \
                     number {} first",
                    places.start
                ))),
            }
        })
        .await
    }

    /// Gives up the dead letters with a number below `end`. Returns how many.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn discard_before(&self, name: &str, end: u64) -> Result<u64, ConnectorError> {
        self.edit(name, "has discarded dead letters", |stored, connector| {
            let known = self.known(stored);
            let end = end.min(known.dead_letters_end);
            let later = known.dead_letters_end - end;
            connector.discard_before = connector.discard_before.max(end);
            connector.discarded_letters.retain(|number| *number >= end);
            let staying = later.saturating_sub(connector.discarded_letters.len() as u64);
            Ok(known.dead_letters_waiting.saturating_sub(staying))
        })
        .await
    }
}

/// The numbers in ascending order, if each is that of a waiting letter.
fn waiting_among(known: &Known, numbers: &[u64]) -> Result<Vec<u64>, ConnectorError> {
    let places = places_of(known);
    let mut chosen = numbers.to_vec();
    chosen.sort_unstable();
    chosen.dedup();
    let is_gone =
        |it: &&u64| !places.contains(*it) || known.connector.fate_of(**it) == Fate::Discarded;
    let why = match chosen.iter().find(is_gone) {
        Some(number) => format!("no dead letter with the number {number} waits"),
        None if chosen.len() > LISTED_MAX => format!("name at most {LISTED_MAX} dead letters"),
        None => return Ok(chosen),
    };
    Err(ConnectorError::Invalid(why))
}

/// The numbers from the oldest waiting letter to the end.
fn places_of(known: &Known) -> Range<u64> {
    known.progress.next_dead_letter..known.dead_letters_end
}

/// Those at the front need no place in the list, and free their room at once. `first` is the oldest waiting letter.
fn list_as_discarded(connector: &mut v1::Connector, numbers: &[u64], first: u64) {
    let listed = &mut connector.discarded_letters;
    listed.retain(|number| *number >= first);
    listed.extend(numbers);
    listed.sort_unstable();
    let front = listed
        .iter()
        .zip(first..)
        .take_while(|(number, place)| *number == place)
        .count();
    if front > 0 {
        connector.discard_before = first + front as u64;
        listed.drain(..front);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_letters_leave_the_list_when_they_reach_its_front() {
        let mut connector = v1::Connector::default();
        list_as_discarded(&mut connector, &[5, 7], 4);
        assert_eq!(
            (connector.discard_before, &*connector.discarded_letters),
            (0, &[5, 7][..])
        );
        list_as_discarded(&mut connector, &[4], 4);
        assert_eq!(
            (connector.discard_before, &*connector.discarded_letters),
            (6, &[7][..])
        );
    }
}

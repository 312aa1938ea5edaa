//! A backup has the times of the calendar, because the steady time of one cluster means nothing to another.

use super::file::ENTRIES_ID;
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1::{self, backup_item::Kind, backup_stream::Part};
use raftmq_store::{
    queues::{Block, ImportedDelivery},
    streams::{Entry, Malformed},
};
use raftmq_telemetry::clock::shifted;

/// Moves all steady times of an item.
///
/// # Errors
/// A message is damaged.
pub fn shift_times(item: &mut Kind, by_ms: i64) -> Result<(), Malformed> {
    let shift = |at_ms: &mut u64| *at_ms = shifted(*at_ms, by_ms);
    match item {
        _ if by_ms == 0 => {}
        Kind::Retained(message) => shift(&mut message.received_at_ms),
        Kind::Ban(ban) => [&mut ban.at_ms]
            .into_iter()
            .chain(&mut ban.until_ms)
            .for_each(shift),
        Kind::Delayed(delayed) => {
            shift(&mut delayed.due_ms);
            (delayed.message.iter_mut()).for_each(|it| shift(&mut it.received_at_ms));
        }
        Kind::Session(session) => {
            shift(&mut session.created_at_ms);
            shift(&mut session.disconnected_at_ms);
            (session.attributes.iter_mut()).for_each(|it| shift(&mut it.connected_at_ms));
        }
        Kind::Queue(part) => part.deliveries = shifted_deliveries(part, by_ms)?.into(),
        Kind::Block(saved) => {
            let shift = |at_ms, frame: &[u8]| (shifted(at_ms, by_ms), shifted_frame(frame, by_ms));
            saved.bodies = Block::parse(saved)?.changed_bodies(shift).into();
        }
        Kind::Stream(v1::BackupStream {
            part: Some(Part::Entries(entries)),
            ..
        }) => *entries = shifted_entries(entries, by_ms)?.into(),
        Kind::Account(v1::AccountChange {
            kind: Some(v1::account_change::Kind::PutUser(user)),
            ..
        }) => {
            if let Some(old) = &mut user.old_password {
                shift(&mut old.until_ms);
                if old.last_login_ms > 0 {
                    shift(&mut old.last_login_ms);
                }
            }
        }
        Kind::Stream(_)
        | Kind::Connector(_)
        | Kind::Account(_)
        | Kind::RemovedUser(_)
        | Kind::Audit(_)
        | Kind::PluginLoads(_) => {}
    }
    Ok(())
}

fn shifted_deliveries(part: &v1::BackupQueue, by_ms: i64) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::with_capacity(part.deliveries.len());
    for delivery in ImportedDelivery::all_in(part)? {
        let moved = ImportedDelivery {
            at_ms: shifted(delivery.at_ms, by_ms),
            frame: &shifted_frame(delivery.frame, by_ms),
            ..delivery
        };
        moved.append_to(&mut out);
    }
    Ok(out)
}

/// An entry has the time of the calendar already, but its expiry does not.
fn shifted_entries(mut entries: &[u8], by_ms: i64) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::with_capacity(entries.len());
    while !entries.is_empty() {
        let (entry, size) = Entry::parse(ENTRIES_ID, entries)?.ok_or(Malformed)?;
        let frame = &shifted_frame(entry.frame, by_ms);
        Entry { frame, ..entry }.append_to(ENTRIES_ID, &mut out);
        entries = &entries[size..];
    }
    Ok(out)
}

/// A delivery that only waits for its release has no message.
fn shifted_frame(frame: &[u8], by_ms: i64) -> Vec<u8> {
    let Ok((mut publication, _)) = Publication::parse(frame) else {
        return frame.to_vec();
    };
    if let Some(expiry) = &mut publication.expiry {
        expiry.received_at_ms = shifted(expiry.received_at_ms, by_ms);
    }
    let mut out = Vec::with_capacity(frame.len());
    publication.append_to(&mut out);
    out
}

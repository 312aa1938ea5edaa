//! The options of a delivery in a file. They stand in the place of an entry's user name, so the frame needs no copy.
//!
//! The text is one digit for QoS and RETAIN, eight hexadecimal digits for each subscription identifier, and for a job a
//! space and its share group.

use std::borrow::Cow;
use std::fmt::Write;

use super::super::{ImportedDelivery, Malformed, Options, Stage};

const RETAIN: u8 = 4;
const ID_DIGITS: usize = 8;

pub(super) fn label_of(options: Options<'_>) -> Cow<'static, str> {
    let flags = usize::from(options.qos + if options.retain { RETAIN } else { 0 });
    let mut label = Cow::Borrowed(&"0123456"[flags..=flags]);
    for id in options.packed_ids {
        let _ = write!(label.to_mut(), "{:08x}", u32::from_le_bytes(*id));
    }
    if !options.group.is_empty() {
        label.to_mut().extend([" ", options.group]);
    }
    label
}

impl ImportedDelivery<'_> {
    /// Appends the delivery that a spill has stored under this user name, time and frame.
    ///
    /// # Errors
    /// The entry is not of a spill.
    pub fn append_spilled(
        label: &str,
        at_ms: u64,
        frame: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        let (digits, group) = label.split_once(' ').unwrap_or((label, ""));
        let (flags, ids) = digits.as_bytes().split_first().ok_or(Malformed)?;
        let flags = flags.wrapping_sub(b'0');
        let (ids, rest) = ids.as_chunks::<ID_DIGITS>();
        if flags & !RETAIN > 2 || !rest.is_empty() {
            return Err(Malformed);
        }
        let parse = |id: &[u8; ID_DIGITS]| u32::from_str_radix(str::from_utf8(id).ok()?, 16).ok();
        let ids = ids.iter().map(|id| parse(id).map(u32::to_le_bytes));
        let packed_ids = ids.collect::<Option<Vec<_>>>().ok_or(Malformed)?;
        let delivery = ImportedDelivery {
            stage: Stage::Waiting,
            packet_id: 0,
            options: Options {
                qos: flags & !RETAIN,
                retain: flags & RETAIN != 0,
                packed_ids: &packed_ids,
                group,
            },
            at_ms,
            frame,
        };
        delivery.append_to(out);
        Ok(())
    }
}

//! Adds up equal updates of one message, so that frequent values are exchanged and sorted once.

use crate::data::types::{KeyedUpdate, T, WideDiff};
use crate::operator::ok_err::CONTAINER_LEN;
use repr::RowRef;

/// A shorter message is not worth the memory of the table.
const UPDATES_MIN: usize = 16;

/// A direct-mapped cache of positions in the message. Each hit is compared, so it is never cleared.
#[derive(Default)]
pub struct RecentUpdates(Vec<Slot>);

#[derive(Clone, Copy, Default)]
struct Slot {
    /// Further bits of the hash, which spare most misses the comparison.
    tag: u16,
    position: u16,
}

impl RecentUpdates {
    #[inline]
    pub fn push(
        &mut self,
        (key, value): (RowRef<'_>, RowRef<'_>),
        time: T,
        diff: WideDiff,
        out: &mut Vec<KeyedUpdate>,
    ) {
        if out.len() >= UPDATES_MIN {
            self.0.resize(CONTAINER_LEN, Slot::default());
            let hash = key.hash64() ^ value.hash64();
            let (slot, tag) = (
                &mut self.0[hash as usize % CONTAINER_LEN],
                (hash >> 48) as u16,
            );
            if slot.tag == tag
                && let Some(((other_key, other), at, sum)) = out.get_mut(usize::from(slot.position))
                && (other.as_ref(), other_key.as_ref(), *at) == (value, key, time)
            {
                *sum += diff;
                return;
            }
            *slot = Slot {
                tag,
                position: out.len() as u16,
            };
        }
        out.push(((key.to_row(), value.to_row()), time, diff));
    }
}

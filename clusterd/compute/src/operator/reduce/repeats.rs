//! Adds up equal updates of one message, so that frequent values are exchanged and sorted once.

use crate::data::types::{KeyedUpdate, T, WideDiff};
use crate::operator::ok_err::CONTAINER_LEN;
use repr::RowRef;

/// A shorter message is not worth the memory of the table.
const UPDATES_MIN: usize = 16;

/// A hit saves about as much as this many misses cost.
const MISSES_PER_HIT: usize = 8;
const BYPASS_UPDATES: usize = 1 << 14;

/// A direct-mapped cache of positions in the message. Each hit is compared, so it is never cleared.
#[derive(Default)]
pub struct RecentUpdates {
    slots: Vec<Slot>,
    /// Rises with each miss, and falls with each hit.
    debt: usize,
    /// Updates to pass on before the cache is tried again.
    bypass: usize,
}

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
        if self.bypass > 0 {
            self.bypass -= 1;
        } else if out.len() >= UPDATES_MIN {
            self.slots.resize(CONTAINER_LEN, Slot::default());
            let hash = key.hash64() ^ value.hash64();
            let (slot, tag) = (
                &mut self.slots[hash as usize % CONTAINER_LEN],
                (hash >> 48) as u16,
            );
            if slot.tag == tag
                && let Some(((other_key, other), at, sum)) = out.get_mut(usize::from(slot.position))
                && (other.as_ref(), other_key.as_ref(), *at) == (value, key, time)
            {
                *sum += diff;
                self.debt = self.debt.saturating_sub(MISSES_PER_HIT);
                return;
            }
            self.debt += 1;
            if self.debt == CONTAINER_LEN {
                (self.debt, self.bypass) = (0, BYPASS_UPDATES);
            }
            *slot = Slot {
                tag,
                position: out.len() as u16,
            };
        }
        out.push(((key.to_row(), value.to_row()), time, diff));
    }
}

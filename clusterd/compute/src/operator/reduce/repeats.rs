//! Adds up equal updates of one message, so that frequent values are exchanged and sorted once.

use crate::data::types::Updates;
use crate::data::updates::MESSAGE_UPDATES;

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
    /// Adds the last update of the message to an equal one, if it finds any.
    #[inline(always)]
    pub fn combine_last(&mut self, out: &mut Updates) {
        if self.bypass > 0 {
            self.bypass -= 1;
        } else if out.len() >= UPDATES_MIN {
            if self.slots.is_empty() {
                self.slots = vec![Slot::default(); MESSAGE_UPDATES];
            }
            let hash = out.whole_row(out.len() - 1).hash64();
            let (slot, tag) = (
                &mut self.slots[hash as usize % MESSAGE_UPDATES],
                (hash >> 48) as u16,
            );
            if slot.tag == tag && out.add_last_to(slot.position.into()) {
                self.debt = self.debt.saturating_sub(MISSES_PER_HIT);
                return;
            }
            self.debt += 1;
            if self.debt == MESSAGE_UPDATES {
                (self.debt, self.bypass) = (0, BYPASS_UPDATES);
            }
            *slot = Slot {
                tag,
                position: (out.len() - 1) as u16,
            };
        }
    }
}

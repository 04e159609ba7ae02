//! Adds up equal updates of one message, so that frequent values are exchanged and sorted once.

use crate::data::types::{KeyedUpdate, T, WideDiff};
use crate::operator::ok_err::CONTAINER_LEN;
use repr::RowRef;

/// A shorter message is not worth the memory of the table.
const UPDATES_MIN: usize = 16;

/// A direct-mapped cache of positions in the message. Each hit is compared, so it is never cleared.
#[derive(Default)]
pub struct RecentUpdates(Vec<u16>);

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
            self.0.resize(CONTAINER_LEN, 0);
            let position = &mut self.0[(key.hash64() ^ value.hash64()) as usize % CONTAINER_LEN];
            if let Some(((other_key, other), at, sum)) = out.get_mut(usize::from(*position))
                && (other.as_ref(), other_key.as_ref(), *at) == (value, key, time)
            {
                *sum += diff;
                return;
            }
            *position = out.len() as u16;
        }
        out.push(((key.to_row(), value.to_row()), time, diff));
    }
}

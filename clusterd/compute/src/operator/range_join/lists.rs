//! The rows of a key that needs no search trees: nothing has been deleted, and one side has at most one
//! row. That is the usual case of a join on a primary key. Each new row is compared with that one row.

use super::keys::side_and_item;
use super::tree::ItemRef;
use crate::data::packed::{Entry, ListBuilder};
use crate::data::types::WideDiff;
use repr::RowRef;

/// The rows of a side are matched or sorted in one piece, which must not take long.
const ROWS_MAX: usize = 1024;
/// Of all pairs.
const BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Lists([Side; 2]);

#[derive(Default)]
struct Side {
    matched: ListBuilder,
    new: ListBuilder,
    /// Of both lists.
    rows: usize,
    bytes: usize,
}

impl Lists {
    /// Returns false, and changes nothing, if the key needs trees.
    #[inline]
    pub fn add(&mut self, value: RowRef<'_>, diff: WideDiff, is_new: bool) -> bool {
        let (side, item) = side_and_item(value);
        let (rows, bytes) = (self.0[side].rows + 1, self.0[side].bytes + item.byte_len());
        let other = &self.0[1 - side];
        if diff < WideDiff::ZERO
            || rows.min(other.rows) > 1
            || rows > ROWS_MAX
            || bytes * other.rows.max(1) + other.bytes * rows > BYTES_MAX
        {
            return false;
        }
        let own = &mut self.0[side];
        (own.rows, own.bytes) = (rows, bytes);
        let list = if is_new {
            &mut own.new
        } else {
            &mut own.matched
        };
        list.push(Entry::new(item, diff));
        true
    }

    /// Shows each pair that has a new row: the side of its first item, both items, and their multiplicity.
    pub fn take_new_pairs(&mut self, mut see: impl FnMut(usize, [ItemRef<'_>; 2], WideDiff)) {
        let side = usize::from(self.0[0].rows > 1);
        let (single, many) = (&self.0[side], &self.0[1 - side]);
        for (own, partners) in [
            (&single.new, &many.matched),
            (&single.new, &many.new),
            (&single.matched, &many.new),
        ] {
            for (item, count) in items(own) {
                for partner in partners.list() {
                    see(
                        side,
                        [item, ItemRef::new(partner.row)],
                        count * partner.count,
                    );
                }
            }
        }
        for Side { matched, new, .. } in &mut self.0 {
            let new = std::mem::take(new);
            if matched.list().is_empty() {
                *matched = new;
            } else {
                matched.extend(new.list());
            }
        }
    }

    /// The matched items of a side, and its new ones.
    pub fn items(&self, side: usize) -> [impl Iterator<Item = (ItemRef<'_>, WideDiff)>; 2] {
        [&self.0[side].matched, &self.0[side].new].map(items)
    }

    pub fn heap_bytes(&self) -> usize {
        let lists = self
            .0
            .iter()
            .map(|side| side.matched.heap_bytes() + side.new.heap_bytes());
        size_of::<Lists>() + lists.sum::<usize>()
    }
}

fn items(list: &ListBuilder) -> impl Iterator<Item = (ItemRef<'_>, WideDiff)> {
    list.list()
        .map(|entry| (ItemRef::new(entry.row), entry.count))
}

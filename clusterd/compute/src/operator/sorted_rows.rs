//! Rows with multiplicities in a given order, in little more memory than their bytes.
//!
//! It is a B+-tree of fixed height: a list of *sections*, each a list of *leaves*, each a packed
//! list of some rows. There are no separator keys: a search compares with the first rows of
//! sections and leaves. A change copies one leaf. Leaves have no spare capacity, so they need not
//! be merged when rows are deleted.
//!
//! ```text
//! [ (1 3 4) (7 8) ] [ (10 12 15) (20) ]          [ section ( leaf ) ]
//! ```
//!
//! Rows often arrive in order. So after a change at either end, a search looks there first.
//!
//! The order is not stored, because many groups share one. Callers must always pass the same, and
//! it must be total: only identical rows are equal.

use crate::data::packed::{Entry, List, ListBuilder, PackedList};
use crate::data::types::WideDiff;
use crate::pace;
use repr::{Row, RowRef};
use smallvec::SmallVec;
use std::cmp::Ordering;

/// A leaf with more entries is split: a search steps over all of them.
const LEAF_ENTRIES_MAX: usize = 32;
/// A larger leaf is split unless it has a single entry: a change copies it.
const LEAF_BYTES_MAX: usize = 1 << 10;
/// A section with more leaves is split: a new leaf moves those behind it.
const SECTION_LEAVES_MAX: usize = if cfg!(test) { 4 } else { 256 };

/// An entry is kept as long as it has a count other than zero, or children.
#[derive(Default)]
pub struct SortedRows {
    /// Invariant: no section and no leaf is empty.
    sections: Vec<Vec<PackedList>>,
    len: usize,
    /// Heap bytes of all sections and leaves.
    bytes: usize,
    /// Where the last row was added.
    hint: Hint,
}

#[derive(Clone, Copy, Default)]
enum Hint {
    Front,
    #[default]
    Anywhere,
    Back,
}

impl Hint {
    /// As that of slices, but with one comparison if the hint is right.
    #[inline]
    fn partition_point<I>(self, items: &[I], is_before: impl Fn(&I) -> bool) -> usize {
        let (skipped, open) = match (self, items) {
            (Hint::Front, [first, ..]) if !is_before(first) => return 0,
            (Hint::Front, [_, later @ ..]) => (1, later),
            (Hint::Back, [.., last]) if is_before(last) => return items.len(),
            (Hint::Back, [earlier @ .., _]) => (0, earlier),
            (Hint::Anywhere, _) | (Hint::Front | Hint::Back, []) => (0, items),
        };
        skipped + open.partition_point(is_before)
    }
}

/// A place between two entries, valid until the next change. The default is before all entries.
#[derive(Clone, Copy, Default)]
pub struct Position {
    section: usize,
    leaf: usize,
    /// The number of entries before it in the leaf.
    entries: usize,
}

/// What [`SortedRows::add`] did.
pub struct Added {
    pub count_before: WideDiff,
    /// Whether the row has an entry now.
    pub is_kept: bool,
}

/// For each entry of a leaf the list from it on, and then the empty list.
type Suffixes<'a> = SmallVec<List<'a>, { LEAF_ENTRIES_MAX + 4 }>;

fn is_kept(entry: &Entry<'_>) -> bool {
    entry.count != WideDiff::ZERO || !entry.children.is_empty()
}

#[inline]
fn first_row(list: List<'_>) -> RowRef<'_> {
    list.first().expect("not empty").row
}

impl SortedRows {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn heap_bytes(&self) -> usize {
        self.bytes + self.sections.capacity() * size_of::<Vec<PackedList>>()
    }

    /// The position behind all rows for which `is_before` holds. These must come first.
    pub fn seek(&self, is_before: &dyn Fn(RowRef<'_>) -> bool) -> Position {
        self.search(is_before).0
    }

    /// The position is in the leaf of the last row before it, if there is one.
    fn search(&self, is_before: &dyn Fn(RowRef<'_>) -> bool) -> (Position, Suffixes<'_>) {
        let mut suffixes = Suffixes::new();
        let Some(later) = self.sections.get(1..) else {
            suffixes.push(List::default());
            return (Position::default(), suffixes);
        };
        let begins_before = |leaf: &PackedList| is_before(first_row(leaf.list()));
        let section = self
            .hint
            .partition_point(later, |leaves| begins_before(&leaves[0]));
        let leaves = &self.sections[section];
        let leaf = self.hint.partition_point(&leaves[1..], begins_before);
        let mut rest = leaves[leaf].list();
        rest.prefetch();
        while !rest.is_empty() {
            suffixes.push(rest);
            rest = rest.tail();
        }
        let entries = self
            .hint
            .partition_point(&suffixes, |suffix| is_before(first_row(*suffix)));
        suffixes.push(rest);
        let position = Position {
            section,
            leaf,
            entries,
        };
        (position, suffixes)
    }

    /// All entries in order.
    pub fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.sections.iter().flatten().flat_map(PackedList::list)
    }

    /// All entries in reverse order.
    pub fn iter_back(&self) -> impl Iterator<Item = Entry<'_>> {
        let leaves = self.sections.iter().flatten().rev();
        leaves.flat_map(|leaf| backwards(leaf.list()))
    }

    /// The entries behind a position, in order.
    pub fn after(&self, at: Position) -> impl Iterator<Item = Entry<'_>> {
        let own = self.sections.get(at.section);
        let leaves = own.map_or(&[][..], |leaves| &leaves[at.leaf + 1..]);
        let sections = self.sections.iter().skip(at.section + 1);
        let later = leaves.iter().chain(sections.flatten());
        self.leaf_at(at).1.chain(later.flat_map(PackedList::list))
    }

    /// The entries before a position, in reverse order.
    pub fn before(&self, at: Position) -> impl Iterator<Item = Entry<'_>> {
        let own = self.sections.get(at.section);
        let leaves = own.map_or(&[][..], |leaves| &leaves[..at.leaf]);
        let earlier = self.sections[..at.section].iter().flatten().chain(leaves);
        let lists = earlier.map(PackedList::list).chain([self.leaf_at(at).0]);
        lists.rev().flat_map(backwards)
    }

    /// The parts of the position's leaf before and behind it.
    fn leaf_at(&self, at: Position) -> (List<'_>, List<'_>) {
        let leaf = self.sections.get(at.section).map(|own| own[at.leaf].list());
        leaf.unwrap_or_default().split_at(at.entries)
    }

    /// Changes the count of a row. `order`: how another row compares with it.
    pub fn add(
        &mut self,
        row: RowRef<'_>,
        diff: WideDiff,
        order: &dyn Fn(RowRef<'_>) -> Ordering,
    ) -> Added {
        let may_be_last = matches!(self.hint, Hint::Back) || self.len <= 1;
        if may_be_last && diff != WideDiff::ZERO && self.append(Entry::new(row, diff), order) {
            return Added {
                count_before: WideDiff::ZERO,
                is_kept: true,
            };
        }
        let (at, suffixes) = self.search(&|other| order(other).is_le());
        let previous = suffixes[..at.entries].last().and_then(|list| list.first());
        let old = previous.filter(|entry| entry.row == row);
        let mut entry = old.unwrap_or(Entry::new(row, WideDiff::ZERO));
        let count_before = entry.count;
        entry.count += diff;
        let (was_kept, is_kept) = (old.is_some(), is_kept(&entry));
        let before = suffixes[0].before(suffixes[at.entries - usize::from(was_kept)]);
        let leaf = PackedList::join(before, is_kept.then_some(entry), suffixes[at.entries]);
        let entries = suffixes.len() - 1 + usize::from(is_kept) - usize::from(was_kept);
        let is_last_leaf = |leaves: &Vec<PackedList>| at.leaf + 1 == leaves.len();
        let hint = if (at.section, at.leaf) == (0, 0) && before.is_empty() {
            Hint::Front
        } else if at.entries + 1 == suffixes.len()
            && at.section + 1 == self.sections.len()
            && is_last_leaf(&self.sections[at.section])
        {
            Hint::Back
        } else {
            Hint::Anywhere
        };
        drop(suffixes);
        self.hint = hint;
        self.len = self.len + usize::from(is_kept) - usize::from(was_kept);
        if self.sections.is_empty() {
            self.sections = vec![vec![PackedList::default()]];
            self.bytes = size_of::<PackedList>();
        }
        if self.replace(at.section, at.leaf, leaf, entries) > 1 {
            self.split_section(at.section);
        }
        Added {
            count_before,
            is_kept,
        }
    }

    /// Adds the entry if it is behind all others; returns whether it is.
    fn append(&mut self, entry: Entry<'_>, order: &dyn Fn(RowRef<'_>) -> Ordering) -> bool {
        if self.sections.is_empty() {
            (self.sections, self.bytes) =
                (vec![vec![PackedList::default()]], size_of::<PackedList>());
        }
        let leaves = self.sections.last_mut().expect("there is a section");
        let leaf = leaves.last_mut().expect("a section has a leaf");
        let entries = match leaf.list().last_and_len() {
            Some((last, _)) if order(last.row).is_ge() => return false,
            last => last.map_or(0, |(_, entries)| entries),
        };
        let (bytes, none) = (entry.byte_len(), List::default());
        if entries == 0
            || entries < LEAF_ENTRIES_MAX / 2 && leaf.heap_bytes() + bytes <= LEAF_BYTES_MAX
        {
            *leaf = PackedList::join(leaf.list(), Some(entry), none);
        } else {
            self.bytes -= section_bytes(leaves);
            leaves.push(PackedList::join(none, Some(entry), none));
            self.bytes += section_bytes(leaves);
            self.split_section(self.sections.len() - 1);
        }
        (self.hint, self.len, self.bytes) = (Hint::Back, self.len + 1, self.bytes + bytes);
        true
    }

    pub fn last(&self) -> Option<RowRef<'_>> {
        Some(self.sections.last()?.last()?.list().last_and_len()?.0.row)
    }

    /// Removes the last entry, and returns its row.
    pub fn pop(&mut self) -> Option<Row> {
        let (section, leaves) = self.sections.iter().enumerate().next_back()?;
        let leaf = leaves.len() - 1;
        let entries = leaves[leaf].list().count() - 1;
        let (kept, last) = leaves[leaf].list().split_at(entries);
        let row = first_row(last).to_row();
        self.replace(section, leaf, kept.into(), entries);
        self.len -= 1;
        Some(row)
    }

    /// Takes away the later half of the leaves. With more than `LEAF_ENTRIES_MAX` rows, both halves have some.
    pub fn split_off_half(&mut self) -> SortedRows {
        let mut leaves = Vec::from_iter(std::mem::take(&mut self.sections).into_iter().flatten());
        let later = leaves.split_off(leaves.len() / 2);
        *self = SortedRows::of_leaves(leaves);
        SortedRows::of_leaves(later)
    }

    fn of_leaves(mut leaves: Vec<PackedList>) -> SortedRows {
        leaves.shrink_to_fit();
        SortedRows {
            len: leaves.iter().map(|leaf| leaf.list().count()).sum(),
            bytes: section_bytes(&leaves)
                + leaves.iter().map(PackedList::heap_bytes).sum::<usize>(),
            sections: Vec::from_iter((!leaves.is_empty()).then_some(leaves)),
            hint: Hint::Back,
        }
    }

    /// Gives new children to the entries from a position on. `visit` writes them, or returns false
    /// to leave this entry and all later ones as they are.
    pub fn rewrite(
        &mut self,
        mut at: Position,
        visit: &mut dyn FnMut(Entry<'_>, &mut ListBuilder) -> bool,
    ) {
        let (mut new, mut children) = (ListBuilder::default(), ListBuilder::default());
        let mut goes_on = true;
        while goes_on && let Some(leaves) = self.sections.get(at.section) {
            let Some(old) = leaves.get(at.leaf).map(PackedList::list) else {
                (at.section, at.leaf) = (at.section + 1, 0);
                continue;
            };
            let (before, mut rest) = old.split_at(std::mem::take(&mut at.entries));
            new.clear();
            new.extend(before);
            while let Some(entry) = rest.first() {
                children.clear();
                goes_on = visit(entry, &mut children);
                if !goes_on {
                    break;
                }
                let children = children.list();
                let entry = Entry { children, ..entry };
                if is_kept(&entry) {
                    new.push(entry);
                } else {
                    self.len -= 1;
                }
                rest = rest.tail();
            }
            new.extend(rest);
            at.leaf += if new.list() == old {
                1
            } else {
                self.replace(at.section, at.leaf, new.list().into(), new.list().count())
            };
        }
    }

    /// Replaces a leaf by a list of this many entries. Returns how many leaves that has become.
    fn replace(&mut self, section: usize, leaf: usize, new: PackedList, entries: usize) -> usize {
        let leaves = &mut self.sections[section];
        self.bytes += new.heap_bytes();
        self.bytes -= leaves[leaf].heap_bytes() + section_bytes(leaves);
        let made = if entries == 0 {
            leaves.remove(leaf);
            if leaves.len() <= leaves.capacity() / 4 {
                leaves.shrink_to_fit();
            }
            0
        } else if entries > LEAF_ENTRIES_MAX || (entries > 1 && new.heap_bytes() > LEAF_BYTES_MAX) {
            let (first, second) = new.list().split_at(entries / 2);
            leaves[leaf] = first.into();
            leaves.insert(leaf + 1, second.into());
            2
        } else {
            leaves[leaf] = new;
            1
        };
        self.bytes += section_bytes(leaves);
        if leaves.is_empty() {
            self.sections.remove(section);
            self.sections.shrink_to(2 * self.sections.len());
        }
        made
    }

    fn split_section(&mut self, section: usize) {
        let leaves = &mut self.sections[section];
        if leaves.len() > SECTION_LEAVES_MAX {
            self.bytes -= section_bytes(leaves);
            let second = leaves.split_off(leaves.len() / 2);
            leaves.shrink_to_fit();
            self.bytes += section_bytes(leaves) + section_bytes(&second);
            self.sections.insert(section + 1, second);
        }
    }
}

impl Drop for SortedRows {
    fn drop(&mut self) {
        if self.sections.len() > 1 {
            pace::discard(std::mem::take(&mut self.sections).into_iter().flatten());
        }
    }
}

/// Without the leaves' own bytes.
fn section_bytes(leaves: &Vec<PackedList>) -> usize {
    leaves.capacity() * size_of::<PackedList>()
}

fn backwards(leaf: List<'_>) -> impl Iterator<Item = Entry<'_>> {
    let mut entries = Vec::with_capacity(LEAF_ENTRIES_MAX);
    entries.extend(leaf);
    entries.into_iter().rev()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use repr::Datum;
    use std::collections::BTreeMap;

    /// By key: the count, and the number of children.
    type Model = BTreeMap<i64, (i64, usize)>;

    fn row(key: i64) -> Row {
        let text = "x".repeat(if key % 97 == 0 { 1500 } else { 0 });
        Row::pack_slice(&[Datum::Int64(key), Datum::String(&text)])
    }

    fn key_of(row: RowRef<'_>) -> i64 {
        row.column(0).unwrap_int64()
    }

    fn check<'a, 'b>(
        found: impl Iterator<Item = Entry<'a>>,
        expected: impl Iterator<Item = (&'b i64, &'b (i64, usize))>,
    ) {
        let plain = |e: Entry<'_>| (key_of(e.row), (e.count.get() as i64, e.children.count()));
        let expected: Vec<_> = expected.map(|(key, value)| (*key, *value)).collect();
        assert_eq!(found.map(plain).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn it_behaves_like_an_ordered_map() {
        let mut numbers = Random(1);
        let mut below = |n: u64| numbers.below(n as usize) as i64;
        let (mut rows, mut model) = (SortedRows::default(), Model::new());
        let mut sections_max = 0;
        for round in 0..120 {
            for _ in 0..40 {
                let (mut key, mut diff) = (below(1000), below(5) - 2);
                // Sometimes at an end, or near it.
                match (below(8), model.first_key_value(), model.last_key_value()) {
                    (0, Some((first, _)), _) => key = (first + below(3) - 1).max(0),
                    (1, _, Some((last, _))) => key = (last + below(3) - 1).min(999),
                    _ => {}
                }
                if round >= 60 {
                    let mut counted = model.range(key..).chain(&model).filter(|(_, v)| v.0 != 0);
                    (key, diff) = counted.next().map_or((key, 0), |(key, v)| (*key, -v.0));
                }
                let order = |other: RowRef<'_>| key_of(other).cmp(&key);
                let added = rows.add(row(key).as_ref(), diff.into(), &order);
                let value = model.entry(key).or_default();
                assert_eq!(added.count_before, value.0.into());
                value.0 += diff;
                assert_eq!(added.is_kept, *value != (0, 0));
                if !added.is_kept {
                    model.remove(&key);
                }
            }
            let from = below(1000);
            let is_last = round == 119;
            let span = if is_last { 0..1000 } else { from..from + 150 };
            let children = if is_last { 0 } else { below(2) as usize * 20 };
            let at = rows.seek(&|row| key_of(row) < span.start);
            check(rows.after(at), model.range(span.start..));
            check(rows.before(at), model.range(..span.start).rev());
            rows.rewrite(at, &mut |entry, out| {
                (0..children).for_each(|_| out.push(Entry::new(RowRef::default(), WideDiff::ONE)));
                span.contains(&key_of(entry.row))
            });
            model.range_mut(span).for_each(|(_, v)| v.1 = children);
            model.retain(|_, value| *value != (0, 0));
            check(rows.iter(), model.iter());
            check(rows.iter_back(), model.iter().rev());
            assert_eq!(rows.len(), model.len());
            let leaves = rows.sections.iter().flatten().map(PackedList::heap_bytes);
            let sections = rows.sections.iter().map(section_bytes);
            assert_eq!(rows.bytes, leaves.chain(sections).sum::<usize>());
            sections_max = sections_max.max(rows.sections.len());
        }
        assert!(sections_max > 3);
        assert_eq!((rows.len(), rows.heap_bytes()), (0, 0));
    }
}

//! The rows of one side and key of a range join, searchable by two inequalities.
//!
//! This is an interval tree in the form of a B-tree. Items are sorted by their first operand. An
//! operand is *wider* than another if it passes its inequality for more partners. Each subtree
//! knows the widest and the narrowest value of both operands in it.
//!
//! A search skips a subtree if its widest operands do not pass. Apart from those on one path, a
//! subtree that is not skipped passes the first inequality with all items, and the second with at
//! least one. So a search reads a path for each match, and one more. Nothing requires the operands
//! of an item to be in order, or of one type: an inverted interval is an item like any other.
//!
//! ```text
//! start <= x AND x < finish, for x = 7
//!
//! subtree               widest     narrowest
//! [1, 3) [2, 4)         [1, 4)     [2, 3)       skipped
//! [5, 9) [6, 7)         [5, 9)     [6, 7)       read
//! [8, 9) [9, 9)         [8, 9)     [9, 9)       skipped
//! ```
//!
//! A search may leave out the partners of a second item. It then also skips a subtree whose
//! narrowest operands pass for that one.
//!
//! Nodes are removed when they are empty, and never merged.

mod builder;

pub(super) use builder::TreeBuilder;

use crate::data::rows::PrefixedBytes;
use crate::data::types::WideDiff;
use crate::pace;
use plan::lir::RangeJoin;
use repr::Datum;
use repr::short_bytes::are_equal;
use repr::{Row, RowPacker, RowRef};
use std::cmp::Ordering;

/// A node of this size is split.
const LEAF_ITEMS_MAX: usize = 32;
const CHILDREN_MAX: usize = 16;

/// An item's share of inner nodes and of unused capacity.
const OVERHEAD_BYTES: usize = 16;

/// A row of one side.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub payload: Row,
    /// The two operands, of which NULL passes for any partner. Then NULL, or the encoded
    /// error if an operand has failed.
    pub operands: Row,
}

/// A borrowed item.
#[derive(Clone, Copy)]
pub(super) struct ItemRef<'a> {
    operands: Operands<'a>,
    failure: RowRef<'a>,
    payload: RowRef<'a>,
}

impl<'a> ItemRef<'a> {
    /// From the columns of [`Item::operands`] followed by those of the payload.
    #[inline(always)]
    pub fn new(row: RowRef<'a>) -> Self {
        let mut columns = row.iter();
        columns.skip_n(1);
        ItemRef {
            operands: [row, columns.take_packed(1)],
            failure: columns.take_packed(1),
            payload: columns.remainder(),
        }
    }

    pub fn operands(self) -> Operands<'a> {
        self.operands
    }

    pub fn payload(self) -> RowRef<'a> {
        self.payload
    }

    #[inline]
    pub fn failure(self) -> Option<&'a [u8]> {
        (!self.failure.starts_with_null()).then(|| self.failure.column(0).unwrap_bytes())
    }

    pub fn to_item(self) -> Item {
        Item {
            payload: self.payload.to_row(),
            operands: self.operands[0].iter().take_packed(3).to_row(),
        }
    }
}

impl Item {
    pub fn as_ref(&self) -> ItemRef<'_> {
        ItemRef {
            payload: self.payload.as_ref(),
            ..ItemRef::new(self.operands.as_ref())
        }
    }

    fn bytes(&self) -> usize {
        let heap = self.payload.heap_bytes() + self.operands.heap_bytes();
        size_of::<Entry>() + OVERHEAD_BYTES + heap
    }
}

pub(super) type Entry = (Item, WideDiff);

/// The memory and the work that the items of a key take.
#[derive(Default)]
pub(super) struct Tally {
    pub bytes: usize,
    /// Work that the operator has yet to take off its allowance.
    pub steps: usize,
}

impl Tally {
    /// `added` is the change in the number of times that the item is kept.
    pub fn count(&mut self, item: &Item, added: isize) {
        self.bytes = (self.bytes).wrapping_add_signed(added * item.bytes() as isize);
    }
}

/// Each is the first column of its row.
type Operands<'a> = [RowRef<'a>; 2];

#[inline]
fn operands(row: &Row) -> Operands<'_> {
    let mut datums = row.iter();
    datums.skip_n(1);
    [row.as_ref(), datums.remainder()]
}

fn packed(operands: Operands<'_>) -> Row {
    let mut packer = RowPacker::new();
    operands
        .iter()
        .for_each(|operand| packer.extend_row(operand.iter().take_packed(1)));
    packer.finish_row()
}

/// The two inequalities as one side sees them.
#[derive(Clone, Copy)]
pub(super) struct Order {
    is_lesser: [bool; 2],
    is_strict: [bool; 2],
    has_second: bool,
}

impl Order {
    pub fn new(plan: &RangeJoin, side: usize) -> Order {
        let both = [plan.first.as_ref(), plan.second.as_ref()];
        Order {
            is_lesser: both.map(|c| c.is_some_and(|c| c.left_is_lesser == (side == 0))),
            has_second: plan.second.is_some(),
            is_strict: both.map(|c| c.is_some_and(|c| c.is_strict)),
        }
    }

    /// Compares two values of operand `n`: the wider one is greater.
    #[inline(always)]
    fn width(self, n: usize, a: RowRef<'_>, b: RowRef<'_>) -> Ordering {
        match (a.starts_with_null(), b.starts_with_null()) {
            (false, false) if self.is_lesser[n] => b.cmp_first_column(a),
            (false, false) => a.cmp_first_column(b),
            (a, b) => a.cmp(&b),
        }
    }

    /// Whether operands of this side and of the other pass both inequalities.
    #[inline]
    pub fn passes(self, own: Operands<'_>, other: Operands<'_>) -> bool {
        (0..1 + usize::from(self.has_second)).all(|n| {
            own[n].starts_with_null()
                || other[n].starts_with_null()
                || match self.width(n, own[n], other[n]) {
                    Ordering::Greater => true,
                    Ordering::Equal => !self.is_strict[n],
                    Ordering::Less => false,
                }
        })
    }

    /// Items with different abbreviated keys have the order of those keys.
    #[inline]
    fn abbreviated_key(self, item: &Item) -> i64 {
        let value = match item.operands.column(0) {
            Datum::Null => return i64::MAX,
            Datum::Int32(value) => value.into(),
            Datum::Int64(value) => value,
            Datum::Date(date) => date.0.into(),
            Datum::Timestamp(time) | Datum::TimestampTz(time) => time.0,
            _ => 0,
        };
        if self.is_lesser[0] { !value } else { value }
    }

    /// Compares items with `target` in the order of the tree.
    fn against(self, target: &Item) -> impl Fn(&Item) -> Ordering {
        let first = target.operands.as_ref();
        let payload = PrefixedBytes::new(target.payload.as_bytes());
        #[inline(always)]
        move |item| {
            let operands = item.operands.as_ref();
            let by_payload = || PrefixedBytes::new(item.payload.as_bytes()).compare(payload);
            // Many items may have the same operands, such as a small count. Those need no decoding.
            if are_equal(operands.as_bytes(), first.as_bytes()) {
                return by_payload();
            }
            self.width(0, operands, first)
                .then_with(by_payload)
                .then_with(|| operands.cmp(&first))
        }
    }
}

/// Items with their multiplicities, none of which is zero.
#[derive(Default)]
pub(super) struct Tree {
    root: Node,
}

enum Node {
    Leaf(Vec<Entry>),
    Inner(Vec<Child>),
}

impl Default for Node {
    fn default() -> Node {
        Node::Leaf(vec![])
    }
}

/// A subtree that is not empty.
struct Child {
    /// Its items are not less, and those of earlier children are. Unused for a first child.
    separator: Item,
    bounds: Bounds,
    node: Node,
}

/// For each operand on its own, the extremes among some items.
struct Bounds {
    widest: Row,
    narrowest: Row,
}

impl Tree {
    pub fn new(entries: Vec<Entry>, order: Order, tally: &mut Tally) -> Tree {
        entries.iter().for_each(|(item, _)| tally.count(item, 1));
        let mut builder = TreeBuilder::new(order);
        builder.add_run(entries, tally);
        loop {
            if let Some(tree) = builder.build_leaf(tally) {
                return tree;
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.root.is_empty()
    }

    /// All items, if they are in a single leaf.
    pub fn only_leaf(&self) -> Option<&[Entry]> {
        match &self.root {
            Node::Leaf(entries) => Some(entries),
            Node::Inner(_) => None,
        }
    }

    /// Changes the multiplicity of an item, which is in the tally as an entry of its own.
    pub fn update(&mut self, order: Order, item: &Item, diff: WideDiff, tally: &mut Tally) {
        tally.count(item, self.root.update(order, item, diff) - 1);
        if let Some(second) = self.root.split_if_full(order) {
            let first = Child::new(Item::default(), std::mem::take(&mut self.root), order);
            self.root = Node::Inner(vec![first, second]);
        }
        while let Node::Inner(children) = &mut self.root
            && children.len() == 1
        {
            self.root = children.remove(0).node;
        }
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        let mut rest = match &mut self.root {
            Node::Leaf(_) => return,
            Node::Inner(children) => std::mem::take(children),
        };
        pace::discard(std::iter::from_fn(move || {
            if let Node::Inner(children) = rest.pop()?.node {
                rest.extend(children);
            }
            Some(())
        }));
    }
}

/// Room for one more. Most lists stay short, so they have little spare capacity.
fn make_room(list: &mut Vec<Entry>) {
    if list.len() == list.capacity() {
        list.reserve_exact(1 + list.len().min(8).max(list.len() / 3));
    }
}

/// Changes a multiplicity at the result of a search. Returns the change in the list's length.
fn change_at(
    list: &mut Vec<Entry>,
    found: Result<usize, usize>,
    item: &Item,
    diff: WideDiff,
) -> isize {
    match found {
        Err(_) if diff == WideDiff::ZERO => 0,
        Err(at) => {
            make_room(list);
            list.insert(at, (item.clone(), diff));
            1
        }
        Ok(at) if list[at].1 == -diff => {
            list.remove(at);
            if list.len() < list.capacity() / 2 {
                list.shrink_to_fit();
            }
            -1
        }
        Ok(at) => {
            list[at].1 += diff;
            0
        }
    }
}

/// The child where the item belongs.
fn child_of(children: &[Child], order: Order, item: &Item) -> usize {
    let position = order.against(item);
    children[1..].partition_point(|child| position(&child.separator).is_le())
}

impl Node {
    fn is_empty(&self) -> bool {
        match self {
            Node::Leaf(entries) => entries.is_empty(),
            Node::Inner(children) => children.is_empty(),
        }
    }

    /// Afterwards the node may be empty or full.
    fn update(&mut self, order: Order, item: &Item, diff: WideDiff) -> isize {
        let children = match self {
            Node::Inner(children) => children,
            Node::Leaf(entries) => {
                let position = order.against(item);
                let found = entries.binary_search_by(|(other, _)| position(other));
                return change_at(entries, found, item, diff);
            }
        };
        let at = child_of(children, order, item);
        let child = &mut children[at];
        let added = child.node.update(order, item, diff);
        if child.node.is_empty() {
            children.remove(at);
        } else if let Some(second) = child.node.split_if_full(order) {
            child.bounds = child.node.bounds(order);
            children.insert(at + 1, second);
        } else if added > 0 && !child.bounds.contain(order, item) {
            let Bounds { widest, narrowest } = &child.bounds;
            let new = (&item.operands, &item.operands);
            child.bounds = Bounds::around(order, [(widest, narrowest), new]);
        } else if added < 0 && child.bounds.touch(item) {
            child.bounds = child.node.bounds(order);
        }
        added
    }

    /// Takes out the second half.
    fn split_if_full(&mut self, order: Order) -> Option<Child> {
        match self {
            Node::Leaf(entries) if entries.len() == LEAF_ITEMS_MAX => {
                let second = entries.split_off(LEAF_ITEMS_MAX / 2);
                entries.shrink_to_fit();
                Some(Child::new(second[0].0.clone(), Node::Leaf(second), order))
            }
            Node::Inner(children) if children.len() == CHILDREN_MAX => {
                let second = children.split_off(CHILDREN_MAX / 2);
                children.shrink_to_fit();
                Some(Child::new(
                    second[0].separator.clone(),
                    Node::Inner(second),
                    order,
                ))
            }
            Node::Leaf(_) | Node::Inner(_) => None,
        }
    }

    fn bounds(&self, order: Order) -> Bounds {
        // The extremes of the first operand are at the two ends.
        let stride = |len: usize| if order.has_second { 1 } else { len.max(2) - 1 };
        match self {
            Node::Leaf(entries) => {
                let items = entries
                    .iter()
                    .step_by(stride(entries.len()))
                    .map(|(item, _)| &item.operands);
                Bounds::around(order, items.map(|operands| (operands, operands)))
            }
            Node::Inner(children) => {
                let all = children
                    .iter()
                    .step_by(stride(children.len()))
                    .map(|child| &child.bounds);
                Bounds::around(order, all.map(|b| (&b.widest, &b.narrowest)))
            }
        }
    }

    /// The items after `after` in the first leaf that has some and is not skipped.
    fn first_leaf(
        &self,
        order: Order,
        after: Option<&Item>,
        may_match: &dyn Fn(&Bounds) -> bool,
    ) -> Option<&[Entry]> {
        match self {
            Node::Leaf(entries) => {
                let start = after.map_or(0, |after| {
                    let position = order.against(after);
                    entries.partition_point(|(item, _)| position(item).is_le())
                });
                Some(&entries[start..]).filter(|rest| !rest.is_empty())
            }
            Node::Inner(children) => {
                let start = after.map_or(0, |after| child_of(children, order, after));
                let mut wanted = children[start..].iter().filter(|c| may_match(&c.bounds));
                wanted.find_map(|child| child.node.first_leaf(order, after, may_match))
            }
        }
    }
}

impl Child {
    fn new(separator: Item, node: Node, order: Order) -> Child {
        Child {
            separator,
            bounds: node.bounds(order),
            node,
        }
    }
}

impl Bounds {
    /// The bounds around at least one pair of widest and narrowest operands.
    fn around<'a>(order: Order, parts: impl IntoIterator<Item = (&'a Row, &'a Row)>) -> Bounds {
        let parts = parts.into_iter().map(|(a, b)| (operands(a), operands(b)));
        let extremes = parts.reduce(|a, b| {
            let wider = |n: usize| std::cmp::max_by(a.0[n], b.0[n], |x, y| order.width(n, *x, *y));
            let narrower =
                |n: usize| std::cmp::min_by(a.1[n], b.1[n], |x, y| order.width(n, *x, *y));
            ([0, 1].map(wider), [0, 1].map(narrower))
        });
        let (widest, narrowest) = extremes.expect("a subtree is not empty");
        Bounds {
            widest: packed(widest),
            narrowest: packed(narrowest),
        }
    }

    /// Whether the bounds stay as they are with this item.
    fn contain(&self, order: Order, item: &Item) -> bool {
        if !order.has_second {
            let own = item.operands.as_ref();
            return order.width(0, own, self.widest.as_ref()).is_le()
                && order.width(0, own, self.narrowest.as_ref()).is_ge();
        }
        let [own, widest, narrowest] =
            [&item.operands, &self.widest, &self.narrowest].map(operands);
        let is_within = |n| {
            order.width(n, own[n], widest[n]).is_le()
                && order.width(n, own[n], narrowest[n]).is_ge()
        };
        (0..2).all(is_within)
    }

    /// Whether the bounds may shrink without this item.
    fn touch(&self, item: &Item) -> bool {
        let [own, widest, narrowest] =
            [&item.operands, &self.widest, &self.narrowest].map(operands);
        let is_at = |n: usize, bound: Operands<'_>| own[n].cmp_first_column(bound[n]).is_eq();
        (0..2).any(|n| is_at(n, widest) != is_at(n, narrowest))
    }
}

/// A search for the partners of an item of the other side. It can be interrupted between leaves,
/// but the tree must not change meanwhile.
pub(super) struct Search {
    operands: Row,
    /// Partners of these operands are left out.
    except: Option<Row>,
    /// The last item that was read.
    after: Option<Item>,
}

impl Search {
    pub fn new(item: &Item, except: Option<&Item>) -> Search {
        Search {
            operands: item.operands.clone(),
            except: except.map(|except| except.operands.clone()),
            after: None,
        }
    }

    /// The next items among which there may be matches.
    pub fn next_leaf<'t>(&mut self, tree: &'t Tree, order: Order) -> Option<&'t [Entry]> {
        let leaf = {
            let test = self.test(order);
            let may_match = |bounds: &Bounds| test(&bounds.widest, &bounds.narrowest);
            tree.root
                .first_leaf(order, self.after.as_ref(), &may_match)?
        };
        self.after = leaf.last().map(|(item, _)| item.clone());
        Some(leaf)
    }

    pub fn matches<'t>(&self, leaf: &'t [Entry], order: Order) -> impl Iterator<Item = &'t Entry> {
        let test = self.test(order);
        leaf.iter()
            .filter(move |(item, _)| test(&item.operands, &item.operands))
    }

    /// Whether there may be a match between the widest and the narrowest operands.
    fn test(&self, order: Order) -> impl Fn(&Row, &Row) -> bool {
        let (wanted, except) = (operands(&self.operands), self.except.as_ref().map(operands));
        move |widest, narrowest| {
            order.passes(operands(widest), wanted)
                && !except.is_some_and(|except| order.passes(operands(narrowest), except))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::{Date, PgTimestamp};

    #[test]
    fn abbreviated_keys_never_contradict_the_order() {
        let types: [fn(i64) -> Datum<'static>; 5] = [
            Datum::Int64,
            |n| Datum::Int32(n as i32),
            |n| Datum::Date(Date(n as i32)),
            |n| Datum::Timestamp(PgTimestamp(n)),
            |n| Datum::Float64(n as f64),
        ];
        for (datum, is_lesser) in types.into_iter().flat_map(|ty| [(ty, false), (ty, true)]) {
            let order = Order {
                is_lesser: [is_lesser; 2],
                is_strict: [false; 2],
                has_second: false,
            };
            let values = [i64::MIN, -1, 0, 1, i64::MAX]
                .map(datum)
                .into_iter()
                .chain([Datum::Null]);
            let mut items = Vec::from_iter(values.map(|value| Item {
                operands: Row::pack([value, Datum::Null, Datum::Null]),
                payload: Row::empty(),
            }));
            items.sort_by(|a, b| order.against(b)(a));
            assert!(
                items.is_sorted_by_key(|item| order.abbreviated_key(item)),
                "{items:?}"
            );
        }
    }
}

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
//!
//! A tree begins as one *unsorted* leaf, to which insertions are appended, and which searches and
//! deletions scan. It is sorted for good when it is long, has been scanned a few times, or is told
//! to. So rows that arrive for a single partner that seldom changes are never sorted.

use crate::data::types::WideDiff;
use crate::pace;
use plan::lir::RangeJoin;
use repr::{Row, RowRef};
use std::cmp::Ordering;

/// A node of this size is split.
const LEAF_ITEMS_MAX: usize = 32;
const CHILDREN_MAX: usize = 16;

/// An unsorted leaf of this size is sorted. That must not take long.
const UNSORTED_ITEMS_MAX: usize = 1024;
/// So many scans cost about as much as sorting.
const SCANS_MAX: u8 = 8;

/// An item's share of inner nodes and of unused capacity.
const OVERHEAD_BYTES: usize = 16;

/// A row of one side.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    pub payload: Row,
    /// The two operands, of which NULL passes for any partner. Then NULL, or the bytes of an error
    /// row if an operand has failed.
    pub operands: Row,
}

impl Item {
    pub fn failure(&self) -> Option<RowRef<'_>> {
        let mut datums = self.operands.iter();
        datums.skip_n(2);
        if datums.remainder().starts_with_null() {
            return None;
        }
        let bytes = datums.next()?.unwrap_bytes();
        Some(RowRef::from_bytes(bytes).expect("they are the bytes of a row"))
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

    /// Sums up equal neighbours, and removes those whose sum is zero.
    pub fn consolidate<K: Eq>(&mut self, list: &mut Vec<(K, WideDiff)>, item: fn(&K) -> &Item) {
        list.dedup_by(|next, first| {
            let is_equal = next.0 == first.0;
            if is_equal {
                first.1 += next.1;
                self.count(item(&next.0), -1);
            }
            is_equal
        });
        list.retain(|(key, diff)| {
            if *diff == WideDiff::ZERO {
                self.count(item(key), -1);
            }
            *diff != WideDiff::ZERO
        });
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
    Row::pack_slice(&operands.map(|operand| operand.column(0)))
}

/// The two inequalities as one side sees them.
#[derive(Clone, Copy)]
pub(super) struct Order {
    is_lesser: [bool; 2],
    is_strict: [bool; 2],
}

impl Order {
    pub fn new(plan: &RangeJoin, side: usize) -> Order {
        let both = [plan.first.as_ref(), plan.second.as_ref()];
        Order {
            is_lesser: both.map(|c| c.is_some_and(|c| c.left_is_lesser == (side == 0))),
            is_strict: both.map(|c| c.is_some_and(|c| c.is_strict)),
        }
    }

    /// Compares two values of operand `n`: the wider one is greater.
    #[inline]
    fn width(self, n: usize, a: RowRef<'_>, b: RowRef<'_>) -> Ordering {
        match (a.starts_with_null(), b.starts_with_null()) {
            (false, false) if self.is_lesser[n] => b.cmp_first_column(a),
            (false, false) => a.cmp_first_column(b),
            (a, b) => a.cmp(&b),
        }
    }

    /// Whether operands of this side and of the other pass both inequalities.
    fn passes(self, own: Operands<'_>, other: Operands<'_>) -> bool {
        (0..2).all(|n| {
            own[n].starts_with_null()
                || other[n].starts_with_null()
                || match self.width(n, own[n], other[n]) {
                    Ordering::Greater => true,
                    Ordering::Equal => !self.is_strict[n],
                    Ordering::Less => false,
                }
        })
    }

    /// Compares items with `target` in the order of the tree.
    fn against(self, target: &Item) -> impl Fn(&Item) -> Ordering {
        let first = target.operands.as_ref();
        move |item| (self.width(0, item.operands.as_ref(), first)).then_with(|| item.cmp(target))
    }
}

/// Items with their multiplicities, none of which is zero.
pub(super) struct Tree {
    root: Node,
    /// Until it is zero, the root is an unsorted leaf. An item may be there more than once, and all
    /// multiplicities are positive.
    scans_left: u8,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree {
            root: Node::default(),
            scans_left: SCANS_MAX,
        }
    }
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
    pub fn is_empty(&self) -> bool {
        self.root.is_empty()
    }

    /// Whether there is more than one entry.
    pub fn has_several(&self) -> bool {
        self.only_leaf().is_none_or(|entries| entries.len() > 1)
    }

    /// All items, if they are in a single leaf.
    pub fn only_leaf(&self) -> Option<&[Entry]> {
        match &self.root {
            Node::Leaf(entries) => Some(entries),
            Node::Inner(_) => None,
        }
    }

    /// Precedes each search among several entries.
    pub fn prepare_scan(&mut self, order: Order, tally: &mut Tally) {
        match self.scans_left {
            0 | 1 => self.sort(order, tally),
            2.. => self.scans_left -= 1,
        }
    }

    /// Ends the unsorted state.
    #[inline]
    pub fn sort(&mut self, order: Order, tally: &mut Tally) {
        if std::mem::take(&mut self.scans_left) > 0
            && let Node::Leaf(entries) = &mut self.root
        {
            tally.steps += entries.len();
            entries.sort_unstable_by(|(a, _), (b, _)| order.against(b)(a));
            tally.consolidate(entries, |item| item);
            self.root = Node::of_sorted(std::mem::take(entries), order);
        }
    }

    /// Changes the multiplicity of an item, which is in the tally as an entry of its own.
    pub fn update(&mut self, order: Order, item: Item, diff: WideDiff, tally: &mut Tally) {
        if diff < WideDiff::ZERO {
            self.prepare_scan(order, tally);
        }
        if self.scans_left > 0
            && let Node::Leaf(entries) = &mut self.root
        {
            if diff < WideDiff::ZERO {
                tally.steps += entries.len();
                let covers = |(other, count): &Entry| *other == item && *count >= -diff;
                if let Some(at) = entries.iter().rposition(covers) {
                    return tally.count(&item, change_at(entries, Ok(at), &item, diff) - 1);
                }
            } else if entries.len() < UNSORTED_ITEMS_MAX {
                make_room(entries);
                return entries.push((item, diff));
            }
            self.sort(order, tally);
        }
        tally.count(&item, self.root.update(order, &item, diff) - 1);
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
            Node::Leaf(entries) if entries.len() < LEAF_ITEMS_MAX => return,
            Node::Leaf(entries) => return pace::discard(std::mem::take(entries)),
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

/// Cuts a list into the contents of nodes, which have room to grow before they are full.
fn into_nodes<I>(list: Vec<I>, full: usize) -> impl Iterator<Item = Vec<I>> {
    let mut rest = list.into_iter();
    std::iter::from_fn(move || (rest.len() > 0).then(|| rest.by_ref().take(full * 3 / 4).collect()))
}

impl Node {
    fn of_sorted(mut entries: Vec<Entry>, order: Order) -> Node {
        if entries.len() < LEAF_ITEMS_MAX {
            if entries.len() < entries.capacity() / 2 {
                entries.shrink_to_fit();
            }
            return Node::Leaf(entries);
        }
        let leaf = |part: Vec<Entry>| Child::new(part[0].0.clone(), Node::Leaf(part), order);
        let inner =
            |part: Vec<Child>| Child::new(part[0].separator.clone(), Node::Inner(part), order);
        let mut level: Vec<Child> = into_nodes(entries, LEAF_ITEMS_MAX).map(leaf).collect();
        while level.len() >= CHILDREN_MAX {
            level = into_nodes(level, CHILDREN_MAX).map(inner).collect();
        }
        Node::Inner(level)
    }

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
        match self {
            Node::Leaf(entries) => {
                let items = entries.iter().map(|(item, _)| &item.operands);
                Bounds::around(order, items.map(|operands| (operands, operands)))
            }
            Node::Inner(children) => {
                let all = children.iter().map(|child| &child.bounds);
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

//! Join ordering at run time: which input is streamed, and whether each other one is read by an
//! index or by a hash table built for the query.
//!
//! Each input is tried as the first. The others follow greedily, with cross products last, and the
//! cheapest of these orders wins. Sizes are known or estimated from a sample. The cost is roughly
//! the number of rows touched; the result does not depend on the order.
//!
//! ```text
//! few rows of o, c has an index on the key     ->     scan o, look up c in its index
//! no index on the key                          ->     scan one input, hash the other
//! ```

use super::probe::PROBE_ROWS;
use std::collections::BTreeSet;

/// What one row costs: to be read and filtered,
const SCAN: f64 = 1.0;
/// to be gathered,
const GATHER: f64 = 1.0;
/// to be looked up among gathered rows,
const PROBE: f64 = 0.7;
/// in an index,
const FIND: f64 = 6.0;
/// to be read where the index says, which is seldom in a cache,
const JUMP: f64 = 3.0;
/// and to be joined.
const JOIN: f64 = 1.0;

/// The rows that a typical LIMIT wants.
const PAGE_ROWS: f64 = 100.0;

/// An input as the search for an order sees it.
#[derive(Clone)]
pub(super) struct Side {
    /// Rows that are left of it by its own block.
    pub rows: f64,
    /// Its rows before that block.
    pub scanned: f64,
    /// The cost of reading `rows` by the input's own path, in rows of a scan.
    pub read_cost: f64,
    /// See [`crate::Relations::random_cost`].
    pub random_cost: f64,
    /// The rows of the stored relation that it reads, if it does no more than that.
    pub stored: Option<f64>,
    /// The classes that it has a member of, with how many different values that has; ascending.
    pub classes: Vec<(usize, f64)>,
    /// The classes whose member is unique in what the input reads.
    pub unique: Vec<usize>,
    /// Lists of classes by which its rows can be found: by the first ones, too.
    pub indexes: Vec<Vec<usize>>,
    /// The inputs with whose rows it can be probed, each with the rows that one probe reads.
    pub probes: Vec<(usize, f64)>,
    pub counted: Vec<CountedTie>,
}

/// An equality with another input whose selectivity has been counted. It replaces the estimate from the numbers of
/// values.
#[derive(Clone, Copy)]
pub(super) struct CountedTie {
    pub other: usize,
    pub class: usize,
    /// The share of all pairs of rows that satisfy it.
    pub selectivity: f64,
}

impl Side {
    fn values(&self, class: usize) -> Option<f64> {
        let found = self.classes.iter().find(|(c, _)| *c == class);
        found.map(|(_, values)| *values)
    }

    /// The only class that ties the two inputs, if an index finds several rows of this one by it.
    pub fn foreign_key_to(&self, other: &Side) -> Option<usize> {
        let classes = self.classes.iter().map(|(class, _)| *class);
        let mut ties = classes.filter(|class| other.values(*class).is_some());
        let class = ties.next().filter(|_| ties.next().is_none())?;
        let is_indexed = (self.indexes.iter()).any(|index| index.first() == Some(&class));
        (is_indexed && !self.unique.contains(&class)).then_some(class)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AccessMethod {
    /// All of its rows are gathered.
    Gather,
    /// Its rows are found by the first columns of an index.
    Find { index: usize, columns: usize },
    /// Its rows are found by all conditions on them, anew for each outer row.
    Probe,
}

/// The first input, and how the others follow.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub first: usize,
    pub then: Vec<(usize, AccessMethod)>,
}

/// An order with its estimated cost.
pub(super) struct CostedOrder {
    pub cost: f64,
    /// About how many rows the join has.
    rows: f64,
    pub order: Order,
}

/// The best order that comes of taking the cheapest next input each time. `demand` is the number of
/// rows after which the consumer stops.
pub(super) fn order(sides: &[&Side], demand: Option<u64>) -> CostedOrder {
    // What refers to the key of a stored relation has no more values than that has rows. A sample
    // seldom shows this. The keys of a subquery or a filter give no such limit: they are a few of
    // those that are referred to.
    let domain = |class: usize| {
        let referred = sides.iter().filter(|side| side.unique.contains(&class));
        referred
            .filter_map(|side| side.stored)
            .fold(f64::MAX, f64::min)
            .max(1.0)
    };
    let mut limited: Vec<Side> = sides.iter().copied().cloned().collect();
    for side in &mut limited {
        for (class, values) in &mut side.classes {
            if !side.unique.contains(class) {
                *values = values.min(domain(*class));
            }
        }
    }
    // A consumer that stops early needs only a part of the first input, which may make lookups
    // cheaper than hash tables.
    let begin_with = |first: usize, demand: Option<f64>| {
        let whole = from(first, &limited, &domain);
        let share = demand.map_or(1.0, |rows| rows / whole.rows.max(1.0));
        if share >= 1.0 {
            return whole;
        }
        let mut sides = limited.clone();
        sides[first].rows *= share;
        sides[first].read_cost *= share;
        from(first, &sides, &domain)
    };
    // The rows must come in the same order for any demand, so that pages agree. That order depends
    // on the first input, and on the method of each lookup that may find several rows.
    let orders = (0..sides.len()).map(|first| begin_with(first, demand.map(|_| PAGE_ROWS)));
    let best = orders.min_by(|l, r| l.cost.total_cmp(&r.cost));
    let best = best.expect("a join has inputs");
    let mut others = best.order.then.iter();
    match demand {
        Some(rows) if others.all(|(at, _)| !sides[*at].unique.is_empty()) => {
            begin_with(best.order.first, Some(rows as f64))
        }
        _ => best,
    }
}

fn from(first: usize, sides: &[Side], domain: &dyn Fn(usize) -> f64) -> CostedOrder {
    let mut rows = sides[first].rows;
    let mut cost = sides[first].read_cost * SCAN;
    // The classes with a member that is known, and the values it has at most.
    let mut known: Vec<(usize, f64)> = sides[first].classes.clone();
    let mut left: BTreeSet<usize> = (0..sides.len()).filter(|i| *i != first).collect();
    let mut then = vec![];
    while !left.is_empty() {
        let steps = left
            .iter()
            .map(|next| (*next, step(&sides[*next], rows, &known, &left, domain)));
        let steps: Vec<(usize, Step)> = steps.collect();
        let is_tied = steps.iter().any(|(_, step)| !step.is_cross);
        let usable = steps.into_iter();
        let usable = usable.filter(|(_, step)| !(is_tied && step.is_cross));
        let best = usable.min_by(|(_, l), (_, r)| l.weight().total_cmp(&r.weight()));
        let (next, step) = best.expect("an input is left");
        cost += step.cost;
        rows = step.rows;
        for (class, values) in &sides[next].classes {
            match known.iter_mut().find(|(c, _)| c == class) {
                Some((_, before)) => *before = before.min(*values),
                None => known.push((*class, *values)),
            }
        }
        left.remove(&next);
        then.push((next, step.way));
    }
    CostedOrder {
        cost,
        rows,
        order: Order { first, then },
    }
}

struct Step {
    cost: f64,
    rows: f64,
    way: AccessMethod,
    is_cross: bool,
}

impl Step {
    /// Few rows are worth more than a cheap step: all others have to do with them.
    fn weight(&self) -> f64 {
        self.cost + self.rows * 2.0
    }
}

/// `left` are the inputs that have not been joined.
fn step(
    side: &Side,
    rows: f64,
    known: &[(usize, f64)],
    left: &BTreeSet<usize>,
    domain: &dyn Fn(usize) -> f64,
) -> Step {
    let counted = |class: usize| {
        let joined = side.counted.iter().filter(|tie| !left.contains(&tie.other));
        let of_class = joined.filter(|tie| tie.class == class);
        of_class.map(|tie| tie.selectivity).reduce(f64::min)
    };
    let (mut here, mut there, mut selectivity) = (1.0, 1.0, 1.0);
    let mut ties = vec![];
    for (class, values) in known {
        if let Some(own) = side.values(*class) {
            ties.push(*class);
            match counted(*class) {
                Some(counted) => selectivity *= counted,
                None => (here, there) = (here * own, there * values),
            }
        }
    }
    let here = f64::min(here, side.rows).max(1.0);
    let there = f64::min(there, rows).max(1.0);
    let joined = rows * side.rows * selectivity / here.max(there);
    let size = 1.0 + side.rows.max(1.0).log10() / 8.0;
    let gathered = side.read_cost * SCAN + side.rows * GATHER + rows * PROBE * size;
    let mut best = Step {
        cost: gathered + joined * JOIN,
        rows: joined,
        way: AccessMethod::Gather,
        is_cross: ties.is_empty(),
    };
    for (index, columns) in side.indexes.iter().enumerate() {
        let by = columns.iter().take_while(|class| ties.contains(class));
        let by: Vec<usize> = by.copied().collect();
        if by.is_empty() {
            continue;
        }
        let values: f64 = by.iter().filter_map(|class| side.values(*class)).product();
        let kept = (side.rows / side.scanned.max(1.0)).clamp(1e-6, 1.0);
        // What refers to rows of another input has no more values than there are rows, unless each
        // of its own rows has another one.
        let referred = by.iter().map(|class| {
            if side.unique.contains(class) {
                side.scanned
            } else {
                domain(*class)
            }
        });
        let referred: f64 = referred.product();
        let values = (values / kept)
            .min(referred)
            .clamp(1.0, side.scanned.max(1.0));
        // What is found for a key, before the input's own filter.
        let found = match (counted(by[0]), by.len()) {
            (Some(selectivity), 1) => side.scanned * selectivity,
            _ => side.scanned / values,
        };
        let cost = rows * FIND * side.random_cost + rows * found * JUMP + joined * JOIN;
        if cost < best.cost {
            best.cost = cost;
            best.way = AccessMethod::Find {
                index,
                columns: by.len(),
            };
        }
    }
    let probes = side.probes.iter().filter(|(of, _)| !left.contains(of));
    if let Some(found) = probes.map(|(_, found)| *found).reduce(f64::min) {
        let joined = joined.min(rows * found);
        let cost =
            rows * PROBE_ROWS as f64 * side.random_cost + rows * found * JUMP + joined * JOIN;
        if cost < best.cost {
            best = Step {
                cost,
                rows: joined,
                way: AccessMethod::Probe,
                is_cross: false,
            };
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    fn side(rows: f64, scanned: f64, classes: &[(usize, f64)], indexes: &[&[usize]]) -> Side {
        Side {
            random_cost: 1.0,
            rows,
            scanned,
            read_cost: scanned,
            stored: Some(scanned),
            classes: classes.to_vec(),
            unique: vec![],
            probes: vec![],
            counted: vec![],
            indexes: indexes.iter().map(|index| index.to_vec()).collect(),
        }
    }

    #[test]
    fn one_row_finds_its_partner_in_a_large_table() {
        let one = side(1.0, 1.0, &[(0, 1.0)], &[]);
        let large = side(1e6, 1e6, &[(0, 1e6)], &[&[0]]);
        let found = order(&[&large, &one], None).order;
        let way = AccessMethod::Find {
            index: 0,
            columns: 1,
        };
        let then = vec![(0, way)];
        assert_eq!(found, Order { first: 1, then });
    }

    #[test]
    fn a_few_listed_keys_are_found_in_a_large_table() {
        let listed = Side {
            unique: vec![0],
            ..side(3.0, 3.0, &[(0, 3.0)], &[])
        };
        let large = Side {
            unique: vec![0],
            ..side(2e5, 2e5, &[(0, 2e5)], &[&[0]])
        };
        let found = order(&[&large, &listed], None).order;
        let way = AccessMethod::Find {
            index: 0,
            columns: 1,
        };
        let then = vec![(0, way)];
        assert_eq!(found, Order { first: 1, then });
    }

    #[test]
    fn a_large_table_is_read_past_small_ones() {
        let facts = side(6e5, 6e5, &[(0, 1e3), (1, 25.0)], &[]);
        let small = side(1e3, 1e3, &[(0, 1e3)], &[&[0]]);
        let filtered = side(1.0, 25.0, &[(1, 1.0)], &[]);
        let found = order(&[&small, &facts, &filtered], None).order;
        assert_eq!(found.first, 1);
        assert_eq!(found.then[0], (2, AccessMethod::Gather));
    }

    #[test]
    fn many_rows_for_a_key_are_not_found_one_by_one() {
        let parts = Side {
            unique: vec![0],
            ..side(2e4, 2e4, &[(0, 2e4)], &[&[0]])
        };
        // Of a few rows of a month nobody sees that thirty of all months have the same part.
        let lines = side(7e3, 6e5, &[(0, 7e3)], &[&[0]]);
        assert_eq!(order(&[&parts, &lines], None).order.first, 1);
    }

    #[test]
    fn the_few_keys_of_a_subquery_are_found_in_an_index() {
        let keys = Side {
            unique: vec![0],
            stored: None,
            ..side(200.0, 200.0, &[(0, 200.0)], &[])
        };
        let lines = side(6e5, 6e5, &[(0, 2e4)], &[&[0]]);
        let found = order(&[&lines, &keys], None).order;
        assert!(matches!(found.then[..], [(0, AccessMethod::Find { .. })]));
    }

    /// The average kind would have 2,000 facts, and 10,000 tags.
    #[test]
    fn counted_partners_outweigh_the_average() {
        let kind = |class| Side {
            unique: vec![class],
            ..side(1.0, 20.0, &[(class, 1.0)], &[])
        };
        let facts = side(400.0, 4e4, &[(0, 20.0), (2, 400.0)], &[&[0], &[2]]);
        let tags = side(2e4, 2e4, &[(1, 2.0), (2, 2e4)], &[&[1], &[2]]);
        let first = |counted: &[(usize, usize, f64)]| {
            let mut sides = [kind(0), kind(1), facts.clone(), tags.clone()];
            for &(class, input, selectivity) in counted {
                for (own, other) in [(class, input), (input, class)] {
                    sides[own].counted.push(CountedTie {
                        other,
                        class,
                        selectivity,
                    });
                }
            }
            order(&sides.each_ref(), None).order.first
        };
        assert_eq!(first(&[]), 0);
        assert_eq!(first(&[(1, 3, 0.001)]), 1, "a rare kind of tags");
        assert_eq!(first(&[(0, 2, 0.75)]), 2, "a frequent kind of facts");
    }

    /// The samples of orders and lines show no customer and no order twice.
    #[test]
    fn a_chain_of_foreign_keys_multiplies_the_rows() {
        let keyed = |class: usize, side: Side| Side {
            unique: vec![class],
            ..side
        };
        let customers = keyed(0, side(3e3, 15e3, &[(0, 3e3)], &[&[0]]));
        let orders = keyed(1, side(45e3, 15e4, &[(0, 45e3), (1, 45e3)], &[&[1], &[0]]));
        let lines = side(6e5, 6e5, &[(1, 6e5), (2, 2e4)], &[&[1], &[2]]);
        let parts = keyed(2, side(400.0, 2e4, &[(2, 400.0)], &[&[2]]));
        assert_eq!(
            order(&[&customers, &orders, &lines, &parts], None)
                .order
                .first,
            3
        );
    }
}

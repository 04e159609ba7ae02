//! Adjusts the first rows of an order by the changed rows of its input, without reading the others.
//!
//! The kept rows and the changes are merged in that order. A full page tells nothing about the rows after its
//! last one, so the merge has to fill the page before it passes that row.

use plan::finishing::sorted;
use plan::mir::ColumnOrder;
use repr::{Diff, Row};

/// The first rows of an order after these changes. `None` if rows beyond the kept ones may be among them.
pub fn adjusted_page(
    kept: &[(Row, Diff)],
    changes: Vec<(Row, Diff)>,
    order: &[ColumnOrder],
    limit: Diff,
) -> Option<Vec<(Row, Diff)>> {
    let is_full = kept.iter().map(|(_, count)| count).sum::<Diff>() >= limit;
    let (mut kept_left, all) = (kept.len(), [kept, &changes].concat());
    let (mut page, mut wanted) = (vec![], limit);
    for equal in sorted(&all, order, None).chunk_by(|a, b| all[*a].0 == all[*b].0) {
        if wanted == 0 || is_full && kept_left == 0 {
            break;
        }
        kept_left -= equal.iter().filter(|at| **at < kept.len()).count();
        // The last kept row may have had further copies, so its count can be negative.
        let count = equal.iter().map(|at| all[*at].1).sum::<Diff>().min(wanted);
        if count > 0 {
            page.push((all[equal[0]].0.clone(), count));
            wanted -= count;
        }
    }
    (wanted == 0 || !is_full).then_some(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::Datum;

    fn rows(counts: &[Diff]) -> Vec<(Row, Diff)> {
        let rows = (0..).zip(counts).filter(|(_, count)| **count != 0);
        rows.map(|(value, count)| (Row::pack([Datum::Int32(value)]), *count))
            .collect()
    }

    fn first(counts: [Diff; 3], mut limit: Diff) -> Vec<(Row, Diff)> {
        rows(&counts.map(|count| {
            let taken = count.min(limit);
            limit -= taken;
            taken
        }))
    }

    #[test]
    fn an_adjusted_page_is_right_and_insertions_need_no_refresh() {
        let order = [ColumnOrder {
            column: 0,
            desc: false,
            nulls_last: true,
        }];
        let bags = || (0..27).map(|number: Diff| [number % 3, number / 3 % 3, number / 9]);
        for (old, new) in bags().flat_map(|old| bags().map(move |new| (old, new))) {
            let change = [0, 1, 2].map(|at| new[at] - old[at]);
            for limit in 0..5 {
                match adjusted_page(&first(old, limit), rows(&change), &order, limit) {
                    Some(page) => assert_eq!(page, first(new, limit), "{old:?} {new:?} {limit}"),
                    None => assert!(change.iter().any(|count| *count < 0)),
                }
            }
        }
    }
}

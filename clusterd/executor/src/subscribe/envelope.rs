//! Applies ENVELOPE UPSERT or WITHIN TIMESTAMP ORDER BY to the changes of whole timestamps.
//!
//! ```text
//! -1 (a, 1), +1 (a, 2)     upsert        a 2
//! -1 (b, 1)                delete        b NULL
//! +1 (c, 1), +1 (c, 2)     key_violation c NULL
//! ```

use plan::finishing::compare_columns;
use plan::mir::ColumnOrder;
use plan::scalar::EvalCtx;
use planner::plans::Envelope;
use repr::{Datum, Diff, Row, RowArena, Timestamp};

pub(super) type Update = (Timestamp, Row, Diff);

/// The rows of an upsert begin with their state.
pub(super) fn apply(envelope: &Envelope, updates: &[Update]) -> Vec<Update> {
    let (mut sort_keys, ctx, arena) = (&[][..], EvalCtx::default(), RowArena::new());
    let order = match envelope {
        Envelope::Ordered {
            order,
            sort_keys: keys,
        } => {
            sort_keys = keys;
            order.clone()
        }
        Envelope::Upsert { key, .. } => key
            .iter()
            .map(|&column| ColumnOrder {
                column,
                desc: false,
                nulls_last: true,
            })
            .collect(),
    };
    let mut sorted = Vec::from_iter(updates.iter().map(|update| {
        let mut values = Vec::from_iter(update.1.iter().chain([Datum::Int64(update.2)]));
        for key in sort_keys {
            let key = key.eval(&ctx, &values, &arena);
            values.push(key.expect("a sort key can only exceed the limits of a statement"));
        }
        (values, update)
    }));
    let compare = |left: &(Vec<Datum<'_>>, &Update), right: &(Vec<Datum<'_>>, &Update)| {
        left.1
            .0
            .cmp(&right.1.0)
            .then_with(|| compare_columns(&order, &left.0, &right.0))
    };
    sorted.sort_by(compare);
    let Envelope::Upsert { key, values } = envelope else {
        return sorted
            .into_iter()
            .map(|(_, update)| update.clone())
            .collect();
    };
    let of_keys = sorted.chunk_by(|left, right| compare(left, right).is_eq());
    let upserts = of_keys.map(|changes| {
        let (any, (time, ..)) = &changes[0];
        let (state, new) = match changes {
            [(new, (.., 1))]
            | [(new, (.., 1)), (_, (.., -1))]
            | [(_, (.., -1)), (new, (.., 1))] => ("upsert", Some(new)),
            [(_, (.., -1))] => ("delete", None),
            _ => ("key_violation", None),
        };
        let key = key.iter().map(|column| new.unwrap_or(any)[*column]);
        let values = values
            .iter()
            .map(|column| new.map_or(Datum::Null, |new| new[*column]));
        (
            *time,
            Row::pack([Datum::String(state)].into_iter().chain(key).chain(values)),
            1,
        )
    });
    upserts.collect()
}

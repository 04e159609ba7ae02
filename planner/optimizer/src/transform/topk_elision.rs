//! Removes a TopK that keeps every row.
//!
//! This applies to a TopK without a limit, or one with a constant limit of at least 1 whose group
//! key includes a unique key of the input. Relations are unordered, so its order alone has no
//! effect. With `id` unique:
//!
//! ```text
//! TopK by id, order by a, limit 1 (t)     ->     t
//! ```
//!
//! A TopK with an offset always stays.

use plan::Mir;
use repr::Datum;

pub fn topk_elision(mir: &mut Mir) {
    mir.visit_mut_post(&mut |node| {
        if keeps_all(node)
            && let Mir::TopK { input, .. } = node
        {
            *node = input.take();
        }
    });
}

fn keeps_all(node: &Mir) -> bool {
    let Mir::TopK {
        input,
        group_key,
        limit,
        offset: 0,
        ..
    } = node
    else {
        return false;
    };
    match limit {
        None => true,
        // One row per group: a limit of at least one cuts nothing.
        Some(limit) => {
            let at_least_one = matches!(limit.as_literal(), Some(Datum::Int64(n)) if n >= 1);
            at_least_one
                && input
                    .keys()
                    .iter()
                    .any(|key| key.iter().all(|c| group_key.contains(c)))
        }
    }
}

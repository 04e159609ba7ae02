//! Whether the calls of a routine can be told apart, so that their number and order matter.
//!
//! This goes by the words of the body and of all functions that it may name. So it needs no types,
//! and a routine may be said to have effects that it has not.

use catalog::Catalog;
use catalog::functions::{UserFunction, Volatility};
use std::collections::BTreeSet;
use syntax::parse::plpgsql::names_in;

/// Statements and built-in functions that write, lock, wait, or give another value each time.
const EFFECTS: &str = "insert update delete merge truncate create alter drop lock notify call open \
    fetch move close nextval setval currval lastval pg_notify set_config pg_sleep share random \
    gen_random_uuid gen_random_bytes gen_salt uuid_generate_v1 uuid_generate_v1mc uuid_generate_v4";

/// The levels of RAISE that a client sees.
const NOTICES: [&str; 3] = ["info", "notice", "warning"];

/// Whether two calls with equal arguments in one statement may do or return different things. The
/// declaration of a STABLE or IMMUTABLE function is believed.
pub fn has_effects(catalog: &Catalog, function: &UserFunction) -> bool {
    let (mut waiting, mut seen) = (vec![function], BTreeSet::from([function.id]));
    while let Some(function) = waiting.pop() {
        if function.options.volatility != Volatility::Volatile {
            continue;
        }
        let Ok(names) = names_in(&function.body.sql) else {
            return true;
        };
        let has_effect = |name: &String| {
            EFFECTS.split(' ').any(|word| word == name) || name.contains("advisory_")
        };
        if names.iter().any(has_effect) {
            return true;
        }
        let callees = names.iter().flat_map(|name| catalog.functions.named(name));
        waiting.extend(
            callees
                .filter(|callee| seen.insert(callee.id))
                .map(|callee| &**callee),
        );
    }
    false
}

/// Whether the body may send notices.
pub fn raises_notices(function: &UserFunction) -> bool {
    let names = names_in(&function.body.sql).unwrap_or_default();
    names.contains("raise") && NOTICES.iter().any(|level| names.contains(*level))
}

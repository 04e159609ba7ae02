//! Whether the calls of a routine can be told apart, so that their number and order matter.
//!
//! This goes by the words of the body and of all functions that it may name. So it needs no types,
//! and a routine may be said to have effects that it has not.

use catalog::Catalog;
use catalog::functions::{UserFunction, Volatility};
use repr::GlobalId;
use std::collections::BTreeSet;
use std::sync::Arc;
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
    let is_volatile = |of: &UserFunction| of.options.volatility == Volatility::Volatile;
    let has_effect =
        |name: &String| EFFECTS.split(' ').any(|word| word == name) || name.contains("advisory_");
    let mut volatile = with_callees(catalog, [function.id], is_volatile).into_iter();
    volatile.any(|of| names_in(&of.body.sql).map_or(true, |names| names.iter().any(has_effect)))
}

/// The functions and all that their bodies may call. The search ends at those that it must not `follow`.
pub(crate) fn with_callees(
    catalog: &Catalog,
    functions: impl IntoIterator<Item = GlobalId>,
    follow: impl Fn(&UserFunction) -> bool,
) -> Vec<&Arc<UserFunction>> {
    let (mut waiting, mut seen, mut found) = (Vec::from_iter(functions), BTreeSet::new(), vec![]);
    while let Some(id) = waiting.pop() {
        let Some(function) = catalog
            .functions
            .get(id)
            .filter(|of| seen.insert(id) && follow(of))
        else {
            continue;
        };
        let names = names_in(&function.body.sql).unwrap_or_default();
        let named = names.iter().flat_map(|name| catalog.functions.named(name));
        waiting.extend(
            named
                .map(|callee| callee.id)
                .chain(function.support_functions()),
        );
        found.push(function);
    }
    found
}

/// Whether the body may send notices.
pub fn raises_notices(function: &UserFunction) -> bool {
    let names = names_in(&function.body.sql).unwrap_or_default();
    names.contains("raise") && NOTICES.iter().any(|level| names.contains(*level))
}

/// Whether the body, or a function that it may call, may send notices.
pub fn may_send_notices(catalog: &Catalog, function: &UserFunction) -> bool {
    let mut called = with_callees(catalog, [function.id], |_| true).into_iter();
    called.any(|of| raises_notices(of))
}

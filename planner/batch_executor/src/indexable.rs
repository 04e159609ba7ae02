//! Rewrites a comparison with a known value into conditions that an index can serve.
//!
//! ```text
//! local::timestamptz > '12:00Z'        ->     local > '13:00'           one hour east of Greenwich
//! address << '10.0.0.0/8'              ->     address >= '10.0.0.0/8' AND address <= '10.255.255.255' AND ..
//! doc ?| '{a,b}'                       ->     doc ? 'a' OR doc ? 'b'
//! ```
//!
//! Where the new conditions only follow from the comparison, that stays beside them. All are NULL
//! together, so the result is the same under NOT, too.

use super::expressions::{as_call, test};
use plan::scalar::{EvalCtx, Func, ScalarExpr};
use repr::time::USECS_PER_DAY;
use repr::{Datum, Inet, PgTimestamp, SqlType};

/// A longer list of keys stays as it is: each row would be tested against all arms.
const KEYS_MAX: usize = 16;
/// No zone has changed its offset by this much, nor twice within this time.
const OFFSET_REACH_US: i64 = 2 * USECS_PER_DAY;

pub(super) fn indexable(condition: &ScalarExpr, ctx: &EvalCtx) -> Option<ScalarExpr> {
    let ScalarExpr::Call { func, args, .. } = condition else {
        return None;
    };
    let (name, side, value) = match &args[..] {
        [side, value] if let Some(value) = value.as_literal() => (func.name(), side, value),
        [value, side] if let Some(value) = value.as_literal() => (mirrored(*func)?, side, value),
        _ => return None,
    };
    match (name, value) {
        ("eq" | "lt" | "le" | "gt" | "ge", Datum::TimestampTz(moment)) => {
            in_local_time(condition, name, side, moment, ctx)
        }
        ("network_sub" | "network_subeq", Datum::Inet(network)) => {
            within_network(condition, side, network)
        }
        ("jsonb_exists_any", Datum::Array(keys)) => by_key("or", side, keys.iter()),
        ("jsonb_exists_all", Datum::Array(keys)) => by_key("and", side, keys.iter()),
        _ => None,
    }
}

/// The name of the function that takes the arguments the other way round.
fn mirrored(func: Func) -> Option<&'static str> {
    match func.name() {
        "network_sup" => Some("network_sub"),
        "network_supeq" => Some("network_subeq"),
        _ => Some(func.commuted()?.name()),
    }
}

/// Near a change of the zone's offset, the order of local times differs from that of their moments.
/// Both offsets then give bounds.
fn in_local_time(
    condition: &ScalarExpr,
    name: &str,
    side: &ScalarExpr,
    moment: PgTimestamp,
    ctx: &EvalCtx,
) -> Option<ScalarExpr> {
    let timestamp = SqlType::Timestamp(None);
    let local = match as_call(side)? {
        ("cast_timestamp_to_timestamptz", [local]) => local.clone(),
        ("date_among_instants", [date]) => {
            let midnight = Func::get("date_among_timestamps");
            ScalarExpr::call(midnight, vec![date.clone()], timestamp.clone())
        }
        _ => return None,
    };
    let by_offset_at = |shift: i64| {
        let near = PgTimestamp(moment.0.checked_add(shift)?);
        // This leaves out infinity, and moments whose local times are out of range.
        let local = ctx.zone().to_local(near);
        (moment.is_finite() && ctx.zone().to_utc(local).is_ok()).then(|| local.0 - shift)
    };
    let (before, after) = (
        by_offset_at(-OFFSET_REACH_US)?,
        by_offset_at(OFFSET_REACH_US)?,
    );
    let compare = |name, with| {
        let with = ScalarExpr::literal(Datum::Timestamp(PgTimestamp(with)), timestamp.clone());
        test(name, vec![local.clone(), with])
    };
    if before == after {
        return Some(compare(name, before));
    }
    let lower = (!name.starts_with('l')).then(|| compare("ge", before.min(after)));
    let upper = (!name.starts_with('g')).then(|| compare("le", before.max(after)));
    Some(beside(condition, lower.into_iter().chain(upper)))
}

fn within_network(condition: &ScalarExpr, side: &ScalarExpr, network: Inet) -> Option<ScalarExpr> {
    let first = network.network().as_inet();
    let last = first.address() | first.host_mask();
    let last = Inet::new(first.is_v6(), last, first.width())?;
    let compare = |name, with| {
        let with = ScalarExpr::literal(Datum::Inet(with), SqlType::Inet);
        test(name, vec![side.clone(), with])
    };
    Some(beside(
        condition,
        [compare("ge", first), compare("le", last)],
    ))
}

fn beside(condition: &ScalarExpr, bounds: impl IntoIterator<Item = ScalarExpr>) -> ScalarExpr {
    ScalarExpr::and(bounds.into_iter().chain([condition.clone()]).collect())
}

fn by_key<'a>(
    connective: &str,
    side: &ScalarExpr,
    keys: impl Iterator<Item = Datum<'a>>,
) -> Option<ScalarExpr> {
    let has = |key| {
        let key = ScalarExpr::literal(key, SqlType::Text);
        test("jsonb_exists", vec![side.clone(), key])
    };
    let keys = keys.filter(|key| !key.is_null());
    let mut tests = Vec::from_iter(keys.take(KEYS_MAX + 1).map(has));
    match tests.len() {
        2..=KEYS_MAX => Some(test(connective, tests)),
        1 => tests.pop(),
        _ => None,
    }
}

//! Finds the predicates that fix all columns of a key to constants or parameters.

use crate::access::lookup::{KEYS_MAX, KeyColumn, KeyExpr, LookupKeys};
use crate::mir_mfp::MirMfp;
use crate::simplify::simplify_predicates;
use plan::scalar::EvalCtx;
use plan::scalar::widening::Widening;
use plan::{KnownFunc, ScalarExpr};
use planner::mir::expr;
use repr::{ColumnType, Datum, SqlType};
use std::collections::BTreeSet;

/// The form of the data that lookup keys are compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyForm {
    /// Columns of a table as they are stored.
    Stored,
    /// Keys of an arrangement.
    Arranged,
}

/// The keys that the block's predicates select, and the block without those predicates. `key` is
/// over the block's input columns.
pub fn lookup_keys(
    block: &MirMfp,
    key: &[ScalarExpr],
    types: &[ColumnType],
    form: KeyForm,
) -> Option<(LookupKeys, MirMfp)> {
    if key.is_empty() {
        return None;
    }
    let mut predicates: Vec<Option<ScalarExpr>> =
        block.predicates.iter().map(|p| block.inlined(p)).collect();
    let key_types: Vec<SqlType> = key
        .iter()
        .map(|e| match form {
            KeyForm::Stored => e.typ(types).ty,
            KeyForm::Arranged => e.typ(types).ty.without_typmod(),
        })
        .collect();
    let key: &Vec<_> = &key
        .iter()
        .map(|part| given(part, &predicates, types).clone())
        .collect();
    for predicate in &mut predicates {
        predicate.take_if(|predicate| ignores_stored_spaces(predicate, types));
    }
    let (keys, used) =
        product(&predicates, key, &key_types).or_else(|| tuples(&predicates, key, &key_types))?;
    if keys.count().is_some_and(|n| n > KEYS_MAX) {
        return None;
    }
    let mut rest = block.clone();
    let mut i = 0;
    rest.predicates.retain(|_| {
        i += 1;
        !used.contains(&(i - 1))
    });
    rest.normalize();
    Some((keys, rest))
}

/// Whether the predicate compares a text of the row as `char(n)`. It then equals a value with any
/// number of trailing spaces, and so has no single key.
fn ignores_stored_spaces(predicate: &ScalarExpr, types: &[ColumnType]) -> bool {
    let is_text = |arg| {
        !expr::is_row_independent(arg) && !matches!(peeled(arg).typ(types).ty, SqlType::Char(_))
    };
    match predicate {
        ScalarExpr::Call { func, args, .. }
            if func.is(KnownFunc::BpcharEq) || func.is(KnownFunc::AnyBpcharEq) =>
        {
            args.iter().any(is_text)
        }
        ScalarExpr::Call { args, .. } => args.iter().any(|arg| ignores_stored_spaces(arg, types)),
        _ => false,
    }
}

/// The value of a part of a key in rows that satisfy the predicates. The expressions of a partial
/// index are conditional.
fn given<'e>(
    part: &'e ScalarExpr,
    predicates: &[Option<ScalarExpr>],
    types: &[ColumnType],
) -> &'e ScalarExpr {
    let holds = |condition| predicates.contains(&Some(condition));
    match part {
        ScalarExpr::If { cond, then, .. }
            if simplify_predicates(cond.clone().into_conjuncts(), types)
                .into_iter()
                .all(holds) =>
        {
            then
        }
        _ => part,
    }
}

type KeyMatch = (LookupKeys, BTreeSet<usize>);

/// Each key column by a predicate of its own.
fn product(
    predicates: &[Option<ScalarExpr>],
    key: &[ScalarExpr],
    types: &[SqlType],
) -> Option<KeyMatch> {
    let mut columns = vec![];
    let mut used = BTreeSet::new();
    for part in key {
        let candidates = predicates
            .iter()
            .enumerate()
            .filter_map(|(i, p)| Some((i, values(p.as_ref()?, part)?)));
        let (i, column) = candidates.min_by_key(|(i, column)| (count(column), *i))?;
        used.insert(i);
        columns.push(column);
    }
    Some((
        LookupKeys::Product {
            columns,
            types: types.to_vec(),
        },
        used,
    ))
}

fn count(column: &KeyColumn) -> usize {
    match column {
        KeyColumn::OneOf(values) => values.len(),
        KeyColumn::AnyElement(_) => 100,
    }
}

/// One predicate that lists whole keys: `(a = 1 AND b = 2) OR (a = 3 AND b = 4)`.
fn tuples(
    predicates: &[Option<ScalarExpr>],
    key: &[ScalarExpr],
    types: &[SqlType],
) -> Option<KeyMatch> {
    for (i, predicate) in predicates.iter().enumerate() {
        let mut arms = vec![];
        expr::disjuncts(predicate.clone()?, &mut arms);
        if arms.len() < 2 {
            continue;
        }
        let listed: Option<Vec<Vec<KeyExpr>>> = arms.iter().map(|arm| tuple(arm, key)).collect();
        if let Some((tuples, exact)) =
            listed.map(|tuples| (tuples, arms.iter().all(|arm| is_exact(arm, key))))
        {
            let used = if exact {
                BTreeSet::from([i])
            } else {
                BTreeSet::new()
            };
            return Some((
                LookupKeys::Tuples {
                    tuples,
                    types: types.to_vec(),
                },
                used,
            ));
        }
    }
    None
}

fn tuple(arm: &ScalarExpr, key: &[ScalarExpr]) -> Option<Vec<KeyExpr>> {
    let mut parts = vec![];
    expr::conjuncts(arm.clone(), &mut parts);
    key.iter()
        .map(|part| parts.iter().find_map(|p| equal_value(p, part)))
        .collect()
}

/// Whether the arm says nothing but the key's values.
fn is_exact(arm: &ScalarExpr, key: &[ScalarExpr]) -> bool {
    let mut parts = vec![];
    expr::conjuncts(arm.clone(), &mut parts);
    parts.len() == key.len()
        && key.iter().all(|part| {
            parts
                .iter()
                .filter(|p| equal_value(p, part).is_some())
                .count()
                == 1
        })
}

/// The values that a predicate, which says nothing else, gives to the key expression.
fn values(predicate: &ScalarExpr, part: &ScalarExpr) -> Option<KeyColumn> {
    if let Some(value) = equal_value(predicate, part) {
        return Some(KeyColumn::OneOf(vec![value]));
    }
    if let Some(truth) = boolean_value(predicate, part) {
        return Some(KeyColumn::OneOf(vec![truth]));
    }
    let ScalarExpr::Call { func, args, .. } = predicate else {
        return None;
    };
    if expr::is_or(*func) {
        let all: Option<Vec<Vec<KeyExpr>>> = args
            .iter()
            .map(|arm| match values(arm, part)? {
                KeyColumn::OneOf(values) => Some(values),
                KeyColumn::AnyElement(_) => None,
            })
            .collect();
        return Some(KeyColumn::OneOf(all?.concat()));
    }
    if func.is(KnownFunc::AnyEq) || func.is(KnownFunc::AnyBpcharEq) {
        let [value, array] = args.as_slice() else {
            return None;
        };
        let plain = peeled(value) == peeled(part);
        return (plain && expr::is_row_independent(array)).then(|| elements(array));
    }
    None
}

/// A literal array's elements are known; others come when the statement runs.
fn elements(array: &ScalarExpr) -> KeyColumn {
    match (array.as_literal(), array) {
        (Some(Datum::Array(elements)), ScalarExpr::Literal(_, ty)) if ty.ty.element().is_some() => {
            let element = ty.ty.element().unwrap_or(SqlType::Unknown);
            let value = |d| KeyExpr {
                expr: ScalarExpr::literal(d, element.clone()),
                narrowed: false,
            };
            KeyColumn::OneOf(
                elements
                    .iter()
                    .filter(|d| !d.is_null())
                    .map(value)
                    .collect(),
            )
        }
        _ => KeyColumn::AnyElement(array.clone()),
    }
}

/// `part = value` (or `value = part`), where the value does not depend on the row.
fn equal_value(predicate: &ScalarExpr, part: &ScalarExpr) -> Option<KeyExpr> {
    let (a, b) = expr::as_eq(predicate)?;
    let (side, value) = if expr::is_row_independent(b) {
        (a, b)
    } else if expr::is_row_independent(a) {
        (b, a)
    } else {
        return None;
    };
    if peeled(side) == peeled(part) {
        return Some(KeyExpr {
            expr: value.clone(),
            narrowed: false,
        });
    }
    narrowed(side, part, value)
}

/// A boolean key column as a predicate of its own.
fn boolean_value(predicate: &ScalarExpr, part: &ScalarExpr) -> Option<KeyExpr> {
    let value = |b| {
        Some(KeyExpr {
            expr: ScalarExpr::bool(b),
            narrowed: false,
        })
    };
    if predicate == part {
        return value(true);
    }
    match expr::as_call(predicate, KnownFunc::Not) {
        Some([arg]) if arg == part => value(false),
        _ => None,
    }
}

/// Without changes of type that keep the value as it is.
fn peeled(e: &ScalarExpr) -> &ScalarExpr {
    match expr::as_call(e, KnownFunc::Relabel) {
        Some([arg]) => peeled(arg),
        _ => e,
    }
}

/// `widen(part) = value` is `part = narrow(value)`, or nothing if the value does not fit.
fn narrowed(side: &ScalarExpr, part: &ScalarExpr, value: &ScalarExpr) -> Option<KeyExpr> {
    let ScalarExpr::Call { func, args, .. } = side else {
        return None;
    };
    let [inner] = args.as_slice() else {
        return None;
    };
    let widening = Widening::of_integers(*func)?;
    let narrowed = ScalarExpr::call(
        widening.inverse(),
        vec![value.clone()],
        widening.from.clone(),
    );
    (peeled(inner) == peeled(part)).then(|| KeyExpr {
        expr: folded(narrowed),
        narrowed: true,
    })
}

/// A literal where there is no parameter. An error stays an expression: it means that nothing
/// matches.
fn folded(e: ScalarExpr) -> ScalarExpr {
    let mut simple = e.clone();
    simple.fold(&EvalCtx::default());
    if matches!(simple, ScalarExpr::Literal(Ok(_), _)) {
        simple
    } else {
        e
    }
}

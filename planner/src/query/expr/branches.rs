//! The branches of a CASE as an expression of bounded depth.
//!
//! A few branches become a chain of `If`, which rewrites understand. Generated statements have
//! thousands, and such a chain would be too deep to walk or to store. They take one of two forms:
//!
//! * If all compare one column with different constants, at most one matches, and none of the tests
//!   can fail. A binary search finds it:
//!   `if(id < 3, if(id = 1, a, if(id = 2, b, z)), if(id = 3, c, if(id = 4, d, z)))`.
//! * Otherwise short chains are tried in order. Each result is wrapped in a record, so that a NULL
//!   result ends the search, too:
//!   `coalesce(if(p, row(a), if(q, row(b), NULL)), if(r, row(c), NULL), row(z)).f1`.
//!
//! Both evaluate only the result that is chosen.

use crate::hir::HirScalar;
use plan::KnownFunc;
use repr::{Datum, SqlType};
use syntax::parse::lex::depth::CASE_CHAIN_MAX;

/// Branches in each of the chains that a long CASE is cut into.
const SHORT_CHAIN_MAX: usize = 8;

/// A test and its result.
type Branch = (HirScalar, HirScalar);

/// The result of the first branch whose test is true.
pub(super) fn first_match(
    mut branches: Vec<Branch>,
    otherwise: HirScalar,
    ty: &SqlType,
) -> HirScalar {
    if branches.len() <= CASE_CHAIN_MAX {
        chain(branches, otherwise)
    } else if is_cheap_to_copy(&otherwise) && have_distinct_keys(&branches) {
        branches.sort_by(|a, b| key(a).cmp(&key(b)));
        binary_search(branches, &otherwise)
    } else {
        linear_search(branches, otherwise, ty)
    }
}

fn chain(branches: Vec<Branch>, otherwise: HirScalar) -> HirScalar {
    branches
        .into_iter()
        .rfold(otherwise, |rest, (test, result)| HirScalar::If {
            cond: Box::new(test),
            then: Box::new(result),
            els: Box::new(rest),
        })
}

/// The branches are sorted by key.
fn binary_search(mut branches: Vec<Branch>, otherwise: &HirScalar) -> HirScalar {
    if branches.len() <= SHORT_CHAIN_MAX {
        return chain(branches, otherwise.clone());
    }
    let upper = branches.split_off(branches.len() / 2);
    let sides = equality(&upper[0]).expect("all branches have keys");
    HirScalar::If {
        cond: Box::new(HirScalar::call("lt", sides.to_vec(), SqlType::Bool)),
        then: Box::new(binary_search(branches, otherwise)),
        els: Box::new(binary_search(upper, otherwise)),
    }
}

fn linear_search(branches: Vec<Branch>, otherwise: HirScalar, ty: &SqlType) -> HirScalar {
    let record = SqlType::Record(vec![ty.clone()]);
    let wrap = |result| HirScalar::call("make_record", vec![result], record.clone());
    let mut rest = branches
        .into_iter()
        .map(|(test, result)| (test, wrap(result)))
        .peekable();
    let mut chains = vec![];
    while rest.peek().is_some() {
        let some = rest.by_ref().take(SHORT_CHAIN_MAX).collect();
        chains.push(chain(some, HirScalar::null(record.clone())));
    }
    chains.push(wrap(otherwise));
    let found = HirScalar::call("coalesce", chains, record.clone());
    let first = HirScalar::literal(Datum::Int32(0), SqlType::Int32);
    HirScalar::call("record_get", vec![found, first], ty.clone())
}

fn is_cheap_to_copy(expr: &HirScalar) -> bool {
    const LITERAL_BYTES_MAX: usize = 256;
    matches!(expr, HirScalar::Column(_))
        || expr
            .as_literal()
            .is_some_and(|value| value.packed_bytes_max() <= LITERAL_BYTES_MAX)
}

/// Whether all tests are `column = constant`, with one column and no constant twice.
fn have_distinct_keys(branches: &[Branch]) -> bool {
    let Some([column @ HirScalar::Column(_), _]) = branches.first().and_then(equality) else {
        return false;
    };
    let mut keys = std::collections::BTreeSet::new();
    branches.iter().all(|branch| {
        equality(branch).is_some_and(|[left, _]| left == column)
            && key(branch).is_some_and(|key| !key.is_null() && keys.insert(key))
    })
}

fn equality((test, _): &Branch) -> Option<&[HirScalar; 2]> {
    match test {
        HirScalar::Call { func, args, .. } if func.is(KnownFunc::Eq) => args.first_chunk(),
        _ => None,
    }
}

fn key(branch: &Branch) -> Option<Datum<'_>> {
    equality(branch)?[1].as_literal()
}

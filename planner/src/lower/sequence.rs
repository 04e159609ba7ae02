//! Functions of sequences in relations.

use crate::hir::HirScalar;
use plan::scalar::Unmaterializable;
use plan::scalar::sequence_calls::misplaced;
use plan::{Func, ScalarExpr};
use repr::{Datum, SqlError};

/// `currval` and `lastval` are values of the session: the statements that would change them in
/// between are refused before. All other calls were taken out of what is lowered, or cannot be
/// evaluated in the right order.
pub(super) fn session_number(func: Func, args: &[HirScalar]) -> Result<ScalarExpr, SqlError> {
    let sequence = match (func.name(), args.first().map(HirScalar::as_literal)) {
        ("lastval", _) => None,
        ("currval_oid", Some(Some(Datum::Oid(oid)))) => Some(oid),
        ("advisory_lock_int8" | "advisory_lock_int4", Some(Some(Datum::String(name)))) => {
            return Err(misplaced(name));
        }
        ("call_routine", _) => {
            return Err(SqlError::unsupported(
                "a volatile function in this place",
                "If it neither writes nor draws random values, declare it STABLE.",
            ));
        }
        (name, _) => {
            let name = name.trim_end_matches("_oid").trim_end_matches('3');
            return Err(misplaced(name));
        }
    };
    let number = Unmaterializable::SequenceNumber { sequence };
    Ok(ScalarExpr::Unmaterializable(number))
}

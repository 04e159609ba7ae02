//! Relations whose rows the session computes while the statement runs.
//!
//! A query reads them like system relations: on the node that runs the statement, never in a
//! dataflow. Their ids lie between those of built-in relations and those of users.

use repr::{GlobalId, SqlError};

const FIRST: GlobalId = GlobalId(16_000);

/// For INSERT ... ON CONFLICT DO UPDATE: each stored row whose key is taken, followed by the row
/// proposed for insertion, and the number of this pair (int8).
pub const PAIRS: GlobalId = FIRST;

/// For RETURNING with subqueries: each row that the clause sees, followed by its number (int8).
pub const WRITTEN_ROWS: GlobalId = GlobalId(GlobalId::FIRST_USER.0 - 1);

/// The rows of a table that a [`PolicyCheck`](crate::plans::PolicyCheck) examines.
pub const CHECKED_ROWS: GlobalId = GlobalId(WRITTEN_ROWS.0 - 1);

/// Stands for the rows of the written table until the planner knows which policies apply.
pub(super) const TARGET_ROWS: GlobalId = GlobalId(CHECKED_ROWS.0 - 1);

/// The transition tables of a trigger.
pub const OLD_ROWS: GlobalId = GlobalId(TARGET_ROWS.0 - 1);
pub const NEW_ROWS: GlobalId = GlobalId(OLD_ROWS.0 - 1);

const FIRST_STAGE: GlobalId = GlobalId(NEW_ROWS.0 - 128);

/// The rows of a [stage](crate::statement::stages) of a query.
pub(crate) fn of_stage(number: usize) -> Result<GlobalId, SqlError> {
    let id = GlobalId(FIRST_STAGE.0 + number as u64);
    (id < NEW_ROWS)
        .then_some(id)
        .ok_or_else(SqlError::too_complex)
}

/// The rows that a data-modifying WITH query returns. `number` counts such queries of the
/// statement.
pub(super) fn returned_by(number: usize) -> Result<GlobalId, SqlError> {
    let id = GlobalId(FIRST.0 + 1 + number as u64);
    if id < FIRST_STAGE {
        Ok(id)
    } else {
        Err(SqlError::too_complex())
    }
}

/// The rows that the transaction has inserted into a table, and those that it has deleted. `number`
/// counts such tables. A query that reads these has no data-modifying WITH queries, and takes their ids.
pub fn changed_rows(number: usize) -> Result<[GlobalId; 2], SqlError> {
    Ok([returned_by(2 * number)?, returned_by(2 * number + 1)?])
}

/// Whether the rows of this relation come from the session.
pub fn is_session_relation(id: GlobalId) -> bool {
    id >= FIRST && id.is_system()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_built_in_relation_has_such_an_id() {
        assert!(is_session_relation(PAIRS));
        assert!(
            crate::builtin::all()
                .iter()
                .all(|r| !is_session_relation(r.id))
        );
        assert!(returned_by(0).is_ok_and(|id| id != PAIRS));
        assert!(returned_by(1000).is_err());
    }
}

//! LOCK TABLE.

use crate::names::Relation;
use crate::plans::{DdlPlan, Plan};
use crate::statement::StatementContext;
use catalog::ItemKind;
use catalog::grants::Privileges;
use catalog::lock_mode::LockMode;
use repr::{SqlError, SqlState};
use syntax::ast::Lock;
use syntax::name::Name;

/// A role needs one of these privileges to lock a table in this mode.
pub fn privileges_to_lock(mode: LockMode) -> Privileges {
    let changes = (Privileges::UPDATE.and(Privileges::DELETE)).and(Privileges::TRUNCATE);
    if mode == LockMode::AccessShare {
        Privileges::SELECT
    } else if mode == LockMode::RowExclusive {
        changes.and(Privileges::INSERT)
    } else {
        changes
    }
}

pub(crate) fn lock(scx: &StatementContext<'_>, lock: &Lock) -> Result<Plan, SqlError> {
    let enough = privileges_to_lock(lock.mode);
    let mut tables = vec![];
    for name in &lock.names {
        let name = Name::new(name)?;
        let relation = scx.session.resolve(&name)?;
        scx.needs.borrow_mut().lock(relation.id(), enough);
        match relation {
            Relation::Item(item) if matches!(item.kind, ItemKind::Index(_)) => {
                let message = format!("\"{}\" is not a table or view", item.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position));
            }
            // Lock only the named relation, not the inputs of a view.
            Relation::Item(item) => tables.extend(item.shard().map(|_| item.id)),
            Relation::Builtin(_) => {}
        }
    }
    Ok(Plan::Ddl(DdlPlan::Lock {
        tables,
        mode: lock.mode,
        nowait: lock.nowait,
    }))
}

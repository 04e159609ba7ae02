//! How far a statement can run before the leader has been asked.

use crate::statement::calls::{RoutineCalls, asks_for_more};
use crate::statement::compiled::{Compiled, CompiledDml, DmlKind};
use crate::statement::prepared::Prepared;
use optimizer::optimize::{SelectExec, SelectPath};
use planner::plans::Effect;
use syntax::ast::Statement;

/// From the most to the least suitable for speculation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Repeatability {
    /// A rollback undoes the statement, and checks of rows cover all that it reads.
    Checked,
    /// A rollback undoes the statement, but it reads the time, a system relation or a CLUSTER.
    Unchecked,
    /// The statement may have an effect that outlasts a rollback, or that others can see.
    Lasting,
}

impl Repeatability {
    pub fn of(prepared: &Prepared) -> Repeatability {
        let effects = Repeatability::of_effects(&prepared.compiled);
        // A pinned call could not move to the read point that a validation confirms.
        if prepared.reads_catalog
            || prepared.calls == RoutineCalls::AmongOthers
            || prepared.compiled.any_query(&mut reads_beyond_tables)
        {
            effects.max(Repeatability::Unchecked)
        } else {
            effects
        }
    }

    fn of_effects(compiled: &Compiled) -> Repeatability {
        // Any call but a plain `nextval` may be one of `setval`, or of an advisory lock.
        // The statements of routines are judged one by one.
        let is_call = |effect: &Effect| match effect {
            Effect::Sequences(calls) => calls.sequences().is_empty(),
            other => matches!(other, Effect::Steps(_) | Effect::Call { .. }),
        };
        match compiled {
            _ if asks_for_more(compiled) => Repeatability::Lasting,
            Compiled::Select(select)
                if select.effects.iter().all(is_call) && select.as_of.is_none() =>
            {
                Repeatability::Checked
            }
            Compiled::Dml(dml) if dml.reads_time => Repeatability::Unchecked,
            Compiled::Dml(_) => Repeatability::Checked,
            Compiled::With(with) => (with.parts().map(Repeatability::of_effects))
                .fold(Repeatability::Checked, Repeatability::max),
            Compiled::Select(_) | Compiled::Plan(_) => Repeatability::Lasting,
        }
    }
}

fn reads_beyond_tables(exec: &SelectExec) -> bool {
    exec.depends_on.iter().any(|id| id.is_system())
        || !exec.arrangements().is_empty()
        || exec.reads_time()
}

/// Whether the statement changes rows, and nothing else.
pub fn is_write(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::With(_)
            | Statement::Merge(_)
    )
}

/// Whether the statement is a query or changes rows. Some other statements, such as PREPARE,
/// outlast a rollback.
pub fn is_query_or_write(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(_) | Statement::Call(_)) || is_write(statement)
}

/// Whether the statement neither reads nor overwrites rows, so that it follows no other transaction.
pub fn is_independent(prepared: &Prepared) -> bool {
    let uses_no_rows = match &prepared.compiled {
        Compiled::Select(select) => select.exec.depends_on.is_empty(),
        Compiled::Dml(dml) => {
            dml.draws_evenly() || dml.reads_no_relation() && dml.conflict.is_none()
        }
        Compiled::With(_) | Compiled::Plan(_) => false,
    };
    uses_no_rows && !prepared.reads_catalog && prepared.calls == RoutineCalls::None
}

impl CompiledDml {
    /// Whether each execution draws the same number of values from sequences, and depends on no
    /// other transaction before it does.
    pub fn draws_evenly(&self) -> bool {
        self.kind == DmlKind::Insert
            && self.conflict.is_none()
            && (self.values_row.is_some() || matches!(self.exec.path, SelectPath::Constant { .. }))
            && (self.sequences.as_ref()).is_some_and(|calls| calls.exprs().next().is_none())
    }
}

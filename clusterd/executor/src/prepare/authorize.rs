//! The check between planning and running.
//!
//! Every planned statement passes `Preparer::check_transaction` before it runs: with a new plan or
//! one from the cache, alone or in a block, sent by a client or as a part of EXECUTE, COPY or
//! DECLARE. If the catalog has changed before the COMMIT of a block, the statements of the block
//! are planned again and pass once more.

use crate::prepare::Preparer;
use crate::transaction::scratch::check_level;
use catalog::Subject;
use catalog::grants::Privileges;
use optimizer::optimize::SelectPath;
use planner::plans::QueryPlan;
use planner::plans::WritePlan;
use planner::{Plan, SessionView};
use repr::error::Result;
use repr::{ClusterId, GlobalId, Row, SqlType};
use session::adapter::read_point::ReadPoint;
use session::statement::access::AccessMode;
use session::statement::compiled::Compiled;

/// When a statement is authorized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizationPhase {
    /// Before it runs.
    Run,
    /// At COMMIT, because the catalog has changed since the statement ran. The mode of the
    /// transaction may have changed, too, so only the catalog matters.
    Commit,
}

impl Preparer<'_> {
    /// Decides whether a planned statement may run, and returns the plan if so.
    ///
    /// `point` is the read point for which the statement was planned. The catalog of the plan,
    /// which includes the transaction's own changes, is that of the snapshot's view at `point`.
    ///
    /// # Errors
    /// If a parameter cannot be read by all nodes, or the transaction does not allow the statement.
    pub fn check_transaction<'c>(
        self,
        compiled: &'c Compiled,
        params: &[(Row, SqlType)],
        point: &ReadPoint,
        occasion: AuthorizationPhase,
    ) -> Result<&'c Compiled> {
        check_level(point, params.iter().map(|(value, _)| value))?;
        if compiled.plan().is_some_and(is_ddl_or_admin) {
            self.attempt
                .context
                .settings
                .check_no_jwt("run this statement")?;
        }
        let access = AccessMode::of(compiled);
        if occasion == AuthorizationPhase::Run {
            if let Some(statement) = access.writes
                && !self.writes_temporary_rows(compiled, &access, point)
            {
                self.attempt.txn.status().check_writable(statement)?;
            }
            if let Some(statement) = access.alone {
                self.attempt.txn.status().check_alone(statement)?;
            }
        }
        Ok(compiled)
    }

    /// Whether the statement changes only rows of temporary tables. A read-only transaction may do
    /// that.
    fn writes_temporary_rows(
        self,
        compiled: &Compiled,
        access: &AccessMode<'_>,
        point: &ReadPoint,
    ) -> bool {
        let writes_rows = match compiled {
            Compiled::Dml(_) | Compiled::With(_) => true,
            Compiled::Plan(plan) => matches!(**plan, Plan::Write(WritePlan::CopyFrom(_))),
            Compiled::Select(_) => false,
        };
        let catalog = self.attempt.txn.snapshot().view(point).0.catalog();
        let is_temporary = |id: &GlobalId| {
            let item = catalog.item(*id);
            item.is_some_and(|item| catalog.temporary_schema_of(item).is_some())
        };
        self.attempt.txn.status().is_read_only()
            && writes_rows
            && access.changes.iter().all(is_temporary)
    }
}

/// # Errors
/// 42501 if a statement would make a dataflow in a CLUSTER that its role may not use.
pub(crate) fn check_cluster(compiled: &Compiled, view: &SessionView<'_>) -> Result<()> {
    let exec = match compiled {
        Compiled::Select(select) => &select.exec,
        Compiled::Dml(dml) => &dml.exec,
        Compiled::With(with) => {
            let mut parts = with.parts();
            return parts.try_for_each(|part| check_cluster(part, view));
        }
        // A subscription, and the query of a cursor or a COPY, are checked when they begin.
        Compiled::Plan(_) => return Ok(()),
    };
    match exec.path {
        SelectPath::Dataflow { cluster, .. } => check_usage(cluster, view),
        _ => Ok(()),
    }
}

/// # Errors
/// 42501 unless the role may make dataflows for its queries in the CLUSTER.
pub fn check_usage(cluster: ClusterId, view: &SessionView<'_>) -> Result<()> {
    let guard = view.guard()?;
    guard.check(Subject::Cluster(cluster), Privileges::USAGE)
}

fn is_ddl_or_admin(plan: &Plan) -> bool {
    match plan {
        Plan::Ddl(_) | Plan::Admin(_) => true,
        Plan::Query(QueryPlan::Explain(explain)) => is_ddl_or_admin(&explain.target),
        Plan::Query(_) | Plan::Write(_) | Plan::Control(_) | Plan::NoOp { .. } => false,
    }
}

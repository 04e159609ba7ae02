//! CREATE OR REPLACE MATERIALIZED VIEW, for a view that exists.
//!
//! The statement commits twice ([`catalog::replacement`]). First it has new dataflows built for the
//! view and for what reads it, while the old ones serve. When they are complete, it commits the
//! switch together with the new definitions.
//!
//! The statement holds no lock meanwhile. Instead it is planned again before each step, with all
//! checks of names, columns and privileges, and each commit is on condition that the catalog is
//! unchanged. If the plans are not those that were built, it builds again. So the statement takes
//! effect as if it had run at the timestamp of the switch, whatever other DDL ran during the build.

pub(crate) mod build;
mod change;
mod inputs;

use crate::commit_alone;
use catalog::session::Session as SessionId;
use change::Change;
use executor::prepare::{self, Sources};
use executor::transaction::catalog_ops::warn_of_lost_history;
use executor::transaction::snapshot::statement_read_point;
use planner::Plan;
use planner::plans::{DdlPlan, ReplacementPlan};
use repr::SqlError;
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::statement::prepared::Source;
use session::statement::values::statement_time;
use session::transaction::failure::Failure;
use state::command::CatalogOp;
use std::sync::Arc;
use syntax::ast::Statement;

/// The statement gives up after this many builds, each made useless by other DDL.
const BUILDS_MAX: u32 = 5;
/// The same for its steps, which are repeated after any change of the catalog.
const STEPS_MAX: u32 = 100;

pub(crate) async fn replace(
    attempt: &mut Attempt<'_>,
    plan: &ReplacementPlan,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let mut owner = BuildOwner::new(attempt);
    let now = statement_time(attempt);
    let mut point = point.clone();
    let (mut builds, mut is_built) = (0, false);
    for _ in 0..STEPS_MAX {
        // A constant such as 'now' must give the same plan each time.
        attempt.txn.status_mut().set_started(now);
        let change = plan_change(attempt, plan, &point)?;
        let catalog = point.state.catalog();
        let pending = catalog.replacements.pending.get(&owner.session);
        let pending =
            pending.filter(|of| of.statement == owner.statement && change.is_built_by(of));
        if let Some(table) = inputs::being_copied(attempt, &change, &point)? {
            attempt.reset_transaction(attempt.txn.status().block());
            is_built = false;
            tokio::select! {
                biased;
                () = inputs::await_copy(attempt.adapter, table) => {}
                reason = attempt.cancel.ended_early() => return Err(reason.with_detail(inputs::waited_for(catalog, table)).into()),
            }
        } else if !change.needs_dataflows() || pending.is_some() && is_built {
            if switch(attempt, &mut owner, &change, &point).await? {
                return Ok(Output::Complete("CREATE MATERIALIZED VIEW".to_owned()));
            }
        } else if let Some(pending) = pending {
            // Ends the lease of the read point.
            attempt.reset_transaction(attempt.txn.status().block());
            let built = build::wait(
                attempt.adapter,
                owner.session,
                pending,
                catalog,
                change.view,
                attempt.context.role(),
            );
            // The statement's own limits do not end it if they were reached during a commit.
            is_built = tokio::select! {
                biased;
                built = built => built?,
                reason = attempt.cancel.ended_early() => return Err(reason.into()),
            };
        } else if builds < BUILDS_MAX {
            (owner.may_have_dataflows, is_built) = (true, false);
            let begin = CatalogOp::BeginReplacement {
                session: owner.session,
                replacement: Box::new(change.replacement(owner.statement, catalog)?),
            };
            builds += u32::from(commit_alone(attempt, vec![begin]).await?);
        } else {
            break;
        }
        attempt.reset_transaction(attempt.txn.status().block());
        point = statement_read_point(attempt).await?;
    }
    let detail = "Other transactions kept changing the catalog while the view was being built.";
    Err(SqlError::conflict().with_detail(detail).into())
}

/// Plans the statement at this read point.
fn plan_change(
    attempt: &Attempt<'_>,
    plan: &ReplacementPlan,
    point: &ReadPoint,
) -> Result<Change, Failure> {
    let preparer = prepare::preparer(attempt);
    let statement = Statement::CreateView((*plan.statement).clone()).into_shared();
    let source = Source::new(
        statement,
        plan.clauses.clone(),
        &plan.statement.query_text,
        vec![],
    );
    let (planned, _) = preparer.plan(point, source, Sources::Any)?;
    let Some(Plan::Ddl(DdlPlan::ReplaceMaterializedView(now))) = planned.compiled.plan() else {
        // The view was dropped: the statement is a plain CREATE now.
        return Err(Failure::CatalogMoved);
    };
    let catalog = point.state.catalog();
    let change = || Change::plan(catalog, &now.create, plan.retain_us, attempt);
    Ok(host::block_in_place(|| preparer.limited(change))??)
}

/// Commits the new definitions. Returns false if the catalog has changed.
async fn switch(
    attempt: &mut Attempt<'_>,
    owner: &mut BuildOwner,
    change: &Change,
    point: &ReadPoint,
) -> Result<bool, Failure> {
    let take_over = change.needs_dataflows().then(|| owner.end(true));
    let ops = change.ops(take_over, point.state.catalog());
    attempt.cancel.check()?;
    // Once it has taken effect, the statement must not end with an error.
    let _committing = attempt.cancel.commit();
    if !commit_alone(attempt, ops.clone()).await? {
        return Ok(false);
    }
    owner.may_have_dataflows &= !change.needs_dataflows();
    attempt.messages.planner_notices(&change.notices);
    warn_of_lost_history(attempt.txn, attempt.messages, &ops, point);
    // A later COMMIT of the pipeline cannot plan this statement again.
    attempt.txn.catalog_changes_mut().history_mut().give_up();
    build::wait_for_sinks(attempt.adapter, attempt.last_commit()).await;
    Ok(true)
}

/// Drops the new dataflows if the statement ends without them: it fails, or is cancelled at any
/// await. If that commit is lost, too, they end with the session.
struct BuildOwner {
    adapter: Arc<Adapter>,
    session: SessionId,
    statement: u64,
    may_have_dataflows: bool,
}

impl BuildOwner {
    fn new(attempt: &Attempt<'_>) -> BuildOwner {
        BuildOwner {
            adapter: Arc::clone(attempt.adapter),
            session: *attempt.context.session(),
            // Each commit of the session raises it.
            statement: attempt.token_seq(),
            may_have_dataflows: false,
        }
    }

    fn end(&self, takes_over: bool) -> CatalogOp {
        CatalogOp::EndReplacement {
            session: self.session,
            statement: self.statement,
            takes_over,
        }
    }
}

impl Drop for BuildOwner {
    fn drop(&mut self) {
        if !self.may_have_dataflows {
            return;
        }
        let (adapter, end) = (Arc::clone(&self.adapter), self.end(false));
        let abandon = async move {
            // The commit is refused if the replacement has already ended.
            let _ = adapter.commit_own(vec![end], vec![]).await;
        };
        let spawn = &self.adapter.host().spawn;
        drop(spawn.spawn("abandon-replacement", Box::pin(abandon)));
    }
}

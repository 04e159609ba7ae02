//! Commits transaction blocks that have changed or read the catalog while others have changed it.
//!
//! S accepts such a block only if the catalog still has the version at which the block was planned:
//! ids, free names and dependencies may have changed since. So any two concurrent blocks with DDL
//! would conflict. To avoid that, the block's statements are planned again with the newest catalog,
//! and their answers are compared. If every name refers to the same object, and every tag and
//! notice is the same, the client cannot tell the difference, and the new plans are committed.
//! Planning is a pure function of the catalog and the statement, so this covers everything that a
//! statement looks up, including names that did *not* exist. Reads of tables are checked by S as
//! usual. Rows are not written or checked again, so the tables that they were checked for must be
//! the same, with the same rules (`tables`).
//!
//! A single ALTER that has checked or rewritten rows commits in the same way, so that it need not
//! repeat that work.
//!
//! The client has also received the answers of statements that it has undone with ROLLBACK TO, and
//! of those that have failed. So they are planned again like all others. Their changes of the
//! catalog are then undone at the same point as before.

mod tables;

use catalog::Catalog;
use ddl::replay_ddl;
use executor::prepare::authorize::AuthorizationPhase;
use executor::prepare::settings::complete_params;
use executor::prepare::{self, Sources, current_plan};
use executor::query::{rows_before_calls, select_rows};
use fault_injection::Bug;
use introspection::shows_activity;
use session::Attempt;
use session::transaction::reads::Read;

use executor::transaction::locks::check_definitions;
use executor::transaction::names::{calls_same_functions, may_be_exchanged};
use executor::transaction::refresh::keeps_definitions;
use executor::transaction::scratch::apply_writes;
use executor::transaction::snapshot::known_point;
use executor::transaction::unapplied::apply_inserts;

use planner::Plan;
use planner::plans::{CreateTableAsPlan, DdlPlan};
use planner::statement::{SequenceCalls, TypeStep};
use repr::SqlState;
use repr::error::Result;
use repr::{GlobalId, SqlError};

use session::adapter::read_point::{ReadPoint, latest_state};

use session::rights::rights_check;
use session::settings::SavedSettings;
use session::statement::access::needs_read_point;
use session::statement::compiled::Compiled;
use session::statement::output::{Output, no_op};
use session::statement::params::Params;
use session::statement::prepared::{Prepared, Source};
use session::transaction::failure::{Failure, ReadConflict};
use session::transaction::history::{
    Answer, CreatedIds, PlannedStep, Step, hash_of, locks_by_catalog, reads_only_system_relations,
    remember_refusal, survivor, uses,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use tables::Catalogs;

/// Number of characters of a statement that an error shows.
const STATEMENT_CHARS_SHOWN: usize = 200;

/// Records a statement of a block after it has run.
pub(crate) fn remember_step(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    params: &Params,
    point: &ReadPoint,
    output: &Output,
    notices: usize,
) {
    if !attempt.txn.catalog_changes().history().is_complete()
        || monitors_activity(&prepared.compiled)
    {
        return;
    }
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let locked = attempt.txn.catalog_changes().history().locked_rows_hash();
    let answer = match (locked, locks_of(&prepared.compiled), output) {
        (Some(hash), Some(_), Output::Rows(rows)) if rows.names.is_none() => {
            let params = params.clone();
            Some(Answer::Locked { params, hash })
        }
        (_, _, _) => answer_of(attempt, prepared, params, &catalog, output, notices),
    };
    let ops = attempt.txn.catalog_changes().ops().len();
    attempt
        .txn
        .catalog_changes_mut()
        .history_mut()
        .end_statement(ops);
    match answer {
        Some(answer) => attempt
            .txn
            .catalog_changes_mut()
            .history_mut()
            .push(Step::Planned(PlannedStep {
                prepared: Arc::clone(prepared),
                catalog,
                settings: attempt.context.settings.save(),
                answer,
            })),
        None => attempt.txn.catalog_changes_mut().history_mut().give_up(),
    }
}

/// Records what a failed statement of a block has told the client about the catalog, if
/// ROLLBACK TO can bring the block back.
pub(crate) fn remember_failure(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    failure: &Failure,
) {
    let Some(point) = survivor(attempt.txn, failure.error()) else {
        return;
    };
    if !needs_read_point(&prepared.source.statement) {
        return;
    }
    let (current, catalog, used) = if is_first_alter_refused_for_rows(attempt, prepared, failure) {
        // The transaction's own catalog may already have the failed change.
        let catalog = Arc::clone(point.state.catalog());
        let used = rows_used(&prepared.compiled, &catalog)
            .filter(|_| prepared.catalog_version == catalog.version);
        (Arc::clone(prepared), catalog, used)
    } else {
        let current = match current_plan(attempt, prepared, &point) {
            Ok(current) => current,
            Err(error) => return remember_refusal(attempt, &prepared.source, &error),
        };
        let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
        let used = uses(&current.compiled, &catalog);
        (current, catalog, used)
    };
    match used.filter(|_| !current.reads_catalog) {
        Some(used) => {
            used.iter()
                .for_each(|(id, _)| attempt.txn.rely_on(&point, *id));
            attempt
                .txn
                .catalog_changes_mut()
                .history_mut()
                .push(Step::Planned(PlannedStep {
                    prepared: current,
                    catalog,
                    settings: attempt.context.settings.save(),
                    answer: Answer::OfRows,
                }));
        }
        None => {
            attempt.txn.read(Read::Catalog);
            attempt.txn.catalog_changes_mut().history_mut().give_up();
        }
    }
}

fn is_first_alter_refused_for_rows(
    attempt: &Attempt<'_>,
    prepared: &Prepared,
    failure: &Failure,
) -> bool {
    let classes = [SqlState::DATA_EXCEPTION, SqlState::CHECK_VIOLATION.class()];
    matches!(prepared.compiled.plan(), Some(Plan::Ddl(DdlPlan::Alter(_))))
        && attempt.txn.catalog_changes().history().earlier_ops() == 0
        && failure
            .error()
            .is_some_and(|error| classes.contains(&error.sqlstate.class()))
}

/// As [`uses`], but also for an ALTER: the tables whose rows it checks.
fn rows_used(compiled: &Compiled, catalog: &Catalog) -> Option<BTreeSet<(GlobalId, u64)>> {
    let Some(Plan::Ddl(DdlPlan::Alter(alter))) = compiled.plan() else {
        return uses(compiled, catalog);
    };
    let tables = BTreeSet::from_iter(
        alter
            .references
            .iter()
            .map(|key| key.references)
            .chain([alter.id]),
    );
    tables
        .into_iter()
        .map(|id| Some((id, catalog.item(id)?.version)))
        .collect()
}

/// `None` if the statement cannot be checked later.
fn answer_of(
    attempt: &Attempt<'_>,
    prepared: &Prepared,
    params: &Params,
    catalog: &Catalog,
    output: &Output,
    notices: usize,
) -> Option<Answer> {
    let compiled = &prepared.compiled;
    match output {
        Output::Complete(tag) if changes_catalog(compiled) => {
            let mut tag = tag.clone();
            if let Some(create) = table_with_rows(compiled) {
                // The new table's rows are kept, so planning the statement again must find the same
                // relations.
                uses(compiled, catalog).filter(|_| !prepared.reads_catalog)?;
                create.tag.clone_into(&mut tag);
            }
            Some(Answer::Changed {
                tag,
                notices: attempt.messages.notices_since(notices),
                ops: attempt
                    .txn
                    .catalog_changes()
                    .ops_since(attempt.txn.catalog_changes().history().earlier_ops()),
            })
        }
        // Object names in these rows are looked up only when the rows are sent.
        Output::Rows(rows) if rows.names.is_some() => None,
        Output::Rows(rows) if reads_only_catalog(compiled) && !rows.is_in_memory() => None,
        Output::Rows(rows) if reads_only_catalog(compiled) => Some(Answer::OfCatalog {
            params: params.clone(),
            hash: hash_of(rows.remaining()),
        }),
        Output::Rows(rows) if prepared.reads_catalog && !rows.is_in_memory() => None,
        Output::Rows(_) | Output::Complete(_)
            if prepared.reads_catalog && compiled.plan().is_none() =>
        {
            let mut lookups = prepared.lookups.clone()?;
            lookups.extend(attempt.context.catalog_reads().lookups()?);
            uses(compiled, catalog).map(|_| Answer::OfNames(lookups))
        }
        _ if prepared.reads_catalog => None,
        _ => uses(compiled, catalog).map(|_| Answer::OfRows),
    }
}

/// Plans the block's statements again with the newest catalog.
///
/// # Errors
/// 40001 if one of them would have had another answer.
pub(super) async fn plan_again(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    let point = attempt.adapter.read_points().join().await?;
    if point.state.catalog().version == attempt.txn.catalog_version() {
        return Ok(());
    }
    plan_at(attempt, &point).await
}

/// If any rights have changed since a block's read point, has the block planned again instead of
/// rejected. That checks the rights which it needs.
pub(super) fn notice_changed_rights(attempt: &mut Attempt<'_>) {
    if attempt.txn.status().is_block()
        && attempt.txn.catalog_changes().history().is_complete()
        && let Some(rights) = rights_check(attempt.context, attempt.txn)
        && attempt
            .adapter
            .env()
            .storage()
            .view()
            .check(&rights)
            .is_err()
    {
        attempt.txn.read(Read::Catalog);
    }
}

/// Moves a block that depends on the whole catalog to the newest one, if it cannot go on with its
/// own: another transaction has altered a table that the block has just locked, or has rows that
/// need the new catalog.
///
/// # Errors
/// As [`plan_again`]. The commit would have failed, too.
pub(super) async fn follow_altered_tables(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    let txn = &*attempt.txn;
    let Some(old) = txn
        .snapshot()
        .read_point()
        .filter(|_| txn.depends_on_catalog() && txn.can_change_catalog())
        .cloned()
    else {
        return Ok(());
    };
    let new = latest_state(attempt.adapter);
    let keeps_catalog = check_definitions(&old, &new.state, attempt.held_locks().tables()).is_ok()
        && (txn.status().is_read_committed() || old.state.can_take_all_rows_of(&new.state));
    if keeps_catalog
        || !keeps_definitions(txn, new.state.catalog())
        || txn
            .reads()
            .checks(&old)
            .any(|check| new.state.check(&check).is_err())
    {
        return Ok(());
    }
    apply_inserts(attempt, &old)?;
    attempt.txn.forget_dropped();
    plan_at(attempt, &new).await?;
    attempt.txn.continue_at(new.clone());
    Ok(apply_writes(attempt.context, attempt.txn, &new)?)
}

async fn plan_at(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<(), Failure> {
    let mut history = std::mem::take(attempt.txn.catalog_changes_mut().history_mut());
    if !history.is_complete() {
        return Err(Failure::Conflict(ReadConflict::CATALOG));
    }
    let old = Arc::clone(
        attempt
            .txn
            .snapshot()
            .view(&known_point(attempt.adapter, attempt.txn))
            .0
            .catalog(),
    );
    let tables = attempt.txn.tables_with_rows(&old);
    let before = attempt.txn.forget_catalog_changes();
    // Planning the statements again does not show the tables that their foreign keys refer to.
    let same = |(id, version): (&GlobalId, &u64)| {
        let item = point.state.catalog().item(*id);
        item.is_some_and(|item| item.version == *version)
    };
    let has_links = attempt.txn.references().tables().next().is_some();
    if has_links && !before.schema.iter().all(same) {
        return Err(Failure::Conflict(ReadConflict::CATALOG));
    }
    let mut made = CreatedIds::default();
    let mut seen = history.seen_again();
    for (index, step) in history.iter_mut().enumerate() {
        if let Some(seen) = seen.get_mut(&index) {
            *seen = Some((attempt.txn.own_catalog(), made.clone()));
        }
        let notices = attempt.messages.notice_count();
        let same = match step {
            Step::Planned(step) => {
                let earlier = EarlierSettings::of(step, attempt);
                step_again(earlier.attempt, step, point, &mut made).await
            }
            Step::Refused {
                source,
                context,
                error,
            } => refused_again(attempt, source, *context, error, point),
            Step::Undo { to } => {
                if let Some(Some((catalog, then))) = seen.get(to).cloned() {
                    attempt.txn.restore_catalog(catalog);
                    made = then;
                }
                Ok(true)
            }
        };
        // The client has received these notices when the statement ran.
        attempt.messages.forget_notices(notices);
        let reason = match same {
            Ok(true) => continue,
            Ok(false) => "its meaning or its answer is different".to_owned(),
            // Cancelled, timed out, or no leader: this says nothing about the statement.
            Err(Failure::Sql(error)) if error.kind().is_intervention() => {
                return Err(error.into());
            }
            Err(failure) => failure.into_error().message.clone(),
        };
        return Err(outdated(step.text(), &reason).into());
    }
    let catalogs = Catalogs {
        old: &old,
        new: attempt.txn.snapshot().view(point).0.catalog(),
        ids: &made.ids,
    };
    if !tables.into_iter().all(|table| catalogs.keep_rows_of(table)) {
        return Err(Failure::Conflict(ReadConflict::CATALOG));
    }
    let writes = made.translate(before.writes);
    attempt
        .txn
        .reads_mut()
        .renumber(|shard| made.shard_now(shard));
    let sequences = before.sequences.renumbered(&made.ids);
    attempt
        .txn
        .restore(writes, before.schema, before.write_bytes, sequences);
    attempt.numbers_mut().renumber(&made.ids);
    attempt
        .txn
        .catalog_changes_mut()
        .note_planned_again(point.state.catalog().version, history);
    Ok(())
}

/// Gives the session the settings of an earlier statement until it is dropped, also by a cancel.
struct EarlierSettings<'a, 's> {
    attempt: &'a mut Attempt<'s>,
    latest: Option<SavedSettings>,
}

impl<'a, 's> EarlierSettings<'a, 's> {
    fn of(step: &PlannedStep, attempt: &'a mut Attempt<'s>) -> Self {
        let context = &mut *attempt.context;
        let latest = (context.hash != step.prepared.context).then(|| context.settings.save());
        if latest.is_some() {
            context.settings.restore(step.settings.clone());
            context.derive();
        }
        EarlierSettings { attempt, latest }
    }
}

impl Drop for EarlierSettings<'_, '_> {
    fn drop(&mut self) {
        if let Some(latest) = self.latest.take() {
            self.attempt.context.settings.restore(latest);
            self.attempt.context.derive();
        }
    }
}

/// Returns whether a statement that could not be planned still gives the same error.
fn refused_again(
    attempt: &Attempt<'_>,
    source: &Source,
    context: u64,
    error: &SqlError,
    point: &ReadPoint,
) -> Result<bool, Failure> {
    match prepare::preparer(attempt).plan(point, source.clone(), Sources::Any) {
        Ok(_) => Ok(false),
        Err(now) if now.kind().is_intervention() => Err(now.into()),
        Err(now) => Ok(attempt.context.hash == context
            && (now.sqlstate, &now.message) == (error.sqlstate, &error.message)),
    }
}

/// Plans a statement again. Returns whether its meaning and its answer are still the same.
async fn step_again(
    attempt: &mut Attempt<'_>,
    step: &mut PlannedStep,
    point: &ReadPoint,
    made: &mut CreatedIds,
) -> Result<bool, Failure> {
    let old = &step.prepared;
    let (again, _) = prepare::preparer(attempt).plan(point, old.source.clone(), Sources::Any)?;
    if old.context != again.context || old.param_types != again.param_types {
        return Ok(false);
    }
    let planner = prepare::preparer(attempt);
    planner.check_transaction(&again.compiled, &[], point, AuthorizationPhase::Commit)?;
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    if old.policies.changed_in(&again.policies, &catalog).is_some() {
        return Ok(false);
    }
    let uses_the_same = |made: &CreatedIds| {
        let used = rows_used(&old.compiled, &step.catalog);
        let mut existing = used.clone().unwrap_or_default();
        existing.retain(|(id, _)| !made.ids.contains_key(id));
        used.map(|used| made.renumber(used)) == rows_used(&again.compiled, &catalog)
            && !may_be_exchanged(&existing, &step.catalog, &catalog)
            && same_columns(old, &again)
    };
    let same = match &mut step.answer {
        Answer::OfRows => uses_the_same(made) || Bug::DdlIgnoresNewerCatalog.is_active(),
        Answer::OfNames(lookups) => {
            let functions = attempt.context.catalog_functions(&catalog);
            uses_the_same(made)
                && again.lookups.is_some()
                && lookups.iter().all(|lookup| lookup.holds_in(&*functions))
        }
        Answer::OfCatalog { params, hash } => {
            let Compiled::Select(select) = &again.compiled else {
                return Ok(false);
            };
            let Some(params) = &complete_params(attempt, select.session_params.as_ref(), params)
            else {
                return Ok(false);
            };
            let rows = select_rows(attempt, select, params, point).await?;
            hash_of(&rows) == *hash
        }
        Answer::Locked { params, hash } => {
            let Compiled::Select(select) = &again.compiled else {
                return Ok(false);
            };
            let Some(params) = &complete_params(attempt, select.session_params.as_ref(), params)
            else {
                return Ok(false);
            };
            locks_of(&old.compiled) == locks_by_catalog(select)
                && hash_of(&rows_before_calls(attempt, select, params, point).await?) == *hash
        }
        Answer::Changed { tag, notices, ops } => {
            let Compiled::Plan(plan) = &again.compiled else {
                return Ok(false);
            };
            let used = uses(&old.compiled, &step.catalog).map(|used| made.renumber(used));
            if used != uses(&again.compiled, &catalog) {
                return Ok(false);
            }
            let count = attempt.messages.notice_count();
            let first = attempt.txn.catalog_changes().ops().len();
            attempt
                .txn
                .catalog_changes_mut()
                .set_replaying(Some(ops.clone()));
            let output = match &**plan {
                Plan::Ddl(plan) => replay_ddl(attempt, plan, point).await,
                Plan::NoOp { tag, notices } => Ok(no_op(attempt.messages, tag, notices)),
                Plan::Query(_) | Plan::Write(_) | Plan::Control(_) | Plan::Admin(_) => {
                    Err(SqlError::internal("a statement was taken for DDL").into())
                }
            };
            attempt.txn.catalog_changes_mut().set_replaying(None);
            let output = output?;
            let before = std::mem::replace(ops, attempt.txn.catalog_changes().ops_since(first));
            let same = matches!(output, Output::Complete(now) if now == *tag)
                && attempt.messages.notices_since(count) == *notices;
            // An ALTER has checked the rows of the tables as they were.
            let now = attempt.txn.snapshot().view(point).0.catalog();
            let altered = altered_by(&old.compiled, &step.catalog);
            let same = same && made.renumber(altered) == altered_by(&again.compiled, now);
            same && made.follow(&before, ops)
        }
    };
    // Rows are not computed or checked again. Other DDL only stores the calls.
    let uses_rows = !altered_by(&old.compiled, &step.catalog).is_empty()
        || uses(&old.compiled, &step.catalog).is_some();
    let now = attempt.txn.snapshot().view(point).0.catalog();
    let same = same && (!uses_rows || calls_same_functions(&old.source.text, &step.catalog, now));
    // If the catalog changes once more, the next comparison is with this plan.
    step.prepared = Arc::new(again);
    step.catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    Ok(same)
}

/// The error (40001) for a block with a statement that another transaction has made invalid.
fn outdated(statement: &str, reason: &str) -> SqlError {
    let start: String = statement.chars().take(STATEMENT_CHARS_SHOWN).collect();
    SqlError::conflict().with_detail(format!(
        "Another transaction has changed the catalog since this statement ran: {start}. Now: {reason}."
    ))
}

fn same_columns(old: &Prepared, new: &Prepared) -> bool {
    match (&old.desc, &new.desc) {
        (Some(old), Some(new)) => old.names == new.names && old.types == new.types,
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

/// Whether the statement changes the catalog, or would change it if the catalog were different.
fn changes_catalog(compiled: &Compiled) -> bool {
    match compiled.plan() {
        Some(Plan::Ddl(plan)) => plan.traits().is_replayable,
        Some(Plan::NoOp { .. }) => true,
        Some(Plan::Query(_) | Plan::Write(_) | Plan::Control(_) | Plan::Admin(_)) | None => false,
    }
}

/// The relations whose rows an ALTER may have checked or changed, with their new versions.
fn altered_by(compiled: &Compiled, catalog: &Catalog) -> BTreeSet<(GlobalId, u64)> {
    let Compiled::Plan(plan) = compiled else {
        return BTreeSet::new();
    };
    let altered = match &**plan {
        Plan::Ddl(DdlPlan::Alter(alter)) => vec![alter.id],
        Plan::Ddl(DdlPlan::Type(plan)) => match &plan.step {
            TypeStep::Alter(alter) => alter.tables_read(catalog),
            TypeStep::Create(_) | TypeStep::Drop { .. } => vec![],
        },
        _ => vec![],
    };
    let items = altered.into_iter().filter_map(|id| catalog.item(id));
    items.map(|item| (item.id, item.version)).collect()
}

/// CREATE TABLE AS, which also writes rows.
fn table_with_rows(compiled: &Compiled) -> Option<&CreateTableAsPlan> {
    match compiled {
        Compiled::Plan(plan) => match &**plan {
            Plan::Ddl(DdlPlan::CreateTableAs(create)) => Some(create),
            _ => None,
        },
        Compiled::Select(_) | Compiled::Dml(_) | Compiled::With(_) => None,
    }
}

/// Whether the statement is a query over system relations only, without side effects.
fn reads_only_catalog(compiled: &Compiled) -> bool {
    let Compiled::Select(select) = compiled else {
        return false;
    };
    select.effects.is_empty() && reads_only_system_relations(select)
}

/// Whether the statement is a query over system relations only, whose answer changes without any
/// commit.
fn monitors_activity(compiled: &Compiled) -> bool {
    let Compiled::Select(select) = compiled else {
        return false;
    };
    reads_only_system_relations(select)
        && select.exec.depends_on.iter().copied().any(shows_activity)
}

fn locks_of(compiled: &Compiled) -> Option<&SequenceCalls> {
    match compiled {
        Compiled::Select(select) => locks_by_catalog(select),
        Compiled::Plan(_) | Compiled::Dml(_) | Compiled::With(_) => None,
    }
}

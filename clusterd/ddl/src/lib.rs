//! DDL and administration: functions over a [`session::Session`].
//!
//! The life of a statement: [`run_ddl`] turns its plan into operations on the catalog, and adds
//! them to the transaction. At the commit, the state machine checks them again and makes them
//! durable. [`admin::run_admin`] runs the statements about nodes, keys and backups.
//!
//! What this is not: no parsing or name resolution (crates `syntax` and `planner`), and no commit
//! or retry (crate `frontend`). Nothing here is on the path of a query or a write, so this crate is
//! not optimized in the `quick` profile.

#![forbid(unsafe_code)]

pub mod admin;
mod alter;
pub mod arrangement;
mod cluster;
pub mod computed_index;
mod create_as;
mod external;
mod function;
mod ingest;
mod maintained;
mod readers;
mod replace;
mod replacement;
pub(crate) mod retain;
mod role;
mod table_locks;
mod template;
mod types;
mod unique;

pub use ingest::automatic::{MigrationOutcome, follow_upstream};

use catalog::replan::BY_STATEMENT;
use catalog::security::RelationSecurity;
use catalog::temporary::OnCommit;
use catalog::triggers::{Event, Trigger};
use catalog::{
    Catalog, DEFAULT_ROLE, Database, Item, ItemKind, Plan as StoredPlan, Schema, SequencePosition,
    Subject,
};
use create_as::{create_table_as, create_table_from_prepared};
use executor::prepare::compile::{ViewDefinitions, plan_check};
use executor::query::check_queues;
use executor::transaction::catalog_ops::{add_ops, check_keeps_history, has_other_dataflow};
use executor::transaction::claims::WriteKind;
use executor::transaction::commit::send_transaction;
use executor::transaction::scratch;
use executor::transaction::snapshot::known_point;
use executor::trigger::Firing;
use session::Attempt;
use session::numbers::sequence_position;
use session::transaction::reads::Read;
use state::State;

use host::BoxFuture;
use ingest::create_sink;
use optimizer::optimize::{
    CatalogOracle, DataflowExec, ExportSpec, OptimizerCatalog, optimize_dataflow,
};
use plan::{Dataflow, Mir};
use planner::plans::{CreateItemPlan, DdlPlan, DropPlan};
use planner::statement::{AlterSequencePlan, TypeStep, check_restart};
use repr::error::Result;
use repr::{
    ClusterId, ColumnType, DatabaseId, Feature, GlobalId, Level, Row, SchemaId, SqlError, SqlState,
};
use retain::set_options_of_created;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::registry::CancelHandle;
use session::statement::access::{AccessMode, alter_tag};
use session::statement::output::Output;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::failure::Failure;
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::ast::ObjectKind;

/// A swap is three renames in one transaction. No client can write this name.
const NAME_DURING_SWAP: &str = "\0swap";

/// Runs a statement about objects of the catalog.
///
/// The future is boxed here, so that its code is generated in this crate and not in that of
/// queries.
pub fn run_ddl<'a>(
    attempt: &'a mut Attempt<'_>,
    plan: &'a DdlPlan,
    params: &'a Params,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(async move {
        table_locks::lock_before(attempt, plan, point).await?;
        let (before, first) = (
            Arc::clone(attempt.txn.snapshot().view(point).0),
            attempt.txn.catalog_changes().ops().len(),
        );
        let output = run_locked(attempt, plan, params, point).await?;
        table_locks::lock_changed(attempt, &before, first, point).await?;
        Ok(output)
    })
}

async fn run_locked(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    match plan {
        DdlPlan::CreateTableAs(create) => {
            create_table_as(attempt, plan, create, params, point).await
        }
        DdlPlan::CreateTableFromPrepared { create, name, args } => {
            create_table_from_prepared(attempt, create, name, args, params, point).await
        }
        DdlPlan::CreateWithOptions {
            create,
            for_us,
            timestamp_interval_us,
            ttl,
        } => {
            let first = attempt.txn.catalog_changes().ops().len();
            let output = run_ddl(attempt, create, params, point).await?;
            set_options_of_created(
                attempt,
                first,
                *for_us,
                *timestamp_interval_us,
                ttl.as_ref(),
                point,
            )?;
            Ok(output)
        }
        DdlPlan::CopyDatabase {
            name,
            owner,
            template,
        } => {
            Box::pin(template::copy_database(
                attempt, name, *owner, *template, point,
            ))
            .await
        }
        DdlPlan::CreateSink(sink) => Box::pin(create_sink(attempt, sink, point)).await,
        DdlPlan::ReplaceMaterializedView(replace) => {
            Box::pin(replacement::replace(attempt, replace, point)).await
        }
        DdlPlan::AlterCluster(alter) if alter.wait.is_some() => {
            Box::pin(cluster::wait::alter_and_wait(attempt, alter, point)).await
        }
        DdlPlan::Ingest(ingest) => {
            Box::pin(ingest::ingest(
                attempt,
                ingest,
                point,
                &mut ingest::UpstreamCatalog::default(),
            ))
            .await?;
            Ok(Output::Complete(ingest.tag.to_owned()))
        }
        plan => change_catalog(attempt, plan, point).await,
    }
}

/// Runs a statement again that only changes the catalog. Boxed like [`run_ddl`].
pub fn replay_ddl<'a>(
    attempt: &'a mut Attempt<'_>,
    plan: &'a DdlPlan,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(change_catalog(attempt, plan, point))
}

async fn change_catalog(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let before = function::StatementStart::of(attempt, point);
    let output = add_changes(attempt, plan, point).await?;
    function::keep_callers(attempt, plan, &before, point)?;
    function::replan_index_expressions(attempt, &before, point)?;
    Ok(output)
}

async fn add_changes(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let tag = match plan {
        DdlPlan::Truncate {
            tables,
            notices,
            restart,
        } => {
            attempt.messages.planner_notices(notices);
            for id in tables {
                if let Some(table) = catalog.item(*id)
                    && let Some(firing) = Firing::plan(attempt, table, &[Event::Truncate], point)?
                {
                    Box::pin(firing.begin(attempt)).await?;
                }
            }
            let output = truncate(attempt, tables, point, &catalog)?;
            for id in restart {
                if let Some(sequence) = catalog.item(*id).and_then(|item| item.sequence()) {
                    attempt.txn.sequences_mut().start(*id, sequence.beginning());
                }
            }
            return Ok(output);
        }
        DdlPlan::Lock {
            tables,
            mode,
            nowait,
        } => return table_locks::lock_table(attempt, tables, *mode, *nowait, point).await,
        plan => AccessMode::of_ddl(plan)
            .writes
            .ok_or_else(|| SqlError::internal(format!("{plan:?} is not a catalog statement")))?,
    };
    if is_dropped_at_once(attempt.txn, plan) {
        return Ok(Output::Complete(tag.to_owned()));
    }
    if attempt.txn.status().is_single() && attempt.txn.catalog_changes().replaying().is_none() {
        attempt.txn.current_mut().begin_writing();
        attempt.txn.read(Read::Catalog);
        check_queues(attempt.adapter, attempt.txn)?;
    }
    if let DdlPlan::AlterSequence(alter) = plan {
        alter_sequence(attempt.adapter, attempt.txn, alter).await?;
    }
    if let DdlPlan::Role(role) = plan
        && let Some(token) = role.new_token(attempt.adapter.env().wall_us())
        && let Some(desc) = role.desc()
    {
        return Ok(role::create_access_token(attempt, token, desc, point)?);
    }
    if let DdlPlan::CreateIndex(create) = plan
        && attempt.txn.catalog_changes().replaying().is_none()
    {
        Box::pin(unique::check_rows(attempt, create, point, &catalog)).await?;
    }
    if let DdlPlan::Alter(alter) = plan {
        Box::pin(alter::alter(attempt, alter, point, &catalog)).await?;
        return Ok(Output::Complete(tag.to_owned()));
    }
    if let DdlPlan::Type(plan) = plan {
        if let TypeStep::Drop { tables, .. } = &plan.step {
            for table in tables {
                Box::pin(alter::alter(attempt, table, point, &catalog)).await?;
            }
        }
        types::change_type(attempt, plan, point, &catalog)?;
        return Ok(Output::Complete(tag.to_owned()));
    }
    let ops = if let DdlPlan::External(plan) = plan {
        vec![external::put_external(attempt, plan, point, &catalog).await?]
    } else if plan.traits().plans_dataflows {
        let cancel = Arc::clone(attempt.cancel);
        let ops = || plan::budget::within(cancel, || catalog_ops(attempt, plan, &catalog));
        host::block_in_place(ops)?.0?
    } else {
        catalog_ops(attempt, plan, &catalog)?
    };
    if let DdlPlan::Drop(_) = plan {
        let change = |name: &str| format!("drop an index that \"{name}\" reads");
        check_keeps_history(attempt.txn, &ops, point, change)?;
    }
    if let DdlPlan::CreateIndex(_) = plan {
        let change = |name: &str| format!("build \"{name}\" again for a UNIQUE index");
        check_keeps_history(attempt.txn, &ops, point, change)?;
    }
    let replaces_view = matches!(plan, DdlPlan::CreateView(_));
    add_ops(attempt, ops, point, |item| {
        replaces_view && item.plan().is_some()
            || matches!(plan, DdlPlan::Function(_) | DdlPlan::Retain { .. })
                && has_other_dataflow(&catalog, item)
    })?;
    Ok(Output::Complete(tag.to_owned()))
}

fn set_default_collation(database: DatabaseId, name: &str) -> CatalogOp {
    CatalogOp::SetSettings {
        of: catalog::settings::SettingsOf {
            database: Some(database),
            role: None,
        },
        values: [(
            catalog::collation::DEFAULT_COLLATION_SETTING.to_owned(),
            name.to_owned(),
        )]
        .into(),
    }
}

/// Commits operations in the middle of a statement. Returns false if the catalog has changed.
async fn commit_alone(attempt: &mut Attempt<'_>, ops: Vec<CatalogOp>) -> Result<bool, Failure> {
    attempt.txn.catalog_changes_mut().add_ops(ops);
    match send_transaction(attempt).await {
        Ok(()) => Ok(true),
        Err(Failure::Conflict(_) | Failure::CatalogMoved) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// ON COMMIT DROP outside a transaction block: the table is dropped as soon as it is created.
pub(crate) fn is_dropped_at_once(txn: &Transaction, plan: &DdlPlan) -> bool {
    let create = match plan {
        DdlPlan::CreateTable(create) => create,
        DdlPlan::CreateTableAs(create) => &create.create,
        DdlPlan::CreateTableWithIndexes { table, .. } => table,
        _ => return false,
    };
    txn.status().is_single() && create.temporary.on_commit == Some(OnCommit::Drop)
}

/// The operations that create an item, its accompanying objects, and the prerequisites of a
/// temporary item.
fn create_ops(context: &Context, create: &CreateItemPlan) -> Vec<CatalogOp> {
    let mut ops = vec![];
    if let Some(schema) = &create.temporary.schema {
        ops.push(CatalogOp::CreateTemporarySchema {
            schema: schema.clone(),
            session: *context.session(),
        });
    }
    let items = std::iter::once(&create.item).chain(&create.with);
    ops.extend(items.map(|item| CatalogOp::CreateItem(Arc::new(item.clone()))));
    if !create.rules.is_empty() {
        ops.push(CatalogOp::SetRules {
            table: create.item.id,
            rules: create.rules.clone(),
        });
    }
    if let Some(action) = create.temporary.on_commit {
        ops.push(CatalogOp::OnCommit {
            table: create.item.id,
            action,
        });
    }
    ops
}

fn catalog_ops(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    catalog: &Arc<Catalog>,
) -> Result<Vec<CatalogOp>> {
    match plan {
        DdlPlan::CreateTable(create)
        | DdlPlan::CreateView(create)
        | DdlPlan::CreateSource(create)
        | DdlPlan::CreateSequence(create) => {
            attempt.messages.planner_notices(&create.notices);
            let mut ops = match create.replaces {
                Some(_) => {
                    // Readers of the view are planned again, and must see the view's new security barrier.
                    let mut catalog = Catalog::clone(catalog);
                    if let Some(security) = &create.security {
                        catalog.set_security(create.item.id, security);
                    }
                    replace::replace_view(&catalog, &create.item, &PlanOptions::new(attempt))?
                }
                None => create_ops(attempt.context, create),
            };
            ops.extend(
                create
                    .security
                    .iter()
                    .map(|security| set_security(create.item.id, security)),
            );
            Ok(ops)
        }
        DdlPlan::CreateTableAs(create) => Ok(create_ops(attempt.context, &create.create)),
        DdlPlan::DiscardTemp(drop) => drop_ops(catalog, drop, attempt),
        DdlPlan::CreateMaterializedView(create) => {
            maintained::create_view(attempt, create, catalog)
        }
        DdlPlan::CreateIndex(create) => maintained::create_index(attempt, create, catalog),
        DdlPlan::Function(plan) => function::function_ops(attempt, plan, catalog),
        DdlPlan::Role(plan) => role::role_ops(attempt, plan, catalog),
        DdlPlan::CreateSchema {
            name,
            owner,
            notices,
        } => {
            attempt.messages.planner_notices(notices);
            let database = attempt
                .context
                .with_view(catalog, |view| view.database().map(|database| database.id))?;
            let schema = Schema {
                id: SchemaId(catalog.next_id),
                database,
                name: name.clone(),
                owner: *owner,
            };
            Ok(vec![CatalogOp::CreateSchema(schema)])
        }
        DdlPlan::CreateDatabase {
            name,
            owner,
            collation,
        } => {
            let owner = *owner;
            let id = DatabaseId(catalog.next_id);
            let public = Schema {
                id: SchemaId(catalog.next_id + 1),
                database: id,
                name: "public".to_owned(),
                // Stands for the owner of the database.
                owner: DEFAULT_ROLE,
            };
            let mut ops = vec![
                CatalogOp::CreateDatabase(Database {
                    id,
                    name: name.clone(),
                }),
                CatalogOp::CreateSchema(public),
            ];
            ops.extend(
                collation
                    .as_deref()
                    .map(|name| set_default_collation(id, name)),
            );
            // The first superuser is the default owner, and older nodes know no other.
            if owner != DEFAULT_ROLE && catalog.level.has(Feature::AccessControl) {
                let on = Subject::Database(id);
                ops.push(CatalogOp::SetOwner { on, owner });
            }
            Ok(ops)
        }
        DdlPlan::CreateCluster(create) => cluster::create_cluster(attempt, create, catalog),
        DdlPlan::AlterCluster(alter) => {
            cluster::alter_cluster(attempt.adapter, attempt.messages, alter, catalog)
        }
        DdlPlan::RenameCluster {
            id,
            swapped,
            name,
            updates,
        } => cluster::rename(catalog, *id, *swapped, name, updates),
        DdlPlan::Drop(drop) => {
            attempt.messages.planner_notices(&drop.notices);
            // As in PostgreSQL.
            if drop.kind == ObjectKind::Database {
                attempt.txn.status().check_alone("DROP DATABASE")?;
            }
            if drop.force {
                let databases = drop.databases.iter();
                let databases = databases.filter_map(|id| catalog.databases.get(id));
                databases.for_each(|d| attempt.adapter.sessions().end_in_database(&d.name));
            } else {
                check_databases_unused(attempt.adapter, catalog, &drop.databases)?;
            }
            let mut ops = drop_ops(catalog, drop, attempt)?;
            ops.extend(arrangement::drop_unused(&function::with_definitions(
                catalog, &ops,
            ))?);
            Ok(ops)
        }
        DdlPlan::AlterSchema {
            schema,
            swapped,
            updates,
        } => {
            check_level(catalog, Feature::AlterStatements, "ALTER SCHEMA")?;
            let aside = swapped.as_ref().map(|_| Schema {
                name: NAME_DURING_SWAP.to_owned(),
                ..schema.clone()
            });
            let schemas = aside
                .into_iter()
                .chain(swapped.clone())
                .chain([schema.clone()]);
            let updates = updates.iter().cloned().map(Arc::new);
            Ok(schemas
                .map(CatalogOp::UpdateSchema)
                .chain(updates.map(CatalogOp::UpdateItem))
                .collect())
        }
        DdlPlan::AlterDatabase(database) => {
            check_level(catalog, Feature::AlterStatements, "ALTER DATABASE")?;
            check_databases_unused(attempt.adapter, catalog, &[database.id])?;
            Ok(vec![CatalogOp::UpdateDatabase(database.clone())])
        }
        DdlPlan::Comment { on, text } => {
            check_level(catalog, Feature::Comments, "COMMENT")?;
            Ok(vec![CatalogOp::Comment {
                on: *on,
                text: text.clone(),
            }])
        }
        DdlPlan::CreateTableWithIndexes {
            table,
            indexes,
            comments,
        } => {
            let mut after = Catalog::clone(catalog);
            after.items.put(Arc::new(table.item.clone()));
            Arc::make_mut(&mut after.rules).set(table.item.id, table.rules.clone());
            let (mut table, mut of_indexes) = (table.clone(), vec![]);
            for create in indexes {
                of_indexes.extend(maintained::add_index(attempt, create, &mut after)?);
            }
            table.rules = after.rules.of(table.item.id).to_vec();
            let mut ops = create_ops(attempt.context, &table);
            ops.extend(of_indexes);
            if !comments.is_empty() {
                check_level(catalog, Feature::Comments, "LIKE ... INCLUDING COMMENTS")?;
            }
            ops.extend(comments.iter().map(|(on, text)| CatalogOp::Comment {
                on: *on,
                text: Some(text.clone()),
            }));
            Ok(ops)
        }
        DdlPlan::Retain { id, for_us, .. } => {
            let mut ops = match for_us {
                Some(_) => maintained::policy(attempt).arrange_for_history(catalog, *id)?,
                None => vec![],
            };
            let (item, for_us) = (*id, *for_us);
            ops.push(CatalogOp::Retain { item, for_us });
            Ok(ops)
        }
        DdlPlan::SetTimestampInterval { id, us } => {
            let (source, us) = (*id, *us);
            Ok(vec![CatalogOp::SetTimestampInterval { source, us }])
        }
        DdlPlan::PutTextObject {
            object, notices, ..
        } => {
            attempt.messages.planner_notices(notices);
            Ok(vec![CatalogOp::PutTextObject(Arc::clone(object))])
        }
        DdlPlan::DropTextObjects { ids, notices, .. } => {
            attempt.messages.planner_notices(notices);
            Ok(vec![CatalogOp::DropTextObjects(ids.clone())])
        }
        DdlPlan::Replan { id, kind } => want_replan(catalog, *id, *kind),
        DdlPlan::AlterSequence(alter) => Ok(alter_sequence_ops(alter)),
        // `run_ddl` and `add_changes` have done these.
        DdlPlan::CreateTableFromPrepared { .. }
        | DdlPlan::CopyDatabase { .. }
        | DdlPlan::Alter(_)
        | DdlPlan::CreateWithOptions { .. }
        | DdlPlan::Truncate { .. }
        | DdlPlan::Lock { .. }
        | DdlPlan::Type(_)
        | DdlPlan::External(_)
        | DdlPlan::Ingest(_)
        | DdlPlan::ReplaceMaterializedView(_)
        | DdlPlan::CreateSink(_) => Err(SqlError::internal(format!(
            "{plan:?} is more than operations on the catalog"
        ))),
    }
}

/// As in PostgreSQL, a database can be dropped or renamed only while nobody is connected to it.
fn check_databases_unused(
    adapter: &Adapter,
    catalog: &Catalog,
    databases: &[DatabaseId],
) -> Result<()> {
    let databases = databases.iter();
    for database in databases.filter_map(|id| catalog.databases.get(id)) {
        let sessions = adapter.sessions().known();
        let inside = sessions
            .iter()
            .filter(|s| s.is_client && s.database == database.name);
        let detail = match inside.count() {
            0 => continue,
            1 => "There is 1 other session using the database.".to_owned(),
            n => format!("There are {n} other sessions using the database."),
        };
        let name = &database.name;
        let message = format!("database \"{name}\" is being accessed by other users");
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_detail(detail));
    }
    Ok(())
}

/// Checks the new definition of a sequence against its value, and records any change of the value.
async fn alter_sequence(
    adapter: &Adapter,
    txn: &mut Transaction,
    alter: &AlterSequencePlan,
) -> Result<()> {
    let id = alter.item.id;
    let Some(sequence) = alter.item.sequence() else {
        return Ok(());
    };
    if let Some(last_value) = alter.restart {
        let position = SequencePosition {
            last_value,
            is_called: false,
        };
        txn.sequences_mut().start(id, position);
        return Ok(());
    }
    if !alter.redefined {
        return Ok(());
    }
    // Numbers that are reserved but unused would be skipped.
    if txn.sequences().position(id).is_none() {
        adapter.sequences().release(id).await;
    }
    let position = sequence_position(adapter, txn, id);
    let position = position.ok_or_else(SqlError::conflict)?;
    check_restart(sequence, position.last_value)?;
    txn.sequences_mut().redefine(id);
    Ok(())
}

fn truncate(
    attempt: &mut Attempt<'_>,
    tables: &[GlobalId],
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<Output> {
    for id in tables {
        let item = catalog.item(*id).ok_or_else(SqlError::conflict)?;
        let shard = item.shard().ok_or_else(|| {
            SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{}\" is not a table", item.name),
            )
        })?;
        scratch::write(attempt, point, item, shard, vec![], WriteKind::Replace)?;
    }
    Ok(Output::Complete("TRUNCATE TABLE".to_owned()))
}

/// Options for making a stored plan.
struct PlanOptions<'a> {
    /// Arrangements that the plan must not use, because they are about to be dropped.
    hidden: BTreeSet<GlobalId>,
    /// Whether this replaces an existing plan. Then it may use indexes that were built by an older
    /// release: those are planned again, too.
    again: bool,
    /// Cancels the planning together with the statement that waits for it, if there is one.
    cancel: Option<&'a CancelHandle>,
    /// Has the sizes of the tables. The plan of an index on a table does not need them.
    state: Option<Arc<State>>,
}

impl<'a> PlanOptions<'a> {
    fn new(attempt: &Attempt<'a>) -> Self {
        let point = known_point(attempt.adapter, attempt.txn);
        PlanOptions {
            hidden: BTreeSet::new(),
            again: false,
            cancel: Some(attempt.cancel),
            state: Some(Arc::clone(attempt.txn.snapshot().view(&point).0)),
        }
    }

    /// For an existing object, without a statement that could be cancelled.
    fn replanning(state: Option<Arc<State>>) -> Self {
        PlanOptions {
            hidden: BTreeSet::new(),
            again: true,
            cancel: None,
            state,
        }
    }
}

/// Optimizes a materialized view's query and stores the plan in the item.
fn plan_materialized_view(
    catalog: &Catalog,
    mut item: Item,
    mir: Mir,
    types: Vec<ColumnType>,
    maker: &PlanOptions<'_>,
) -> Result<Item> {
    let ItemKind::MaterializedView(view) = &mut item.kind else {
        return Err(SqlError::internal("not a materialized view"));
    };
    let spec = |preferred_key| ExportSpec::MaterializedView {
        id: item.id,
        types: types.clone(),
        preferred_key,
    };
    let exec = optimize(
        catalog,
        &item.name,
        mir.clone(),
        &spec(None),
        view.plan.cluster,
        maker,
    )?;
    view.arranged_by.clone_from(&exec.arranged_by);
    view.unique_keys.clone_from(&exec.unique_keys);
    view.plan = stored_plan(&exec)?;
    // The checks add no rows, so the view keeps the keys of its query.
    let spec = spec(Some(exec.arranged_by));
    if let Some(checked) = unique::checked_query(catalog, &item, &mir, &maker.hidden)?
        && let ItemKind::MaterializedView(view) = &mut item.kind
    {
        let checked = optimize(catalog, &item.name, checked, &spec, exec.cluster, maker)?;
        view.arranged_by.clone_from(&checked.arranged_by);
        view.plan = stored_plan(&checked)?;
    }
    Ok(item)
}

fn plan_index(catalog: &Catalog, mut item: Item, maker: &PlanOptions<'_>) -> Result<Item> {
    let is_unarranged = optimizer::access::catalog::is_unarranged(catalog, &item);
    let ItemKind::Index(index) = &mut item.kind else {
        return Err(SqlError::internal("not an index"));
    };
    let (on, definitions) = (index.on, ViewDefinitions::default());
    let key = CatalogOracle::new(catalog, &definitions).index_key(item.id, index)?;
    let types = column_types(catalog, on)
        .ok_or_else(|| SqlError::internal("an index on something without columns"))?;
    let mir = if is_unarranged {
        let error = SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "the index has no arrangement",
        );
        Mir::Constant {
            rows: Err(error),
            types: types.clone(),
        }
    } else {
        Mir::Get {
            id: plan::mir::Id::Global(on),
            types: types.clone(),
            keys: vec![],
        }
    };
    let spec = ExportSpec::Index {
        id: item.id,
        on,
        key,
        types,
    };
    let exec = optimize(catalog, &item.name, mir, &spec, index.plan.cluster, maker)?;
    index.plan = stored_plan(&exec)?;
    Ok(item)
}

fn column_types(catalog: &Catalog, id: GlobalId) -> Option<Vec<ColumnType>> {
    let columns = catalog.item(id)?.columns()?;
    Some(
        columns
            .iter()
            .map(|c| ColumnType::new(c.ty.clone(), c.nullable))
            .collect(),
    )
}

fn optimize(
    catalog: &Catalog,
    name: &str,
    mir: Mir,
    spec: &ExportSpec,
    cluster: ClusterId,
    maker: &PlanOptions<'_>,
) -> Result<DataflowExec> {
    let definitions = ViewDefinitions::default();
    let mut oracle = CatalogOracle::new(catalog, &definitions);
    oracle.hidden.clone_from(&maker.hidden);
    oracle.with_outdated = maker.again;
    oracle.is_for_stored_plan = true;
    let shard_rows = |id| maker.state.as_ref().map_or(0, |state| state.shard_rows(id));
    oracle.shard_rows = &shard_rows;
    let check = maker.cancel.map(plan_check);
    if let Some(check) = &check {
        oracle.check = check;
    }
    let exec = optimize_dataflow(name, mir, spec, &oracle, cluster)?;
    // If the evaluation of a constant was cancelled, the plan has an error in its place.
    if let Some(cancel) = maker.cancel {
        cancel.check()?;
    }
    Ok(exec)
}

fn stored_plan(exec: &DataflowExec) -> Result<StoredPlan> {
    let bytes = exec.dataflow.to_bytes()?;
    Ok(StoredPlan {
        cluster: exec.cluster,
        hash: xxhash_rust::xxh3::xxh3_64(&bytes),
        bytes,
        shards: exec.shards.clone(),
        as_of: 0,
    })
}

/// Drops the items. Other items that use a dropped index get a new plan in the same transaction.
fn drop_ops(catalog: &Catalog, drop: &DropPlan, attempt: &Attempt<'_>) -> Result<Vec<CatalogOp>> {
    let maker = PlanOptions {
        hidden: drop.ids.iter().copied().collect(),
        again: true,
        ..PlanOptions::new(attempt)
    };
    let views = unique::views_without_checks(catalog, &maker)?;
    let mut ops = readers::update_ops(catalog, views, &maker.hidden, &maker)?;
    ops.extend(
        drop.security
            .iter()
            .map(|(relation, left)| set_security(*relation, left)),
    );
    ops.extend(
        drop.triggers
            .iter()
            .map(|(relation, left)| set_triggers(*relation, left)),
    );
    // A key goes after the foreign keys that refer to it.
    ops.extend(drop.losses.iter().map(|loss| CatalogOp::SetRules {
        table: loss.table,
        rules: loss.rules.clone(),
    }));
    let items = drop.losses.iter().filter_map(|loss| loss.item.clone());
    ops.extend(items.map(|item| CatalogOp::ChangeTable {
        item: Arc::new(item),
        added: Row::empty(),
        fills: false,
    }));
    let updates = drop.updates.iter().cloned();
    ops.extend(updates.map(|item| CatalogOp::UpdateItem(Arc::new(item))));
    if !drop.ids.is_empty() {
        ops.push(CatalogOp::DropItems(drop.ids.clone()));
    }
    if !drop.functions.is_empty() {
        ops.push(CatalogOp::DropFunctions(
            drop.functions.iter().copied().collect(),
        ));
    }
    if !drop.types.is_empty() {
        ops.push(CatalogOp::DropTypes(drop.types.clone()));
    }
    if !drop.text_objects.is_empty() {
        ops.push(CatalogOp::DropTextObjects(drop.text_objects.clone()));
    }
    if !drop.externals.is_empty() {
        ops.push(CatalogOp::DropExternals(drop.externals.clone()));
    }
    ops.extend(drop.schemas.iter().map(|id| CatalogOp::DropSchema(*id)));
    ops.extend(drop.databases.iter().map(|id| CatalogOp::DropDatabase(*id)));
    ops.extend(drop.clusters.iter().map(|id| CatalogOp::DropCluster(*id)));
    ops.extend(drop.roles.iter().map(|id| CatalogOp::DropRole(*id)));
    Ok(ops)
}

/// Refuses a statement that nodes of the previous release would not understand.
fn check_level(catalog: &Catalog, feature: Feature, statement: &str) -> Result<()> {
    if catalog.level.has(feature) {
        return Ok(());
    }
    Err(SqlError::needs_upgrade(statement))
}

fn set_triggers(relation: GlobalId, triggers: &[Arc<Trigger>]) -> CatalogOp {
    CatalogOp::SetTriggers {
        relation,
        triggers: triggers.to_vec(),
    }
}

fn set_security(relation: GlobalId, security: &RelationSecurity) -> CatalogOp {
    CatalogOp::SetSecurity {
        relation,
        security: security.clone(),
    }
}

fn alter_sequence_ops(alter: &AlterSequencePlan) -> Vec<CatalogOp> {
    let mut ops = vec![CatalogOp::UpdateItem(Arc::new(alter.item.clone()))];
    // With RESTART, the commit sets the sequence.
    if alter.redefined && alter.restart.is_none() {
        ops.push(CatalogOp::SetSequence {
            sequence: alter.item.id,
            to: None,
        });
    }
    ops
}

/// Records that the object must be planned again. ENV's leader does that: see `server::replan`.
fn want_replan(catalog: &Catalog, id: GlobalId, kind: ObjectKind) -> Result<Vec<CatalogOp>> {
    check_level(catalog, Feature::Replans, "REPLAN")?;
    let why = format!("{}{BY_STATEMENT}", alter_tag(kind));
    Ok(vec![CatalogOp::WantReplans {
        items: BTreeMap::from([(id, catalog.replans.reason_to_record(id, &why))]),
        examined: Level::default(),
    }])
}

/// The item with the plan that it would get if it were created now.
pub fn planned_now(state: &Arc<State>, item: &Item) -> Result<Item> {
    plan_again(
        state.catalog(),
        item,
        &PlanOptions::replanning(Some(Arc::clone(state))),
    )
}

/// Plans the item again, without the hidden arrangements. The name in the plan is kept, because a
/// rename alone must not change the plan: that would rebuild the dataflow.
fn plan_again(catalog: &Catalog, item: &Item, maker: &PlanOptions<'_>) -> Result<Item> {
    let mut named = item.clone();
    if let Some(Ok(stored)) = item.plan().map(|plan| Dataflow::from_bytes(&plan.bytes)) {
        named.name = stored.name;
    }
    Ok(Item {
        name: item.name.clone(),
        ..with_new_plan(catalog, named, maker)?
    })
}

fn with_new_plan(catalog: &Catalog, item: Item, maker: &PlanOptions<'_>) -> Result<Item> {
    let definitions = ViewDefinitions::default();
    let oracle = CatalogOracle::new(catalog, &definitions);
    match &item.kind {
        ItemKind::MaterializedView(_) => {
            let types = column_types(catalog, item.id).unwrap_or_default();
            let mir = oracle
                .definition(item.id)
                .ok_or_else(|| SqlError::internal("a view without a query"))??;
            plan_materialized_view(catalog, item, Mir::clone(&mir), types, maker)
        }
        ItemKind::Index(_) => plan_index(catalog, item, maker),
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => Err(SqlError::internal("an object without a plan")),
    }
}

//! CREATE DATABASE with a TEMPLATE.
//!
//! One transaction reads the template at its read point, and creates a [copy](objects) of each object and
//! row. So the template may be in use meanwhile. Dataflows are planned anew, because plans contain ids.

mod objects;

use crate::computed_index::planned_rules;
use crate::create_as::{fill, read};
use crate::{PlanOptions, plan_again, set_security};
use catalog::rules::Rule;
use catalog::{Catalog, DEFAULT_ROLE, Item, ItemKind, Subject};
use executor::query::check_queues;
use executor::transaction::catalog_ops::{add_ops, show_own_ops};
use executor::transaction::load;
use objects::DatabaseCopy;
use plan::mir::Id;
use plan::{Finishing, Mir};
use planner::plans::SelectPlan;
use repr::error::Result;
use repr::{DatabaseId, GlobalId, RelationDesc, RoleId, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::numbers::sequence_position;
use session::statement::output::Output;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) async fn copy_database(
    attempt: &mut Attempt<'_>,
    name: &str,
    owner: RoleId,
    template: DatabaseId,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    attempt.txn.current_mut().begin_writing();
    attempt.txn.read(Read::Catalog);
    // The copy is that of the read point, whatever is written to the template afterwards.
    attempt.txn.status_mut().set_read_committed(true);
    check_queues(attempt.adapter, attempt.txn)?;
    let copy = DatabaseCopy::new(&catalog, template)?;
    let cancel = Arc::clone(attempt.cancel);
    let plan = || {
        plan::budget::within(cancel, || {
            creating_ops(attempt, &catalog, &copy, name, owner)
        })
    };
    let (ops, rules) = host::block_in_place(plan)?.0?;
    add_ops(attempt, ops, point, |_| false)?;
    show_own_ops(attempt.context, attempt.txn, point)?;
    for item in copy.items() {
        let new = copy.item(item);
        if item.sequence().is_some() {
            let position = sequence_position(attempt.adapter, attempt.txn, item.id);
            attempt
                .txn
                .sequences_mut()
                .start(new.id, position.ok_or_else(SqlError::conflict)?);
        }
        if let Some(shard) = new.shard() {
            // Many small tables must not exceed the size of a log entry.
            let written = attempt.txn.writes().bytes();
            let bytes_max =
                load::threshold(attempt, point, shard).map(|bytes| bytes.saturating_sub(written));
            let rows = read(
                attempt,
                all_rows(&catalog, item),
                &Params::default(),
                point,
                bytes_max,
            )
            .await?;
            fill(attempt, &new, shard, rows, point)?;
        }
    }
    // The foreign keys come after the rows, which need not satisfy those that are NOT VALID.
    add_ops(attempt, rules, point, |_| false)?;
    Ok(Output::Complete("CREATE DATABASE".to_owned()))
}

fn all_rows(catalog: &Catalog, table: &Item) -> SelectPlan {
    let types = crate::column_types(catalog, table.id).unwrap_or_default();
    SelectPlan {
        finishing: Finishing::trivial(types.len()),
        mir: Mir::Get {
            id: Id::Global(table.id),
            types,
            keys: vec![],
        },
        limit: None,
        offset: None,
        desc: RelationDesc::default(),
        as_of: None,
        effects: vec![],
    }
}

/// The operations that precede the rows, and those that follow them.
fn creating_ops(
    attempt: &Attempt<'_>,
    catalog: &Catalog,
    copy: &DatabaseCopy<'_>,
    name: &str,
    owner: RoleId,
) -> Result<(Vec<CatalogOp>, Vec<CatalogOp>)> {
    let (database, mut after) = (copy.database(name), catalog.clone());
    let on = Subject::Database(database.id);
    after
        .databases
        .insert(database.id, Arc::new(database.clone()));
    let collation = copy
        .default_collation()
        .map(|name| crate::set_default_collation(database.id, name));
    if let Some(CatalogOp::SetSettings { of, values }) = &collation {
        Arc::make_mut(&mut after.settings).set(*of, values.clone());
    }
    let mut ops = vec![CatalogOp::CreateDatabase(database)];
    ops.extend(collation);
    ops.extend((owner != DEFAULT_ROLE).then_some(CatalogOp::SetOwner { on, owner }));
    for schema in copy.schemas() {
        after.schemas.insert(schema.id, Arc::new(schema.clone()));
        ops.push(CatalogOp::CreateSchema(schema));
    }
    for object in copy.text_objects().map(Arc::new) {
        Arc::make_mut(&mut after.text_objects).put(Arc::clone(&object));
        ops.push(CatalogOp::PutTextObject(object));
    }
    for ty in copy.types().map(Arc::new) {
        Arc::make_mut(&mut after.types).put(Arc::clone(&ty));
        ops.push(CatalogOp::CreateType(ty));
    }
    let functions = Vec::from_iter(copy.functions().map(Arc::new));
    functions
        .iter()
        .for_each(|function| after.functions.put(Arc::clone(function)));
    let (mut ids, mut last) = (BTreeSet::new(), vec![]);
    for old in copy.items() {
        let item = Arc::new(copy.item(old));
        ids.insert(item.id);
        after
            .names
            .insert((item.schema, item.name.clone()), item.id);
        after.items.put(Arc::clone(&item));
        Arc::make_mut(&mut after.rules).set(item.id, copy.rules(old.id));
        let properties = catalog.properties.of(old.id);
        if let Some(security) = properties
            .security
            .as_deref()
            .map(|security| copy.security(security))
        {
            after.set_security(item.id, &security);
            last.push(set_security(item.id, &security));
        }
        let triggers = Vec::from_iter(
            properties
                .triggers
                .iter()
                .map(|of| Arc::new(copy.trigger(of))),
        );
        last.extend((!triggers.is_empty()).then_some(CatalogOp::SetTriggers {
            relation: item.id,
            triggers,
        }));
        last.extend(properties.retention.map(|of| CatalogOp::Retain {
            item: item.id,
            for_us: Some(of.for_us),
        }));
    }
    for &id in &ids {
        let rules = planned_rules(&after, id);
        Arc::make_mut(&mut after.rules).set(id, rules);
    }
    ops.extend(
        planned_items(attempt, &mut after, ids.clone())?
            .into_iter()
            .map(CatalogOp::CreateItem),
    );
    ops.extend(functions.into_iter().map(CatalogOp::PutFunction));
    for table in ids {
        let rules = after.rules.of(table).to_vec();
        let early: Vec<Rule> = rules
            .iter()
            .filter(|rule| rule.as_foreign_key().is_none())
            .cloned()
            .collect();
        last.extend((early.len() < rules.len()).then_some(CatalogOp::SetRules { table, rules }));
        ops.extend((!early.is_empty()).then_some(CatalogOp::SetRules {
            table,
            rules: early,
        }));
    }
    last.extend(copy.privileges_and_comments());
    Ok((ops, last))
}

/// The items with their dataflows, each after those that it reads.
fn planned_items(
    attempt: &Attempt<'_>,
    after: &mut Catalog,
    mut waiting: BTreeSet<GlobalId>,
) -> Result<Vec<Arc<Item>>> {
    let mut planned = vec![];
    while !waiting.is_empty() {
        let ready = waiting.iter().filter_map(|id| after.item(*id));
        let mut ready = Vec::from_iter(
            ready
                .filter(|item| item.depends_on.is_disjoint(&waiting))
                .cloned(),
        );
        // A view may read the indexes of its inputs.
        ready.sort_by_key(|item| !matches!(item.kind, ItemKind::Index(_)));
        if ready.is_empty() {
            return Err(SqlError::internal(
                "the objects of a template depend on each other",
            ));
        }
        for mut item in ready {
            if item.plan().is_some() {
                // A view has to see its UNIQUE indexes, which it checks.
                let is_own =
                    |id: &GlobalId| after.indexes_on(item.id).any(|(index, _)| index.id == *id);
                let mut options = PlanOptions::new(attempt);
                options
                    .hidden
                    .extend(waiting.iter().filter(|id| !is_own(id)));
                item = Arc::new(plan_again(after, &item, &options)?);
                after.items.put(Arc::clone(&item));
            }
            waiting.remove(&item.id);
            planned.push(item);
        }
    }
    Ok(planned)
}

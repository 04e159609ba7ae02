//! CREATE TABLE with LIKE: the columns of another relation become columns of the statement.

use super::new_table::with_indexes;
use super::rules::key::mark;
use super::rules::{key_parts, order_of, predicate_of};
use super::sequence::text::{identity_column, identity_of};
use super::table::definition;
use super::taken::{TakenNames, free_name};
use crate::names::{Relation, visible_columns};
use crate::plans::{CreateIndexPlan, CreateItemPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::ddl::table::create_table;
use crate::statement::ddl::taken::taken_names;
use crate::statement::definition::declared::index_form;
use crate::statement::plan_stored_expr;
use catalog::grants::Privileges;
use catalog::item::keys_of;
use catalog::rules::{Attribute, GeneratedColumn, Part, Rule};
use catalog::{Catalog, Column, Index, IndexKey, Item, ItemKind, KeyConstraint, Subject, Table};
use plan::ScalarExpr;
use repr::{GlobalId, ShardId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::{self, TableConstraint};
use syntax::ast::{CreateTableLike, Like, Statement};
use syntax::error::unsupported_feature;
use syntax::name::Name;

/// The properties that LIKE copies beside names, types and NOT NULL.
#[derive(Default)]
struct LikeOptions {
    defaults: bool,
    identity: bool,
    generated: bool,
    constraints: bool,
    indexes: bool,
    comments: bool,
}

impl LikeOptions {
    fn new(like: &Like) -> Result<LikeOptions, SqlError> {
        let mut copied = LikeOptions::default();
        for (includes, what) in &like.options {
            match what.as_str() {
                "all" => {
                    copied = LikeOptions {
                        defaults: *includes,
                        identity: *includes,
                        generated: *includes,
                        constraints: *includes,
                        indexes: *includes,
                        comments: *includes,
                    }
                }
                "defaults" => copied.defaults = *includes,
                "identity" => copied.identity = *includes,
                "generated" => copied.generated = *includes,
                "constraints" => copied.constraints = *includes,
                "indexes" => copied.indexes = *includes,
                "comments" => copied.comments = *includes,
                // There is nothing of these kinds.
                "statistics" | "storage" | "compression" => {}
                other => return Err(SqlError::syntax(Some(other))),
            }
        }
        Ok(copied)
    }
}

pub(crate) fn create_table_like(
    session: &SessionView<'_>,
    like: &CreateTableLike,
    temporary: bool,
) -> Result<Plan, SqlError> {
    let mut create = like.create.clone();
    let mut sources = vec![];
    // From the last one on, so that the places of the others stay right.
    for like in like.likes.iter().rev() {
        let copied = LikeOptions::new(like)?;
        let name = Name::new(&like.relation)?;
        let relation = session.resolve(&name);
        let relation = relation.map_err(|error| match session.find_type(&name) {
            Ok(Some(_)) => unsupported_feature("LIKE of a type")
                .with_hint("List the attributes of the type as columns."),
            Ok(None) | Err(_) => error,
        })?;
        if matches!(relation, Relation::Item(item) if item.sequence().is_some()) {
            let message = format!("relation \"{}\" is invalid in LIKE clause", name.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position));
        }
        let guard = session.guard()?;
        guard.check_any(relation.id(), Privileges::SELECT)?;
        let (columns, constraints) = columns_of(session, &relation, &copied).map_err(|mut e| {
            e.position = Some(name.position).filter(|at| *at > 0);
            e
        })?;
        create.columns.splice(like.at..like.at, columns);
        create.constraints.extend(constraints);
        if let Relation::Item(item) = relation {
            sources.push((item, copied));
        }
    }
    let mut table = match create_table(session, &create, &like.notes, temporary)? {
        Plan::Ddl(DdlPlan::CreateTable(table)) => table,
        other => return Ok(other),
    };
    sources.reverse();
    let comments = copied_comments(session, &table.item, &sources);
    copy_unique_indexes(session, &mut table, &sources);
    let indexes = copied_indexes(session, &mut table, &sources)?;
    with_indexes(session, &create, table, indexes, comments)
}

fn copied_comments<'a>(
    session: &'a SessionView<'_>,
    table: &Item,
    sources: &[(&'a Arc<Item>, LikeOptions)],
) -> Vec<(Subject, String)> {
    let comments = &session.catalog.comments;
    let mut found = vec![];
    for (source, _) in sources.iter().filter(|(_, copied)| copied.comments) {
        for (column, at) in source.columns().unwrap_or_default().iter().zip(0..) {
            let old = Subject::Column {
                of: source.id,
                column: at,
            };
            if let Some(text) = comments.get(&old)
                && let Some(column) = place_of(table, &column.name)
            {
                let new = Subject::Column {
                    of: table.id,
                    column: column as u32,
                };
                found.push((new, text.clone()));
            }
        }
    }
    found
}

/// The UNIQUE indexes of `sources` become keys of the new table.
fn copy_unique_indexes<'a>(
    session: &'a SessionView<'_>,
    create: &mut CreateItemPlan,
    sources: &[(&'a Arc<Item>, LikeOptions)],
) {
    let mut taken = names_with(session, create);
    let mut next_id = next_id(create);
    let CreateItemPlan { item, rules, .. } = create;
    let ItemKind::Table(table) = &mut item.kind else {
        return;
    };
    let visible: Vec<String> = table.columns.iter().map(|c| c.name.clone()).collect();
    for (source, _) in sources.iter().filter(|(_, copied)| copied.indexes) {
        let old_rules = session.catalog.rules.of(source.id);
        let old_columns = source.columns().unwrap_or_default();
        let unique = keys_of(source).iter();
        for key in unique.filter(|key| !key.kind.is_constraint()) {
            let id = GlobalId(next_id);
            next_id += 1;
            let mut hide = |ty: &SqlType, sql: String| {
                let column = table.columns.len();
                table.columns.push(Column::hidden(ty.clone()));
                rules.push(Rule::Generated(GeneratedColumn { column, sql }));
                column
            };
            let (mut columns, mut names) = (vec![], vec![]);
            for part in key_parts(old_rules, source, key) {
                let old = &old_columns[part.column];
                if part.is_plain {
                    names.push(old.name.as_str());
                    columns.extend(visible.iter().position(|name| *name == old.name));
                } else {
                    names.push("expr");
                    columns.push(hide(&old.ty, part.sql));
                }
            }
            if let Some(predicate) = predicate_of(old_rules, key.id) {
                columns.push(hide(&SqlType::Bool, mark(predicate)));
                rules.push(Rule::IndexPredicate {
                    index: id,
                    sql: predicate.to_owned(),
                });
            }
            rules.extend(copied_order(old_rules, key.id, id));
            let about = names.join("_");
            let name = free_name(&item.name, Some(&about), "idx", |name| taken.contains(name));
            taken.insert(name.clone());
            table.keys.push(KeyConstraint {
                name,
                id,
                kind: key.kind,
                columns,
            });
        }
    }
}

/// All names in the schema, with those of a table that is about to be created.
fn names_with<'a>(session: &'a SessionView<'_>, create: &CreateItemPlan) -> TakenNames<'a> {
    let mut taken = taken_names(session, create.item.schema);
    taken.extend(keys_of(&create.item).iter().map(|key| key.name.clone()));
    taken.insert(create.item.name.clone());
    taken.extend(create.with.iter().map(|item| item.name.clone()));
    taken
}

fn copied_indexes<'a>(
    session: &'a SessionView<'_>,
    create: &mut CreateItemPlan,
    sources: &[(&'a Arc<Item>, LikeOptions)],
) -> Result<Vec<CreateIndexPlan>, SqlError> {
    let catalog = session.catalog;
    let table = &create.item;
    let mut after = Catalog::clone(catalog);
    after.items.put(Arc::new(table.clone()));
    let mut taken = names_with(session, create);
    let mut next_id = next_id(create);
    let (mut plans, mut predicates) = (vec![], vec![]);
    for (source, _) in sources.iter().filter(|(_, copied)| copied.indexes) {
        for (original, index) in catalog.indexes_on(source.id) {
            let columns = source.columns().unwrap_or_default();
            let new_place = |column: usize| place_of(table, &columns[column].name);
            let keys = index.keys.iter().map(|key| IndexKey {
                sql: key.sql.clone(),
                column: key.column.and_then(new_place),
            });
            let keys: Vec<IndexKey> = keys.collect();
            let exprs = keys.iter().map(|key| match key.column {
                Some(column) => Ok(ScalarExpr::Column(column)),
                None => plan_stored_expr(&after, table.id, &key.sql),
            });
            let exprs = exprs.collect::<Result<Vec<_>, _>>()?;
            let names = keys.iter().map(|key| match key.column {
                Some(column) => table.columns().unwrap_or_default()[column].name.as_str(),
                None => "expr",
            });
            let included = index_form(catalog.rules.of(source.id), original.id).included;
            let included = included.iter().map(|column| columns[*column].name.as_str());
            let about = names.chain(included).collect::<Vec<_>>().join("_");
            let label = catalog
                .exclusion_of(source.id, original.id)
                .map_or("idx", |_| "excl");
            let name = free_name(&table.name, Some(&about), label, |name| {
                taken.contains(name)
            });
            taken.insert(name.clone());
            let mut item = Item {
                id: GlobalId(next_id),
                schema: table.schema,
                name,
                owner: table.owner,
                create_sql: String::new(),
                depends_on: BTreeSet::from([table.id]),
                version: 1,
                kind: ItemKind::Index(Index {
                    on: table.id,
                    keys,
                    plan: super::view::empty_plan(index.plan.cluster),
                }),
            };
            item.create_sql = crate::statement::create_sql(&after, &item);
            if let Some(sql) = predicate_of(catalog.rules.of(source.id), original.id) {
                predicates.push(Rule::IndexPredicate {
                    index: item.id,
                    sql: sql.to_owned(),
                });
            }
            let old_rules = catalog.rules.of(source.id);
            predicates.extend(copied_order(old_rules, original.id, item.id));
            predicates.extend(old_rules.iter().filter_map(|rule| {
                let Rule::Declared(declared) = rule else {
                    return None;
                };
                let mut declared = declared.clone();
                if let Attribute::Included(included) = &mut declared.with {
                    *included = included.iter().copied().filter_map(new_place).collect();
                }
                let is_own = declared.part == Part::Index(original.id);
                declared.part = Part::Index(item.id);
                is_own.then_some(Rule::Declared(declared))
            }));
            next_id += 1;
            plans.push(CreateIndexPlan {
                item,
                on: table.id,
                keys: exprs,
                wants_arrangement: false,
                rules: None,
                notices: vec![],
            });
        }
    }
    create.rules.extend(predicates);
    Ok(plans)
}

/// The columns and constraints of a relation, as CREATE TABLE has them.
fn columns_of(
    session: &SessionView<'_>,
    relation: &Relation<'_>,
    copied: &LikeOptions,
) -> Result<(Vec<sql::ColumnDef>, Vec<TableConstraint>), SqlError> {
    let catalog = session.catalog;
    let desc = relation.stored_desc()?;
    if visible_columns(&desc).is_empty() {
        return Ok((vec![], vec![]));
    }
    let is_table =
        matches!(relation, Relation::Item(item) if matches!(item.kind, ItemKind::Table(_)));
    let columns = desc.columns().map(|(name, ty)| Column {
        name: name.to_owned(),
        ty: ty.ty.clone(),
        // The columns of a view have no constraint.
        nullable: ty.nullable || !is_table,
    });
    let mut table = Table {
        shard: ShardId(0),
        columns: columns.collect(),
        defaults: vec![],
        keys: vec![],
    };
    let (mut rules, mut identities) = (vec![], vec![]);
    if let Relation::Item(item) = relation
        && let ItemKind::Table(source) = &item.kind
    {
        for default in &source.defaults {
            match identity_of(catalog, item.id, Some(&default.sql)) {
                Some((sequence, identity)) if copied.identity => {
                    let ty = &source.columns[default.column].ty;
                    let stored = format!("{} DEFAULT {}", ty.pg_name(), default.sql);
                    identities.push((stored, identity_column(sequence, identity, ty)));
                }
                None if copied.defaults => {}
                Some(_) | None => continue,
            }
            table.defaults.push(default.clone());
        }
        if copied.indexes {
            table.keys.clone_from(&source.keys);
        }
        let kept = catalog.rules.of(item.id).iter().filter(|rule| match rule {
            Rule::Check(_) => copied.constraints,
            Rule::Generated(_) => copied.generated,
            Rule::Domain { .. } => true,
            Rule::Declared(declared) => matches!(declared.part, Part::Column(_)),
            Rule::ForeignKey(_) | Rule::IndexPredicate { .. } | Rule::IndexOrder { .. } => false,
        });
        rules.extend(kept.cloned());
    }
    let mut text = format!("CREATE TABLE copy {}", definition(catalog, &table, &rules));
    for (stored, written) in identities {
        text = text.replace(&stored, &written);
    }
    let parsed = syntax::parse::parse(&text)?.into_iter().next();
    let Some(Statement::CreateTable(create, _)) =
        parsed.map(|parsed| Arc::unwrap_or_clone(parsed.statement))
    else {
        let message = "the definition of a table cannot be read";
        return Err(SqlError::new(SqlState::INTERNAL_ERROR, message));
    };
    let mut constraints = create.constraints;
    for constraint in &mut constraints {
        // Keys get names of their own, CHECK constraints keep theirs.
        match constraint {
            TableConstraint::PrimaryKey(key) => key.name = None,
            TableConstraint::Unique(key) => key.name = None,
            _ => {}
        }
    }
    Ok((create.columns, constraints))
}

/// The first id that a table which is about to be created leaves free.
pub(super) fn next_id(create: &CreateItemPlan) -> u64 {
    let constraints = create.rules.iter().filter_map(Rule::constraint);
    create.item.id.0 + 1 + (keys_of(&create.item).len() + constraints.count()) as u64
}

fn place_of(table: &Item, name: &str) -> Option<usize> {
    let mut columns = table.columns().unwrap_or_default().iter();
    columns.position(|column| column.name == name)
}

/// The order of an index for its copy.
fn copied_order(rules: &[Rule], of: GlobalId, index: GlobalId) -> Option<Rule> {
    let options = order_of(rules, of).to_vec();
    (!options.is_empty()).then_some(Rule::IndexOrder { index, options })
}

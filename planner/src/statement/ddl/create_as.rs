//! CREATE TABLE AS and SELECT INTO.

use super::temporary::{TemporaryPlan, on_commit};
use crate::params::ParamTypes;
use crate::plans::{CreateItemPlan, CreateTableAsPlan, DdlPlan, Plan};
use crate::query::with::lower_with_ctes;
use crate::query::{ordered_relation, without_sort_keys};
use crate::statement::ddl::table::check_free;
use crate::statement::ddl::temporary::schema_of_new;
use crate::statement::definition::declared::collation_rules;
use crate::statement::{StatementContext, query};
use catalog::{Column, Item, ItemKind, Table};
use repr::{GlobalId, RelationDesc, ShardId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::Ident;
use syntax::ast::{CreateTableAs, TableSource, position};
use syntax::name::Name;
use syntax::parse::fold;

pub(crate) fn create_table_as(
    scx: &StatementContext<'_>,
    create: &CreateTableAs,
    temporary: bool,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let query = match &create.source {
        TableSource::Query(query) => query,
        TableSource::Prepared { name, args } => {
            return Ok(Plan::Ddl(DdlPlan::CreateTableFromPrepared {
                create: Arc::new(create.clone()),
                name: fold(name),
                args: query::arguments(scx, args, params)?,
            }));
        }
    };
    let (rows, desc, rules) = scx.with_queries(params, |planner| {
        let (hir, scope) = ordered_relation(planner, query)?;
        let rules = collation_rules(planner.collations(), &scope)?;
        let (hir, desc) = without_sort_keys((hir, scope));
        if !create.with_data {
            // Nothing is read.
            planner.take_needs();
        }
        Ok((lower_with_ctes(planner, hir)?, desc, rules))
    })?;
    let name = Name::new(&create.name)?;
    let schema = schema_of_new(scx.session, &name, temporary)?;
    if let Some(plan) = check_free(
        scx.session,
        schema.id,
        &name,
        create.if_not_exists,
        "CREATE TABLE AS",
    )? {
        return Ok(plan);
    }
    let on_commit = on_commit(create.on_commit.as_ref(), temporary)?;
    let id = scx.session.catalog.next_id;
    let mut item = Item {
        id: GlobalId(id),
        schema: schema.id,
        name: name.name,
        owner: scx.session.role()?.id,
        create_sql: String::new(),
        depends_on: BTreeSet::new(),
        version: 1,
        kind: ItemKind::Table(Table {
            shard: ShardId(id),
            columns: columns(&desc, &create.columns)?,
            defaults: vec![],
            keys: vec![],
        }),
    };
    item.create_sql = crate::statement::create_sql(scx.session.catalog, &item);
    Ok(Plan::Ddl(DdlPlan::CreateTableAs(CreateTableAsPlan {
        create: CreateItemPlan {
            item,
            replaces: None,
            security: None,
            notices: vec![],
            with: vec![],
            rules,
            temporary: TemporaryPlan {
                schema: None,
                on_commit,
            },
        },
        rows,
        desc,
        with_data: create.with_data,
        tag: create.tag,
    })))
}

/// The columns of a query as those of a table, the first ones with other names.
fn columns(desc: &RelationDesc, names: &[Ident]) -> Result<Vec<Column>, SqlError> {
    if names.len() > desc.arity() {
        let message = "too many column names were specified";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if desc.arity() > super::table::COLUMNS_MAX {
        let message = format!(
            "tables can have at most {} columns",
            super::table::COLUMNS_MAX
        );
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let mut columns: Vec<Column> = vec![];
    for (i, (name, ty)) in desc.columns().enumerate() {
        let (name, at) = match names.get(i) {
            Some(ident) => (fold(ident), position(ident.span)),
            None => (name.to_owned(), 0),
        };
        if columns.iter().any(|c| c.name == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(at));
        }
        if is_pseudo(&ty.ty) {
            let message = format!("column \"{name}\" has pseudo-type {}", ty.ty.base_name());
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message).at(at));
        }
        columns.push(Column {
            name,
            ty: ty.ty.clone(),
            nullable: true,
        });
    }
    Ok(columns)
}

/// Whether no column of a table can have this type.
pub(super) fn is_pseudo(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => is_pseudo(element),
        SqlType::Record(_)
        | SqlType::Void
        | SqlType::AnyArray
        | SqlType::AnyElement
        | SqlType::Any
        | SqlType::Unknown => true,
        _ => false,
    }
}

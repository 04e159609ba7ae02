//! UNIQUE indexes on materialized views.
//!
//! A view cannot refuse the write that gives it a duplicate. Unless the key follows from its query,
//! its dataflow counts the rows of each key, and has the error 23505 while a count is above one:
//! `rows` becomes `rows UNION ALL (SELECT error FROM rows GROUP BY key HAVING count(*) > 1)`. No
//! plan relies on such a key.

use super::stored::{database_of, plan_query};
use crate::mir::visit_scalars_mut;
use catalog::{Catalog, IndexKey, Item, ItemKind};
use plan::mir::Id;
use plan::{Mir, ScalarExpr};
use repr::{Datum, GlobalId, SqlError, SqlState, SqlType};
use syntax::name::quote;

/// The error in a plan has the index's OID after this text: the plan stays when names change.
const DUPLICATE: &str =
    "duplicate key value in a materialized view violates the unique index with OID ";

/// Whether a materialized view cannot have duplicates of these keys.
pub fn follows_from_query(view: &Item, keys: &[IndexKey]) -> bool {
    let is_indexed = |column: &usize| keys.iter().any(|key| key.column == Some(*column));
    let ItemKind::MaterializedView(view) = &view.kind else {
        return false;
    };
    let mut known = view.unique_keys.iter();
    known.any(|key| key.iter().all(is_indexed))
}

/// A relation with the columns of the view and no rows. It fails while `rows`, the view's query,
/// has duplicates of the keys.
pub fn duplicate_check(
    catalog: &Catalog,
    view: &Item,
    rows: &Mir,
    index: GlobalId,
    keys: &[IndexKey],
) -> Result<Mir, SqlError> {
    let mut groups = groups(catalog, view, keys)?;
    groups.visit_mut_post(&mut |node| {
        // A column that is `now()` has one value in all rows.
        visit_scalars_mut(node, &mut |scalar| scalar.fix_time(0));
        if matches!(node, Mir::Get { id: Id::Global(id), .. } if *id == view.id) {
            node.clone_from(rows);
        }
    });
    let message = format!("{DUPLICATE}{}", index.oid());
    let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message);
    let failing = Mir::Filter {
        input: Box::new(groups),
        predicates: vec![ScalarExpr::If {
            cond: Box::new(ScalarExpr::Column(0)),
            then: Box::new(ScalarExpr::Literal(
                Err(error),
                SqlType::Bool.nullable(false),
            )),
            els: Box::new(ScalarExpr::literal(Datum::FALSE, SqlType::Bool)),
        }],
    };
    let nulls = rows
        .types()
        .into_iter()
        .map(|column| ScalarExpr::null(column.ty));
    Ok(Mir::Project {
        input: Box::new(Mir::Map {
            input: Box::new(failing),
            scalars: nulls.collect(),
        }),
        outputs: (1..=rows.arity()).collect(),
    })
}

/// The error of a [`duplicate_check`] with the present name of its index. `None` for other errors.
pub fn with_index_name(catalog: &Catalog, error: &SqlError) -> Option<SqlError> {
    let oid: u32 = error.message.strip_prefix(DUPLICATE)?.parse().ok()?;
    let index = catalog
        .items
        .maintained()
        .find(|item| item.id.oid() == oid)?;
    let message = format!(
        "duplicate key value in a materialized view violates unique index \"{}\"",
        index.name
    );
    Some(error.clone().with_message(message))
}

/// For each key of the view without a NULL, whether several rows have it.
fn groups(catalog: &Catalog, view: &Item, keys: &[IndexKey]) -> Result<Mir, SqlError> {
    let schema = catalog.schemas.get(&view.schema);
    let schema = schema.ok_or_else(|| SqlError::relation_not_found(&view.name))?;
    let name = format!("{}.{}", quote(&schema.name), quote(&view.name));
    let values: Vec<&str> = keys.iter().map(|key| key.sql.as_str()).collect();
    let columns: Vec<String> = (0..keys.len()).map(|n| format!("k{n}")).collect();
    let (values, columns) = (values.join(", "), columns.join(", "));
    let sql = format!(
        "SELECT count(*) > 1 FROM (SELECT {values} FROM {name}) AS k ({columns}) \
         WHERE num_nulls({columns}) = 0 GROUP BY {columns}"
    );
    plan_query(catalog, database_of(catalog, view.id), &sql)
}

//! The filters of partial indexes.
//!
//! The table engine evaluates no functions, so it gets the comparisons of columns with values that
//! a WHERE clause implies: the footprint of a query with that clause. Everything else is left out,
//! and the index then has more rows than it needs.
//!
//! ```text
//! WHERE state IN ('new', 'paid') AND length(note) > 9      state = 'new' OR state = 'paid'
//! ```
//!
//! A filter names columns by position and has values of their types. So it is derived again when the
//! index is copied to another table, and when a column changes its type.

use catalog::Catalog;
use catalog::predicate::Predicate;
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule};
use executor::prepare::compile::ViewDefinitions;
use optimizer::optimize::{CatalogOracle, Footprint};
use plan::Mir;
use planner::statement::ddl::rules::predicate_of;
use planner::statement::{calls_user_function, plan_stored_expr};
use repr::GlobalId;
use table_engine::table::SPARSE_TREES_LEVEL;

use crate::column_types;

/// The rules of a table, with the filters that these of its indexes get in `catalog`.
pub(super) fn with_filters(
    catalog: &Catalog,
    table: GlobalId,
    mut rules: Vec<Rule>,
    indexes: impl IntoIterator<Item = GlobalId>,
) -> Vec<Rule> {
    for index in indexes {
        let filter = predicate_of(&rules, index).and_then(|sql| filter(catalog, table, sql));
        let new = filter.map(|filter| {
            Rule::Declared(DeclaredAttribute {
                part: Part::Index(index),
                with: Attribute::Filter(filter),
            })
        });
        let is_old = |rule: &Rule| {
            matches!(rule, Rule::Declared(DeclaredAttribute { with: Attribute::Filter(_), part })
                if *part == Part::Index(index))
        };
        if new.as_ref().is_none_or(|new| !rules.contains(new)) {
            rules.retain(|rule| !is_old(rule));
            rules.extend(new);
        }
    }
    rules
}

/// `None` if the index has to have all rows.
fn filter(catalog: &Catalog, table: GlobalId, sql: &str) -> Option<Predicate> {
    // The body of a function is inlined, and may be replaced later.
    if catalog.level < SPARSE_TREES_LEVEL || calls_user_function(catalog, table, sql).ok()? {
        return None;
    }
    let rows = Mir::Filter {
        input: Box::new(Mir::Get {
            id: plan::mir::Id::Global(table),
            types: column_types(catalog, table)?,
            keys: vec![],
        }),
        predicates: vec![plan_stored_expr(catalog, table, sql).ok()?],
    };
    let definitions = ViewDefinitions::default();
    let oracle = CatalogOracle::new(catalog, &definitions);
    let (_, filter) = Footprint::of(&rows).bind(&oracle, &[])?.pop()?;
    (!filter.clauses.is_empty()).then_some(filter)
}

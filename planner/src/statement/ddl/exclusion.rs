//! EXCLUDE constraints in CREATE TABLE and ALTER TABLE. Each is planned as an [index](catalog::exclusion).

use super::index::{check_method, index_name, index_on};
use super::rules::foreign_key::deferral;
use crate::names::item_desc;
use crate::plans::{CreateIndexPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::definition::declared::index_form;
use crate::statement::plan_stored_expr;
use catalog::exclusion::{Exclusion, ExclusionOperator};
use catalog::rules::{Attribute, Rule};
use catalog::{Catalog, Item, ItemKind};
use repr::{Feature, GlobalId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::CreateIndex;
use syntax::ast::sql::{ExcludeConstraint, ExcludeConstraintOperator, ObjectName, TableConstraint};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

pub(super) fn as_exclusion(constraint: &TableConstraint) -> Option<&ExcludeConstraint> {
    match constraint {
        TableConstraint::Exclude(exclude) => Some(exclude),
        _ => None,
    }
}

/// Plans a constraint of a table. `catalog` has the table with its rules as the statement has left them so far,
/// and gets the index and its rules, too.
pub(super) fn add_exclusion(
    session: &SessionView<'_>,
    catalog: &mut Catalog,
    table: GlobalId,
    constraint: &ExcludeConstraint,
) -> Result<CreateIndexPlan, SqlError> {
    if !catalog.level.has(Feature::Ranges) {
        return Err(SqlError::needs_upgrade("an EXCLUDE constraint"));
    }
    let session = SessionView {
        catalog,
        ..*session
    };
    let (on, create) = (catalog.item(table), as_index(constraint));
    let on = on.ok_or_else(|| SqlError::internal("a constraint without a table"))?;
    check_method(&create)?;
    let (Plan::Ddl(DdlPlan::CreateIndex(mut plan)), Some(desc)) =
        (index_on(&session, &create, on, 0)?, item_desc(on))
    else {
        return Err(SqlError::internal("a constraint without an index"));
    };
    if let (None, ItemKind::Index(index)) = (&constraint.name, &plan.item.kind) {
        plan.item.name = index_name(&session, &create, on, &index.keys, &desc, "excl");
        plan.item.create_sql = crate::statement::create_sql(catalog, &plan.item);
    }
    let operators = constraint
        .elements
        .iter()
        .map(|element| operator(&element.operator));
    let exclusion = Exclusion {
        operators: operators.collect::<Result<_, _>>()?,
        deferral: deferral(constraint.characteristics)?,
    };
    let mut rules = plan
        .rules
        .take()
        .unwrap_or_else(|| catalog.rules.of(table).to_vec());
    rules.push(Rule::of_index(
        plan.item.id,
        Attribute::Exclusion(exclusion),
    ));
    Arc::make_mut(&mut catalog.rules).set(table, rules);
    catalog.items.put(Arc::new(plan.item.clone()));
    catalog.next_id += 1;
    check_operators(catalog, table, &plan.item)?;
    Ok(plan)
}

fn as_index(constraint: &ExcludeConstraint) -> CreateIndex {
    let columns = || constraint.elements.iter().map(|element| &element.column);
    let last_part = |name: &ObjectName| Some(fold(name.0.last()?.as_ident()?));
    CreateIndex {
        name: constraint.name.clone(),
        if_not_exists: false,
        unique: false,
        concurrently: false,
        cluster: None,
        on: ObjectName(vec![]),
        method: constraint.index_method.clone(),
        keys: Some(columns().map(|key| key.column.expr.clone()).collect()),
        included: constraint.include.clone(),
        options: vec![],
        classes: columns()
            .map(|key| key.operator_class.as_ref().and_then(last_part))
            .collect(),
        parameters: vec![],
        nulls_distinct: true,
        predicate: constraint.where_clause.as_deref().cloned(),
    }
}

fn operator(written: &ExcludeConstraintOperator) -> Result<ExclusionOperator, SqlError> {
    let symbol = match written {
        ExcludeConstraintOperator::Token(symbol) => symbol.as_str(),
        ExcludeConstraintOperator::PGOperator(parts) => parts.last().map_or("", String::as_str),
    };
    match symbol {
        "=" => Ok(ExclusionOperator::Equal),
        "&&" => Ok(ExclusionOperator::Overlaps),
        "-|-" => Ok(ExclusionOperator::Adjacent),
        "<>" | "!=" => Ok(ExclusionOperator::NotEqual),
        _ => Err(
            unsupported_feature(format!("the operator {symbol} in an EXCLUDE constraint"))
                .with_hint("Use =, <>, or && or -|- of ranges."),
        ),
    }
}

/// Refuses an index of the table whose keys or whose method lack the operators of its constraint.
pub(super) fn check_operators(
    catalog: &Catalog,
    table: GlobalId,
    item: &Item,
) -> Result<(), SqlError> {
    let form = index_form(catalog.rules.of(table), item.id);
    let (Some(exclusion), ItemKind::Index(index)) = (form.exclusion, &item.kind) else {
        return Ok(());
    };
    if matches!(form.method, "gin" | "brin") {
        let message = format!(
            "access method \"{}\" does not support exclusion constraints",
            form.method
        );
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint("Use gist."));
    }
    let types = catalog
        .item(table)
        .and_then(|table| item_desc(table))
        .map_or(vec![], |desc| desc.types);
    for (key, operator) in index.keys.iter().zip(&exclusion.operators) {
        let ty = plan_stored_expr(catalog, table, &key.sql)?.typ(&types).ty;
        let (symbol, name) = (operator.symbol(), ty.base_name());
        let is_of_ranges = matches!(
            operator,
            ExclusionOperator::Overlaps | ExclusionOperator::Adjacent
        );
        if ty.has_uneven_padding()
            || is_of_ranges && matches!(ty, SqlType::Array(_) | SqlType::Inet | SqlType::Cidr)
        {
            return Err(unsupported_feature(format!(
                "the operator {symbol} of type {name} in an EXCLUDE constraint"
            ))
            .with_hint("Cast the key to text for =, or make a range of it for &&."));
        }
        if is_of_ranges && ty.range_kind().is_none() {
            let message = format!("operator does not exist: {name} {symbol} {name}");
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
        let is_lacking = match operator {
            ExclusionOperator::Equal => false,
            ExclusionOperator::NotEqual if ty.range_kind().is_some() => true,
            _ => matches!(form.method, "btree" | "hash"),
        };
        if is_lacking {
            let message = format!(
                "operator {symbol} is not a member of an operator family of method {}",
                form.method
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("Method gist has <> of scalars, and && and -|- of ranges."));
        }
    }
    Ok(())
}

/// Refuses to drop the index of a constraint by itself.
pub(super) fn check_not_exclusion(catalog: &Catalog, item: &Item) -> Result<(), SqlError> {
    let ItemKind::Index(index) = &item.kind else {
        return Ok(());
    };
    let Some(table) = catalog
        .exclusion_of(index.on, item.id)
        .and(catalog.item(index.on))
    else {
        return Ok(());
    };
    let (name, table) = (&item.name, &table.name);
    let message =
        format!("cannot drop index {name} because constraint {name} on table {table} requires it");
    Err(
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(format!(
            "You can drop constraint {name} on table {table} instead."
        )),
    )
}

/// The constraints among the rules of a table, as CREATE TABLE has them.
pub(super) fn definitions<'a>(
    catalog: &'a Catalog,
    rules: &'a [Rule],
) -> impl Iterator<Item = String> {
    rules.iter().filter_map(|rule| {
        let (exclusion, item) = (
            rule.attribute()?.as_exclusion()?,
            catalog.item(rule.index()?)?,
        );
        let ItemKind::Index(index) = &item.kind else {
            return None;
        };
        let keys = index.keys.iter().zip(&exclusion.operators);
        let keys = Vec::from_iter(
            keys.map(|(key, operator)| format!("{} WITH {}", key.sql, operator.symbol())),
        );
        let predicate = super::rules::predicate_of(rules, item.id)
            .map_or_else(String::new, |sql| format!(" WHERE ({sql})"));
        Some(format!(
            "CONSTRAINT {} EXCLUDE USING {} ({}){predicate}{}",
            syntax::name::quote(&item.name),
            index_form(rules, item.id).method,
            keys.join(", "),
            super::rules::foreign_key::deferral_words(exclusion.deferral)
        ))
    })
}

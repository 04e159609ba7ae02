//! pg_index, pg_constraint, pg_depend.

use super::class::defaults;
use super::object::{IndexInfo, oid};
use super::table::{Table, array, attribute_number, vector};
use super::type_info::{collation, declared_class, operator_class};
use super::{BuiltinCtx, rules};
use catalog::{ItemKind, KeyConstraintKind};
use planner::builtin::lookup;
use planner::session::PG_CATALOG;
use planner::statement::ddl::alter::constraint::keys_of_view;
use planner::statement::definition::stored::mentions_of_expr;
use repr::{Datum, RowArena};
use std::collections::BTreeSet;

pub(super) fn pg_index(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for index in ctx.indexes() {
        let mut columns = index.object.columns(ctx.catalog);
        let count = |n: usize| Datum::Int16(i16::try_from(n).unwrap_or(i16::MAX));
        let all = count(columns.len());
        columns.truncate(index.keys.len());
        let is =
            |f: fn(KeyConstraintKind) -> bool| Datum::Bool(index.key.is_some_and(|k| f(k.kind)));
        // An expression has attribute number 0.
        let numbers = index
            .keys
            .iter()
            .map(|(column, _)| Datum::Int16(column.map_or(0, attribute_number)));
        let included = index.form.included.iter();
        let numbers = numbers.chain(included.map(|c| Datum::Int16(attribute_number(*c))));
        let expressions: Vec<&str> = index
            .keys
            .iter()
            .filter(|(column, _)| column.is_none())
            .map(|(_, sql)| without_outer(sql))
            .collect();
        let expressions = ctx.with_short_types(expressions.join(", "));
        let predicate = index.predicate.clone().map(|sql| ctx.with_short_types(sql));
        table.add(&[
            ("indexrelid", Datum::Oid(index.object.oid)),
            ("indrelid", Datum::Oid(oid(index.table.id.0))),
            ("indnatts", all),
            ("indnkeyatts", count(columns.len())),
            ("indisunique", Datum::Bool(index.is_unique())),
            (
                "indnullsnotdistinct",
                is(KeyConstraintKind::nulls_are_equal),
            ),
            ("indisprimary", is(KeyConstraintKind::is_primary)),
            (
                "indisexclusion",
                Datum::Bool(index.form.exclusion.is_some()),
            ),
            (
                "indimmediate",
                Datum::Bool(
                    index
                        .constraint_kind()
                        .is_none_or(|(_, deferral)| !rules::deferral(deferral).0),
                ),
            ),
            ("indisvalid", Datum::TRUE),
            ("indisready", Datum::TRUE),
            ("indislive", Datum::TRUE),
            ("indkey", vector(numbers, &arena)),
            (
                "indcollation",
                vector(columns.iter().map(|c| Datum::Oid(collation(&c.ty))), &arena),
            ),
            (
                "indclass",
                vector(
                    columns.iter().enumerate().map(|(i, column)| {
                        let declared = index.form.classes.get(i);
                        let declared = declared.and_then(|class| declared_class(class));
                        Datum::Oid(declared.unwrap_or_else(|| operator_class(&column.ty)))
                    }),
                    &arena,
                ),
            ),
            (
                "indoption",
                vector(
                    (0..columns.len())
                        .map(|i| Datum::Int16(index.order.get(i).copied().unwrap_or(0).into())),
                    &arena,
                ),
            ),
            (
                "indexprs",
                if expressions.is_empty() {
                    Datum::Null
                } else {
                    Datum::String(&expressions)
                },
            ),
            (
                "indpred",
                predicate.as_deref().map_or(Datum::Null, Datum::String),
            ),
        ]);
    }
}

/// An expression without the parentheses that only a list of keys needs.
fn without_outer(sql: &str) -> &str {
    let inside = sql.strip_prefix('(').and_then(|s| s.strip_suffix(')'));
    inside.filter(|s| s.starts_with('(')).unwrap_or(sql)
}

pub(super) fn pg_constraint(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    super::trigger::pg_constraint(ctx, table);
    let (indexes, arena) = (ctx.indexes(), RowArena::new());
    for index in &indexes {
        let Some((kind, deferral)) = index.constraint_kind() else {
            continue;
        };
        let (object, on) = (&index.object, index.table);
        let (deferrable, deferred) = rules::deferral(deferral);
        table.add(&[
            ("oid", Datum::Oid(object.oid)),
            ("conname", Datum::String(object.name)),
            ("connamespace", Datum::Oid(object.schema)),
            ("contype", Datum::String(kind)),
            ("condeferrable", Datum::Bool(deferrable)),
            ("condeferred", Datum::Bool(deferred)),
            ("convalidated", Datum::TRUE),
            ("conrelid", Datum::Oid(oid(on.id.0))),
            ("conindid", Datum::Oid(object.oid)),
            ("confupdtype", Datum::String(" ")),
            ("confdeltype", Datum::String(" ")),
            ("confmatchtype", Datum::String(" ")),
            ("conislocal", Datum::TRUE),
            ("connoinherit", Datum::TRUE),
            (
                "conkey",
                array(
                    index
                        .keys
                        .iter()
                        .map(|(column, _)| Datum::Int16(column.map_or(0, attribute_number))),
                    &arena,
                ),
            ),
        ]);
    }
    rules::add_to_pg_constraint(ctx, table);
}

/// A row of pg_depend: the dependent object and its catalog, what it refers to, and how.
pub(super) type Dependency = ((&'static str, u32), (&'static str, u32, i16), &'static str);

fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let mut found = super::text_object::dependencies(ctx);
    for (object, item) in ctx.user_relations() {
        if matches!(item.kind, ItemKind::View(_) | ItemKind::MaterializedView(_)) {
            found.push((("pg_rewrite", object.oid), ("pg_class", object.oid, 0), "i"));
            found.extend(super::usage::dependencies(ctx, &object, item));
            let keys = keys_of_view(ctx.catalog, item).into_iter();
            let keys = keys.map(|key| ("pg_constraint", oid(key.0), 0));
            found.extend(keys.map(|key| (("pg_rewrite", object.oid), key, "n")));
        }
    }
    for index in ctx.indexes() {
        let constraint = index.constraint_kind();
        let IndexInfo {
            object,
            table,
            keys,
            predicate,
            ..
        } = index;
        let on = oid(table.id.0);
        let dependent = match constraint {
            Some(_) => {
                found.push((
                    ("pg_class", object.oid),
                    ("pg_constraint", object.oid, 0),
                    "i",
                ));
                ("pg_constraint", object.oid)
            }
            None => ("pg_class", object.oid),
        };
        let columns = keys
            .iter()
            .map(|(column, _)| column.map_or(0, attribute_number));
        found.extend(columns.map(|number| (dependent, ("pg_class", on, number), "a")));
        let expressions = keys.iter().filter(|(column, _)| column.is_none());
        let expressions = expressions.map(|(_, sql)| sql).chain(&predicate);
        let named: BTreeSet<i16> = expressions
            .filter_map(|sql| mentions_of_expr(ctx.catalog, table.id, sql).ok())
            .flat_map(|mentions| mentions.columns.into_iter().map(|column| column.number))
            .collect();
        found.extend(
            named
                .into_iter()
                .map(|number| (dependent, ("pg_class", on, number), "a")),
        );
    }
    found.extend(rules::dependencies(ctx));
    let defaults = defaults(ctx);
    for default in &defaults {
        let column = ("pg_class", default.table, default.column);
        found.push((("pg_attrdef", default.oid), column, "a"));
    }
    found.extend(super::sequence::dependencies(ctx, &defaults));
    found.extend(super::user_type::dependencies(ctx));
    found.extend(super::user_function::dependencies(ctx, &defaults));
    found.extend(super::policy::dependencies(ctx));
    found.extend(super::trigger::dependencies(ctx));
    found.extend(super::extension::members());
    found
}

pub(super) fn pg_depend(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let class = |name| Datum::Oid(lookup(PG_CATALOG, name).map_or(0, |r| r.id.oid()));
    for ((class_name, object), (on_class, on, number), kind) in dependencies(ctx) {
        table.add(&[
            ("classid", class(class_name)),
            ("objid", Datum::Oid(object)),
            ("refclassid", class(on_class)),
            ("refobjid", Datum::Oid(on)),
            ("refobjsubid", Datum::Int32(i32::from(number))),
            ("deptype", Datum::String(kind)),
        ]);
    }
}

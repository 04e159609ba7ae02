//! Usage of objects: the columns that views read, and the views `..._usage` of information_schema.

use super::BuiltinCtx;
use super::constraint_views::{Constraint, StandardConstraint, constraints, table_columns};
use super::object::{Object, oid, relation_columns};
use super::rules::RuleKind;
use super::table::Table;
use catalog::{Item, ItemKind, Schema, is_dropped};
use planner::session::PG_CATALOG;
use planner::statement::definition::stored::{mentions_of_expr, mentions_of_query};
use repr::{Datum, GlobalId};
use std::collections::BTreeSet;

/// A relation, and the number of a column from 1 on; 0 for a relation of which no column is named.
pub(super) type ReadColumn = (GlobalId, i16);

/// The columns that a view reads. Only its relations are known if its definition cannot be planned.
pub(super) fn read_by_view(ctx: &BuiltinCtx<'_>, view: &Item) -> BTreeSet<ReadColumn> {
    let Some(sql) = view.query_sql() else {
        return BTreeSet::new();
    };
    let Ok(mentions) = mentions_of_query(ctx.catalog, view.id, sql) else {
        return view.depends_on.iter().map(|id| (*id, 0)).collect();
    };
    let columns = mentions.columns.iter();
    let mut read: BTreeSet<ReadColumn> = columns
        .map(|column| (mentions.relations[column.of].id, column.number))
        .collect();
    for relation in &mentions.relations {
        if read.range((relation.id, 1)..).next().map(|(id, _)| *id) != Some(relation.id) {
            read.insert((relation.id, 0));
        }
    }
    read
}

/// A table or view that information_schema knows, with its schema.
fn standard<'a>(ctx: &BuiltinCtx<'a>, id: GlobalId) -> Option<(&'a Schema, &'a Item)> {
    let item = ctx.catalog.item(id)?;
    let schema = ctx.catalog.schemas.get(&item.schema)?;
    let is_standard = matches!(
        item.kind,
        ItemKind::Table(_) | ItemKind::View(_) | ItemKind::Source(_) | ItemKind::Sink(_)
    );
    is_standard.then_some((&**schema, &**item))
}

/// view_table_usage, and view_column_usage with `columns`.
pub(super) fn view_usage(ctx: &BuiltinCtx<'_>, columns: bool, table: &mut Table) {
    for (object, view) in ctx.user_relations().filter(|(o, _)| o.relkind() == "v") {
        let mut last = None;
        for (id, number) in read_by_view(ctx, view) {
            let Some((schema, used)) = standard(ctx, id) else {
                continue;
            };
            let mut values = vec![
                ("view_catalog", Datum::String(ctx.database)),
                ("view_schema", Datum::String(object.schema_name)),
                ("view_name", Datum::String(object.name)),
            ];
            values.extend(table_columns(ctx, schema, used));
            if columns {
                let place = usize::try_from(number - 1).ok();
                let all = used.columns().unwrap_or_default();
                let Some(column) = place.and_then(|place| all.get(place)) else {
                    continue;
                };
                values.push(("column_name", Datum::String(&column.name)));
            } else if last.replace(id) == Some(id) {
                continue;
            }
            table.add(&values);
        }
    }
}

/// column_udt_usage, and column_domain_usage with `domains`.
pub(super) fn column_types(ctx: &BuiltinCtx<'_>, domains: bool, table: &mut Table) {
    let relations = ctx.user_relations();
    for (object, item) in relations.filter(|(o, _)| matches!(o.relkind(), "r" | "v")) {
        for (at, column) in relation_columns(ctx.catalog, item).iter().enumerate() {
            if is_dropped(column.name) {
                continue;
            }
            let type_name = column.ty.typname();
            let domain = ctx.domain_of(object.oid, at);
            let mut values = match (domains, domain) {
                (false, _) => vec![
                    ("udt_catalog", Datum::String(ctx.database)),
                    ("udt_schema", Datum::String(ctx.schema_of_type(&column.ty))),
                    ("udt_name", Datum::String(&type_name)),
                ],
                (true, None) => continue,
                (true, Some(domain)) => {
                    let schema = ctx.catalog.schemas.get(&domain.schema);
                    let schema = schema.map_or("", |schema| &schema.name);
                    vec![
                        ("domain_catalog", Datum::String(ctx.database)),
                        ("domain_schema", Datum::String(schema)),
                        ("domain_name", Datum::String(&domain.name)),
                    ]
                }
            };
            values.extend([
                ("table_catalog", Datum::String(ctx.database)),
                ("table_schema", Datum::String(object.schema_name)),
                ("table_name", Datum::String(object.name)),
                ("column_name", Datum::String(column.name)),
            ]);
            table.add(&values);
        }
    }
}

/// The tables of key constraints, and those that foreign keys refer to.
pub(super) fn constraint_tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let Constraint {
            schema,
            table: own,
            kind,
            ..
        } = constraint;
        let (schema, used) = match kind {
            StandardConstraint::Key(_) => (*schema, *own),
            StandardConstraint::NotNull(_) => continue,
            StandardConstraint::Rule(rule) => match rule.kind {
                RuleKind::Check(_) => continue,
                RuleKind::ForeignKey(key) => match ctx.referenced(key) {
                    Some((schema, table, _)) => (schema, table),
                    None => continue,
                },
            },
        };
        let mut values = table_columns(ctx, schema, used).to_vec();
        values.extend(constraint.name_columns(ctx));
        table.add(&values);
    }
}

/// Which columns the generated ones are computed from.
pub(super) fn generated_columns(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (object, item) in ctx.user_relations() {
        let columns = relation_columns(ctx.catalog, item);
        for dependent in &columns {
            let Some(sql) = dependent.generation else {
                continue;
            };
            let mentions = mentions_of_expr(ctx.catalog, item.id, sql).unwrap_or_default();
            let used: BTreeSet<i16> = mentions.columns.iter().map(|c| c.number).collect();
            for number in used {
                let place = usize::try_from(number - 1).ok();
                let Some(column) = place.and_then(|place| columns.get(place)) else {
                    continue;
                };
                table.add(&[
                    ("table_catalog", Datum::String(ctx.database)),
                    ("table_schema", Datum::String(object.schema_name)),
                    ("table_name", Datum::String(object.name)),
                    ("column_name", Datum::String(column.name)),
                    ("dependent_column", Datum::String(dependent.name)),
                ]);
            }
        }
    }
}

/// The element types of array columns.
pub(super) fn element_types(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in ctx.objects() {
        let kind = match object.relkind() {
            "r" | "v" if !ctx.is_foreign(&object) => "TABLE",
            _ => continue,
        };
        for (column, number) in object.columns(ctx.catalog).iter().zip(1..) {
            let repr::SqlType::Array(element) = &column.ty else {
                continue;
            };
            if is_dropped(column.name) {
                continue;
            }
            let data_type = super::information_schema::data_type(element);
            let (collection, own) = (number.to_string(), format!("a{number}"));
            table.add(&[
                ("object_catalog", Datum::String(ctx.database)),
                ("object_schema", Datum::String(object.schema_name)),
                ("object_name", Datum::String(object.name)),
                ("object_type", Datum::String(kind)),
                ("collection_type_identifier", Datum::String(&collection)),
                ("data_type", Datum::String(&data_type)),
                ("udt_catalog", Datum::String(ctx.database)),
                ("udt_schema", Datum::String(ctx.schema_of_type(element))),
                ("udt_name", Datum::String(&element.typname())),
                ("dtd_identifier", Datum::String(&own)),
            ]);
        }
    }
}

pub(super) fn routines(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    super::user_function::routines(ctx, table);
    for function in planner::builtin::functions::functions() {
        let kind = match function.kind {
            "f" => Datum::String("FUNCTION"),
            _ => Datum::Null,
        };
        let data_type = super::information_schema::data_type(&function.ret);
        table.add(&[
            ("specific_catalog", Datum::String(ctx.database)),
            ("specific_schema", Datum::String(PG_CATALOG)),
            ("specific_name", Datum::String(&function.specific_name())),
            ("routine_catalog", Datum::String(ctx.database)),
            ("routine_schema", Datum::String(PG_CATALOG)),
            ("routine_name", Datum::String(function.name)),
            ("routine_type", kind),
            ("data_type", Datum::String(&data_type)),
            ("type_udt_catalog", Datum::String(ctx.database)),
            ("type_udt_schema", Datum::String(PG_CATALOG)),
            ("type_udt_name", Datum::String(&function.ret.typname())),
            ("dtd_identifier", Datum::String("0")),
            ("routine_body", Datum::String("EXTERNAL")),
            ("external_language", Datum::String("INTERNAL")),
            ("parameter_style", Datum::String("GENERAL")),
            ("sql_data_access", Datum::String("MODIFIES")),
            ("schema_level_routine", Datum::String("YES")),
            ("max_dynamic_result_sets", Datum::Int32(0)),
            ("security_type", Datum::String("INVOKER")),
        ]);
    }
}

pub(super) fn parameters(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    super::user_function::parameters(ctx, table);
    for function in planner::builtin::functions::functions() {
        let specific = function.specific_name();
        for (ty, number) in function.args.iter().zip(1..) {
            let data_type = super::information_schema::data_type(ty);
            table.add(&[
                ("specific_catalog", Datum::String(ctx.database)),
                ("specific_schema", Datum::String(PG_CATALOG)),
                ("specific_name", Datum::String(&specific)),
                ("ordinal_position", Datum::Int32(number)),
                ("parameter_mode", Datum::String("IN")),
                ("is_result", Datum::String("NO")),
                ("as_locator", Datum::String("NO")),
                ("data_type", Datum::String(&data_type)),
                ("udt_catalog", Datum::String(ctx.database)),
                ("udt_schema", Datum::String(PG_CATALOG)),
                ("udt_name", Datum::String(&ty.typname())),
                ("dtd_identifier", Datum::String(&number.to_string())),
            ]);
        }
    }
}

/// The types that domains are made from.
pub(super) fn domain_types(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, ty, domain) in super::user_type::domains(ctx) {
        table.add(&[
            ("udt_catalog", Datum::String(ctx.database)),
            (
                "udt_schema",
                Datum::String(ctx.schema_of_type(&domain.base)),
            ),
            ("udt_name", Datum::String(&domain.base.typname())),
            ("domain_catalog", Datum::String(ctx.database)),
            ("domain_schema", Datum::String(&schema.name)),
            ("domain_name", Datum::String(&ty.name)),
        ]);
    }
}

/// The columns that a view reads, as rows of pg_depend.
pub(super) fn dependencies(
    ctx: &BuiltinCtx<'_>,
    object: &Object<'_>,
    view: &Item,
) -> Vec<super::constraint::Dependency> {
    let read = read_by_view(ctx, view).into_iter();
    let dependent = ("pg_rewrite", object.oid);
    read.map(|(id, number)| (dependent, ("pg_class", oid(id.0), number), "n"))
        .collect()
}

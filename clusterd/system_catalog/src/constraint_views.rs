//! The views of information_schema about constraints.

use super::BuiltinCtx;
use super::object::{Kind, Object, oid};
use super::rules::{RuleConstraint, RuleKind, check_text, deferral};
use super::table::{Table, attribute_number, yes_or_no};
use catalog::rules::{Action, ForeignKey};
use catalog::{Item, ItemKind, KeyConstraint, Schema, Subject};
use planner::statement::definition::shown::shown_expr;
use repr::Datum;

/// A constraint as the standard sees it: NOT NULL is a check, too.
pub(super) struct Constraint<'a> {
    name: String,
    pub schema: &'a Schema,
    pub table: &'a Item,
    pub kind: StandardConstraint<'a>,
}

pub(super) enum StandardConstraint<'a> {
    Key(&'a KeyConstraint),
    Rule(RuleConstraint<'a>),
    /// The name of the column.
    NotNull(&'a str),
}

pub(super) fn constraints<'a>(ctx: &BuiltinCtx<'a>) -> Vec<Constraint<'a>> {
    let mut found = vec![];
    for (schema, table) in ctx.items() {
        let ItemKind::Table(definition) = &table.kind else {
            continue;
        };
        let mut add = |name: String, kind| {
            found.push(Constraint {
                name,
                schema,
                table,
                kind,
            });
        };
        for key in definition.keys.iter().filter(|k| k.kind.is_constraint()) {
            add(key.name.clone(), StandardConstraint::Key(key));
        }
        for (column, number) in definition.columns.iter().zip(0..) {
            if !column.nullable {
                let (schema, table) = (oid(schema.id.0), oid(table.id.0));
                let number = attribute_number(number);
                let name = format!("{schema}_{table}_{number}_not_null");
                add(name, StandardConstraint::NotNull(&column.name));
            }
        }
    }
    found.extend(ctx.rule_constraints().map(|rule| Constraint {
        name: rule.name.to_owned(),
        schema: rule.schema,
        table: rule.table,
        kind: StandardConstraint::Rule(rule),
    }));
    found.retain(|constraint| ctx.has_any_privilege(&Subject::Item(constraint.table.id)));
    found
}

impl Constraint<'_> {
    pub fn name_columns<'s>(&'s self, ctx: &BuiltinCtx<'s>) -> [(&'static str, Datum<'s>); 3] {
        [
            ("constraint_catalog", Datum::String(ctx.database)),
            ("constraint_schema", Datum::String(&self.schema.name)),
            ("constraint_name", Datum::String(&self.name)),
        ]
    }
}

/// Where information_schema says that a table is.
pub(super) fn table_columns<'s>(
    ctx: &BuiltinCtx<'s>,
    schema: &'s Schema,
    table: &'s Item,
) -> [(&'static str, Datum<'s>); 3] {
    [
        ("table_catalog", Datum::String(ctx.database)),
        ("table_schema", Datum::String(&schema.name)),
        ("table_name", Datum::String(&table.name)),
    ]
}

pub(super) fn table_constraints(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let (kind, nulls, (deferrable, deferred)) = match &constraint.kind {
            StandardConstraint::Key(key) if key.kind.is_primary() => {
                ("PRIMARY KEY", Datum::Null, deferral(key.kind.deferral()))
            }
            StandardConstraint::Key(key) => {
                let nulls = yes_or_no(!key.kind.nulls_are_equal());
                ("UNIQUE", nulls, deferral(key.kind.deferral()))
            }
            StandardConstraint::NotNull(_) => ("CHECK", Datum::Null, (false, false)),
            StandardConstraint::Rule(rule) => match rule.kind {
                RuleKind::Check(_) => ("CHECK", Datum::Null, (false, false)),
                RuleKind::ForeignKey(key) => ("FOREIGN KEY", Datum::Null, deferral(key.deferral)),
            },
        };
        let mut values = constraint.name_columns(ctx).to_vec();
        values.extend(table_columns(ctx, constraint.schema, constraint.table));
        values.extend([
            ("constraint_type", Datum::String(kind)),
            ("is_deferrable", yes_or_no(deferrable)),
            ("initially_deferred", yes_or_no(deferred)),
            ("enforced", yes_or_no(true)),
            ("nulls_distinct", nulls),
        ]);
        table.add(&values);
    }
}

pub(super) fn check_constraints(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let clause = match &constraint.kind {
            StandardConstraint::NotNull(column) => format!("{column} IS NOT NULL"),
            StandardConstraint::Rule(RuleConstraint {
                kind: RuleKind::Check(check),
                ..
            }) => {
                let shown = shown_expr(ctx.catalog, constraint.table.id, &check.sql);
                let definition = ctx.with_short_types(check_text(check, shown, false));
                definition["CHECK ".len()..].to_owned()
            }
            StandardConstraint::Key(_) | StandardConstraint::Rule(_) => continue,
        };
        let mut values = constraint.name_columns(ctx).to_vec();
        values.push(("check_clause", Datum::String(&clause)));
        table.add(&values);
    }
    for (schema, _, domain) in super::user_type::domains(ctx) {
        for check in &domain.checks {
            let clause = super::user_type::check_of_domain(ctx, domain, check, false);
            table.add(&[
                ("constraint_catalog", Datum::String(ctx.database)),
                ("constraint_schema", Datum::String(&schema.name)),
                ("constraint_name", Datum::String(&check.name)),
                ("check_clause", Datum::String(&clause["CHECK ".len()..])),
            ]);
        }
    }
}

pub(super) fn referential_constraints(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let StandardConstraint::Rule(RuleConstraint {
            kind: RuleKind::ForeignKey(key),
            ..
        }) = &constraint.kind
        else {
            continue;
        };
        let mut values = constraint.name_columns(ctx).to_vec();
        // A UNIQUE index is no constraint.
        if let Some((schema, _, unique)) = ctx.referenced(key)
            && unique.kind.is_constraint()
        {
            values.extend([
                ("unique_constraint_catalog", Datum::String(ctx.database)),
                ("unique_constraint_schema", Datum::String(&schema.name)),
                ("unique_constraint_name", Datum::String(&unique.name)),
            ]);
        }
        let matches = if key.match_full { "FULL" } else { "NONE" };
        values.extend([
            ("match_option", Datum::String(matches)),
            ("update_rule", rule(key.on_update)),
            ("delete_rule", rule(key.on_delete)),
        ]);
        table.add(&values);
    }
}

fn rule(action: Action) -> Datum<'static> {
    Datum::String(match action {
        Action::NoAction => "NO ACTION",
        Action::Restrict => "RESTRICT",
        Action::Cascade => "CASCADE",
        Action::SetNull => "SET NULL",
        Action::SetDefault => "SET DEFAULT",
    })
}

pub(super) fn key_column_usage(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let (columns, foreign) = match &constraint.kind {
            StandardConstraint::Key(key) => (&key.columns, None),
            StandardConstraint::Rule(RuleConstraint {
                kind: RuleKind::ForeignKey(key),
                ..
            }) => (&key.columns, Some(*key)),
            StandardConstraint::Rule(_) | StandardConstraint::NotNull(_) => continue,
        };
        let names = constraint.table.columns().unwrap_or_default();
        for (at, column) in columns.iter().enumerate() {
            let place = foreign.and_then(|key| place_in_key(ctx, key, at));
            let mut values = constraint.name_columns(ctx).to_vec();
            values.extend(table_columns(ctx, constraint.schema, constraint.table));
            values.extend([
                ("column_name", Datum::String(&names[*column].name)),
                ("ordinal_position", Datum::Int32(at as i32 + 1)),
                (
                    "position_in_unique_constraint",
                    place.map_or(Datum::Null, Datum::Int32),
                ),
            ]);
            table.add(&values);
        }
    }
}

/// The position from 1 in the referenced key of the column that a foreign key's column refers to.
fn place_in_key(ctx: &BuiltinCtx<'_>, key: &ForeignKey, at: usize) -> Option<i32> {
    let (_, _, unique) = ctx.referenced(key)?;
    let mut columns = unique.columns.iter();
    let place = columns.position(|column| *column == key.referenced[at])?;
    i32::try_from(place + 1).ok()
}

/// The columns that constraints need: for a foreign key the referenced ones.
pub(super) fn constraint_column_usage(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in &constraints(ctx) {
        let own = (constraint.schema, constraint.table);
        let ((schema, on), columns) = match &constraint.kind {
            StandardConstraint::Key(key) => (own, &key.columns),
            StandardConstraint::NotNull(_) => continue,
            StandardConstraint::Rule(rule) => match rule.kind {
                RuleKind::Check(check) => (own, &check.columns),
                RuleKind::ForeignKey(key) => match ctx.referenced(key) {
                    Some((schema, on, _)) => ((schema, on), &key.referenced),
                    None => continue,
                },
            },
        };
        let names = on.columns().unwrap_or_default();
        for column in columns {
            let mut values = constraint.name_columns(ctx).to_vec();
            values.extend(table_columns(ctx, schema, on));
            values.push(("column_name", Datum::String(&names[*column].name)));
            table.add(&values);
        }
    }
}

/// How many CHECK constraints a relation has, and whether PostgreSQL would give it triggers.
pub(super) fn rule_counts(ctx: &BuiltinCtx<'_>, object: &Object<'_>) -> (i16, bool) {
    let Kind::Item(item) = object.kind else {
        return (0, false);
    };
    let rules = &ctx.catalog.rules;
    let checks = ctx.catalog.rules.of(item.id).iter();
    let checks = checks.filter(|rule| matches!(rule, catalog::rules::Rule::Check(_)));
    let linked = rules.foreign_keys(item.id).next().is_some()
        || rules.references_to(item.id).next().is_some()
        || !ctx.catalog.triggers_of(item.id).is_empty();
    (i16::try_from(checks.count()).unwrap_or(i16::MAX), linked)
}

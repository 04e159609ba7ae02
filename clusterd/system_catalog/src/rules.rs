//! CHECK and FOREIGN KEY constraints: rows of pg_constraint and pg_depend, and their definitions.

use super::BuiltinCtx;
use super::constraint::Dependency;
use super::object::oid;
use super::table::{Table, array, attribute_number};
use catalog::rules::{Action, CheckRule, Deferral, ForeignKey, Rule};
use catalog::{Item, ItemKind, KeyConstraint, Schema};
use plan::scalar::pretty::pretty;
use planner::statement::ddl::rules::check_definition;
use planner::statement::ddl::rules::foreign_key::foreign_key_definition;
use planner::statement::definition::shown::shown_expr;
use repr::{Datum, RowArena};

/// A constraint that is not a key of its table.
#[derive(Clone, Copy, Debug)]
pub(super) struct RuleConstraint<'a> {
    pub oid: u32,
    pub name: &'a str,
    pub schema: &'a Schema,
    pub table: &'a Item,
    pub kind: RuleKind<'a>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum RuleKind<'a> {
    Check(&'a CheckRule),
    ForeignKey(&'a ForeignKey),
}

impl<'a> BuiltinCtx<'a> {
    pub(super) fn rule_constraints(&self) -> impl Iterator<Item = RuleConstraint<'a>> + use<'a> {
        let catalog = self.catalog;
        self.items().flat_map(move |(schema, table)| {
            let rules = catalog.rules.of(table.id).iter();
            rules.filter_map(move |rule| {
                let (id, name, kind) = match rule {
                    Rule::Check(check) => (check.id, &check.name, RuleKind::Check(check)),
                    Rule::ForeignKey(key) => (key.id, &key.name, RuleKind::ForeignKey(key)),
                    Rule::Generated(_)
                    | Rule::IndexPredicate { .. }
                    | Rule::IndexOrder { .. }
                    | Rule::Declared(_)
                    | Rule::Domain { .. } => return None,
                };
                Some(RuleConstraint {
                    oid: oid(id.0),
                    name,
                    schema,
                    table,
                    kind,
                })
            })
        })
    }

    /// The table that a foreign key refers to, with its schema and the key.
    pub(super) fn referenced(
        &self,
        key: &ForeignKey,
    ) -> Option<(&'a Schema, &'a Item, &'a KeyConstraint)> {
        let table = self.catalog.item(key.references)?;
        let schema = self.catalog.schemas.get(&table.schema)?;
        let mut keys = catalog::item::keys_of(table).iter();
        let found = keys.find(|found| found.id == key.key)?;
        Some((schema, table, found))
    }
}

impl RuleConstraint<'_> {
    /// As `pg_get_constraintdef` shows it. `is_visible` tells whether a table's name does without
    /// its schema.
    pub fn definition(
        &self,
        ctx: &BuiltinCtx<'_>,
        pretty: bool,
        is_visible: impl Fn(&Item) -> bool,
    ) -> String {
        match (self.kind, &self.table.kind) {
            (RuleKind::Check(check), _) => {
                let shown = shown_expr(ctx.catalog, self.table.id, &check.sql);
                ctx.with_short_types(check_text(check, shown, pretty))
            }
            (RuleKind::ForeignKey(key), ItemKind::Table(table)) => {
                let referenced = ctx.catalog.item(key.references);
                let with_schema = !referenced.is_some_and(|item| is_visible(item));
                foreign_key_definition(ctx.catalog, table, key, with_schema)
            }
            (RuleKind::ForeignKey(_), _) => String::new(),
        }
    }
}

/// `CHECK (...)` with the condition as PostgreSQL shows it, if that is known.
pub(super) fn check_text(check: &CheckRule, shown: Option<String>, is_pretty: bool) -> String {
    let Some(mut sql) = shown else {
        return check_definition(check, is_pretty);
    };
    if is_pretty {
        sql = pretty(&sql);
    }
    let inherit = if check.no_inherit { " NO INHERIT" } else { "" };
    let valid = if check.is_valid { "" } else { " NOT VALID" };
    format!("CHECK ({sql}){inherit}{valid}")
}

fn action(action: Action) -> Datum<'static> {
    Datum::String(match action {
        Action::NoAction => "a",
        Action::Restrict => "r",
        Action::Cascade => "c",
        Action::SetNull => "n",
        Action::SetDefault => "d",
    })
}

/// Returns `(is_deferrable, is_initially_deferred)`.
pub(super) fn deferral(deferral: Deferral) -> (bool, bool) {
    match deferral {
        Deferral::NotDeferrable => (false, false),
        Deferral::InitiallyImmediate => (true, false),
        Deferral::InitiallyDeferred => (true, true),
    }
}

/// Attribute numbers; NULL if there are none.
fn numbers<'a>(columns: &[usize], arena: &'a RowArena) -> Datum<'a> {
    match columns {
        [] => Datum::Null,
        columns => {
            let numbers = columns.iter().map(|c| Datum::Int16(attribute_number(*c)));
            array(numbers, arena)
        }
    }
}

pub(super) fn add_to_pg_constraint(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for constraint in ctx.rule_constraints() {
        let arena = RowArena::new();
        let mut values = vec![
            ("oid", Datum::Oid(constraint.oid)),
            ("conname", Datum::String(constraint.name)),
            ("connamespace", Datum::Oid(oid(constraint.schema.id.0))),
            ("conrelid", Datum::Oid(oid(constraint.table.id.0))),
            ("conislocal", Datum::TRUE),
        ];
        match constraint.kind {
            RuleKind::Check(check) => values.extend([
                ("contype", Datum::String("c")),
                ("convalidated", Datum::Bool(check.is_valid)),
                ("confupdtype", Datum::String(" ")),
                ("confdeltype", Datum::String(" ")),
                ("confmatchtype", Datum::String(" ")),
                ("connoinherit", Datum::Bool(check.no_inherit)),
                ("conkey", numbers(&check.columns, &arena)),
                ("conbin", Datum::String(&check.sql)),
            ]),
            RuleKind::ForeignKey(key) => {
                let (deferrable, deferred) = deferral(key.deferral);
                let matches = if key.match_full { "f" } else { "s" };
                values.extend([
                    ("contype", Datum::String("f")),
                    ("condeferrable", Datum::Bool(deferrable)),
                    ("condeferred", Datum::Bool(deferred)),
                    ("convalidated", Datum::Bool(key.is_valid)),
                    ("conindid", Datum::Oid(oid(key.key.0))),
                    ("confrelid", Datum::Oid(oid(key.references.0))),
                    ("confupdtype", action(key.on_update)),
                    ("confdeltype", action(key.on_delete)),
                    ("confmatchtype", Datum::String(matches)),
                    ("connoinherit", Datum::TRUE),
                    ("conkey", numbers(&key.columns, &arena)),
                    ("confkey", numbers(&key.referenced, &arena)),
                    ("confdelsetcols", numbers(&key.set_columns, &arena)),
                ]);
            }
        }
        table.add(&values);
    }
}

/// The dependencies of constraints, for pg_depend.
pub(super) fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let mut found = vec![];
    for constraint in ctx.rule_constraints() {
        let dependent = ("pg_constraint", constraint.oid);
        let mut add = |table: u32, columns: &[usize], kind| {
            let columns = columns.iter().map(|c| attribute_number(*c));
            found.extend(columns.map(|c| (dependent, ("pg_class", table, c), kind)));
        };
        let own = oid(constraint.table.id.0);
        match constraint.kind {
            RuleKind::Check(check) => add(own, &check.columns, "a"),
            RuleKind::ForeignKey(key) => {
                add(own, &key.columns, "a");
                add(oid(key.references.0), &key.referenced, "n");
                let index = ("pg_class", oid(key.key.0), 0);
                found.push((dependent, index, "n"));
            }
        }
    }
    found
}

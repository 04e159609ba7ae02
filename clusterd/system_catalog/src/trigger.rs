//! Triggers in pg_trigger, pg_constraint, pg_depend and information_schema, and as SQL.

use super::BuiltinCtx;
use super::constraint::Dependency;
use super::object::oid;
use super::table::{Table, attribute_number, vector};
use catalog::rules::Deferral;
use catalog::triggers::{BuiltinTrigger, Enabled, Event, Timing, Trigger};
use catalog::{Item, Schema, Subject};
use plan::scalar::func::quote_literal;
use planner::signature::full_name;
use planner::statement::ddl::trigger::condition;
use planner::statement::ddl::trigger::dependencies::used_objects;
use repr::{Datum, RowArena};
use std::collections::HashMap;
use syntax::name::quote;

/// A trigger of the session's database.
#[derive(Clone, Copy)]
pub(super) struct Listed<'a> {
    schema: &'a Schema,
    pub table: &'a Item,
    pub trigger: &'a Trigger,
}

pub(super) fn listed<'a>(ctx: &'a BuiltinCtx<'_>) -> impl Iterator<Item = Listed<'a>> {
    ctx.catalog.triggers().filter_map(|(table, trigger)| {
        let table = ctx.catalog.item(table)?;
        let schema = ctx.schemas().find(|schema| schema.id == table.schema)?;
        Some(Listed {
            schema,
            table,
            trigger,
        })
    })
}

pub(super) fn pg_trigger(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for of in listed(ctx) {
        let (trigger, arena) = (of.trigger, RowArena::new());
        let arguments = Vec::from_iter(
            trigger
                .arguments
                .iter()
                .flat_map(|text| text.bytes().chain([0])),
        );
        let columns = trigger
            .columns
            .iter()
            .map(|at| Datum::Int16(attribute_number(*at)));
        let enabled = match trigger.enabled {
            Enabled::OnOrigin => "O",
            Enabled::Never => "D",
            Enabled::OnReplica => "R",
            Enabled::Always => "A",
        };
        let [is_deferrable, is_deferred] = deferral_flags(trigger);
        table.add(&[
            ("oid", Datum::Oid(trigger.id.oid())),
            ("tgrelid", Datum::Oid(of.table.id.oid())),
            ("tgname", Datum::String(&trigger.name)),
            ("tgfoid", Datum::Oid(trigger.function.oid())),
            ("tgtype", Datum::Int16(type_bits(trigger))),
            ("tgenabled", Datum::String(enabled)),
            (
                "tgconstraint",
                Datum::Oid(trigger.deferral.map_or(0, |_| trigger.id.oid())),
            ),
            ("tgdeferrable", is_deferrable),
            ("tginitdeferred", is_deferred),
            (
                "tgnargs",
                Datum::Int16(i16::try_from(trigger.arguments.len()).unwrap_or(i16::MAX)),
            ),
            ("tgattr", vector(columns, &arena)),
            ("tgargs", Datum::Bytes(&arguments)),
            ("tgqual", optional(&of.condition(ctx))),
            ("tgoldtable", optional(&trigger.old_table)),
            ("tgnewtable", optional(&trigger.new_table)),
        ]);
    }
}

/// The rows of constraint triggers in pg_constraint.
pub(super) fn pg_constraint(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for of in listed(ctx).filter(|of| of.trigger.deferral.is_some()) {
        let [is_deferrable, is_deferred] = deferral_flags(of.trigger);
        table.add(&[
            ("oid", Datum::Oid(of.trigger.id.oid())),
            ("conname", Datum::String(&of.trigger.name)),
            ("connamespace", Datum::Oid(oid(of.schema.id.0))),
            ("contype", Datum::String("t")),
            ("condeferrable", is_deferrable),
            ("condeferred", is_deferred),
            ("convalidated", Datum::TRUE),
            ("conrelid", Datum::Oid(of.table.id.oid())),
            ("conislocal", Datum::TRUE),
            ("connoinherit", Datum::TRUE),
        ]);
    }
}

/// `information_schema.triggers` has a row for each event but TRUNCATE.
pub(super) fn triggers(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let mut orders = HashMap::new();
    for of in listed(ctx).filter(|of| ctx.has_any_privilege(&Subject::Item(of.table.id))) {
        let trigger = of.trigger;
        for event in trigger
            .events
            .iter()
            .filter(|event| **event != Event::Truncate)
        {
            let order = orders
                .entry((
                    of.table.id,
                    event.name(),
                    trigger.timing.name(),
                    trigger.level(),
                ))
                .or_insert(0);
            *order += 1;
            table.add(&[
                ("trigger_catalog", Datum::String(ctx.database)),
                ("trigger_schema", Datum::String(&of.schema.name)),
                ("trigger_name", Datum::String(&trigger.name)),
                ("event_manipulation", Datum::String(event.name())),
                ("event_object_catalog", Datum::String(ctx.database)),
                ("event_object_schema", Datum::String(&of.schema.name)),
                ("event_object_table", Datum::String(&of.table.name)),
                ("action_order", Datum::Int32(*order)),
                ("action_condition", optional(&of.condition(ctx))),
                ("action_statement", Datum::String(&of.action(ctx))),
                ("action_orientation", Datum::String(trigger.level())),
                ("action_timing", Datum::String(trigger.timing.name())),
                ("action_reference_old_table", optional(&trigger.old_table)),
                ("action_reference_new_table", optional(&trigger.new_table)),
            ]);
        }
    }
}

pub(super) fn triggered_update_columns(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for of in listed(ctx).filter(|of| ctx.has_any_privilege(&Subject::Item(of.table.id))) {
        for column in of.column_names() {
            table.add(&[
                ("trigger_catalog", Datum::String(ctx.database)),
                ("trigger_schema", Datum::String(&of.schema.name)),
                ("trigger_name", Datum::String(&of.trigger.name)),
                ("event_object_catalog", Datum::String(ctx.database)),
                ("event_object_schema", Datum::String(&of.schema.name)),
                ("event_object_table", Datum::String(&of.table.name)),
                ("event_object_column", Datum::String(column)),
            ]);
        }
    }
}

pub(super) fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let mut found = vec![];
    for Listed { table, trigger, .. } in listed(ctx) {
        let dependent = ("pg_trigger", trigger.id.oid());
        found.push((dependent, ("pg_class", table.id.oid(), 0), "a"));
        found.extend(
            used_objects(ctx.catalog, table.id, trigger)
                .into_iter()
                .map(|id| {
                    let class = ctx
                        .catalog
                        .functions
                        .get(id)
                        .map_or("pg_type", |_| "pg_proc");
                    (dependent, (class, id.oid(), 0), "n")
                }),
        );
    }
    found
}

impl<'a> Listed<'a> {
    /// `pg_get_triggerdef`. `with_schema`: the table's name is qualified.
    pub fn definition(self, ctx: &BuiltinCtx<'_>, pretty: bool, with_schema: bool) -> String {
        let trigger = self.trigger;
        let columns = Vec::from_iter(self.column_names().map(quote)).join(", ");
        let events = trigger.events.iter().map(|event| match event {
            Event::Update if !columns.is_empty() => format!("UPDATE OF {columns}"),
            other => other.name().to_owned(),
        });
        let schema = if with_schema {
            format!("{}.", quote(&self.schema.name))
        } else {
            String::new()
        };
        let mut words = vec![format!(
            "CREATE {}TRIGGER {} {} {} ON {schema}{}",
            trigger.deferral.map_or("", |_| "CONSTRAINT "),
            quote(&trigger.name),
            trigger.timing.name(),
            Vec::from_iter(events).join(" OR "),
            quote(&self.table.name),
        )];
        words.extend(trigger.deferral.map(|deferral| match deferral {
            Deferral::NotDeferrable => "NOT DEFERRABLE INITIALLY IMMEDIATE".to_owned(),
            Deferral::InitiallyImmediate => "DEFERRABLE INITIALLY IMMEDIATE".to_owned(),
            Deferral::InitiallyDeferred => "DEFERRABLE INITIALLY DEFERRED".to_owned(),
        }));
        words.extend(
            trigger
                .has_transition_tables()
                .then(|| "REFERENCING".to_owned()),
        );
        words.extend(
            trigger
                .old_table
                .iter()
                .map(|name| format!("OLD TABLE AS {}", quote(name))),
        );
        words.extend(
            trigger
                .new_table
                .iter()
                .map(|name| format!("NEW TABLE AS {}", quote(name))),
        );
        words.push(format!("FOR EACH {}", trigger.level()));
        let condition = if pretty {
            trigger.condition.clone()
        } else {
            self.condition(ctx)
        };
        words.extend(condition.map(|sql| format!("WHEN ({sql})")));
        words.push(self.action(ctx));
        words.join(" ")
    }

    fn action(self, ctx: &BuiltinCtx<'_>) -> String {
        let function = ctx
            .catalog
            .functions
            .get(self.trigger.function)
            .map(|function| {
                if ctx.is_function_visible(function) {
                    quote(&function.name)
                } else {
                    full_name(ctx.catalog, function)
                }
            });
        let arguments = Vec::from_iter(
            self.trigger
                .arguments
                .iter()
                .map(|text| quote_literal(text)),
        );
        format!(
            "EXECUTE FUNCTION {}({})",
            function
                .as_deref()
                .or(self.trigger.builtin().map(BuiltinTrigger::name))
                .unwrap_or_default(),
            arguments.join(", ")
        )
    }

    fn condition(self, ctx: &BuiltinCtx<'_>) -> Option<String> {
        (self.trigger.condition.as_ref()).map(|sql| condition::shown(ctx.catalog, self.table, sql))
    }

    fn column_names(self) -> impl Iterator<Item = &'a str> {
        let columns = self.table.columns().unwrap_or_default();
        self.trigger
            .columns
            .iter()
            .filter_map(|at| Some(columns.get(*at)?.name.as_str()))
    }
}

/// `tgtype`.
fn type_bits(trigger: &Trigger) -> i16 {
    let timing = match trigger.timing {
        Timing::After => 0,
        Timing::Before => 2,
        Timing::InsteadOf => 64,
    };
    let events = trigger.events.iter().map(|event| match event {
        Event::Insert => 4,
        Event::Delete => 8,
        Event::Update => 16,
        Event::Truncate => 32,
    });
    i16::from(trigger.is_for_rows) + timing + events.sum::<i16>()
}

fn deferral_flags(trigger: &Trigger) -> [Datum<'static>; 2] {
    let deferral = trigger.deferral.unwrap_or(Deferral::NotDeferrable);
    [
        deferral != Deferral::NotDeferrable,
        deferral == Deferral::InitiallyDeferred,
    ]
    .map(Datum::Bool)
}

fn optional(text: &Option<String>) -> Datum<'_> {
    text.as_deref().map_or(Datum::Null, Datum::String)
}

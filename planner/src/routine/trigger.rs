//! The triggers that one statement may fire on one table.

use super::pure::SetForm;
use super::{Signature, TriggerValue, ValueType, compile, pure, vector_trigger};
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::names::item_desc;
use crate::params::ParamTypes;
use crate::query::QueryContext;
use crate::query::inline::InlineMode;
use crate::session::SessionView;
use crate::statement::ddl::trigger::condition;
use crate::statement::plan_stored_expr;
use crate::types::cast;
use catalog::rules::Rule;
use catalog::triggers::{Event, Timing, Trigger};
use catalog::{Catalog, Item};
use plan::ScalarExpr;
use repr::error::Result;
use repr::{ArrayDim, Datum, Row, RowPacker};
use std::sync::Arc;
use syntax::parse::plpgsql::names_in;

#[derive(Clone, Debug)]
pub struct TableTriggers {
    pub table: Arc<Item>,
    /// The statement's events, in the order of its BEFORE STATEMENT triggers.
    pub events: Vec<Event>,
    /// In the order of their names.
    pub triggers: Vec<PlannedTrigger>,
}

/// A trigger for one event. Its expressions read the old row, followed by the new one.
#[derive(Clone, Debug)]
pub struct PlannedTrigger {
    pub trigger: Arc<Trigger>,
    pub event: Event,
    pub condition: Option<ScalarExpr>,
    /// The call of a BEFORE ROW trigger that needs no session.
    pub body: Option<ScalarExpr>,
}

/// The session's part in the choice of triggers.
#[derive(Clone, Copy, Debug)]
pub struct FiringMode {
    /// `session_replication_role` is `replica`, and in effect.
    pub is_replica: bool,
    /// Triggers run as the owner of their table, not as the session's role.
    pub as_owner: bool,
}

impl TableTriggers {
    /// `None` if the statement fires none. `assigned` are the columns that it updates.
    pub fn plan(
        session: &SessionView<'_>,
        table: &Arc<Item>,
        events: &[Event],
        assigned: &[usize],
        mode: FiringMode,
    ) -> Result<Option<TableTriggers>> {
        let (catalog, mut triggers) = (session.catalog, vec![]);
        if catalog.triggers_of(table.id).is_empty() {
            return Ok(None);
        }
        let assigned = with_generated(catalog, table, assigned)?;
        for trigger in catalog
            .triggers_of(table.id)
            .iter()
            .filter(|of| of.is_enabled(mode.is_replica))
        {
            let is_assigned = trigger.columns.is_empty()
                || trigger.columns.iter().any(|of| assigned.contains(of));
            let fires = |event: &&Event| {
                trigger.events.contains(event) && (**event != Event::Update || is_assigned)
            };
            for &event in events.iter().filter(fires) {
                let may_inline =
                    trigger.timing == Timing::Before && trigger.is_for_rows && !mode.as_owner;
                let condition = trigger
                    .condition
                    .as_ref()
                    .map(|sql| condition::plan(catalog, table, sql));
                triggers.push(PlannedTrigger {
                    trigger: Arc::clone(trigger),
                    event,
                    condition: condition.transpose()?,
                    body: match trigger.builtin() {
                        Some(builtin) => Some(vector_trigger::body(
                            catalog, builtin, trigger, table, event, &assigned,
                        )?),
                        None => may_inline
                            .then(|| pure_body(session, table, trigger, event))
                            .flatten(),
                    },
                });
            }
        }
        Ok((!triggers.is_empty()).then(|| TableTriggers {
            table: Arc::clone(table),
            events: events.to_vec(),
            triggers,
        }))
    }

    pub fn of(&self, timing: Timing, is_for_rows: bool) -> impl Iterator<Item = &PlannedTrigger> {
        self.triggers
            .iter()
            .filter(move |of| of.is(timing, is_for_rows))
    }

    /// Whether a trigger may change or skip rows.
    pub fn change_rows(&self) -> bool {
        self.of(Timing::Before, true).next().is_some()
    }

    /// Whether the session runs a trigger for each row before it is written.
    pub fn call_by_row(&self) -> bool {
        self.of(Timing::Before, true)
            .any(|trigger| trigger.body.is_none())
    }

    /// Whether the session runs a trigger before the statement has ended.
    pub fn call_before(&self) -> bool {
        self.call_by_row()
            || self.replace_writes()
            || self.of(Timing::Before, false).next().is_some()
    }

    /// Whether INSTEAD OF triggers take the rows.
    pub fn replace_writes(&self) -> bool {
        self.of(Timing::InsteadOf, true).next().is_some()
    }

    pub fn call_after(&self) -> bool {
        self.triggers
            .iter()
            .any(|of| of.trigger.timing == Timing::After)
    }

    /// Whether a trigger looks at the rows that the statement changes.
    pub fn need_rows(&self) -> bool {
        (self.triggers.iter())
            .any(|of| of.trigger.is_for_rows || of.trigger.has_transition_tables())
    }

    pub fn exprs(&self) -> impl Iterator<Item = &ScalarExpr> {
        self.triggers
            .iter()
            .flat_map(|of| of.condition.iter().chain(&of.body))
    }

    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut ScalarExpr> {
        self.triggers
            .iter_mut()
            .flat_map(|of| of.condition.iter_mut().chain(&mut of.body))
    }
}

impl PlannedTrigger {
    pub fn is(&self, timing: Timing, is_for_rows: bool) -> bool {
        (self.trigger.timing, self.trigger.is_for_rows) == (timing, is_for_rows)
    }
}

/// The positions of the columns that NEW and OLD have.
pub fn visible_columns(table: &Item) -> impl Iterator<Item = usize> {
    let columns = table.columns().unwrap_or_default().iter().enumerate();
    columns
        .filter(|(_, column)| !catalog::is_dropped(&column.name))
        .map(|(at, _)| at)
}

impl TriggerValue {
    /// The value, as a row with one column. NEW and OLD are NULL here.
    pub fn constant(self, catalog: &Catalog, table: &Item, trigger: &Trigger, event: Event) -> Row {
        let (mut packer, arguments) = (RowPacker::new(), &trigger.arguments);
        let count = i32::try_from(arguments.len()).unwrap_or(i32::MAX);
        packer.push(match self {
            TriggerValue::Arguments if count > 0 => {
                let dim = ArrayDim {
                    lower_bound: 0,
                    length: count as _,
                };
                packer.push_array(
                    &[dim],
                    Vec::from_iter(arguments.iter().map(|text| Datum::String(text))),
                );
                return packer.finish_row();
            }
            TriggerValue::New | TriggerValue::Old | TriggerValue::Arguments => Datum::Null,
            TriggerValue::Name => Datum::String(&trigger.name),
            TriggerValue::When => Datum::String(trigger.timing.name()),
            TriggerValue::Level => Datum::String(trigger.level()),
            TriggerValue::Operation => Datum::String(event.name()),
            TriggerValue::TableId => Datum::Oid(table.id.oid()),
            TriggerValue::TableName => Datum::String(&table.name),
            TriggerValue::TableSchema => {
                Datum::String(catalog.schemas.get(&table.schema).map_or("", |of| &of.name))
            }
            TriggerValue::ArgumentCount => Datum::Int32(count),
        });
        packer.finish_row()
    }
}

/// An UPDATE also assigns the generated columns that depend on the columns which it names.
fn with_generated(catalog: &Catalog, table: &Item, assigned: &[usize]) -> Result<Vec<usize>> {
    let mut all = assigned.to_vec();
    let names_columns = catalog
        .triggers_of(table.id)
        .iter()
        .any(|trigger| !trigger.columns.is_empty());
    for rule in catalog.rules.of(table.id).iter().filter(|_| names_columns) {
        if let Rule::Generated(rule) = rule
            && plan_stored_expr(catalog, table.id, &rule.sql)?
                .support()
                .iter()
                .any(|of| assigned.contains(of))
        {
            all.push(rule.column);
        }
    }
    Ok(all)
}

/// `None` if the function needs a session.
fn pure_body(
    session: &SessionView<'_>,
    table: &Item,
    trigger: &Trigger,
    event: Event,
) -> Option<ScalarExpr> {
    let catalog = session.catalog;
    let function = catalog.functions.get(trigger.function)?;
    // The depth counts the calls that the session makes.
    if names_in(&function.body.sql)
        .ok()?
        .contains("pg_trigger_depth")
    {
        return None;
    }
    let signature = Signature::of_trigger(catalog, function.id, table.id);
    let routine = compile(catalog, function, &signature).ok()?;
    let mut qcx = QueryContext::new(session, ParamTypes::default());
    qcx.inlining.mode = InlineMode::Statement;
    let pure = pure::plan_compiled(&qcx, function, &signature, &routine, SetForm::Array).ok()?;
    session.guard().ok()?.check_needs(&qcx.take_needs()).ok()?;
    let (types, row): (_, &ValueType) = (item_desc(table)?.types, &signature.result);
    let record = |first: usize| {
        let fields = visible_columns(table).map(|column| HirScalar::column(first + column));
        cast::call("make_record", fields.collect(), row.ty.clone()).ok()
    };
    let arguments = routine.trigger_values.iter().map(|value| match value {
        TriggerValue::Old if event.has_old() => record(0),
        TriggerValue::New if event.has_new() => record(types.len()),
        _ => Some(HirScalar::literal(
            value.constant(catalog, table, trigger, event).column(0),
            value.ty(row).ty,
        )),
    });
    let call = pure.call(arguments.collect::<Option<_>>()?, row.ty.clone());
    // The constraints are checked after the triggers.
    let columns = types
        .iter()
        .chain(&types)
        .map(|column| column.ty.clone().nullable(true));
    lower_scalar(call, &Vec::from_iter(columns)).ok()
}

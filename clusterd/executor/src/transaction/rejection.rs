//! The errors for transactions that the state machine rejects.

use crate::transaction::durable_locks::refused;
use catalog::rules::Rule;
use catalog::{Item, ItemKind, KeyConstraint};
use node::outcome::unknown_outcome;
use planner::statement::{broken_rule, key_parts};
use repr::error::ConstraintNames;
use repr::{Row, ShardId, SqlError, SqlState, SqlType};
use session::adapter::Adapter;
use session::context::Context;
use session::transaction::Transaction;
use session::transaction::references::violated;
use state::{Outcome, State};

/// Converts the outcome of a rejected transaction or step into an error. `state` is the state
/// without it.
pub(crate) fn rejection(
    context: &Context,
    txn: &Transaction,
    outcome: Outcome,
    state: &State,
) -> SqlError {
    match outcome {
        Outcome::Committed { .. } => SqlError::internal("a commit was taken for a rejection"),
        Outcome::Conflict { .. }
        | Outcome::Stale { .. }
        | Outcome::CatalogMoved
        | Outcome::SequenceMoved { .. } => SqlError::conflict(),
        Outcome::Reserved(_) => SqlError::internal("a commit has reserved numbers"),
        Outcome::UniqueViolation { shard, space, key } => {
            unique_violation(context, txn, state, shard, space, &key)
        }
        Outcome::NameTaken { name } => SqlError::new(
            SqlState::DUPLICATE_TABLE,
            format!("relation \"{name}\" already exists"),
        ),
        Outcome::TokenExpired => unknown_outcome(),
        Outcome::Invalid { reason } => SqlError::internal(reason),
        Outcome::TooLarge { limit_bytes } if limit_bytes != state::state::STORED_BYTES_MAX => {
            SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                "the transaction is too large",
            )
            .with_hint(format!(
                "One transaction may write {limit_bytes} bytes; split it."
            ))
        }
        Outcome::NotLocked(why) => refused(why),
        Outcome::NoSpace => node::env::leader_full(),
        Outcome::TooLarge { limit_bytes } => {
            SqlError::new(SqlState::DISK_FULL, "the environment is full")
                .with_detail(format!("Tables may hold {limit_bytes} bytes."))
                .with_hint("DELETE, TRUNCATE or DROP TABLE makes room.")
        }
    }
}

/// A key as errors show it: `(a, b)=(1, 2)`. `rules` are those of the table.
pub fn key_text(
    context: &Context,
    rules: &[Rule],
    table: &Item,
    key: &KeyConstraint,
    values: &Row,
) -> String {
    let columns = table.columns().unwrap_or_default();
    let parts = key_parts(rules, table, key);
    let parts = parts
        .iter()
        .map(|part| (part.sql.as_str(), &columns[part.column].ty));
    values_text(context, parts, values)
}

/// As [`key_text`], for values with these names and types.
pub fn values_text<'a>(
    context: &Context,
    columns: impl Iterator<Item = (&'a str, &'a SqlType)>,
    values: &Row,
) -> String {
    let (mut names, mut texts) = (vec![], vec![]);
    for ((name, ty), value) in columns.zip(values.iter()) {
        names.push(name);
        texts.push(if value.is_null() {
            "null".to_owned()
        } else {
            text_of(context, ty, value)
        });
    }
    format!("({})=({})", names.join(", "), texts.join(", "))
}

/// The error for a duplicate key (23505), as PostgreSQL words it.
fn unique_violation(
    context: &Context,
    txn: &Transaction,
    state: &State,
    shard: ShardId,
    space: u32,
    key: &Row,
) -> SqlError {
    let catalog = state.catalog();
    let found = catalog.items.values().find_map(|item| match &item.kind {
        ItemKind::Table(table) if table.shard == shard => Some((item, table)),
        _ => None,
    });
    let Some((item, table)) = found else {
        return SqlError::new(
            SqlState::UNIQUE_VIOLATION,
            "duplicate key value violates unique constraint",
        );
    };
    let Some(constraint) = table.keys.get(space as usize) else {
        return SqlError::internal("a violated constraint is not in the catalog");
    };
    let mut error = SqlError::new(
        SqlState::UNIQUE_VIOLATION,
        format!(
            "duplicate key value violates unique constraint \"{}\"",
            constraint.name
        ),
    )
    .with_detail(format!(
        "Key {} already exists.",
        key_text(context, catalog.rules.of(item.id), item, constraint, key)
    ));
    error.violated = Some(ConstraintNames {
        constraint: Some(constraint.name.clone()),
        ..violated(catalog, item)
    });
    let copied = txn.current().copied();
    error.context = copied.and_then(|copied| {
        let stored = state.shard(shard).map(|shard| &**shard);
        copied.locate(stored, space as usize, key)
    });
    error
}

/// Names the domain whose constraint a value has violated: the error was made while the value was
/// computed, which knows only the message.
pub fn with_domain(adapter: &Adapter, txn: &Transaction, error: SqlError) -> SqlError {
    if error.violated.is_some()
        || !matches!(
            error.sqlstate,
            SqlState::NOT_NULL_VIOLATION | SqlState::CHECK_VIOLATION
        )
    {
        return error;
    }
    let state = adapter.env().storage().view();
    let own = txn.snapshot().scratch().map(|scratch| scratch.catalog());
    let catalog = own.unwrap_or(state.catalog());
    let Some((domain, rule)) = broken_rule(catalog, &error.message) else {
        return error;
    };
    let schema = catalog.schemas.get(&domain.schema);
    let violated = ConstraintNames {
        schema: schema.map_or_else(String::new, |s| s.name.clone()),
        table: None,
        datatype: Some(rule.domain),
        column: None,
        constraint: rule.constraint,
    };
    error.with_violated(violated)
}

pub fn text_of(context: &Context, ty: &repr::SqlType, datum: repr::Datum<'_>) -> String {
    repr::format::to_text(ty, datum, &context.eval.format)
}

//! The transaction that deletes one batch of expired rows.
//!
//! It finds the last row of the batch, and deletes the range up to that row. Under READ COMMITTED,
//! new rows in the range cause no conflict, and a row whose time was just renewed is spared. It runs
//! as a superuser, so that neither policies nor revoked privileges keep rows alive.

use crate::passwords::first_superuser;
use catalog::rules::{Action, Ttl};
use catalog::{Catalog, Item};
use executor::prepare;
use frontend::script::run_simple;
use planner::statement::ddl::ttl::age_text;
use repr::error::Result;
use repr::format::to_text;
use repr::{FormatCtx, PgTimestamp, SqlError, SqlType};
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::Proof;
use session::statement::output::Output;
use std::sync::Arc;
use syntax::name::quote;

/// They override the settings of the role and the database.
const SETTINGS: [(&str, &str); 12] = [
    ("application_name", "expiry"),
    ("clusterd.execution", "auto"),
    ("clusterd.isolation", "read committed"),
    ("DateStyle", "ISO, MDY"),
    ("default_transaction_read_only", "off"),
    ("idle_in_transaction_session_timeout", "0"),
    ("IntervalStyle", "postgres"),
    ("lock_timeout", "20ms"),
    ("real_time_recency", "off"),
    // The statements qualify their names. The functions of triggers may not.
    ("search_path", "\"$user\", public"),
    ("statement_timeout", "0"),
    ("TimeZone", "UTC"),
];

/// A trigger that never returns would keep the rows of all other tables from expiring.
const TRIGGERS_TIMEOUT: &str = "10s";

/// The place of a row in [`Ttl::order`], as SQL literals.
pub(super) struct Cursor(String);

pub(super) struct Batch<'a> {
    pub catalog: &'a Catalog,
    pub table: &'a Item,
    pub ttl: Ttl,
    pub after: Option<&'a Cursor>,
    pub rows_max: usize,
}

pub(super) struct TriedBatch {
    pub rows: usize,
    pub last: Cursor,
    pub deletion: Result<Deletion>,
}

pub(super) struct Deletion {
    pub rows: u64,
    pub has_left_referenced: bool,
}

impl Batch<'_> {
    /// `None` if no further row has expired.
    pub async fn run(&self, adapter: &Arc<Adapter>) -> Result<Option<TriedBatch>> {
        let session = &mut self.session(adapter).await?;
        let (table, order) = (
            self.name_of(self.table),
            columns_of("t", self.table, &self.ttl.order(self.table)),
        );
        let mut range = format!(
            "{} <= {}",
            columns_of("t", self.table, &[self.ttl.column]),
            self.deadline(adapter.now())
        );
        if let Some(Cursor(after)) = self.after {
            range += &format!(" AND ({order}) > ({after})");
        }
        let find = format!(
            "SELECT {order} FROM {table} t WHERE {range} ORDER BY {order} LIMIT {}",
            self.rows_max
        );
        let Output::Rows(mut found) = execute(session, &find).await? else {
            return Err(SqlError::internal("a query without rows"));
        };
        let rows = found.rest().collect::<Result<Vec<_>>>()?;
        let Some(last) = rows.last() else {
            return Ok(None);
        };
        let last = Vec::from_iter(
            last.iter()
                .zip(&found.desc.types)
                .map(|(datum, column)| literal(&column.ty, datum)),
        )
        .join(", ");
        let is_referenced = self
            .catalog
            .rules
            .references_to(self.table.id)
            .next()
            .is_some();
        if is_referenced || !self.catalog.triggers_of(self.table.id).is_empty() {
            execute(
                session,
                &format!("SET statement_timeout = '{TRIGGERS_TIMEOUT}'"),
            )
            .await?;
        }
        execute(session, "BEGIN ISOLATION LEVEL READ COMMITTED").await?;
        // Smaller batches would not get around a lock on the whole table.
        if self.table.origin().is_none() {
            execute(
                session,
                &format!("LOCK TABLE {table} IN ROW EXCLUSIVE MODE"),
            )
            .await?;
        }
        let deletion = self
            .delete(
                session,
                &format!("FROM {table} t WHERE {range} AND ({order}) <= ({last})"),
                rows.len(),
            )
            .await;
        Ok(Some(TriedBatch {
            rows: rows.len(),
            last: Cursor(last),
            deletion,
        }))
    }

    async fn delete(&self, session: &mut Session, from: &str, expected: usize) -> Result<Deletion> {
        let unreferenced = self.unreferenced();
        let Output::Complete(tag) =
            execute(session, &format!("DELETE {from}{unreferenced}")).await?
        else {
            return Err(SqlError::internal("DELETE without a count"));
        };
        // The name may have gone to another table, or the TTL may have changed. The commit notices
        // later changes.
        let is_current = |catalog: &Catalog| {
            catalog
                .item(self.table.id)
                .is_some_and(|now| now.version == self.table.version)
                && catalog.schemas.get(&self.table.schema)
                    == self.catalog.schemas.get(&self.table.schema)
        };
        if !session
            .txn()
            .snapshot()
            .read_point()
            .is_some_and(|point| is_current(point.state.catalog()))
        {
            return Err(SqlError::conflict());
        }
        execute(session, "COMMIT").await?;
        let rows = tag.trim_start_matches("DELETE ").parse().unwrap_or(0);
        Ok(Deletion {
            rows,
            has_left_referenced: !unreferenced.is_empty() && rows < expected as u64,
        })
    }

    /// The newest value that has expired, as a constant of the column's type, so that its index serves.
    fn deadline(&self, now: PgTimestamp) -> String {
        let ty = &self.table.columns().unwrap_or_default()[self.ttl.column].ty;
        let computed_in = if *ty == SqlType::Date {
            SqlType::Timestamp(None)
        } else {
            ty.without_typmod()
        };
        let now = literal(&SqlType::Timestamp(None), repr::Datum::Timestamp(now));
        format!(
            "({now}::{} - interval '{}')::{}",
            computed_in.base_name(),
            age_text(self.ttl),
            ty.base_name()
        )
    }

    /// Conditions that spare the rows whose deletion a foreign key would refuse.
    fn unreferenced(&self) -> String {
        let keys = self.catalog.rules.references_to(self.table.id);
        let refusing =
            keys.filter(|(_, key)| matches!(key.on_delete, Action::NoAction | Action::Restrict));
        let conditions = refusing.filter_map(|(from, key)| {
            // Rows that refer to each other can be deleted together.
            let from = self
                .catalog
                .item(from)
                .filter(|from| from.id != self.table.id)?;
            let (own, referenced) = (
                columns_of("r", from, &key.columns),
                columns_of("t", self.table, &key.referenced),
            );
            Some(format!(
                " AND NOT EXISTS (SELECT FROM {} r WHERE ({own}) = ({referenced}))",
                self.name_of(from)
            ))
        });
        conditions.collect()
    }

    async fn session(&self, adapter: &Arc<Adapter>) -> Result<Session> {
        let mut login = adapter.login().await?;
        login.proof = Proof::Node;
        let database = login
            .catalog
            .databases
            .get(&self.catalog.schemas[&self.table.schema].database);
        let start = SessionStart {
            user: first_superuser(&login.catalog).to_owned(),
            database: Some(database.ok_or_else(SqlError::conflict)?.name.clone()),
            settings: SETTINGS
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            is_polling: true,
            ..SessionStart::default()
        };
        Session::enter(Arc::clone(adapter), login, start)
    }

    fn name_of(&self, item: &Item) -> String {
        format!(
            "{}.{}",
            quote(&self.catalog.schemas[&item.schema].name),
            quote(&item.name)
        )
    }
}

async fn execute(session: &mut Session, sql: &str) -> Result<Output> {
    session.set_active(sql);
    let parsed = prepare::parse(&session.attempt(), sql)?.pop();
    run_simple(
        session,
        parsed.ok_or_else(|| SqlError::internal("an empty statement"))?,
    )
    .await
}

fn columns_of(alias: &str, table: &Item, places: &[usize]) -> String {
    let columns = table.columns().unwrap_or_default();
    Vec::from_iter(
        places
            .iter()
            .map(|at| format!("{alias}.{}", quote(&columns[*at].name))),
    )
    .join(", ")
}

fn literal(ty: &SqlType, datum: repr::Datum<'_>) -> String {
    format!(
        "E'{}'",
        to_text(ty, datum, &FormatCtx::default())
            .replace('\\', "\\\\")
            .replace('\'', "''")
    )
}

//! Completes the word before the cursor to a name from the catalog.

use crate::connection::Connection;
use crate::target::{Node, Target};
use crate::{command, connection};
use postgres_protocol::escape::escape_literal;
use postgres_protocol::message::backend::Message;
use rustyline::completion::Completer;
use std::time::Duration;

/// The editor does not react while it waits for the names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const NAMES_MAX: usize = 500;

/// Each lookup has a connection of its own, so that it cannot disturb the user's transaction.
pub struct Completion {
    pub target: Target,
    pub node: Node,
}

impl Completion {
    async fn lookup(&self, sql: &str) -> Option<Vec<String>> {
        let mut connection = Connection::open(&self.target, &self.node).await.ok()?;
        connection.send_query(sql).await.ok()?;
        let mut names = vec![];
        loop {
            match connection.receive().await.ok()? {
                Message::DataRow(row) => names.extend(connection::row(&row).ok()?.pop()?),
                Message::ReadyForQuery(_) => break,
                _ => {}
            }
        }
        connection.close().await;
        names.retain(|name| !name.contains(char::is_control));
        Some(names)
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let (before, prefix) = split_last_word(&line[..cursor]);
        let names = if before.ends_with('\\') {
            let names = command::NAMES
                .iter()
                .filter(|name| name.starts_with(prefix));
            names.map(|name| (*name).to_owned()).collect()
        } else {
            let sql = names_query(before, prefix);
            let lookup = async { tokio::time::timeout(LOOKUP_TIMEOUT, self.lookup(&sql)).await };
            let names = tokio::runtime::Handle::current().block_on(lookup);
            names.ok().flatten().unwrap_or_default()
        };
        Ok((before.len(), names))
    }
}

impl rustyline::Helper for Completion {}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}

fn split_last_word(text: &str) -> (&str, &str) {
    let before = text.trim_end_matches(|char: char| char.is_alphanumeric() || "_\"".contains(char));
    text.split_at(before.len())
}

/// The names that begin with `prefix`. Those of the system count only after their schema, `pg_` or `mz_`.
fn names_query(before: &str, prefix: &str) -> String {
    const BEFORE_RELATIONS: [&str; 9] = [
        "from",
        "join",
        "into",
        "update",
        "table",
        "view",
        "subscribe",
        "d",
        "copy",
    ];
    let prefix = prefix.trim_start_matches('"').to_lowercase();
    let qualifier = before.strip_suffix('.').map(|rest| split_last_word(rest).1);
    let qualifier = escape_literal(&qualifier.unwrap_or_default().to_lowercase());
    let previous = split_last_word(before.trim_end()).1.to_lowercase();
    let wants_columns = !BEFORE_RELATIONS.contains(&previous.as_str());
    let wants_system = prefix.starts_with("pg_") || prefix.starts_with("mz_");
    let prefix = escape_literal(&prefix);
    format!(
        "with schemas as (
           select oid, nspname from pg_catalog.pg_namespace
           where case when {qualifier} in (select nspname from pg_catalog.pg_namespace) then nspname = {qualifier}
             else {wants_system} or nspname !~ '^(pg_|mz_|information_schema$)' end
         ), relations as (
           select oid, relname from pg_catalog.pg_class
           where relnamespace in (select oid from schemas) and relkind not in ('i', 'I')
         ), names (name) as (
           select nspname from schemas where {qualifier} = ''
           union select relname from relations
           union select attname from pg_catalog.pg_attribute
             where {wants_columns} and attrelid in (select oid from relations) and attnum > 0 and not attisdropped
               and {qualifier} not in (select nspname from schemas)
         )
         select pg_catalog.quote_ident(name) from names
         where pg_catalog.starts_with(pg_catalog.lower(name), {prefix}) order by 1 limit {NAMES_MAX}"
    )
}

//! `clusterd debug bundle`: saves system relations as JSON.
//!
//! Any text may quote a user's data. So a text is saved only if its column is listed here: the
//! columns of a later release are hidden until somebody has looked at them.

use super::client::{self, ServerArgs, in_words};
use anyhow::{Context, Result};
use clap::Subcommand;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use syntax::normalize::normalize;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Column, SimpleQueryMessage};

/// The relations to save. Omitted relations hold credentials or only user data, or repeat others.
const RELATIONS: &str = "
    SELECT nspname || '.' || relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
    WHERE nspname IN ('mz_catalog', 'mz_internal')
        AND relname NOT IN ('mz_access_tokens', 'mz_join_tokens', 'mz_server_authority', 'mz_sequence_values', 'mz_comments')
        AND relname NOT LIKE 'mz_terraform%'
    OR nspname = 'pg_catalog'
        AND relname IN ('pg_stat_activity', 'pg_stat_progress_copy', 'pg_stat_statements', 'pg_stat_user_tables', 'pg_locks', 'pg_indexes')";
/// Columns of text that hold only names and the server's own words.
const PLAIN_COLUMNS: &str = "backend_type cluster command dependency_id event_type from_id http_addr id kind lane last_error \
    locktype mesh_addr message mode name object_id object_name object_type on_id phase position privileges \
    referenced_object_id replica role slot sorted_by source_id sql_addr state status strategy type version wait_event \
    wait_event_type waiting_for warning zone at_risk";
const PLAIN_TYPES: [Type; 9] = [
    Type::BOOL,
    Type::INT2,
    Type::INT4,
    Type::INT8,
    Type::INT8_ARRAY,
    Type::FLOAT8,
    Type::OID,
    Type::NAME,
    Type::TIMESTAMPTZ,
];
const HIDDEN: &str = "[hidden]";

#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Save the system relations into one JSON file. It has names and the addresses of nodes, but no
    /// rows of tables, constants of statements, or secrets.
    Bundle {
        #[command(flatten)]
        server: ServerArgs,
        /// The file, which must not exist. - for standard output.
        #[arg(long, default_value = "clusterd-debug.json")]
        out: PathBuf,
    },
}

#[derive(Serialize)]
struct Bundle {
    version: String,
    taken_at: String,
    /// The error of each relation that could not be read.
    unreadable: BTreeMap<String, String>,
    relations: BTreeMap<String, Vec<Record>>,
}

/// The values of a row by column, without NULLs.
type Record = BTreeMap<String, String>;

pub async fn run(command: DebugCommand) -> Result<()> {
    let DebugCommand::Bundle { server, out } = command;
    let bundle = collect(&server.connect().await?).await?;
    for (relation, error) in &bundle.unreadable {
        eprintln!("could not read {relation}: {error}");
    }
    let json = serde_json::to_string_pretty(&bundle)?;
    if out.as_os_str() == "-" {
        return Ok(writeln!(std::io::stdout(), "{json}")?);
    }
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&out);
    file.and_then(|mut file| writeln!(file, "{json}"))
        .with_context(|| format!("cannot write {}", out.display()))?;
    println!(
        "saved {} relations in {}",
        bundle.relations.len(),
        out.display()
    );
    Ok(())
}

async fn collect(client: &Client) -> Result<Bundle> {
    client::allow_stale_reads(client).await?;
    client::query(client, "SET statement_timeout = '30s'").await?;
    let mut bundle = Bundle {
        version: client::value(client, "SELECT version()").await?,
        taken_at: client::value(client, "SELECT now()").await?,
        unreadable: BTreeMap::new(),
        relations: BTreeMap::new(),
    };
    for relation in client::query(client, RELATIONS)
        .await?
        .into_iter()
        .skip(1)
        .flatten()
    {
        match read(client, &relation).await {
            Ok(records) => drop(bundle.relations.insert(relation, records)),
            Err(error) => drop(
                bundle
                    .unreadable
                    .insert(relation, in_words(error).to_string()),
            ),
        }
    }
    Ok(bundle)
}

async fn read(client: &Client, relation: &str) -> Result<Vec<Record>, tokio_postgres::Error> {
    let filter = match relation {
        // A refused client may have sent its password as the name.
        "mz_catalog.mz_audit_events" => "event_type <> 'refuse'",
        _ => "true",
    };
    let query = format!("SELECT * FROM {relation} WHERE {filter}");
    let statement = client.prepare(&query).await?;
    let columns: Vec<_> = statement
        .columns()
        .iter()
        .map(|column| (column.name(), redactor(relation, column)))
        .collect();
    let mut records = vec![];
    for message in client.simple_query(&query).await? {
        if let SimpleQueryMessage::Row(row) = message {
            let values = columns
                .iter()
                .enumerate()
                .filter_map(|(at, (name, redact))| {
                    Some(((*name).to_owned(), redact(row.get(at)?)))
                });
            records.push(values.collect());
        }
    }
    Ok(records)
}

/// The function that gives what may be saved of a column's values.
fn redactor(relation: &str, column: &Column) -> fn(&str) -> String {
    let is_plain = PLAIN_TYPES.contains(column.type_())
        || column.name().ends_with("frontier")
        || PLAIN_COLUMNS.split(' ').any(|name| name == column.name());
    match (relation, column.name()) {
        // Applications choose the keys of advisory locks.
        ("pg_catalog.pg_locks", "classid" | "objid") => |_| HIDDEN.to_owned(),
        // Not that of pg_stat_activity, which need not be SQL: its `query_id` leads here.
        ("pg_catalog.pg_stat_statements", "query") => redact_statement,
        (_, "create_sql" | "definition" | "default" | "indexdef") => normalize,
        (_, "operator") => |line| first_word(line).to_owned(),
        ("mz_internal.mz_history_retention_strategies", "value") => str::to_owned,
        _ if is_plain => str::to_owned,
        _ => |_| HIDDEN.to_owned(),
    }
}

/// The server has replaced the constants, but SET and options also take values without quotes.
fn redact_statement(query: &str) -> String {
    let verb = first_word(query);
    match verb.to_ascii_lowercase().as_str() {
        "select" | "insert" | "update" | "delete" | "merge" | "with" | "table" | "subscribe" => {
            query.to_owned()
        }
        _ if verb == query => query.to_owned(),
        _ => format!("{verb} {HIDDEN}").trim_start().to_owned(),
    }
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphabetic())
        .next()
        .unwrap_or_default()
}

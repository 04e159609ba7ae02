//! One file against one server.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result, bail};
use harness::sql::error_text;
use harness::{Answer, Sql, Target, sqlstate};
use md5::{Digest, Md5};

use crate::parse::{Action, Record, Server, Sort};

/// Views that exist before the first INSERT of a file.
const EARLY_VIEWS: usize = 20;
/// Failures that are printed for each file.
const SHOWN: usize = 10;

/// (file name, line) -> reason.
pub type Exceptions = BTreeMap<(String, usize), String>;

/// Reads lines of `file:line<TAB>reason`.
pub fn exceptions(text: &str) -> Result<Exceptions> {
    let lines = text
        .lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'));
    lines
        .map(|l| {
            let (place, reason) = l
                .split_once('\t')
                .with_context(|| format!("no reason: {l}"))?;
            let (file, line) = place
                .rsplit_once(':')
                .with_context(|| format!("no line: {l}"))?;
            Ok(((file.to_owned(), line.parse()?), reason.to_owned()))
        })
        .collect()
}

#[derive(Default)]
pub struct Count {
    pub passed: usize,
    pub failed: usize,
    excused: usize,
    pub unsupported: usize,
    views: usize,
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Count {
            passed,
            failed,
            excused,
            unsupported,
            views,
        } = self;
        write!(
            f,
            "{passed} passed, {views} views compared, {failed} failed, {excused} excused, {unsupported} not supported yet"
        )
    }
}

/// Everything that a file creates is in here.
const SCHEMA: &str = "slt";

/// Runs the records in order, at most `queries` of them queries (0: all).
pub async fn file(
    target: &Target,
    name: &str,
    records: &[Record],
    exceptions: &Exceptions,
    queries: usize,
    maintained: bool,
) -> Result<Count> {
    let sql = target.connect().await.context("connecting")?;
    begin(&sql).await?;
    let mut count = Count::default();
    let mut asked = 0;
    let mut early: BTreeMap<usize, String> = BTreeMap::new();
    let mut in_block = false;
    let first_insert = records
        .iter()
        .position(|r| r.sql.trim_start().to_lowercase().starts_with("insert"));
    for (n, record) in records.iter().enumerate() {
        if maintained && Some(n) == first_insert && !in_block {
            early = early_views(&sql, &records[n..]).await;
        }
        let is_query = matches!(record.action, Action::Query { .. });
        asked += usize::from(is_query);
        if queries > 0 && asked > queries {
            break;
        }
        let first_word = first_word(&record.sql);
        let hides_tables = record.sql.to_lowercase().starts_with("create temp");
        if ["alter", "drop"].contains(&first_word.as_str()) || hides_tables {
            for view in std::mem::take(&mut early).into_values() {
                let _ = sql.run(&format!("drop materialized view {view}")).await;
            }
        }
        match first_word.as_str() {
            "begin" | "start" => in_block = true,
            "commit" | "end" | "abort" | "rollback" => {
                let words = record.sql.to_lowercase();
                in_block &= words.contains(" to ") || words.contains("and chain");
            }
            _ => {}
        }
        let mut result = one(&sql, record).await;
        if maintained && reads(record) && !in_block && matches!(result, Ok(true)) {
            let compared = compare_view(&sql, record, early.get(&record.line)).await;
            count.views += usize::from(matches!(compared, Ok(true)));
            // A query that cannot be a view still passed as a query.
            result = compared.map(|_| true);
        }
        match (result, exceptions.get(&(name.to_owned(), record.line))) {
            (Ok(false), _) => count.unsupported += 1,
            (Ok(true), None) => count.passed += 1,
            (Err(_), Some(_)) => count.excused += 1,
            (Ok(true), Some(reason)) => fail(
                &mut count,
                name,
                record,
                &format!("passes, but is excused: {reason}"),
            ),
            (Err(error), None) => fail(&mut count, name, record, &format!("{error:#}")),
        }
    }
    end(&sql).await?;
    Ok(count)
}

fn fail(count: &mut Count, name: &str, record: &Record, why: &str) {
    count.failed += 1;
    if count.failed <= SHOWN {
        println!("{name}:{}: {}\n  {why}", record.line, record.sql);
    }
}

async fn begin(sql: &Sql) -> Result<()> {
    end(sql).await?;
    let schema = format!("create schema {SCHEMA}; set search_path = {SCHEMA}");
    sql.run(&schema)
        .await
        .map_err(|e| anyhow::anyhow!("{}", error_text(&e)))
}

async fn end(sql: &Sql) -> Result<()> {
    let _ = sql.run("rollback").await;
    sql.run(&format!("drop schema if exists {SCHEMA} cascade"))
        .await
        .map_err(|e| anyhow::anyhow!("{}", error_text(&e)))
}

fn first_word(sql: &str) -> String {
    let word = sql.split_whitespace().next().unwrap_or_default();
    word.trim_end_matches(';').to_lowercase()
}

/// Whether it is a query that does nothing but read: others return rows, too, but cannot be views.
fn reads(record: &Record) -> bool {
    let first = first_word(record.sql.trim_start_matches(['(', ' ']));
    matches!(record.action, Action::Query { .. })
        && ["select", "with", "values", "table"].contains(&first.as_str())
        && !record.sql.contains("pg_temp")
}

/// The file with this server's answers in place of what it expects.
pub async fn accept(target: &Target, text: &str, server: Server) -> Result<String> {
    let sql = target.connect().await.context("connecting")?;
    begin(&sql).await?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let mut changes = Vec::new();
    for record in crate::parse::records(text, server)? {
        let answer = sql.rows(&record.sql).await;
        if server == Server::Clusterd && !record.own {
            continue;
        }
        let head = record.line - 2;
        let statement = match (&record.action, &answer) {
            (Action::Query { types: Some(_), .. }, _) => continue,
            (Action::Query { sort, .. }, Ok(answer)) => {
                let sorted = ["query", "query rowsort"][usize::from(*sort == Sort::Rows)];
                let mut expected = rows(answer, *sort);
                if lines[record.answer.start - 1] != "----" {
                    expected.insert(0, "----".to_owned());
                }
                changes.push((record.answer, expected));
                sorted.to_owned()
            }
            (_, Ok(_)) => "statement ok".to_owned(),
            (_, Err(error)) => {
                let from = record.answer.start.saturating_sub(1).max(record.line);
                if lines[from.min(lines.len() - 1)] == "----" {
                    changes.push((from..record.answer.end, Vec::new()));
                }
                format!("statement error {}", sqlstate(error))
            }
        };
        lines[head] = statement;
    }
    end(&sql).await?;
    for (range, new) in changes.into_iter().rev() {
        lines.splice(range, new);
    }
    Ok(lines.join("\n") + "\n")
}

/// The rows as files of our own write them: NULL, (empty), and line breaks as \n.
fn rows(answer: &Answer, sort: Sort) -> Vec<String> {
    let value = |value: &Option<String>| match value.as_deref() {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(text) => text.replace('\n', "\\n"),
    };
    let line = |row: &Vec<Option<String>>| {
        let values: Vec<String> = row.iter().map(value).collect();
        values.join("|").trim_end().to_owned()
    };
    let mut rows: Vec<String> = answer.rows().iter().map(line).collect();
    if sort == Sort::Rows {
        rows.sort();
    }
    rows
}

/// Whether the record holds; false when the server says that it cannot do this yet.
async fn one(sql: &Sql, record: &Record) -> Result<bool> {
    let answer = match (sql.rows(&record.sql).await, &record.action) {
        (Err(error), Action::Fails(Some(state))) if sqlstate(&error) == *state => return Ok(true),
        (Err(error), _) if sqlstate(&error) == "0A000" => return Ok(false),
        (Err(error), _) if sqlstate(&error) == "connection" => {
            bail!("the connection broke: {error}")
        }
        (Err(_), Action::Fails(None)) => return Ok(true),
        (Err(error), _) => bail!("{}", error_text(&error)),
        (Ok(_), Action::Fails(_)) => bail!("succeeded, an error was expected"),
        (Ok(answer), _) => answer,
    };
    let Action::Query {
        types,
        sort,
        expected,
    } = &record.action
    else {
        return Ok(true);
    };
    let found = match types {
        Some(types) => values(&answer, types, *sort),
        None => rows(&answer, *sort),
    };
    let right = match &expected[..] {
        [one] if one.contains(" values hashing to ") => vec![hash_line(&found)] == expected[..],
        _ => found == *expected,
    };
    if !right {
        bail!(
            "expected {}, found {}",
            expected.join(" / "),
            found
                .iter()
                .take(30)
                .cloned()
                .collect::<Vec<_>>()
                .join(" / ")
        );
    }
    Ok(true)
}

/// The values as the files write them, in the order that is compared.
fn values(answer: &Answer, types: &[u8], sort: Sort) -> Vec<String> {
    let format = |(n, value): (usize, &Option<String>)| match value.as_deref() {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some("t") if types.get(n) == Some(&b'I') => "1".to_owned(),
        Some("f") if types.get(n) == Some(&b'I') => "0".to_owned(),
        Some(text) => match types.get(n) {
            Some(b'I') => text
                .parse::<f64>()
                .map_or_else(|_| "0".to_owned(), |_| whole(text)),
            Some(b'R') => text
                .parse::<f64>()
                .map_or_else(|_| text.to_owned(), |v| format!("{v:.3}")),
            _ => text.to_owned(),
        },
    };
    let mut rows: Vec<Vec<String>> = answer
        .rows()
        .iter()
        .map(|row| row.iter().enumerate().map(format).collect())
        .collect();
    if sort == Sort::Rows {
        rows.sort();
    }
    let mut values: Vec<String> = rows.into_iter().flatten().collect();
    if sort == Sort::Values {
        values.sort();
    }
    values
}

/// A number without its fraction.
fn whole(text: &str) -> String {
    let whole = text.split('.').next().unwrap_or(text);
    if whole == "-0" {
        "0".to_owned()
    } else {
        whole.to_owned()
    }
}

fn hash_line(values: &[String]) -> String {
    let mut hash = Md5::new();
    for value in values {
        hash.update(value.as_bytes());
        hash.update(b"\n");
    }
    let digest: String = hash.finalize().iter().map(|b| format!("{b:02x}")).collect();
    format!("{} values hashing to {digest}", values.len())
}

/// Views of the next queries, made while the tables are empty: line of the query -> name of its
/// view. A query that cannot be a view (yet) has none.
async fn early_views(sql: &Sql, records: &[Record]) -> BTreeMap<usize, String> {
    let mut views = BTreeMap::new();
    for record in records.iter().filter(|r| reads(r)).take(EARLY_VIEWS) {
        let name = format!("slt_early_{}", record.line);
        if sql
            .state(&format!(
                "create materialized view {name} as {}",
                named(&record.sql)
            ))
            .await
            == "00000"
        {
            views.insert(record.line, name);
        }
    }
    views
}

/// The maintained answer must be the one-shot answer; false when the query cannot be a view: not
/// yet, or because its columns share names.
async fn compare_view(sql: &Sql, record: &Record, early: Option<&String>) -> Result<bool> {
    let query = named(&record.sql);
    let name = early.cloned().unwrap_or_else(|| "slt_view".to_owned());
    if early.is_none() {
        match sql
            .run(&format!("create materialized view {name} as {query}"))
            .await
        {
            Ok(()) => {}
            Err(error) if ["0A000", "42701"].contains(&sqlstate(&error).as_str()) => {
                return Ok(false);
            }
            Err(error) if sqlstate(&error) == "42501" => {
                return compare_dataflow(sql, &query).await;
            }
            Err(error) => bail!("as a view: {}", error_text(&error)),
        }
    }
    let maintained = sql.rows(&format!("select * from {name}")).await;
    let direct = sql
        .rows(&query)
        .await
        .map_err(|e| anyhow::anyhow!("{}", error_text(&e)))?;
    let _ = sql.run(&format!("drop materialized view {name}")).await;
    let maintained =
        maintained.map_err(|e| anyhow::anyhow!("reading the view: {}", error_text(&e)))?;
    match maintained.difference(&direct) {
        Some(difference) => bail!("the view (<) and the one-shot answer (>) differ: {difference}"),
        None => Ok(true),
    }
}

/// A role that is subject to policies cannot create the view, so its query runs as a dataflow.
async fn compare_dataflow(sql: &Sql, query: &str) -> Result<bool> {
    let direct = sql.rows(query).await?;
    sql.run("set clusterd.execution = 'dataflow'").await?;
    let computed = sql.rows(query).await;
    sql.run("reset clusterd.execution").await?;
    match computed?.difference(&direct) {
        Some(difference) => bail!("the dataflow (<) and the answer (>) differ: {difference}"),
        None => Ok(true),
    }
}

/// The query with distinct column names, which a view needs.
fn named(query: &str) -> String {
    let query = query.trim().trim_end_matches(';');
    let columns = (1..=64).map(|n| format!("c{n}")).collect::<Vec<_>>();
    let width = count_columns(query);
    match width {
        Some(width) => format!(
            "select * from ({query}) slt_q({})",
            columns[..width.min(64)].join(", ")
        ),
        None => query.to_owned(),
    }
}

/// What comes after a select list.
const ENDS: [&str; 9] = [
    "from",
    "where",
    "group by",
    "union",
    "intersect",
    "except",
    "order by",
    "limit",
    "offset",
];

/// How many items the outermost select list has; unknown for `*` and for what is not a plain
/// SELECT.
fn count_columns(query: &str) -> Option<usize> {
    let lower = query.to_lowercase();
    let list = lower.strip_prefix("select")?;
    let (mut depth, mut items, mut end) = (0_i32, 1, list.len());
    let mut quote = None;
    for (at, c) in list.char_indices() {
        match c {
            _ if quote.is_some() => quote = quote.filter(|open| *open != c),
            '\'' | '"' => quote = Some(c),
            '(' | '[' => depth += 1,
            ')' | ']' => depth -= 1,
            ',' if depth == 0 => items += 1,
            _ if depth == 0
                && list[..at].ends_with(char::is_whitespace)
                && ENDS.iter().any(|word| list[at..].starts_with(word)) =>
            {
                end = at;
                break;
            }
            _ => {}
        }
    }
    let stars = list[..end]
        .split(',')
        .any(|item| item.trim().ends_with('*') && !item.contains("count"));
    (!stars).then_some(items)
}

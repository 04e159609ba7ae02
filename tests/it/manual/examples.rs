//! Runs the examples of a page of the manual, and compares the results that it shows.
//!
//! `tests/servers/node/guides.rs` uses this file, too. CONTRIBUTING.md, "Documentation", describes
//! how examples are written.

use std::path::{Path, PathBuf};
use std::pin::pin;

use futures::StreamExt;
use harness::Sql;
use harness::sql::error_text;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::support::node::Node;
use crate::support::wait::soon;

/// The root of the repository.
pub fn root() -> PathBuf {
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let root = folders.find(|folder| folder.join("Cargo.lock").exists());
    root.expect("a workspace").to_path_buf()
}

/// The text of a file, by its path from the root.
pub fn read(page: &str) -> String {
    std::fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"))
}

/// A fenced block of code.
pub struct CodeBlock {
    /// What follows the opening fence, such as `sql eventually`.
    pub info: String,
    pub lines: Vec<String>,
}

pub fn blocks(text: &str) -> Vec<CodeBlock> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(info) = line.strip_prefix("```") {
            let body = lines.by_ref().take_while(|line| *line != "```");
            blocks.push(CodeBlock {
                info: info.to_owned(),
                lines: body.map(str::to_owned).collect(),
            });
        }
    }
    blocks
}

/// Repeats each statement until it has the result that the page shows.
pub async fn run_eventually(sql: &Sql, block: &CodeBlock) -> usize {
    let mut compared = 0;
    for example in examples(block) {
        if let Some(shown) = example.result() {
            soon(sql, &example.statement, &shown.line()).await;
        }
        compared += example.run(sql.client()).await;
    }
    compared
}

/// The two sessions of a reader who follows a page.
pub struct Reader {
    first: Sql,
    second: Sql,
}

impl Reader {
    pub async fn connect(node: &Node) -> Reader {
        Reader {
            first: node.sql().await,
            second: node.sql().await,
        }
    }

    /// Runs a block of SQL, and passes over one in another language. Returns how many results it
    /// has compared.
    pub async fn run(&self, node: &Node, block: &CodeBlock) -> usize {
        match block.info.as_str() {
            "sql" => run_block(self.first.client(), block).await,
            "sql second-session" => run_block(self.second.client(), block).await,
            "sql eventually" => run_eventually(&self.first, block).await,
            "sql endless" => {
                let (sql, statement) = (node.sql().await, block.lines.join("\n"));
                let stream = sql.client().copy_out(statement.as_str()).await;
                let stream = stream.unwrap_or_else(|e| panic!("{statement}: {}", error_text(&e)));
                let mut stream = pin!(stream);
                let first = stream.next().await;
                assert!(matches!(first, Some(Ok(_))), "{statement}: {first:?}");
                0
            }
            "text" | "python" | "js" => 0,
            other => panic!("this test does not know how to run a block of {other:?}"),
        }
    }
}

/// Runs the statements of a block in one session. Returns how many results it has compared.
pub async fn run_block(client: &Client, block: &CodeBlock) -> usize {
    let mut compared = 0;
    for example in examples(block) {
        compared += example.run(client).await;
    }
    compared
}

/// A statement, and the lines of the comment that follows it.
struct Example {
    statement: String,
    comment: Vec<String>,
}

fn examples(block: &CodeBlock) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    let mut statement = String::new();
    for line in block.lines.iter().filter(|line| !line.is_empty()) {
        if let Some(comment) = line.strip_prefix("--") {
            assert!(statement.is_empty(), "no semicolon after {statement}");
            let example = examples.last_mut().expect("a statement before a result");
            example.comment.push(comment.to_owned());
            continue;
        }
        statement.push_str(line);
        statement.push('\n');
        if line.ends_with(';') && statement.matches("$$").count().is_multiple_of(2) {
            examples.push(Example {
                statement: std::mem::take(&mut statement),
                comment: Vec::new(),
            });
        }
    }
    assert!(statement.is_empty(), "no semicolon after {statement}");
    examples
}

impl Example {
    /// The result that the page shows: a header, a rule and rows, as psql prints them.
    fn result(&self) -> Option<Table> {
        let (header, rest) = self.comment.split_first()?;
        assert!(
            rest.len() >= 2 && rest[0].trim().starts_with("---"),
            "the comment after {} is not a table with rows",
            self.statement
        );
        Some(Table {
            columns: cells(header),
            rows: rest[1..].iter().map(|row| cells(row)).collect(),
        })
    }

    /// The SQLSTATE and message that the page shows, as in `-- ERROR:  22012: division by zero`.
    fn error(&self) -> Option<&str> {
        let line = self.comment.first()?.trim();
        line.strip_prefix("ERROR:").map(str::trim)
    }

    /// Returns 1 if it has compared a result, and 0 if the page shows none.
    async fn run(&self, client: &Client) -> usize {
        let statement = &self.statement;
        let messages = client.simple_query(statement).await;
        if let Some(shown) = self.error() {
            let error = messages.err();
            let found = error.as_ref().and_then(tokio_postgres::Error::as_db_error);
            let found = found.map(|db| format!("{}: {}", db.code().code(), db.message()));
            assert_eq!(found.as_deref(), Some(shown), "the error of {statement}");
            return 1;
        }
        let messages = messages.unwrap_or_else(|e| panic!("{statement}: {}", error_text(&e)));
        let Some(shown) = self.result() else {
            return 0;
        };
        // Only these have an order that a reader may rely on.
        let is_ordered = statement.contains("order by") || statement.starts_with("explain");
        assert_eq!(
            Table::of(&messages).comparable(is_ordered),
            shown.comparable(is_ordered),
            "the server (left) and the page (right) differ on {statement}"
        );
        1
    }
}

fn cells(line: &str) -> Vec<String> {
    line.split('|').map(|cell| cell.trim().to_owned()).collect()
}

#[derive(Debug, Default, PartialEq)]
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    fn of(messages: &[SimpleQueryMessage]) -> Table {
        let mut table = Table::default();
        for message in messages {
            if let SimpleQueryMessage::Row(row) = message {
                let names = row.columns().iter().map(|column| column.name().to_owned());
                table.columns = names.collect();
                let values = (0..row.len()).map(|i| row.get(i).unwrap_or("").trim().to_owned());
                table.rows.push(values.collect());
            }
        }
        table
    }

    /// As [`harness::Answer::line`].
    fn line(&self) -> String {
        let rows: Vec<String> = self.rows.iter().map(|row| row.join("|")).collect();
        rows.join(" ")
    }

    /// Without what differs from run to run: timestamps, and an order that is left open.
    fn comparable(mut self, is_ordered: bool) -> Table {
        if let Some(at) = self.columns.iter().position(|name| name == "mz_timestamp") {
            for row in &mut self.rows {
                row[at].clear();
            }
        }
        if !is_ordered {
            self.rows.sort();
        }
        self
    }
}

//! A connection that sends transactions as one kind of driver does.

use std::collections::HashMap;

use anyhow::{Context, Result};
use harness::text_values::TextParam;
use harness::{Sql, Target};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, Statement};

/// The values of `$1`, `$2` and `$3`.
pub type Parameters = [i32; 3];

const TYPES: [Type; 3] = [Type::INT4, Type::INT4, Type::INT4];

pub struct Transaction {
    statements: Vec<&'static str>,
}

impl Transaction {
    /// Blank lines separate transactions, and a semicolon ends each statement. Only the head of the
    /// file may have comments.
    pub fn parse_all(mut file: &'static str) -> Vec<Transaction> {
        while file.starts_with("--") {
            file = file.split_once('\n').map_or("", |(_, rest)| rest);
        }
        let parse = |text: &'static str| Transaction {
            statements: text.trim().split_terminator(';').map(str::trim).collect(),
        };
        file.split("\n\n").map(parse).collect()
    }
}

#[derive(Clone, Copy)]
pub enum Protocol {
    /// Values are literals in the statement.
    Simple,
    /// Each execution parses an unnamed statement, and values are text.
    Unnamed,
    /// A statement is prepared once, and values are binary.
    Prepared,
}

impl Protocol {
    pub const ALL: [Protocol; 3] = [Protocol::Simple, Protocol::Unnamed, Protocol::Prepared];
}

pub struct Client {
    sql: Sql,
    protocol: Protocol,
    prepared: HashMap<&'static str, Statement>,
}

impl Client {
    pub async fn connect(node: &Target, protocol: Protocol) -> Result<Client> {
        Ok(Client {
            sql: node.connect().await?,
            protocol,
            prepared: HashMap::new(),
        })
    }

    /// Abandons the transaction if it conflicts with another. Any other error is returned.
    pub async fn run(&mut self, transaction: &Transaction, values: Parameters) -> Result<()> {
        for &statement in &transaction.statements {
            match self.execute(statement, values).await {
                Err(error) if is_conflict(&error) => return Ok(self.sql.run("rollback").await?),
                outcome => outcome.context(statement)?,
            }
        }
        Ok(())
    }

    async fn execute(&mut self, statement: &'static str, values: Parameters) -> Result<(), Error> {
        let client = self.sql.client();
        let used = (1..=values.len()).rfind(|number| statement.contains(&format!("${number}")));
        let used = used.unwrap_or(0);
        match self.protocol {
            Protocol::Simple => self.sql.run(&with_literals(statement, values)).await,
            Protocol::Unnamed => {
                let texts = values.map(|value| TextParam(Some(value.to_string())));
                let typed = Vec::from_iter(texts[..used].iter().map(as_parameter).zip(TYPES));
                client.query_typed(statement, &typed).await.map(drop)
            }
            Protocol::Prepared => {
                if !self.prepared.contains_key(statement) {
                    let prepared = client.prepare_typed(statement, &TYPES[..used]).await?;
                    self.prepared.insert(statement, prepared);
                }
                let values = Vec::from_iter(values[..used].iter().map(as_parameter));
                let rows = client.query(&self.prepared[statement], &values).await;
                rows.map(drop)
            }
        }
    }
}

pub fn with_literals(sql: &str, values: Parameters) -> String {
    let replace = |sql: String, (number, value): (u8, i32)| {
        sql.replace(&format!("${number}"), &value.to_string())
    };
    (1..).zip(values).fold(sql.to_owned(), replace)
}

fn as_parameter(value: &(impl ToSql + Sync)) -> &(dyn ToSql + Sync) {
    value
}

fn is_conflict(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(&SqlState::T_R_SERIALIZATION_FAILURE | &SqlState::T_R_DEADLOCK_DETECTED)
    )
}

//! Runs cases on one server.

use std::fmt;

use anyhow::{Result, anyhow, bail, ensure};
use harness::sql::error_text;
use harness::{Answer, Sql, Target, sqlstate};

use super::case::{BEGIN, Case, WRITE_AND_COMMIT};
use super::query::Query;
use super::schema::{Dialect, Schema};

/// No statement of a case has to wait for another, so one that takes longer has hung.
const SESSION_SETTINGS: &str = "set statement_timeout = '120s'; set search_path = false_conflicts";
/// On large tables, PostgreSQL would look up the few rows of these queries in indexes. A scan would
/// lock a whole table or index, and make PostgreSQL easy to beat.
const POSTGRES_SETTINGS: &str = "set enable_seqscan = off; set enable_hashjoin = off; \
    set enable_mergejoin = off; set jit = off";

/// The sessions A and B.
pub struct Runner {
    reader: Sql,
    writer: Sql,
    dialect: Dialect,
}

pub struct Outcome {
    /// The answers before and after the concurrent write. They are sorted unless the query has an
    /// order.
    pub answers: [Answer; 2],
    /// The error of session A, if it got 40001.
    conflict: Option<String>,
}

impl Runner {
    /// Connects, and creates the schema anew.
    pub async fn set_up(target: &Target, dialect: Dialect, schema: &Schema) -> Result<Runner> {
        let (reader, writer) = (target.connect().await?, target.connect().await?);
        rows(&writer, "drop schema if exists false_conflicts cascade").await?;
        rows(&writer, "create schema false_conflicts").await?;
        for sql in [&reader, &writer] {
            rows(sql, SESSION_SETTINGS).await?;
        }
        for statement in schema.statements(dialect) {
            rows(&writer, &statement).await?;
        }
        if dialect == Dialect::Postgres {
            rows(&writer, "vacuum analyze customers, orders, refunds").await?;
            rows(&reader, POSTGRES_SETTINGS).await?;
        }
        Ok(Runner {
            reader,
            writer,
            dialect,
        })
    }

    pub fn session(&self) -> &Sql {
        &self.writer
    }

    pub async fn run(&self, case: &Case) -> Result<Outcome> {
        match self.dialect {
            Dialect::Clusterd => {
                rows(&self.reader, case.access_path.settings()).await?;
            }
            Dialect::Postgres => {
                let plan = rows(&self.reader, &format!("explain {}", case.query.text)).await?;
                ensure!(
                    !plan.line().contains("Seq Scan"),
                    "no index is used:\n{plan}"
                );
            }
        }
        rows(&self.reader, BEGIN).await?;
        let before = answer(&self.reader, &case.query).await?;
        rows(&self.writer, &case.concurrent_transaction()).await?;
        let after = answer(&self.writer, &case.query).await?;
        let conflict = self.write_and_commit().await?;
        rows(&self.writer, &case.write.undo).await?;
        Ok(Outcome {
            answers: [before, after],
            conflict,
        })
    }

    async fn write_and_commit(&self) -> Result<Option<String>> {
        for statement in WRITE_AND_COMMIT {
            let Err(error) = self.reader.run(statement).await else {
                continue;
            };
            if sqlstate(&error) != "40001" {
                bail!("{statement}: {}", error_text(&error));
            }
            rows(&self.reader, "rollback").await?;
            return Ok(Some(error_text(&error)));
        }
        Ok(None)
    }
}

async fn answer(sql: &Sql, query: &Query) -> Result<Answer> {
    let answer = rows(sql, &query.text).await?;
    Ok(if query.is_ordered() {
        answer
    } else {
        Answer::new(answer.canonical())
    })
}

async fn rows(sql: &Sql, text: &str) -> Result<Answer> {
    let answer = sql.rows(text).await;
    answer.map_err(|error| anyhow!("{text}: {}", error_text(&error)))
}

impl Outcome {
    pub fn has_changed(&self) -> bool {
        self.answers[0] != self.answers[1]
    }

    pub fn is_missed_conflict(&self) -> bool {
        self.has_changed() && self.conflict.is_none()
    }

    pub fn is_false_conflict(&self) -> bool {
        !self.has_changed() && self.conflict.is_some()
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [before, after] = &self.answers;
        match &self.conflict {
            Some(error) => writeln!(f, "A got {error}")?,
            None => writeln!(f, "A committed")?,
        }
        write!(
            f,
            "A's answer:\n{before}the answer after B's write:\n{after}"
        )
    }
}

//! A subscriber that leaves after each visit, and resumes with its token after changes of rows and
//! definitions.

use anyhow::{Context, Result, bail, ensure};
use harness::live::{Change, RowCounts};
use harness::sql::error_text;
use harness::{Answer, Sql, sqlstate};

/// The SQLSTATE with which a token is refused.
const CANNOT_RESUME: &str = "22023";

pub struct Subscriber {
    query: String,
    token: Option<String>,
    /// The sum of the changes up to the token.
    rows: RowCounts,
}

impl Subscriber {
    pub fn new(query: &str) -> Subscriber {
        Subscriber {
            query: query.to_owned(),
            token: None,
            rows: RowCounts::default(),
        }
    }

    /// Catches up, and fails unless it then has the query's rows. Returns whether it could resume.
    pub async fn visit(&mut self, sql: &Sql) -> Result<bool> {
        let Ok(expected) = sql.rows(&self.query).await else {
            self.token = None;
            return Ok(false);
        };
        let now: u64 = sql.one("select mz_now()").await?.parse()?;
        let subscribe = |options: String| {
            format!(
                "subscribe ({}) with {options} up to {}",
                self.query,
                now + 1
            )
        };
        let mut resumed = None;
        if let Some(token) = self.token.take() {
            match sql.rows(&subscribe(format!("(resume = '{token}')"))).await {
                Ok(changes) => resumed = Some(changes),
                Err(error) if sqlstate(&error) == CANNOT_RESUME => {}
                Err(error) => bail!("resuming {}\nended with {}", self.query, error_text(&error)),
            }
        }
        let has_resumed = resumed.is_some();
        let changes = match resumed {
            Some(changes) => changes,
            None => {
                self.rows = RowCounts::default();
                sql.rows(&subscribe(format!("(resumable) as of {now}")))
                    .await?
            }
        };
        self.apply(&changes)?;
        if let Some(difference) = self.rows.answer().difference(&expected) {
            bail!(
                "a subscriber (<, resumed: {has_resumed}) and the query (>) differ: {difference}\nquery: {}",
                self.query
            );
        }
        Ok(has_resumed)
    }

    fn apply(&mut self, changes: &Answer) -> Result<()> {
        let mut all = vec![];
        for change in changes.rows() {
            let [_timestamp, _progressed, diff, row @ .., token] = &change[..] else {
                bail!("a row of SUBSCRIBE has too few columns");
            };
            match diff {
                Some(diff) => all.push(Change {
                    key: None,
                    diff: diff.parse()?,
                    row: row.to_vec(),
                }),
                None => self.token.clone_from(token),
            }
        }
        ensure!(
            changes.is_empty() || self.token.is_some(),
            "SUBSCRIBE has ended without a token"
        );
        self.rows.apply(all).context(self.query.clone())
    }
}

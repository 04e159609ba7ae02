//! Rows that several sessions write once, and what is known of them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use harness::sql::error_text;
use harness::{Sql, Target, sqlstate};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub const SETUP: [&str; 2] = [
    "create table entry (name text, body text)",
    "create materialized view lengths as select name, sum(length(body)) from entry group by name",
];

/// How many sessions write.
const SESSIONS: usize = 4;
/// A body has between 2^9 and 2^15 bytes: less than a page of the log, and many.
const BODY_BITS: std::ops::Range<u32> = 9..16;

/// The expected state of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    /// The row was acknowledged or has been read, so it must exist.
    Kept,
    /// The connection broke before the answer: it is there or not.
    Unknown,
}

/// A row that was sent.
#[derive(Debug)]
struct Sent {
    body_bytes: usize,
    known: Known,
}

/// All rows that were sent, by name. Those of unknown outcome that were not there at the next start
/// are left out: they may not come later.
pub struct Rows {
    rng: StdRng,
    /// How many times the sessions have begun to write.
    begun: usize,
    sent: BTreeMap<String, Sent>,
    /// Whether a node may reject writes with 57P03, because it has lost the other nodes.
    may_reject: bool,
}

impl Rows {
    pub fn new(seed: u64) -> Rows {
        Rows {
            rng: StdRng::seed_from_u64(seed),
            begun: 0,
            sent: BTreeMap::new(),
            may_reject: false,
        }
    }

    pub fn in_mesh(seed: u64) -> Rows {
        Rows {
            may_reject: true,
            ..Rows::new(seed)
        }
    }

    /// Lets every session write so many rows, or until its connection breaks.
    pub async fn write(&mut self, target: &Target, rows_max: usize) -> Result<()> {
        self.begun += 1;
        let sessions: Vec<_> = (0..SESSIONS)
            .map(|session| {
                let prefix = format!("{}.{session}", self.begun);
                session_writes(target, prefix, rows_max, self.may_reject, self.rng.random())
            })
            .collect();
        for sent in try_join_all(sessions).await? {
            self.sent.extend(sent);
        }
        Ok(())
    }

    /// How many rows must be there.
    pub fn kept(&self) -> usize {
        let kept = self.sent.values().filter(|sent| sent.known == Known::Kept);
        kept.count()
    }

    /// The rows of unknown outcome that are in these pages.
    pub fn unknown_in(&self, pages: &[u8]) -> BTreeSet<String> {
        let text = String::from_utf8_lossy(pages);
        let unknown = self
            .sent
            .iter()
            .filter(|(name, sent)| sent.known == Known::Unknown && text.contains(name.as_str()));
        unknown.map(|(name, _)| name.clone()).collect()
    }

    /// Compares what the server has with what is known. From now on what it has must stay, because
    /// it was read here. Returns the rows whose outcome had been unknown and that are there.
    ///
    /// # Errors
    /// At the first row that is missing, there twice, incomplete, or there although it was not
    /// before; or if the view differs from the table.
    pub async fn compare(&mut self, sql: &Sql) -> Result<BTreeSet<String>> {
        let query = "select name, length(body) from entry";
        let answer = sql.rows(query).await;
        let answer = answer.map_err(|error| anyhow::anyhow!("{query}: {}", error_text(&error)))?;
        let mut there = BTreeMap::new();
        for row in answer.rows() {
            let cell = |n: usize| row[n].clone().unwrap_or_default();
            let name = cell(0);
            ensure!(
                there.insert(name.clone(), cell(1)).is_none(),
                "DOUBLED: row {name} is there twice"
            );
        }
        let mut settled = BTreeSet::new();
        let mut lost = Vec::new();
        for (name, sent) in &mut self.sent {
            match (there.remove(name), sent.known) {
                (Some(bytes), known) => {
                    let body_bytes = sent.body_bytes;
                    ensure!(
                        bytes == body_bytes.to_string(),
                        "HALVED: the body of row {name} had {body_bytes} bytes and has {bytes}"
                    );
                    if known == Known::Unknown {
                        sent.known = Known::Kept;
                        settled.insert(name.clone());
                    }
                }
                (None, Known::Kept) => lost.push(name.clone()),
                (None, Known::Unknown) => {}
            }
        }
        ensure!(
            lost.is_empty(),
            "LOST: these rows were acknowledged or read, and are not there: {lost:?}"
        );
        ensure!(there.is_empty(), "rows that nobody wrote: {there:?}");
        if let Some(difference) = sql.rows("select * from lengths").await?.difference(&answer) {
            bail!("the view (left) differs from its table: {difference}");
        }
        self.sent.retain(|_, sent| sent.known == Known::Kept);
        Ok(settled)
    }
}

/// One session; the rows that it has sent.
async fn session_writes(
    target: &Target,
    prefix: String,
    rows_max: usize,
    may_reject: bool,
    seed: u64,
) -> Result<Vec<(String, Sent)>> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut rows = Vec::new();
    let Ok(sql) = target.connect().await else {
        return Ok(rows);
    };
    for number in 0..rows_max {
        // Wherever a piece of the body is found, it says whose it is.
        let name = format!("<{prefix}.{number}>");
        let body = name.repeat((1 << rng.random_range(BODY_BITS)) / name.len());
        let insert = format!("insert into entry values ('{name}', '{body}')");
        let known = match sql.run(&insert).await {
            Ok(()) => Known::Kept,
            Err(error) if is_unknown(&sqlstate(&error)) => Known::Unknown,
            // The row is not recorded, so it must never appear.
            Err(error) if may_reject && sqlstate(&error) == "57P03" => break,
            Err(error) => bail!("a write failed with {}", error_text(&error)),
        };
        let body_bytes = body.len();
        rows.push((name, Sent { body_bytes, known }));
        if known == Known::Unknown {
            break;
        }
    }
    Ok(rows)
}

/// The connection broke, or the server said that it does not know.
fn is_unknown(state: &str) -> bool {
    ["connection", "08007", "40003"].contains(&state)
}

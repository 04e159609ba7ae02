//! Generated rows. Each is a function of its key, so answers can be checked without keeping any.

use std::io::Write;
use std::sync::LazyLock;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use harness::Sql;

use crate::measure::must;

/// About the length of a row, as text and as values.
pub const ROW_BYTES: i64 = 400;
pub const CHUNK_BYTES: usize = 64 << 10;
/// The query whose answer [`Sums`] knows.
pub const SUMS: &str = "select grp, count(*) as n, sum(amount) as total from big group by grp";

const GROUPS: i64 = 101;
/// A body is random letters and then padding, so that LZ4 halves a row.
const RANDOM_BYTES: usize = 170;
const PADDING: [u8; 200] = [b'.'; 200];

/// Bodies are cut from this, which is much longer than a block.
static LETTERS: LazyLock<Vec<u8>> =
    LazyLock::new(|| (0..4 << 20).map(|n| b'a' + (hash(n) % 26) as u8).collect());

/// A number that looks random, and is not negative.
pub fn hash(n: i64) -> i64 {
    let round = |x: u64| (x ^ (x >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (round(round(round(n as u64 + 1))) >> 1) as i64
}

/// The keys of a load. They are even, so that later rows fit between them.
pub fn keys(rows: i64) -> impl Iterator<Item = i64> {
    (0..rows).map(|n| 2 * n)
}

fn amount(id: i64) -> i64 {
    id % 997
}

fn write_row(out: &mut Vec<u8>, id: i64, separator: char, quote: &str) {
    let (tag, group, amount) = (hash(id), id % GROUPS, amount(id));
    write!(
        out,
        "{id}{separator}{tag}{separator}{group}{separator}{amount}{separator}{quote}"
    )
    .expect("writing to memory");
    let start = tag as usize % (LETTERS.len() - RANDOM_BYTES);
    out.extend_from_slice(&LETTERS[start..start + RANDOM_BYTES]);
    out.extend_from_slice(&PADDING);
    out.extend_from_slice(quote.as_bytes());
}

pub async fn create(sql: &Sql, table: &str) -> Result<()> {
    let columns = "id bigint primary key, tag bigint, grp int, amount int, body text";
    must(sql, &format!("create table {table} ({columns})")).await
}

/// An INSERT of the rows with these keys.
pub fn insert(table: &str, ids: impl IntoIterator<Item = i64>) -> String {
    let mut text = format!("insert into {table} values ").into_bytes();
    for id in ids {
        text.push(b'(');
        write_row(&mut text, id, ',', "'");
        text.extend_from_slice(b"),");
    }
    text.pop();
    String::from_utf8(text).expect("rows are ASCII")
}

/// Loads the rows with these keys into `big`, and returns their number.
pub async fn copy(sql: &Sql, ids: impl Iterator<Item = i64>) -> Result<u64, tokio_postgres::Error> {
    let sink = sql.client().copy_in("copy big from stdin").await?;
    futures::pin_mut!(sink);
    let mut chunk = Vec::new();
    for id in ids {
        write_row(&mut chunk, id, '\t', "");
        chunk.push(b'\n');
        if chunk.len() >= CHUNK_BYTES {
            sink.send(Bytes::copy_from_slice(&chunk)).await?;
            chunk.clear();
        }
    }
    sink.send(Bytes::from(chunk)).await?;
    sink.finish().await
}

/// The count and the total amount that each group must have.
pub struct Sums([(i64, i64); GROUPS as usize]);

impl Sums {
    pub fn of(ids: impl Iterator<Item = i64>) -> Sums {
        let mut sums = Sums([(0, 0); GROUPS as usize]);
        ids.for_each(|id| sums.insert(id));
        sums
    }

    pub fn insert(&mut self, id: i64) {
        let (count, total) = &mut self.0[(id % GROUPS) as usize];
        *count += 1;
        *total += amount(id);
    }

    pub fn increment(&mut self, id: i64) {
        self.0[(id % GROUPS) as usize].1 += 1;
    }

    /// Compares with a query that has the columns of [`SUMS`]. Returns the number of rows counted.
    pub async fn check(&self, sql: &Sql, query: &str) -> Result<u64> {
        let found = sql.rows(&format!("{query} order by grp")).await?.line();
        let groups = self.0.iter().enumerate();
        let expected: Vec<_> = groups
            .map(|(group, (count, total))| format!("{group}|{count}|{total}"))
            .collect();
        let expected = expected.join(" ");
        ensure!(found == expected, "{query}: {found}\nexpected: {expected}");
        Ok(self.0.iter().map(|(count, _)| *count as u64).sum())
    }
}

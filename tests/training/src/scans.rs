//! Loads the table `scans` in batches, by COPY and by INSERT.

use std::ops::Range;
use std::pin::pin;

use anyhow::Result;
use bytes::Bytes;
use futures::SinkExt;
use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const KINDS: [&str; 5] = ["received", "sorted", "loaded", "unloaded", "lost"];

#[derive(Clone, Copy)]
enum Method {
    Text,
    Csv,
    Insert,
}

/// The methods that take turns, each with its number of rows.
const BATCHES: [(Method, usize); 5] = [
    (Method::Text, 6_000),
    (Method::Csv, 2_000),
    (Method::Insert, 700),
    (Method::Text, 50),
    (Method::Insert, 30),
];

type Scan = [String; 7];

/// Adds a scan for each of the `numbers`, which also determine the times.
pub async fn load(sql: &Sql, parcels: i32, numbers: Range<i32>) -> Result<()> {
    let mut random = StdRng::seed_from_u64(numbers.start as u64);
    let mut scans = numbers.map(|number| scan(number, parcels, &mut random));
    for (method, rows) in BATCHES.into_iter().cycle() {
        let batch = Vec::from_iter(scans.by_ref().take(rows));
        if batch.is_empty() {
            break;
        }
        match method {
            Method::Text => copy(sql, "text", "\t", &batch).await?,
            Method::Csv => copy(sql, "csv", ",", &batch).await?,
            Method::Insert => insert(sql, &batch).await?,
        }
    }
    Ok(())
}

fn scan(number: i32, parcels: i32, random: &mut StdRng) -> Scan {
    let seconds = number / 100;
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let letters = (0..random.random_range(0..90)).map(|_| random.random_range('a'..='z'));
    let signature = String::from_iter(letters);
    [
        random.random_range(1..=parcels).to_string(),
        random.random_range(1..=80).to_string(),
        format!(
            "2026-02-01 {hour:02}:{minute:02}:{second:02}.{:02}",
            number % 100
        ),
        KINDS[random.random_range(0..KINDS.len())].to_owned(),
        random.random_range(0..900).to_string(),
        format!("{:.1}", random.random_range(-5.0..30.0)),
        format!("belt {} {signature}", number % 40),
    ]
}

async fn copy(sql: &Sql, format: &str, separator: &str, batch: &[Scan]) -> Result<()> {
    let statement = format!("copy scans from stdin (format {format})");
    let mut sink = pin!(sql.client().copy_in(&statement).await?);
    let lines = String::from_iter(batch.iter().map(|scan| scan.join(separator) + "\n"));
    sink.send(Bytes::from(lines)).await?;
    sink.finish().await?;
    Ok(())
}

async fn insert(sql: &Sql, batch: &[Scan]) -> Result<()> {
    let row = |[parcel, depot, seen, kind, seconds, celsius, remark]: &Scan| {
        format!("({parcel}, {depot}, '{seen}', '{kind}', {seconds}, {celsius}, '{remark}')")
    };
    let rows = Vec::from_iter(batch.iter().map(row)).join(", ");
    Ok(sql.run(&format!("insert into scans values {rows}")).await?)
}

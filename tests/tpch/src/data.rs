//! The generated tables, as rows of CSV or as `.tbl` files.

use std::io::Write;
use std::path::Path;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use futures::SinkExt;
use harness::{Sql, sql::error_text};
use tpchgen::csv::{
    CustomerCsv, LineItemCsv, NationCsv, OrderCsv, PartCsv, PartSuppCsv, RegionCsv, SupplierCsv,
};
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator,
    PartSuppGenerator, RegionGenerator, SupplierGenerator,
};

/// Creates the tables.
pub const SCHEMA: &str = include_str!("../schema.sql");
/// How many bytes of CSV go into one CopyData message.
const COPY_CHUNK_BYTES: usize = 64 << 10;

/// The tables in an order in which they can be loaded.
pub const TABLES: [&str; 8] = [
    "region", "nation", "part", "supplier", "partsupp", "customer", "orders", "lineitem",
];

/// Loads one table, and returns the number of its rows.
pub async fn copy(sql: &Sql, table: &str, scale: f64) -> Result<u64> {
    copy_csv(sql, table, csv(table, scale)).await
}

/// Loads lines of CSV into any table, and returns their number.
pub async fn copy_csv(sql: &Sql, table: &str, lines: impl Iterator<Item = String>) -> Result<u64> {
    let sink = sql
        .client()
        .copy_in(&format!("copy {table} from stdin with (format csv)"))
        .await
        .map_err(|e| anyhow::anyhow!("{table}: {}", error_text(&e)))?;
    futures::pin_mut!(sink);
    let mut chunk = BytesMut::new();
    for line in lines {
        chunk.extend_from_slice(line.as_bytes());
        chunk.extend_from_slice(b"\n");
        if chunk.len() >= COPY_CHUNK_BYTES {
            sink.send(chunk.split().freeze())
                .await
                .map_err(|e| anyhow::anyhow!("{table}: {}", error_text(&e)))?;
        }
    }
    sink.send(Bytes::from(chunk)).await?;
    sink.finish()
        .await
        .map_err(|e| anyhow::anyhow!("{table}: {}", error_text(&e)))
}

/// The rows of one table as CSV lines without line ends.
pub fn csv(table: &str, scale: f64) -> Box<dyn Iterator<Item = String> + Send> {
    match table {
        "region" => Box::new(
            RegionGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| RegionCsv::new(r).to_string()),
        ),
        "nation" => Box::new(
            NationGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| NationCsv::new(r).to_string()),
        ),
        "part" => Box::new(
            PartGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| PartCsv::new(r).to_string()),
        ),
        "supplier" => Box::new(
            SupplierGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| SupplierCsv::new(r).to_string()),
        ),
        "partsupp" => Box::new(
            PartSuppGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| PartSuppCsv::new(r).to_string()),
        ),
        "customer" => Box::new(
            CustomerGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| CustomerCsv::new(r).to_string()),
        ),
        "orders" => Box::new(
            OrderGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| OrderCsv::new(r).to_string()),
        ),
        "lineitem" => Box::new(
            LineItemGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| LineItemCsv::new(r).to_string()),
        ),
        other => unreachable!("no table {other}"),
    }
}

/// The rows of one table in the format of `.tbl` files.
fn tbl(table: &str, scale: f64) -> Box<dyn Iterator<Item = String>> {
    match table {
        "region" => Box::new(
            RegionGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "nation" => Box::new(
            NationGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "part" => Box::new(
            PartGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "supplier" => Box::new(
            SupplierGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "partsupp" => Box::new(
            PartSuppGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "customer" => Box::new(
            CustomerGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "orders" => Box::new(
            OrderGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        "lineitem" => Box::new(
            LineItemGenerator::new(scale, 1, 1)
                .iter()
                .map(|r| r.to_string()),
        ),
        other => unreachable!("no table {other}"),
    }
}

/// Writes all tables below `out`.
pub fn write_tbl(scale: f64, out: &Path) -> Result<()> {
    std::fs::create_dir_all(out)?;
    for table in TABLES {
        let mut file =
            std::io::BufWriter::new(std::fs::File::create(out.join(format!("{table}.tbl")))?);
        let mut rows = 0;
        for line in tbl(table, scale) {
            writeln!(file, "{line}")?;
            rows += 1;
        }
        file.flush()?;
        println!("{table}: {rows} rows");
    }
    Ok(())
}

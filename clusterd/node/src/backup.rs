//! Backup files: their format, and how their times and sizes are shown.
//!
//! The life of a backup: BACKUP TO STDOUT (`session::adapter::backup`) takes the state of its read
//! point, which copies only pointers, and writes it in the backup [`format`](mod@format), section
//! by section, as fast as the client reads. `clusterd backup` (crate `cli`) is such a client: it
//! checks each section and stores it. `clusterd restore` reads it back and creates the data
//! directory of a new environment with that data.
//!
//! [`state::State::for_backup`] decides what a backup contains: no keys, tokens or sessions. Anyone
//! who has the file can read all rows.

pub mod format;

use repr::format::{FormatCtx, to_text};
use repr::{Datum, PgTimestamp, SqlType, Timestamp};

/// A setting of the session: the parts that BACKUP lists but does not send, because the client has
/// them. They are [`omitted_part`]s, separated by spaces.
pub const OMIT_PARTS: &str = "clusterd_backup.omit_parts";

/// With the size, so that a truncated file is sent again.
pub fn omitted_part(id: parts::PartId, bytes: u64) -> String {
    format!("{id}:{bytes}")
}

/// Formats a timestamp of the environment for users.
pub fn time_text(ts: Timestamp) -> String {
    let time = i64::try_from(ts).ok();
    match time.and_then(|time| PgTimestamp::from_unix_micros(time).ok()) {
        Some(time) => to_text(
            &SqlType::TimestampTz(None),
            Datum::TimestampTz(time),
            &FormatCtx::default(),
        ),
        None => ts.to_string(),
    }
}

/// Formats a number of bytes for users.
pub fn size_text(bytes: u64) -> String {
    const UNITS: [&str; 3] = ["KiB", "MiB", "GiB"];
    let mut size = bytes as f64 / 1024.0;
    let mut unit = 0;
    while size >= 1000.0 && unit + 1 < UNITS.len() {
        size /= 1024.0;
        unit += 1;
    }
    format!("{size:.1} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    #[test]
    fn sizes_have_few_digits() {
        let sizes = [0, 1536, 1 << 20, 5 << 30, 5 << 40].map(super::size_text);
        assert_eq!(
            sizes,
            ["0.0 KiB", "1.5 KiB", "1.0 MiB", "5.0 GiB", "5120.0 GiB"]
        );
    }
}

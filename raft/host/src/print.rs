//! Printing for users. The macros of the standard library panic when the reader has closed the
//! pipe, as `head` does.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write, stderr, stdout};
use std::sync::atomic::{AtomicBool, Ordering};

/// Set when output requested by the user could not be written.
static FAILED: AtomicBool = AtomicBool::new(false);

pub fn out(text: Arguments<'_>) {
    let written = stdout().lock().write_fmt(text);
    if let Err(error) = written
        && error.kind() != ErrorKind::BrokenPipe
        && !FAILED.swap(true, Ordering::Relaxed)
    {
        err(format_args!(
            "clusterd: cannot write to standard output: {error}\n"
        ));
    }
}

/// Errors are ignored, because there is nowhere to report them.
pub fn err(text: Arguments<'_>) {
    let _ = stderr().lock().write_fmt(text);
}

pub fn has_failed() -> bool {
    FAILED.load(Ordering::Relaxed)
}

/// Formats columns that are as wide as their widest cell.
pub fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let cells = |at: usize| rows.iter().filter_map(move |row| row.get(at));
    let width = |at| cells(at).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|at| width(at).unwrap_or(0)).collect();
    let line = |row: &Vec<String>| {
        let padded = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:<width$}"));
        format!("{}\n", padded.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_are_aligned() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let rows = [row(["id", "status", "x"]), row(["1", "active", ""])];
        assert_eq!(super::table(&rows), "id  status  x\n1   active\n");
        assert_eq!(super::table(&[]), "");
    }
}

//! Rows as aligned text, in psql's layout.
//!
//! The widths of the columns come from a batch of rows. Later batches may widen them, so a long result
//! needs no more memory than a short one.

use super::Style;
use super::text::{Visible, visible};
use crate::connection::{Column, Row};
use std::fmt::Write as _;
use std::io::{self, Write};
use unicode_width::UnicodeWidthStr;

const BATCH_ROWS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A wider value sticks out of its column, instead of making all rows that wide.
const WIDTH_MAX: usize = 300;

pub struct Table {
    columns: Vec<Layout>,
    is_expanded: bool,
    lacks_header: bool,
    records: u64,
    /// The cells of the rows that are not printed yet.
    batch: Vec<Vec<String>>,
    batch_bytes: usize,
}

struct Layout {
    name: String,
    width: usize,
    is_right_aligned: bool,
}

impl Table {
    pub fn new(columns: &[Column], style: Style) -> Table {
        let layout = |column: &Column| {
            let name = visible(&column.name, Visible::Line).into_owned();
            Layout {
                width: if style.has_header { name.width() } else { 0 },
                name,
                is_right_aligned: column.is_number(),
            }
        };
        Table {
            columns: columns.iter().map(layout).collect(),
            is_expanded: style.is_expanded,
            lacks_header: style.has_header && !style.is_expanded,
            records: 0,
            batch: vec![],
            batch_bytes: 0,
        }
    }

    pub fn push(&mut self, writer: &mut dyn Write, row: &Row) -> io::Result<()> {
        let cell = |value: &Option<String>| {
            visible(value.as_deref().unwrap_or_default(), Visible::Lines).replace('\t', "    ")
        };
        let cells: Vec<String> = row.iter().map(cell).collect();
        if self.is_expanded {
            return self.write_record(writer, &cells);
        }
        for (column, cell) in self.columns.iter_mut().zip(&cells) {
            let width = cell.split('\n').map(str::width).max().unwrap_or(0);
            column.width = column.width.max(width.min(WIDTH_MAX));
            self.batch_bytes += cell.len() + size_of::<String>();
        }
        self.batch.push(cells);
        if self.batch.len() >= BATCH_ROWS_MAX || self.batch_bytes >= BATCH_BYTES_MAX {
            self.flush(writer)?;
        }
        Ok(())
    }

    /// Prints the rows so far, if there are any.
    pub fn flush(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        match self.batch.is_empty() {
            true => Ok(()),
            false => self.finish(writer),
        }
    }

    /// Prints the rows so far, or at least the header.
    pub fn finish(&mut self, writer: &mut dyn Write) -> io::Result<()> {
        if std::mem::take(&mut self.lacks_header) {
            self.write_header(writer)?;
        }
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        batch.iter().try_for_each(|row| self.write_row(writer, row))
    }

    fn write_header(&self, writer: &mut dyn Write) -> io::Result<()> {
        let centred = |column: &Layout| {
            let space = column.width - column.name.width();
            let (left, right) = (space / 2, space.div_ceil(2));
            format!(" {:left$}{}{:right$} ", "", column.name, "")
        };
        let names: Vec<_> = self.columns.iter().map(centred).collect();
        let rules: Vec<_> = names.iter().map(|name| "-".repeat(name.width())).collect();
        let names = names.join("|");
        writeln!(writer, "{}\n{}", names.trim_end(), rules.join("+"))
    }

    /// A `+` after a line of a value says that the value continues below.
    fn write_row(&self, writer: &mut dyn Write, cells: &[String]) -> io::Result<()> {
        let lines = cells.iter().map(|cell| cell.split('\n').peekable());
        let mut cells: Vec<_> = lines.collect();
        let mut line = String::new();
        loop {
            line.clear();
            for (column, cell) in self.columns.iter().zip(&mut cells) {
                let text = cell.next().unwrap_or_default();
                let space = column.width.saturating_sub(text.width());
                let (left, right) = match column.is_right_aligned {
                    true => (space, 0),
                    false => (0, space),
                };
                let mark = if cell.peek().is_some() { '+' } else { ' ' };
                let written = write!(line, " {:left$}{text}{:right$}{mark}|", "", "");
                written.expect("a string grows");
            }
            line.pop();
            writeln!(writer, "{}", line.trim_end_matches(' '))?;
            if cells.iter_mut().all(|cell| cell.peek().is_none()) {
                return Ok(());
            }
        }
    }

    fn write_record(&mut self, writer: &mut dyn Write, cells: &[String]) -> io::Result<()> {
        self.records += 1;
        writeln!(writer, "-[ RECORD {} ]", self.records)?;
        let widths = self.columns.iter().map(|column| column.name.width());
        let width = widths.max().unwrap_or(0);
        let continuation = format!("+\n{} | ", " ".repeat(width));
        for (Layout { name, .. }, cell) in self.columns.iter().zip(cells) {
            let (space, value) = (width - name.width(), cell.replace('\n', &continuation));
            writeln!(writer, "{name}{:space$} | {value}", "")?;
        }
        Ok(())
    }
}

//! Prints results as their rows arrive, so that their size does not matter.

mod csv;
mod json;
mod table;
pub mod text;

use crate::connection::{Column, Row};
use crate::error::{Error, Result};
use crate::session::Event;
use std::io::{self, Write};
pub use table::Table;
use text::{Visible, visible};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    Table,
    Csv,
    Json,
}

#[derive(Clone, Copy, Debug)]
pub struct Style {
    pub format: Format,
    /// A table has a line for each value.
    pub is_expanded: bool,
    pub has_header: bool,
    /// The output is a terminal, which would obey control characters.
    pub is_terminal: bool,
}

pub struct Output<W> {
    writer: W,
    pub style: Style,
    result: Option<OpenResult>,
    is_copying: bool,
}

/// A result whose rows are arriving.
struct OpenResult {
    columns: Vec<Column>,
    table: Table,
    rows: u64,
}

impl<W: Write> Output<W> {
    pub fn new(writer: W, style: Style) -> Output<W> {
        Output {
            writer,
            style,
            result: None,
            is_copying: false,
        }
    }

    pub fn handle(&mut self, event: Event<'_>) -> Result<()> {
        self.write_event(event).map_err(Error::Output)
    }

    /// Prints text of the shell's own.
    pub fn print(&mut self, text: &str) -> Result<()> {
        let written = self.writer.write_all(text.as_bytes());
        written.and(self.writer.flush()).map_err(Error::Output)
    }

    /// Prints the rows that have arrived. The result has no row count if its statement has failed.
    pub fn end_statement(&mut self) -> Result<()> {
        let flushed = self.flush();
        (self.result, self.is_copying) = (None, false);
        flushed.map_err(Error::Output)
    }

    fn write_event(&mut self, event: Event<'_>) -> io::Result<()> {
        match event {
            Event::Columns(columns) => self.begin(columns),
            Event::Row(row) => self.write_row(row),
            // SUBSCRIBE sends each burst of changes as a result. They are printed as one.
            Event::Complete(tag) if tag.starts_with("SUBSCRIBE") => self.flush(),
            Event::Complete(tag) => self.complete(tag),
            Event::CopyOut => {
                self.is_copying = true;
                Ok(())
            }
            Event::CopyData(data) if self.style.is_terminal => {
                let text = String::from_utf8_lossy(data);
                write!(self.writer, "{}", visible(&text, Visible::Lines))
            }
            Event::CopyData(data) => self.writer.write_all(data),
            // A table waits for more rows, which decide its widths.
            Event::Drained => self.writer.flush(),
            Event::Pause => self.flush(),
        }
    }

    fn begin(&mut self, columns: Vec<Column>) -> io::Result<()> {
        if matches!(&self.result, Some(open) if open.columns == columns) {
            return Ok(());
        }
        if self.style.format == Format::Csv && self.style.has_header {
            let names = columns.iter().map(|column| Some(column.name.clone()));
            csv::write_row(&mut self.writer, &names.collect(), self.style.is_terminal)?;
        }
        self.result = Some(OpenResult {
            table: Table::new(&columns, self.style),
            columns,
            rows: 0,
        });
        Ok(())
    }

    fn write_row(&mut self, row: Row) -> io::Result<()> {
        let Some(result) = &mut self.result else {
            return Err(io::Error::other("the server sent a row without columns"));
        };
        result.rows += 1;
        match self.style.format {
            Format::Table => result.table.push(&mut self.writer, &row),
            Format::Csv => csv::write_row(&mut self.writer, &row, self.style.is_terminal),
            Format::Json => json::write_row(&mut self.writer, &result.columns, &row),
        }
    }

    /// Only tables have counts and tags: in the other formats, and after COPY data, they would be taken for rows.
    fn complete(&mut self, tag: &str) -> io::Result<()> {
        let (result, was_copying) = (self.result.take(), std::mem::take(&mut self.is_copying));
        if self.style.format != Format::Table || was_copying {
            return Ok(());
        }
        let is_write = ["INSERT", "UPDATE", "DELETE", "MERGE"].map(|verb| tag.starts_with(verb));
        let shows_tag = result.is_none() || is_write.contains(&true);
        if let Some(mut result) = result {
            result.table.finish(&mut self.writer)?;
            if self.style.has_header {
                writeln!(self.writer, "({})\n", count_of_rows(result.rows))?;
            }
        }
        if shows_tag && self.style.has_header {
            writeln!(self.writer, "{}", visible(tag, Visible::Line))?;
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Some(result) = &mut self.result {
            result.table.flush(&mut self.writer)?;
        }
        self.writer.flush()
    }
}

pub fn count_of_rows(rows: u64) -> String {
    format!("{rows} row{}", if rows == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: Style = Style {
        format: Format::Table,
        is_expanded: false,
        has_header: true,
        is_terminal: false,
    };

    fn printed(style: Style, columns: &[(&str, u32)], rows: &[&[Option<&str>]]) -> String {
        let column = |&(name, type_oid): &(&str, u32)| Column {
            name: name.to_owned(),
            type_oid,
        };
        let mut output = Output::new(vec![], style);
        let columns = columns.iter().map(column).collect();
        output.handle(Event::Columns(columns)).unwrap();
        for row in rows {
            let row = row.iter().map(|value| value.map(str::to_owned)).collect();
            output.handle(Event::Row(row)).unwrap();
        }
        output.handle(Event::Complete("SELECT")).unwrap();
        String::from_utf8(output.writer).unwrap()
    }

    fn sample(style: Style) -> String {
        let rows: [&[_]; 3] = [
            &[Some("1"), Some("日本語")],
            &[Some("NaN"), Some("a,\"\n\x1b[2J\u{9b}")],
            &[None, Some("")],
        ];
        printed(style, &[("n", 1700), ("text", 25)], &rows)
    }

    #[test]
    fn a_table_aligns_wide_characters_and_escapes_control_characters() {
        let expected = "  n  |    text
-----+-------------
   1 | 日本語
 NaN | a,\"        +
     | \\x1B[2J\\x9B
     |
(3 rows)

";
        assert_eq!(sample(TABLE), expected);
        let is_expanded = true;
        let expanded = sample(Style {
            is_expanded,
            ..TABLE
        });
        let second = "-[ RECORD 2 ]\nn    | NaN\ntext | a,\"+\n     | \\x1B[2J\\x9B\n";
        assert!(expanded.contains(second), "{expanded}");
    }

    #[test]
    fn csv_keeps_values_and_tells_null_from_empty_text() {
        let mut style = TABLE;
        style.format = Format::Csv;
        let expected = "n,text\n1,日本語\nNaN,\"a,\"\"\n\x1b[2J\u{9b}\"\n,\"\"\n";
        assert_eq!(sample(style), expected);
        style.is_terminal = true;
        assert!(sample(style).contains("\n\\x1B[2J\\x9B\""));
    }

    #[test]
    fn json_has_a_line_for_each_row() {
        let mut style = TABLE;
        style.format = Format::Json;
        let expected = r#"{"n":1,"text":"日本語"}
{"n":"NaN","text":"a,\"\n\u001b[2J\u009b"}
{"n":null,"text":""}
"#;
        assert_eq!(sample(style), expected);
        let row = [Some("t"), Some("{\"a\":\n[1]}")];
        let typed = printed(style, &[("b", 16), ("j", 114)], &[&row]);
        assert_eq!(typed, "{\"b\":true,\"j\":{\"a\": [1]}}\n");
    }

    #[test]
    fn rows_are_printed_before_their_result_ends() {
        for (rows, value) in [(1_000, "x".to_owned()), (4, "x".repeat(1 << 20))] {
            let mut output = Output::new(vec![], TABLE);
            let column = Column {
                name: "a".to_owned(),
                type_oid: 25,
            };
            output.handle(Event::Columns(vec![column])).unwrap();
            for _ in 0..rows {
                output
                    .handle(Event::Row(vec![Some(value.clone())]))
                    .unwrap();
            }
            assert!(output.writer.len() > rows * value.len());
        }
    }

    #[test]
    fn copy_data_are_printed_without_waiting_for_a_pause() {
        let mut output = Output::new(io::BufWriter::new(vec![]), TABLE);
        for event in [Event::CopyOut, Event::CopyData(b"1\n"), Event::Drained] {
            output.handle(event).unwrap();
        }
        assert_eq!(output.writer.get_ref(), b"1\n");
    }

    #[test]
    fn a_long_table_has_one_header_and_all_rows() {
        let rows = vec![&[Some("x")][..]; 2_500];
        let text = printed(TABLE, &[("a", 25)], &rows);
        assert_eq!(
            text,
            format!(" a\n---\n{}(2500 rows)\n\n", " x\n".repeat(2_500))
        );
    }
}

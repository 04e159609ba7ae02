//! Results of statements, cut to what a page can show.

use frontend::script::no_stream;
use repr::error::Result;
use serde::Serialize;
use session::statement::output::{Output, RowSet};
use session::{Session, limits};
use web::values::{self, MessageMemory};

const VALUE_BYTES_MAX: usize = 16 << 10;
/// Maximum size of all results of one request.
const BYTES_MAX: usize = 8 << 20;

#[derive(Default, Serialize)]
pub struct StatementResult {
    tag: String,
    #[serde(flatten)]
    table: Option<Table>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<f64>,
}

#[derive(Serialize)]
struct Table {
    columns: Vec<serde_json::Value>,
    rows: Vec<Vec<Option<String>>>,
    /// There are more rows.
    truncated: bool,
    /// Some value was shortened.
    cut: bool,
    #[serde(skip)]
    memory: MessageMemory,
}

/// Reads the results of one request.
pub struct ResultReader {
    /// Maximum number of rows of each statement.
    rows_max: usize,
    bytes: usize,
}

impl ResultReader {
    pub fn new(rows_max: usize) -> ResultReader {
        ResultReader { rows_max, bytes: 0 }
    }

    pub fn read(&mut self, session: &Session, output: Output) -> Result<StatementResult> {
        match output {
            Output::Empty => Ok(StatementResult::default()),
            Output::Complete(tag) => Ok(StatementResult {
                tag,
                ..StatementResult::default()
            }),
            Output::Rows(mut rows) => {
                let table = self.table(session, &mut rows)?;
                Ok(StatementResult {
                    tag: tag(rows, table.truncated),
                    table: Some(table),
                    ms: None,
                })
            }
            Output::CopyIn(_) | Output::CopyOut(_) | Output::Backup(_) | Output::Subscribe(_) => {
                Err(no_stream())
            }
        }
    }

    fn table(&mut self, session: &Session, rows: &mut RowSet) -> Result<Table> {
        let running =
            limits::may_still_fail(session.txn(), rows).then(|| limits::mark_sending(session));
        let mut table = Table {
            columns: values::columns(&rows.desc),
            rows: vec![],
            truncated: false,
            cut: false,
            memory: MessageMemory::new(session.adapter()),
        };
        let context = session.format_context();
        while let Some(row) = rows.next_row()? {
            if table.rows.len() == self.rows_max
                || self.bytes + table.memory.json_bytes() >= BYTES_MAX
            {
                table.truncated = true;
                break;
            }
            if running.is_some() {
                session.cancel().check()?;
            }
            let cells = row.iter().zip(&rows.desc.types).map(|(datum, column)| {
                let mut cell = values::cell(datum, &column.ty, rows.names.as_deref(), &context);
                table.cut |= shorten(&mut cell);
                table.memory.count(cell)
            });
            match cells.collect() {
                Ok(cells) => table.rows.push(cells),
                Err(error) if running.is_some() => return Err(error),
                // The write has committed, so it must not seem to have failed.
                Err(_) => {
                    table.truncated = true;
                    break;
                }
            }
        }
        self.bytes += table.memory.json_bytes();
        Ok(table)
    }
}

/// Counts the rows that were left out, unless a scan would have to compute them for that.
fn tag(mut rows: RowSet, is_truncated: bool) -> String {
    if !is_truncated {
        return rows.tag();
    }
    if rows.remaining().is_empty() && !rows.is_of_write() {
        return rows.without_count().tag();
    }
    host::block_in_place(|| rows.rest().for_each(drop));
    rows.tag()
}

pub fn is_long(text: &str) -> bool {
    text.len() > VALUE_BYTES_MAX
}

/// Cuts the long texts, and says so at their ends. Returns whether there were any.
pub fn shorten<'a>(texts: impl IntoIterator<Item = &'a mut String>) -> bool {
    let mut any = false;
    for text in texts.into_iter().filter(|text| is_long(text)) {
        let start = &text[..text.floor_char_boundary(VALUE_BYTES_MAX)];
        *text = format!("{start}… ({} bytes in all)", text.len());
        any = true;
    }
    any
}

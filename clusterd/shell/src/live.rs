//! `\live`: shows the result of a query, and keeps it current.
//!
//! A subscription with progress rows supplies the changes. They are applied only at a progress row, so
//! the screen always shows the result at one timestamp. A subscription writes nothing, so it may begin
//! again on another node.

mod order;

use crate::connection::{Column, Row, TransactionStatus};
use crate::error::{Error, Result, tell};
use crate::output::text::cropped;
use crate::output::{Format, Output, Table, count_of_rows};
use crate::session::{Event, Exchange, Session};
use order::RowOrder;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::Write;
use std::time::{Duration, Instant};
use syntax::scan::Tokens;
use terminal_size::{Height, Width, terminal_size};

/// The limit for the rows and for their pending changes together.
const RESULT_BYTES_MAX: usize = 128 << 20;
/// An estimate of what a row takes apart from its text.
const VALUE_OVERHEAD_BYTES: usize = 64;
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// `mz_timestamp`, `mz_progressed` and `mz_diff` precede the columns of the query.
const LEADING_COLUMNS: usize = 3;

/// Runs until Ctrl-C. `text` is a query or the name of a relation.
pub async fn run(session: &mut Session, output: &mut Output<impl Write>, text: &str) -> Result<()> {
    if session.status() != TransactionStatus::Idle {
        let text = r"\live cannot run in a transaction, because Ctrl-C would abort that";
        return Err(Error::Input(text.to_owned()));
    }
    let first = Tokens::new(text).next();
    let sql = match first.is_some_and(|t| t.is_any(&["select", "with", "values", "table", "("])) {
        // On a line of its own, the text may end with a comment, and an error quotes nothing else.
        true => format!("SUBSCRIBE (\n{text}\n) WITH (PROGRESS)"),
        false => format!("SUBSCRIBE\n{text}\nWITH (PROGRESS)"),
    };
    loop {
        let mut view = LiveView::new(output, text);
        let outcome = session.run(&sql, &mut view).await;
        let has_worked = view.drawn_at.is_some();
        match outcome {
            Err(Error::OutcomeUnknown { node, cause }) if has_worked => {
                tell(format_args!("The connection to {node} was lost: {cause}"));
            }
            // A node that stalls loses its read holds. Any other cause fails the new subscription, too.
            Err(Error::Server(report)) if has_worked && report.may_be_lost_history() => {
                tell("The subscription has ended, and begins again.");
            }
            Ok(()) => {
                view.apply_changes()?;
                view.draw_if_outdated()?;
                tell("This result does not change.");
                return Ok(());
            }
            failed => return failed,
        }
    }
}

struct LiveView<'a, W> {
    output: &'a mut Output<W>,
    query: &'a str,
    columns: Vec<Column>,
    order: RowOrder,
    /// The number of copies of each row, by its sort key.
    rows: BTreeMap<(Vec<u8>, Row), i64>,
    /// The changes after the last progress row.
    changes: Vec<(Row, i64)>,
    bytes: usize,
    /// The time of the initial rows. The result is known once progress has passed it.
    start: Option<u64>,
    is_outdated: bool,
    drawn_at: Option<Instant>,
    lines_drawn: usize,
    /// The size of the terminal at the last drawing.
    size: Option<(Width, Height)>,
}

impl<W: Write> Exchange for LiveView<'_, W> {
    fn handle(&mut self, event: Event<'_>) -> Result<()> {
        match event {
            Event::Columns(columns) if self.columns.is_empty() => {
                self.columns = columns.into_iter().skip(LEADING_COLUMNS).collect();
                self.order = RowOrder::new(self.query, &self.columns)?;
                Ok(())
            }
            Event::Row(row) => self.receive(row),
            Event::Pause => self.draw_if_outdated(),
            Event::Columns(_)
            | Event::Complete(_)
            | Event::Drained
            | Event::CopyOut
            | Event::CopyData(_) => Ok(()),
        }
    }
}

impl<'a, W: Write> LiveView<'a, W> {
    fn new(output: &'a mut Output<W>, query: &'a str) -> LiveView<'a, W> {
        LiveView {
            output,
            query,
            columns: vec![],
            order: RowOrder::default(),
            rows: BTreeMap::new(),
            changes: vec![],
            bytes: 0,
            start: None,
            is_outdated: false,
            drawn_at: None,
            lines_drawn: 0,
            size: None,
        }
    }

    fn receive(&mut self, mut row: Row) -> Result<()> {
        let malformed = || Error::Input("the subscription has unexpected columns".to_owned());
        let [Some(time), _, diff, ..] = &row[..] else {
            return Err(malformed());
        };
        let time = time.parse().map_err(|_| malformed())?;
        let start = *self.start.get_or_insert(time);
        if let Some(diff) = diff {
            let diff = diff.parse().map_err(|_| malformed())?;
            let row = row.split_off(LEADING_COLUMNS);
            self.bytes += bytes_of(&row);
            self.changes.push((row, diff));
        } else if time > start {
            self.apply_changes()?;
            if self
                .drawn_at
                .is_none_or(|at| at.elapsed() >= REDRAW_INTERVAL)
            {
                self.draw_if_outdated()?;
            }
        }
        if self.bytes > RESULT_BYTES_MAX {
            let text = r"the result is too large for \live: add a LIMIT, or use SUBSCRIBE";
            return Err(Error::Input(text.to_owned()));
        }
        Ok(())
    }

    fn apply_changes(&mut self) -> Result<()> {
        self.is_outdated |= !self.changes.is_empty() || self.drawn_at.is_none();
        for (row, diff) in std::mem::take(&mut self.changes) {
            let bytes = bytes_of(&row);
            match self.rows.entry((self.order.key(&row)?, row)) {
                Entry::Vacant(entry) => drop(entry.insert(diff)),
                Entry::Occupied(entry) if *entry.get() == -diff => {
                    entry.remove();
                    self.bytes -= 2 * bytes;
                }
                Entry::Occupied(mut entry) => {
                    *entry.get_mut() += diff;
                    self.bytes -= bytes;
                }
            }
        }
        Ok(())
    }

    fn draw_if_outdated(&mut self) -> Result<()> {
        let is_resized = self.lines_drawn > 0 && self.size != terminal_size();
        if !std::mem::take(&mut self.is_outdated) && !is_resized {
            return Ok(());
        }
        self.drawn_at = Some(Instant::now());
        let style = self.output.style;
        if style.is_terminal && style.format == Format::Table {
            let screen = self.screen().map_err(Error::Output)?;
            return self.output.print(&screen);
        }
        self.output.handle(Event::Columns(self.columns.clone()))?;
        for row in copies(&self.rows) {
            self.output.handle(Event::Row(row.clone()))?;
        }
        self.output.handle(Event::Complete("SELECT"))?;
        self.output.end_statement()
    }

    /// The text that replaces the last table. Its lines do not wrap and leave room for the cursor, so that
    /// moving up by their number reaches their start.
    fn screen(&mut self) -> std::io::Result<String> {
        const ERASE_BELOW: &str = "\x1b[J";
        const TOP_LEFT: &str = "\x1b[H";
        let last_size = std::mem::replace(&mut self.size, terminal_size());
        let (Width(width), Height(height)) = self.size.unwrap_or((Width(80), Height(24)));
        let room = usize::from(height).saturating_sub(2).max(1);
        let (mut table, mut text) = (Table::new(&self.columns, self.output.style), vec![]);
        copies(&self.rows)
            .take(room)
            .try_for_each(|row| table.push(&mut text, row))?;
        table.finish(&mut text)?;
        let text = String::from_utf8_lossy(&text);
        let mut lines: Vec<&str> = text.lines().collect();
        let count = self.rows.values().map(|count| count.unsigned_abs()).sum();
        let is_cut = lines.len() > room || count > room as u64;
        let cut = if is_cut { ", not all shown" } else { "" };
        let footer = format!("({}{cut}; Ctrl-C ends)", count_of_rows(count));
        lines.truncate(room);
        lines.push(&footer);
        let up = match std::mem::replace(&mut self.lines_drawn, lines.len()) {
            0 => String::new(),
            // The terminal has wrapped the old lines anew.
            _ if last_size != self.size => TOP_LEFT.to_owned(),
            drawn => format!("\x1b[{drawn}A"),
        };
        let lines = lines.iter().map(|line| cropped(line, width.into()) + "\n");
        Ok(format!("\r{up}{ERASE_BELOW}{}", lines.collect::<String>()))
    }
}

fn copies(rows: &BTreeMap<(Vec<u8>, Row), i64>) -> impl Iterator<Item = &Row> {
    rows.iter()
        .flat_map(|((_, row), count)| (0..*count).map(move |_| row))
}

/// The text counts twice, because the sort key repeats it.
fn bytes_of(row: &Row) -> usize {
    let text: usize = row.iter().flatten().map(String::len).sum();
    2 * text + (row.len() + 2) * VALUE_OVERHEAD_BYTES
}

//! Reports the lines of a file that were skipped, or not loaded as they are written.

use repr::{Notice, SqlState};
use std::collections::BTreeMap;

/// A message names this many lines, and counts the others.
const LINES_SHOWN: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Adjustment {
    BlankLine,
    OnlyDelimiters,
    RepeatedHeader,
    OtherHeader,
    ExtraFields,
    Spaces,
    LiteralQuote,
    EmptyAsNull,
    UnknownKey,
}

impl Adjustment {
    /// A WARNING if the rows may differ from what the file's author has meant.
    fn notice(self, lines: &str) -> Notice {
        let notice = |what| Notice::plain(format!("{what}: {lines}"));
        let warning = |what, hint: &str| Notice {
            hint: Some(hint.to_owned()),
            ..Notice::warning(SqlState::WARNING, format!("{what}: {lines}"))
        };
        match self {
            Adjustment::BlankLine => notice("blank lines were skipped"),
            Adjustment::Spaces => notice("spaces around fields were removed"),
            Adjustment::EmptyAsNull => notice("empty values were loaded as NULL"),
            Adjustment::OnlyDelimiters => warning(
                "lines with only empty fields were skipped",
                "Without DETECT they are rows of NULLs.",
            ),
            Adjustment::RepeatedHeader => warning(
                "repetitions of the header were skipped",
                "Without DETECT they are rows.",
            ),
            Adjustment::OtherHeader => warning(
                "lines that look like another header were loaded as rows",
                "Fields are loaded in the order of the first header. Load each part of the file by itself.",
            ),
            Adjustment::ExtraFields => warning(
                "lines have too many fields, and the empty last ones were dropped",
                "A delimiter in an unquoted value, as in 1,234.50, moves values into the wrong columns.",
            ),
            Adjustment::LiteralQuote => warning(
                "quotes within unquoted fields were kept as characters",
                "A delimiter between such quotes ends the field.",
            ),
            Adjustment::UnknownKey => warning(
                "objects have a key that is no column, and a column without a key was loaded as NULL",
                "Keys must be the names of columns, apart from letter case, spaces, _ and -.",
            ),
        }
    }
}

#[derive(Default)]
struct Lines {
    first: Vec<u64>,
    count: usize,
}

/// The adjustments of the current file.
#[derive(Default)]
pub(super) struct Adjustments(BTreeMap<Adjustment, Lines>);

impl Adjustments {
    pub fn note(&mut self, adjustment: Adjustment, line: u64) {
        let lines = self.0.entry(adjustment).or_default();
        lines.count += 1;
        lines
            .first
            .extend((lines.count <= LINES_SHOWN).then_some(line));
    }

    /// One message for each kind. `place` names the first line with its file.
    pub fn into_notices(self, place: impl Fn(u64) -> String) -> impl Iterator<Item = Notice> {
        self.0
            .into_iter()
            .map(move |(adjustment, Lines { first, count, .. })| {
                let mut lines = vec![place(first[0])];
                lines.extend(first[1..].iter().map(u64::to_string));
                lines.extend(
                    (count > first.len()).then(|| format!("and {} more", count - first.len())),
                );
                adjustment.notice(&lines.join(", "))
            })
    }
}

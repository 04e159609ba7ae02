//! The rows of an INSERT whose VALUES are only literals. They do not become a tree.

use repr::SqlType;
use std::borrow::Cow;
use std::ops::Range;

/// All rows of the list. The tree of the statement has only the first.
#[derive(Debug, PartialEq)]
pub struct LiteralRows {
    /// The text that was parsed. It begins with the INSERT.
    text: String,
    width: usize,
    /// Row by row.
    cells: Vec<Cell>,
}

/// The kind of a literal, and its bytes in the text.
#[derive(Debug, PartialEq)]
pub(crate) enum Cell {
    Default,
    Null,
    Bool(bool),
    Number(Range<usize>),
    /// Without its quotes.
    String {
        bytes: Range<usize>,
        has_quotes: bool,
        cast: Option<&'static SqlType>,
    },
}

#[derive(Debug, PartialEq)]
pub enum Literal<'a> {
    Default,
    Null,
    Bool(bool),
    /// With its sign.
    Number(&'a str),
    /// With the type to which it is cast.
    String(Cow<'a, str>, Option<&'static SqlType>),
}

impl LiteralRows {
    pub(crate) fn new(text: &str, width: usize, cells: Vec<Cell>) -> LiteralRows {
        assert!(cells.len().is_multiple_of(width), "rows have equal lengths");
        LiteralRows {
            text: text.to_owned(),
            width,
            cells,
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn width(&self) -> usize {
        self.width
    }

    pub fn height(&self) -> usize {
        self.cells.len() / self.width
    }

    #[inline]
    pub fn get(&self, row: usize, column: usize) -> Literal<'_> {
        match &self.cells[row * self.width + column] {
            Cell::Default => Literal::Default,
            Cell::Null => Literal::Null,
            Cell::Bool(value) => Literal::Bool(*value),
            Cell::Number(bytes) => Literal::Number(&self.text[bytes.clone()]),
            Cell::String {
                bytes,
                has_quotes,
                cast,
            } => {
                let text = &self.text[bytes.clone()];
                let text = match has_quotes {
                    true => Cow::Owned(text.replace("''", "'")),
                    false => Cow::Borrowed(text),
                };
                Literal::String(text, *cast)
            }
        }
    }
}

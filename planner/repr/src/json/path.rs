//! `jsonpath`: the language in which parts of a `jsonb` value are asked for.
//!
//! A value is held as its text in the one form in which PostgreSQL shows it. [`JsonPath::parse`]
//! reads that, or any other text.

mod lex;
mod parse;
mod print;

use crate::SqlError;
use crate::row::Row;

/// A parsed path.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath {
    pub strict: bool,
    pub root: PathItem,
}

/// An expression, and what is applied to each of its results.
#[derive(Clone, Debug, PartialEq)]
pub struct PathItem {
    pub kind: PathKind,
    pub next: Option<Box<PathItem>>,
}

type Item = Box<PathItem>;

#[derive(Clone, Debug, PartialEq)]
pub enum PathKind {
    /// `null`, a boolean, a number or a string: a row of one `jsonb` value.
    Literal(Row),
    /// `$name`
    Variable(String),
    /// `$`
    Root,
    /// `@`
    Current,
    /// `last`
    Last,
    And(Item, Item),
    Or(Item, Item),
    Not(Item),
    IsUnknown(Item),
    Exists(Item),
    Compare(Comparison, Item, Item),
    StartsWith(Item, Item),
    LikeRegex {
        value: Item,
        pattern: String,
        flags: RegexFlags,
    },
    Calculate(Operator, Item, Item),
    Plus(Item),
    Minus(Item),
    /// `.name`
    Key(String),
    /// `.*`
    AnyKey,
    /// `[*]`
    AnyElement,
    /// `[1, 2 to last]`
    Elements(Vec<(PathItem, Option<PathItem>)>),
    /// `.**{first to last}`; [`LAST_LEVEL`] is the last.
    AnyLevel {
        first: u32,
        last: u32,
    },
    /// `?(condition)`
    Filter(Item),
    Method(Method),
    /// `.datetime()`, with its template.
    Datetime(Option<String>),
}

/// The deepest level, whatever that is.
pub const LAST_LEVEL: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

impl Operator {
    pub fn symbol(self) -> &'static str {
        match self {
            Operator::Add => "+",
            Operator::Subtract => "-",
            Operator::Multiply => "*",
            Operator::Divide => "/",
            Operator::Modulo => "%",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Type,
    Size,
    Abs,
    Floor,
    Ceiling,
    Double,
    KeyValue,
}

impl Method {
    const ALL: [Method; 7] = [
        Method::Type,
        Method::Size,
        Method::Abs,
        Method::Floor,
        Method::Ceiling,
        Method::Double,
        Method::KeyValue,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Method::Type => "type",
            Method::Size => "size",
            Method::Abs => "abs",
            Method::Floor => "floor",
            Method::Ceiling => "ceiling",
            Method::Double => "double",
            Method::KeyValue => "keyvalue",
        }
    }
}

/// The flags of `like_regex`, by XQuery's letters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RegexFlags {
    /// `i`
    pub ignore_case: bool,
    /// `s`: a dot matches a line break.
    pub dot_all: bool,
    /// `m`: `^` and `$` match at line breaks.
    pub multi_line: bool,
    /// `x`
    pub expanded: bool,
    /// `q`: the pattern is a plain text.
    pub quoted: bool,
}

impl PathItem {
    fn new(kind: PathKind) -> PathItem {
        PathItem { kind, next: None }
    }
}

/// The text in which a path is held.
///
/// # Errors
/// In PostgreSQL's words.
pub fn parse_path(text: &str) -> Result<String, SqlError> {
    JsonPath::parse(text).map(|path| path.to_string())
}

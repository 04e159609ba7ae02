//! Plans of COPY.

use crate::plans::{Plan, SelectPlan, SubscribePlan};
use crate::statement::copy::place::CopyPlace;
use crate::statement::ddl::rules::RowRules;
use crate::statement::volatile_calls::SequenceCalls;
use plan::ScalarExpr;
use repr::{Encoding, GlobalId, RelationDesc};

/// The format of COPY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOptions {
    pub format: CopyFormat,
    /// The character set of the data; `None`: the client's.
    pub encoding: Option<Encoding>,
    pub header: CopyHeader,
    pub delimiter: u8,
    pub null: String,
    pub quote: u8,
    pub escape: u8,
    /// Column positions (of the copied columns) by FORCE_QUOTE, FORCE_NOT_NULL, FORCE_NULL.
    pub force_quote: Vec<usize>,
    pub force_not_null: Vec<usize>,
    pub force_null: Vec<usize>,
    /// Allowed only if the table was created or truncated in the same transaction. Means nothing
    /// else here.
    pub freeze: bool,
    /// DETECT, with the delimiters among which it chooses.
    pub detect: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    Text,
    Csv,
    Binary,
    /// One object on each line.
    Json,
    Parquet,
}

impl CopyOptions {
    /// Commonly used field delimiters.
    pub const DELIMITERS: [u8; 4] = *b",;\t|";
}

impl CopyFormat {
    /// As in the option FORMAT.
    pub fn name(self) -> &'static str {
        match self {
            CopyFormat::Text => "text",
            CopyFormat::Csv => "csv",
            CopyFormat::Binary => "binary",
            CopyFormat::Json => "json",
            CopyFormat::Parquet => "parquet",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyHeader {
    Absent,
    Present,
    /// The names in the header must be those of the columns.
    Match,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CopyFromPlan {
    pub table: GlobalId,
    /// Names and types of the columns that the data has, in its order.
    pub desc: RelationDesc,
    /// For each column of the table, an expression over the columns of the data and, after them,
    /// the number of the line (int8): the column itself or its default.
    pub row: Vec<ScalarExpr>,
    /// Columns whose default runs a query. The session puts its result into `row`.
    pub queries: Vec<(usize, plan::Mir)>,
    /// Sequence calls that the session evaluates once it has all rows.
    pub sequences: Option<SequenceCalls>,
    /// As in [`InsertPlan`](crate::plans::InsertPlan).
    pub rules: RowRules,
    /// `WHERE`, over the table's row.
    pub selection: Option<ScalarExpr>,
    pub options: CopyOptions,
    /// `None`: STDIN.
    pub place: Option<Box<CopyPlace>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CopyToPlan {
    pub source: CopyToSource,
    /// `None` for a query.
    pub relation: Option<GlobalId>,
    pub options: CopyOptions,
    /// `None`: STDOUT.
    pub place: Option<Box<CopyPlace>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CopyToSource {
    Select(Box<SelectPlan>),
    Subscribe(Box<SubscribePlan>),
    /// A DML statement with RETURNING.
    Statement(Box<Plan>),
}

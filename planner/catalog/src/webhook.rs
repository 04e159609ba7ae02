//! How HTTP requests become the rows of a source. From feature level 1 on.
//!
//! The columns of such a source are, in this order: the body, all headers if they are included,
//! single headers, the time of the request if it is included, and with deduplication the delivery's
//! id and the row's number in it.

use super::Column;
use repr::{GlobalId, SqlType};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Webhook {
    pub body: BodyFormat,
    pub headers: Option<HeaderFilter>,
    /// Headers with columns of their own. All names of headers are in lower case.
    pub header_columns: Vec<String>,
    /// The header that identifies a delivery. The last two columns are then a key.
    pub deduplicate_by: Option<String>,
    pub check: Option<Check>,
}

/// The column of a webhook with the time of the request. From feature level 3 on.
pub fn timestamp_column(columns: &[Column]) -> Option<&Column> {
    columns
        .iter()
        .find(|column| column.ty == SqlType::TimestampTz(None))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BodyFormat {
    Bytes,
    Text,
    /// One row for each JSON value in the body.
    Json,
    /// The same, but an array gives one row for each of its elements.
    JsonArray,
}

/// Which headers the column `headers` has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderFilter {
    /// Empty: all.
    pub only: Vec<String>,
    pub except: Vec<String>,
}

impl HeaderFilter {
    pub fn lets_pass(&self, header: &str) -> bool {
        let names = |list: &[String]| list.iter().any(|name| name == header);
        (self.only.is_empty() || names(&self.only)) && !names(&self.except)
    }
}

/// A condition that each request must meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub variables: Vec<Variable>,
    pub sql: String,
}

/// A name that the condition can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variable {
    pub name: String,
    pub value: VariableValue,
    /// Whether a body or a secret is bytea instead of text.
    pub is_bytes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VariableValue {
    Body,
    Headers,
    Secret(GlobalId),
}

//! Full-text search and trigrams, with the results of PostgreSQL 15 and its extension pg_trgm.
//!
//! This crate has the algorithms. The types `tsvector` and `tsquery` are in [`repr::search`], their SQL
//! functions in crate `plan`, and their index in crate `table_engine`.
//!
//! # The life of a search
//!
//! The [`parser`] splits a document into tokens. A [`Configuration`] gives each kind of token a
//! [`Dictionary`], which drops stop words and reduces the others to lexemes. [`Document`] collects these
//! into a vector. The words of a query go the same way ([`query`]). [`matches`] evaluates the query on the
//! vector, [`rank`] scores the match, and [`headline`] shows it in the text.
//!
//! # Caveats
//!
//! * Letters are those of Unicode, as in a PostgreSQL database whose `LC_CTYPE` is not `C`.
//! * Lexemes and trigrams are stored in tables and indexes. A change of them is a change of a format.

mod characters;
mod configuration;
mod dictionary;
mod document;
pub mod headline;
mod matching;
pub mod parser;
pub mod query;
pub mod rank;
mod rewrite;
pub mod trigram;
mod unaccent;
pub mod vector;

pub use configuration::{BuiltInConfiguration, Configuration};
pub use dictionary::Dictionary;
pub use document::Document;
pub use matching::{EffortSink, matches};
pub use rewrite::rewrite;
pub use unaccent::{UNACCENT, unaccent};

/// Names the libraries that decide which lexemes a text has. The root `Cargo.toml` pins them.
pub const LIBRARY_VERSIONS: &str = "rust-stemmers 1.2.0, stop-words 0.10.2";

/// Reports steps of about a nanosecond, so that a long call can be cancelled.
fn spend(steps: usize) -> Result<(), repr::SqlError> {
    repr::effort::report(steps, 0)
}

//! Functions and operators of text search and of trigrams. Crate `text_search` has their algorithms.

mod json;
mod names;
mod query;
mod rank;
mod rows;
mod trigram;
mod vector;

pub use names::{configuration_named, dictionary_named};
pub use rows::SearchRows;

use super::{EvalFn, FuncDef};
use repr::{ArrayDim, Datum, Level, RowArena, SqlError};
use text_search::Configuration;

pub(super) const TABLES: [&[FuncDef]; 7] = [
    json::TABLE,
    names::TABLE,
    query::TABLE,
    rank::TABLE,
    trigram::TABLE,
    trigram::LIST,
    vector::TABLE,
];

const fn strict(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::strict(name, f).since(Level(4))
}

const fn fallible(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::fallible(name, f).since(Level(4))
}

fn configuration(oid: Datum<'_>) -> Result<Configuration, SqlError> {
    Configuration::by_oid(oid.unwrap_oid())
}

fn array_of<'a, 'e>(
    elements: impl IntoIterator<Item = Datum<'e>>,
    arena: &'a RowArena,
) -> Datum<'a> {
    let elements = Vec::from_iter(elements);
    let dims = Vec::from_iter((!elements.is_empty()).then(|| ArrayDim::new(elements.len())));
    arena.make_datum(|packer| packer.push_array(&dims, elements))
}

impl super::Func {
    /// Whether the function splits a text into words, and so depends on the tables of Unicode.
    pub(crate) fn reads_words(self) -> bool {
        self.stems_words() || self.name().starts_with("trigram_")
    }

    /// Whether the function looks words up in dictionaries.
    pub(crate) fn stems_words(self) -> bool {
        ["to_tsvector", "to_tsquery", "ts_headline", "ts_lexize"]
            .iter()
            .any(|part| self.name().contains(part))
    }
}

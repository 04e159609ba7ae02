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
use repr::{ArrayDim, Datum, Level, RowArena, SqlError, SqlState};
use text_search::{BuiltInConfiguration, Configuration};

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

/// A built-in configuration is given by its OID, and one of a user by its packed mapping.
fn configuration(given: Datum<'_>) -> Result<Configuration, SqlError> {
    let oid = match given {
        Datum::Bytes(packed) => {
            return Configuration::unpack(packed)
                .ok_or_else(|| SqlError::internal("a plan has a damaged configuration"));
        }
        oid => oid.unwrap_oid(),
    };
    BuiltInConfiguration::by_oid(oid).map(Configuration::from).ok_or_else(|| {
                    if repr::GlobalId(oid.into()).is_system() {
                let message = format!("text search configuration with OID {oid} does not exist");
                return SqlError::new(SqlState::UNDEFINED_OBJECT, message);
            }
            let hint = "Name the configuration in the call. To choose one for each row, use CASE with several calls.";
            SqlError::unsupported("a user's text search configuration from a column", hint)
})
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

//! The values of text search: `tsvector`, a document as its lexemes, and `tsquery`, a condition on lexemes.
//!
//! Both have one packed form for each value, so equal values have equal bytes. Crate `text_search` makes
//! them from natural language, and matches and ranks them.

mod binary;
mod query;
mod query_text;
mod vector;
mod vector_text;
mod word;

pub(crate) use binary::{read_query, read_vector, write_query, write_vector};
pub use query::{Operand, Operator, QueryBuilder, QueryNode, TsQuery, TsQueryRef};
pub use query_text::{InfixParser, parse_query};
pub use vector::{Lexeme, Position, TsVector, TsVectorRef, VectorBuilder, Weight, Weights};
pub use vector_text::parse_vector;
pub use word::is_space;

use crate::{SqlError, SqlState};

/// The length of the longest lexeme.
pub const LEXEME_BYTES_MAX: usize = 2046;
/// The most bytes that the lexemes of one value take, with their positions.
pub const VALUE_BYTES_MAX: usize = (1 << 20) - 1;
/// The most positions of one lexeme.
pub const POSITIONS_MAX: usize = 256;
/// The greatest distance of a phrase operator. No two positions are as far apart.
pub const DISTANCE_MAX: u16 = Position::LAST + 1;

fn too_large(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

fn check_lexeme(text: &str) -> Result<(), SqlError> {
    match text.len() {
        0 => Err(SqlError::new(
            SqlState::DATA_EXCEPTION,
            "a lexeme cannot be empty",
        )),
        1..=LEXEME_BYTES_MAX => Ok(()),
        bytes => Err(too_large(format!(
            "word is too long ({bytes} bytes, max {LEXEME_BYTES_MAX} bytes)"
        ))),
    }
}

fn is_lexeme(bytes: &[u8]) -> bool {
    (1..=LEXEME_BYTES_MAX).contains(&bytes.len())
        // Most lexemes are short and ASCII, for which one loop takes less time than two calls.
        && (bytes.iter().all(|byte| (1..0x80).contains(byte)) || !bytes.contains(&0) && str::from_utf8(bytes).is_ok())
}

/// The checksum by which PostgreSQL orders the operands of queries, and abbreviates trigrams. It is the
/// table of CRC-32 applied in the wrong bit order, so no library computes it.
pub fn legacy_crc(bytes: &[u8]) -> u32 {
    const TABLE: [u32; 256] = {
        let mut table = [0; 256];
        let mut step = 0;
        while step < 256 * 8 {
            let value = if step % 8 == 0 {
                step as u32 / 8
            } else {
                table[step / 8]
            };
            table[step / 8] = (value >> 1) ^ ((value & 1) * 0xedb8_8320);
            step += 1;
        }
        table
    };
    let step = |crc: u32, byte: &u8| TABLE[usize::from((crc >> 24) as u8 ^ byte)] ^ (crc << 8);
    !bytes.iter().fold(u32::MAX, step)
}

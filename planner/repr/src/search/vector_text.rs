//! The text form of a `tsvector`: `'cat':3 'fat':2A,4`.

use super::word::{WordReader, is_space, write_quoted};
use super::{Position, TsVector, TsVectorRef, Weight, check_lexeme};
use crate::SqlError;
use std::fmt;

/// # Errors
/// 42601 for wrong syntax, 54000 past a limit.
pub fn parse_vector(text: &str) -> Result<TsVector, SqlError> {
    let mut reader = WordReader::new("tsvector", text);
    let (mut lexemes, mut text_bytes) = (vec![], 0);
    while reader.has_more() {
        let word = reader.word(&[])?;
        check_lexeme(&word)?;
        text_bytes += word.len();
        TsVector::check_size(text_bytes)?;
        let positions = if reader.skip(':') {
            positions(&mut reader)?
        } else {
            vec![]
        };
        lexemes.push((word, positions));
    }
    TsVector::from_unsorted(lexemes)
}

fn positions(reader: &mut WordReader<'_>) -> Result<Vec<Position>, SqlError> {
    let mut positions = vec![];
    loop {
        let number = reader.number().ok_or_else(|| reader.syntax_error())?;
        if number == 0 {
            return Err(reader.error("wrong position info in tsvector"));
        }
        let mut weight = Weight::D;
        while weight == Weight::D
            && let Some(given) =
                reader.take(|c| Weight::from_letter(if c == '*' { 'A' } else { c }))
        {
            weight = given;
            // PostgreSQL ignores digits after a weight.
            reader.number();
        }
        positions.push(Position::new(number as usize, weight));
        if reader.peek().is_none_or(is_space) {
            return Ok(positions);
        }
        if !reader.skip(',') {
            return Err(reader.syntax_error());
        }
    }
}

impl fmt::Display for TsVectorRef<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, lexeme) in self.iter().enumerate() {
            out.write_str(if at == 0 { "" } else { " " })?;
            write_quoted(lexeme.text(), out)?;
            for (at, position) in lexeme.positions().enumerate() {
                write!(
                    out,
                    "{}{}",
                    if at == 0 { ':' } else { ',' },
                    position.number()
                )?;
                if position.weight() != Weight::D {
                    write!(out, "{}", position.weight().letter())?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Debug for TsVectorRef<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

//! The behaviour of `decode` before level 1, for stored plans.

use super::BASE64;
use repr::{SqlError, SqlState};

/// White space may stand anywhere.
pub(super) fn unhex(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    let mut high = None;
    for c in text
        .chars()
        .filter(|c| !matches!(c, ' ' | '\n' | '\t' | '\r'))
    {
        let Some(digit) = c.to_digit(16) else {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid hexadecimal digit: \"{c}\""),
            ));
        };
        match high.take() {
            None => high = Some(digit),
            Some(first) => bytes.push((first * 16 + digit) as u8),
        }
    }
    match high {
        None => Ok(bytes),
        Some(_) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "invalid hexadecimal data: odd number of digits",
        )),
    }
}

pub(super) fn unbase64(text: &str) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let (mut word, mut digits, mut padding) = (0u32, 0, 0);
    for c in text
        .chars()
        .filter(|c| !matches!(c, ' ' | '\n' | '\t' | '\r'))
    {
        let value = match BASE64.iter().position(|b| char::from(*b) == c) {
            Some(value) if padding == 0 => value as u32,
            None if c == '=' && digits >= 2 => {
                padding += 1;
                0
            }
            _ if c == '=' => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "unexpected \"=\" while decoding base64 sequence",
                ));
            }
            _ => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid symbol \"{c}\" found while decoding base64 sequence"),
                ));
            }
        };
        word = word << 6 | value;
        digits += 1;
        if digits == 4 {
            bytes.extend_from_slice(&word.to_be_bytes()[1..4 - padding]);
            (word, digits, padding) = (0, 0, 0);
        }
    }
    if digits == 0 {
        return Ok(bytes);
    }
    let mut error = SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "invalid base64 end sequence",
    );
    error.hint =
        Some("Input data is missing padding, is truncated, or is otherwise corrupted.".to_owned());
    Err(error)
}

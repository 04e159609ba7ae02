//! Statements without their constants and comments, for statistics and bug reports.
//!
//! `select a /* why */ from t where b = -5 and c = $1 order by 1` becomes
//! `select a from t where b = $1 and c = $2 order by 1`. Parameters are numbered along with the
//! constants, so it makes no difference which of them a driver or the plan cache has replaced.

use crate::scan::{Kind, Token, Tokens};
use std::fmt::Write;

/// The text with `$n` in place of constants, and single blanks in place of comments and spaces.
pub fn normalize(sql: &str) -> String {
    let (mut text, mut constants) = (String::new(), 0);
    for (token, is_constant) in tokens(sql) {
        if !token.space.is_empty() && !text.is_empty() {
            text.push(' ');
        }
        if is_constant {
            constants += 1;
            let _ = write!(text, "${constants}");
        } else {
            text.push_str(token.text);
        }
    }
    text
}

/// Bytes that are equal for statements that differ only in constants, comments, spaces, and the
/// case of unquoted words.
pub fn fingerprint(sql: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 * sql.len());
    for (Token { kind, text, .. }, is_constant) in tokens(sql) {
        match kind {
            _ if is_constant => bytes.push(b'$'),
            Kind::Word => bytes.extend(text.bytes().map(|byte| byte.to_ascii_lowercase())),
            // Each character of an operator counts as a token.
            Kind::Symbol => bytes.extend(text.bytes().flat_map(|byte| [0, byte]).skip(1)),
            Kind::QuotedName | Kind::Number | Kind::String | Kind::OtherConstant => {
                bytes.extend(text.bytes())
            }
        }
        bytes.push(0);
    }
    bytes
}

/// The tokens of a statement, and for each whether it is a constant. The position of a column is
/// none.
fn tokens(sql: &str) -> impl Iterator<Item = (Token<'_>, bool)> {
    // Positions follow ORDER BY and GROUP BY, up to the next bracket or SELECT.
    let (mut previous, mut has_positions) = (Token::NONE, false);
    Tokens::new(sql.trim_end().trim_end_matches(';')).map(move |token| {
        let is_constant = match token.kind {
            Kind::String | Kind::OtherConstant => true,
            Kind::Number => {
                let is_small = token.text.len() <= 2 && !token.text.starts_with('-');
                !(has_positions && is_small && previous.is_any(&["by", ","]))
            }
            Kind::Word => token.is_any(&["true", "false"]) && !previous.is_any(&["is", "not"]),
            Kind::QuotedName | Kind::Symbol => false,
        };
        if token.is_any(&["by", "select", "(", ")", "["]) {
            has_positions = previous.is_any(&["order", "group"]) && token.kind == Kind::Word;
        }
        previous = token;
        (token, is_constant)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_constant_is_left_wherever_the_text_is_cut() {
        let sql = "select \"ä'\", 'Z''Z', E'Z\\'Z'\n'\\'Z', $q$Z$$Z$q$, U&'Z', a1-7, -7.7e-7 /* Z /* ' */ Z */ -- Z\n\
                   from t where b = $9 and c is true order by 1, 2 limit 7;";
        assert_eq!(
            normalize(sql),
            "select \"ä'\", $1, $2 $3, $4, $5, a1-$6, $7 from t where b = $8 and c is true order by 1, 2 limit $9"
        );
        for (end, _) in sql.char_indices() {
            assert!(!normalize(&sql[..end]).contains('Z'), "{end}");
        }
    }

    #[test]
    fn fingerprints_follow_the_structure() {
        assert_eq!(fingerprint("SELECT a=-1;"), fingerprint("select a = $1"));
        assert_ne!(fingerprint("select \"A\""), fingerprint("select \"a\""));
        assert_ne!(fingerprint("select a b"), fingerprint("select ab"));
    }
}

//! GROUP BY, in words that the library knows. Its own grammar of grouping sets lacks nesting, and
//! elements that begin with a parenthesis.
//!
//! | text | what the library reads |
//! |---|---|
//! | `GROUP BY ALL a` | `GROUP BY a` |
//! | `GROUP BY DISTINCT a` | a first item with the name [`DISTINCT`] |
//! | `ROLLUP (a, b)`, `CUBE (a, b)` | calls of functions with these names |
//! | `GROUPING SETS (a, b)` | a call of the function [`SETS`] |
//! | `()` in any of them | that call without arguments |

use super::records::{is_mark, word};
use crate::parse::is_word;
use crate::parse::lex::{is_significant, keyword};
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

const DISTINCT: &str = "distinct";
const SETS: &str = "grouping sets";

/// Whether an item of GROUP BY stands for DISTINCT before the others.
pub fn is_distinct_sets(ident: &Ident) -> bool {
    is_mark(ident, DISTINCT)
}

/// Whether a function's name stands for GROUPING SETS.
pub fn is_grouping_sets(ident: &Ident) -> bool {
    is_mark(ident, SETS)
}

/// Rewrites the tokens of a text.
pub(crate) fn plain_group_by(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| keyword(t) == Some(Keyword::GROUP)) {
        return tokens;
    }
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // For each open parenthesis, whether it is one of grouping sets.
    let mut open: Vec<bool> = vec![];
    let mut opens_sets = false;
    let mut skipped = None;
    for (at, token) in tokens.iter().enumerate() {
        if skipped == Some(at) {
            continue;
        }
        if !is_significant(&token) {
            plain.push(token.clone());
            continue;
        }
        let mut before = tokens[..at].iter().rev().filter(is_significant);
        let (last, second) = (before.next(), before.next());
        let mut ahead = (at + 1..).zip(&tokens[at + 1..]);
        let next = ahead.find(|(_, t)| is_significant(t));
        let next_is = |wanted: Token| next.is_some_and(|(_, t)| t.token == wanted);
        let is_first = last.and_then(keyword) == Some(Keyword::BY)
            && second.and_then(keyword) == Some(Keyword::GROUP);
        let mut token = token.clone();
        match (keyword(&token), &mut token.token) {
            (Some(Keyword::ALL), _) if is_first => continue,
            (Some(Keyword::DISTINCT), _) if is_first => {
                plain.push(word(DISTINCT, &token));
                token.token = Token::Comma;
            }
            (Some(Keyword::GROUPING), _) if begins_sets(&tokens[at + 1..]) => {
                token = word(SETS, &token);
                (opens_sets, skipped) = (true, next.map(|(at, _)| at));
            }
            (Some(Keyword::ROLLUP | Keyword::CUBE), Token::Word(name)) => {
                name.keyword = Keyword::NoKeyword;
                opens_sets = next_is(Token::LParen);
            }
            (_, Token::LParen) => {
                let is_element = open.last() == Some(&true)
                    && last.is_some_and(|t| matches!(t.token, Token::LParen | Token::Comma));
                if is_element && next_is(Token::RParen) {
                    plain.push(word(SETS, &token));
                }
                open.push(std::mem::take(&mut opens_sets));
            }
            (_, Token::RParen) => _ = open.pop(),
            _ => {}
        }
        plain.push(token);
    }
    plain
}

/// Whether `SETS (` comes next, with something in the parentheses.
fn begins_sets(tokens: &[TokenWithSpan]) -> bool {
    let mut next = tokens.iter().filter(is_significant);
    next.next().is_some_and(|t| is_word(t, "sets"))
        && next.next().is_some_and(|t| t.token == Token::LParen)
        && next.next().is_some_and(|t| t.token != Token::RParen)
}

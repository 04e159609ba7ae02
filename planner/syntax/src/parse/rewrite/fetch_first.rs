//! FETCH FIRST with an expression, where the library reads only a constant.
//!
//! `FETCH FIRST n ROWS ONLY` becomes `LIMIT (n)`. With ties, a FETCH clause stays beside the LIMIT,
//! with [`LIMIT`] as its count.

use crate::parse::lex::{is_significant, keyword};
use sqlparser::ast::{Expr, Value};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A placeholder that no text can have.
const LIMIT: &str = "$ limit";

/// Whether the count of a FETCH clause stands for the query's LIMIT.
pub fn is_limit(count: &Expr) -> bool {
    matches!(count, Expr::Value(v) if matches!(&v.value, Value::Placeholder(p) if p == LIMIT))
}

/// Rewrites the tokens of a text.
pub(crate) fn plain_fetch(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| keyword(t) == Some(Keyword::FETCH)) {
        return tokens;
    }
    let places: Vec<usize> = (0..tokens.len())
        .filter(|at| is_significant(&&tokens[*at]))
        .collect();
    let word = |n: usize| places.get(n).and_then(|at| keyword(&tokens[*at]));
    // What stands in the place of a token, if it is not the token itself.
    let mut replaced: Vec<Option<Vec<Token>>> = vec![None; tokens.len()];
    // Where FETCH FIRST began, at each level of parentheses.
    let mut begun: Vec<Option<usize>> = vec![None];
    for (n, at) in places.iter().enumerate() {
        let level = begun.len() - 1;
        match (&tokens[*at].token, word(n), word(n + 1)) {
            (Token::LParen, ..) => begun.push(None),
            (Token::RParen, ..) if level > 0 => _ = begun.pop(),
            (Token::SemiColon, ..) => begun = vec![None],
            (_, Some(Keyword::FETCH), Some(Keyword::FIRST | Keyword::NEXT)) => {
                begun[level] = Some(n);
            }
            (
                _,
                Some(Keyword::ROW | Keyword::ROWS),
                Some(next @ (Keyword::ONLY | Keyword::WITH)),
            ) => {
                let with_ties = next == Keyword::WITH && word(n + 2) == Some(Keyword::TIES);
                let end = n + 2 + usize::from(with_ties);
                let is_name = word(n.saturating_sub(1)).is_some_and(|word| word != Keyword::NULL);
                // Otherwise there is no count, or a constant.
                let start = begun[level]
                    .take()
                    .filter(|start| n + usize::from(is_name) > start + 3);
                let Some(start) = start.filter(|_| with_ties || next == Keyword::ONLY) else {
                    continue;
                };
                for gone in (start..start + 2).chain(n..end) {
                    replaced[places[gone]] = Some(vec![]);
                }
                let limit = vec![Token::make_keyword("LIMIT"), Token::LParen];
                replaced[places[start + 1]] = Some(limit);
                // The clause keeps its last place: the text of a definition ends there.
                let mut last = vec![Token::RParen];
                // LIMIT and OFFSET have to stand side by side.
                match (with_ties, word(end)) {
                    (false, _) => {}
                    (true, Some(Keyword::OFFSET)) => replaced[places[start]] = Some(ties()),
                    (true, _) => last.extend(ties()),
                }
                replaced[places[end - 1]] = Some(last);
            }
            _ => {}
        }
    }
    let mut plain = Vec::with_capacity(tokens.len());
    for (token, others) in tokens.into_iter().zip(replaced) {
        let span = token.span;
        match others {
            None => plain.push(token),
            Some(others) => plain.extend(others.into_iter().map(|t| TokenWithSpan::new(t, span))),
        }
    }
    plain
}

fn ties() -> Vec<Token> {
    let mut clause = Vec::from(["FETCH", "FIRST", "ROWS", "WITH", "TIES"].map(Token::make_keyword));
    clause.insert(2, Token::Placeholder(LIMIT.to_owned()));
    clause
}

//! `WITH MUTUALLY RECURSIVE (options)` in words that the library knows: `WITH RECURSIVE`, and a
//! first query whose name, in backticks, holds the options.

use super::records::{QUOTE, word};
use crate::ast::position;
use crate::parse::is_word;
use crate::parse::lex::is_significant;
use repr::{SqlError, SqlState};
use sqlparser::ast::{Cte, With};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A `WITH MUTUALLY RECURSIVE` clause.
pub struct MutuallyRecursive<'w> {
    /// `None`: the clause names no limit.
    pub limit: Option<plan::mir::RecursionLimit>,
    pub queries: &'w [Cte],
}

const MARK: &str = "mutually";

/// The clause, if it is of this kind.
pub fn mutually_recursive(with: &With) -> Option<MutuallyRecursive<'_>> {
    use plan::mir::RecursionLimit::{ErrorAt, ReturnAt};
    let (first, queries) = with.cte_tables.split_first()?;
    let name = Some(&first.alias.name).filter(|name| name.quote_style == Some(QUOTE))?;
    let limit = match name.value.split(' ').collect::<Vec<_>>().as_slice() {
        [MARK] => None,
        [MARK, "return", rounds] => Some(ReturnAt(rounds.parse().ok()?)),
        [MARK, "error", rounds] => Some(ErrorAt(rounds.parse().ok()?)),
        _ => return None,
    };
    Some(MutuallyRecursive { limit, queries })
}

/// Replaces `MUTUALLY RECURSIVE` and its options.
pub(crate) fn plain_mutual(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    if !tokens.iter().any(|token| is_word(token, MARK)) {
        return Ok(tokens);
    }
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut rest = tokens.iter();
    while let Some(token) = rest.next() {
        let mut ahead = rest.clone();
        let begins = is_word(token, MARK)
            && (plain.iter().rfind(is_significant)).is_some_and(|t| is_word(t, "with"))
            && (ahead.find(is_significant)).is_some_and(|t| is_word(t, "recursive"));
        if !begins {
            plain.push(token.clone());
            continue;
        }
        rest = ahead.clone();
        let mut name = MARK.to_owned();
        if (ahead.find(is_significant)).is_some_and(|t| t.token == Token::LParen) {
            name = format!("{MARK} {}", limit(&mut ahead)?);
            rest = ahead;
        }
        let at = |plain: Token| TokenWithSpan::new(plain, token.span);
        plain.extend([at(Token::make_keyword("RECURSIVE")), word(&name, token)]);
        let query = [
            Token::make_keyword("AS"),
            Token::LParen,
            Token::make_keyword("SELECT"),
            Token::Number("1".to_owned(), false),
            Token::RParen,
            Token::Comma,
        ];
        plain.extend(query.map(at));
    }
    Ok(plain)
}

/// Reads `[RETURN AT | ERROR AT] RECURSION LIMIT [=] n)`.
fn limit(tokens: &mut std::slice::Iter<'_, TokenWithSpan>) -> Result<String, SqlError> {
    let unexpected = |token: &TokenWithSpan| {
        SqlError::syntax(Some(&token.token.to_string())).at(position(token.span))
    };
    let mut next = || (tokens.find(is_significant)).ok_or_else(|| SqlError::syntax(None));
    let mut token = next()?;
    let action = ["return", "error"].into_iter().find(|w| is_word(token, w));
    let words = action.iter().flat_map(|action| [*action, "at"]);
    for expected in words.chain(["recursion", "limit"]) {
        if !is_word(token, expected) {
            return Err(unexpected(token));
        }
        token = next()?;
    }
    if token.token == Token::Eq {
        token = next()?;
    }
    let Token::Number(digits, _) = &token.token else {
        return Err(unexpected(token));
    };
    let Some(rounds) = digits.parse::<i64>().ok().filter(|rounds| *rounds > 0) else {
        let message = "a recursion limit must be a positive bigint";
        let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        return Err(error.at(position(token.span)));
    };
    match next()? {
        close if close.token == Token::RParen => {
            Ok(format!("{} {rounds}", action.unwrap_or("error")))
        }
        other => Err(unexpected(other)),
    }
}

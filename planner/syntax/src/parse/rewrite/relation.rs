//! The tables of FROM, UPDATE and INSERT, in words that the library knows.
//!
//! No table inherits from another, so `ONLY t`, `ONLY (t)` and `t *` all are `t`.

use crate::parse::lex::{is_significant, keyword};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// What is known about the text within one pair of brackets.
#[derive(Default)]
struct BracketScope {
    /// It is a statement or a query. In the arguments of a function, FROM names no tables.
    is_statement: bool,
    /// Commas separate tables.
    in_from: bool,
}

/// Rewrites the tokens of a text.
pub(crate) fn plain_relations(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let concerned = |t: &TokenWithSpan| {
        t.token == Token::Mul || matches!(keyword(t), Some(Keyword::ONLY | Keyword::INSERT))
    };
    if !tokens.iter().any(concerned) {
        return tokens;
    }
    let places: Vec<usize> = (0..tokens.len())
        .filter(|at| is_significant(&&tokens[*at]))
        .collect();
    let words: Vec<&TokenWithSpan> = places.iter().map(|at| &tokens[*at]).collect();
    for n in superfluous(&words) {
        tokens[places[n]].token = Token::Whitespace(Whitespace::Space);
    }
    tokens
}

/// The tokens to leave out.
fn superfluous(tokens: &[&TokenWithSpan]) -> Vec<usize> {
    let mut gone = vec![];
    let (mut level, mut outer) = (BracketScope::default(), vec![]);
    let mut begins_table = false;
    for (n, token) in tokens.iter().enumerate() {
        if begins_table {
            gone.extend(around_name(&tokens[n..]).into_iter().map(|at| n + at));
        }
        let before = n.checked_sub(1).and_then(|n| keyword(tokens[n]));
        begins_table = match (&token.token, keyword(token)) {
            (Token::LParen | Token::LBracket, _) => {
                outer.push(std::mem::take(&mut level));
                begins_table
            }
            (Token::RParen | Token::RBracket | Token::SemiColon, _) => {
                level = outer.pop().unwrap_or_default();
                false
            }
            (Token::Comma, _) => level.in_from,
            // A label, whatever the word is.
            (_, Some(_)) if before == Some(Keyword::AS) && is(tokens, n + 1, &Token::Comma) => {
                false
            }
            (_, Some(Keyword::JOIN)) => true,
            (_, Some(Keyword::FROM)) if level.is_statement && before != Some(Keyword::DISTINCT) => {
                level.in_from = true;
                true
            }
            // In parentheses after it are the columns of a join, or a query.
            (_, Some(Keyword::USING)) => level.in_from && !is(tokens, n + 1, &Token::LParen),
            (_, Some(Keyword::INTO)) => {
                if before == Some(Keyword::INSERT) {
                    gone.extend(around_source(&tokens[n..]).into_iter().map(|at| n + at));
                }
                level.in_from = before == Some(Keyword::MERGE);
                level.in_from
            }
            (_, Some(word @ (Keyword::SELECT | Keyword::UPDATE | Keyword::DELETE))) => {
                // A column may be called `update` or `delete`.
                let begins = word == Keyword::SELECT || !level.is_statement;
                level.is_statement = true;
                level.in_from &= !begins;
                let next = tokens.get(n + 1).and_then(|t| keyword(t));
                word == Keyword::UPDATE && (begins || next == Some(Keyword::ONLY))
            }
            (_, Some(word)) => {
                // LOOP follows the query of a FOR in a block.
                level.in_from &= !ends_from(word) && !crate::parse::is_word(token, "loop");
                false
            }
            (_, None) => false,
        };
    }
    gone
}

fn ends_from(word: Keyword) -> bool {
    use Keyword as K;
    matches!(
        word,
        K::WHERE
            | K::GROUP
            | K::HAVING
            | K::WINDOW
            | K::ORDER
            | K::FOR
            | K::RETURNING
            | K::SET
            | K::UNION
            | K::INTERSECT
            | K::EXCEPT
    )
}

/// The number of tokens of the name that comes next.
fn name_length(tokens: &[&TokenWithSpan]) -> usize {
    let is_word = |at: usize| matches!(tokens.get(at).map(|t| &t.token), Some(Token::Word(_)));
    if !is_word(0) {
        return 0;
    }
    let mut length = 1;
    while is(tokens, length, &Token::Period) && is_word(length + 1) {
        length += 2;
    }
    length
}

fn is(tokens: &[&TokenWithSpan], at: usize, token: &Token) -> bool {
    tokens.get(at).is_some_and(|t| t.token == *token)
}

/// What says something about inheritance, where a table's name is expected.
fn around_name(tokens: &[&TokenWithSpan]) -> Vec<usize> {
    match keyword(tokens[0]) {
        Some(Keyword::ONLY) if is(tokens, 1, &Token::LParen) => {
            let close = 2 + name_length(&tokens[2..]);
            if is(tokens, close, &Token::RParen) {
                vec![0, 1, close]
            } else {
                vec![]
            }
        }
        Some(Keyword::ONLY) => vec![0],
        Some(Keyword::SELECT) => vec![],
        _ => match name_length(tokens) {
            end @ 1.. if is(tokens, end, &Token::Mul) => vec![end],
            _ => vec![],
        },
    }
}

/// The parentheses of `INTO t (VALUES (1))` and `INTO t (WITH ...)`, which the library takes for
/// those of columns.
fn around_source(tokens: &[&TokenWithSpan]) -> Vec<usize> {
    let word = |at: usize| tokens.get(at).and_then(|t| keyword(t));
    let mut open = 1 + name_length(&tokens[1..]);
    if word(open) == Some(Keyword::AS) {
        open += 2;
    }
    let is_query = is(tokens, open, &Token::LParen)
        && (word(open + 1) == Some(Keyword::WITH)
            || word(open + 1) == Some(Keyword::VALUES) && is(tokens, open + 2, &Token::LParen));
    if !is_query {
        return vec![];
    }
    let mut depth = 0;
    let close = (open..tokens.len()).find(|at| {
        depth += i32::from(is(tokens, *at, &Token::LParen));
        depth -= i32::from(is(tokens, *at, &Token::RParen));
        depth == 0
    });
    // Otherwise they are needed: more of the query follows.
    let is_whole = |close: &usize| {
        matches!(
            word(close + 1),
            None | Some(Keyword::ON | Keyword::RETURNING)
        )
    };
    close
        .filter(is_whole)
        .map_or(vec![], |close| vec![open, close])
}

//! ASOF JOIN. The word `asof` is not reserved: wherever it can be a name, it is one.
//!
//! The library reads a keyword before any JOIN, which is [`MARK`] and which no text has otherwise.
//! `asof` gets that keyword if a JOIN follows, and the dialect accepts it as an alias. So the
//! parser takes it for a name or an alias where it expects one, and for a part of the join only
//! where a name would be a syntax error:
//!
//! ```text
//! FROM t asof JOIN u ON ...        t has the alias asof
//! FROM t x ASOF JOIN u ON ...      an ASOF JOIN
//! ```
//!
//! The library also knows `ASOF JOIN u MATCH_CONDITION (a >= b)`. That cannot be an alias with
//! names of columns, so there both words are keywords.

use crate::parse::is_word;
use crate::parse::lex::tokenize;
use crate::parse::lex::{is_significant, keyword};
use sqlparser::ast::{Join, JoinOperator};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub(crate) const MARK: Keyword = Keyword::GLOBAL;

/// Whether the join was written with ASOF.
pub fn is_asof(join: &Join) -> bool {
    join.global || matches!(join.join_operator, JoinOperator::AsOf { .. })
}

/// Whether a statement has `asof` before a JOIN as the alias of a table, which is hardly ever meant.
pub fn has_asof_alias(sql: &str) -> bool {
    let has_word = sql
        .as_bytes()
        .windows(4)
        .any(|word| word.eq_ignore_ascii_case(b"asof"));
    let Some(Ok((_, tokens))) = has_word.then(|| tokenize(sql)) else {
        return false;
    };
    let words = Vec::from_iter(tokens.iter().filter(is_significant));
    let mut marks = keywords(&words)
        .into_iter()
        .filter(|(_, keyword)| *keyword == MARK);
    marks.any(|(at, _)| {
        // The token before the table's name, which may be qualified.
        let before = words[..at - 1]
            .iter()
            .rev()
            .step_by(2)
            .find(|word| word.token != Token::Period);
        before.is_some_and(|word| {
            word.token == Token::Comma || is_word(word, "from") || is_word(word, "join")
        }) && matches!(words[at - 1].token, Token::Word(_))
    })
}

/// Rewrites the tokens of a text.
pub(crate) fn marked_joins(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| is_word(t, "asof")) {
        return tokens;
    }
    let places: Vec<usize> = (0..tokens.len())
        .filter(|at| is_significant(&&tokens[*at]))
        .collect();
    let words: Vec<&TokenWithSpan> = places.iter().map(|at| &tokens[*at]).collect();
    for (n, keyword) in keywords(&words) {
        if let Token::Word(word) = &mut tokens[places[n]].token {
            word.keyword = keyword;
        }
    }
    tokens
}

/// The words that become keywords.
fn keywords(tokens: &[&TokenWithSpan]) -> Vec<(usize, Keyword)> {
    use Keyword::{FULL, INNER, JOIN, LEFT, OUTER, RIGHT};
    let mut found = vec![];
    for n in 1..tokens.len() {
        if !is_word(tokens[n], "asof") || tokens[n - 1].token == Token::Period {
            continue;
        }
        match [1, 2, 3].map(|ahead| tokens.get(n + ahead).and_then(|t| keyword(t))) {
            [Some(JOIN), ..] => match match_condition(&tokens[n + 2..]) {
                Some(at) => {
                    found.extend([(n, Keyword::ASOF), (n + 2 + at, Keyword::MATCH_CONDITION)]);
                }
                None => found.push((n, MARK)),
            },
            [Some(INNER | LEFT | RIGHT | FULL), Some(JOIN), _]
            | [Some(LEFT | RIGHT | FULL), Some(OUTER), Some(JOIN)] => found.push((n, MARK)),
            _ => {}
        }
    }
    found
}

/// Where MATCH_CONDITION follows the FROM item that comes next, if it does.
fn match_condition(tokens: &[&TokenWithSpan]) -> Option<usize> {
    let ends_item = |t: &TokenWithSpan| {
        matches!(
            keyword(t),
            Some(Keyword::ON | Keyword::USING | Keyword::JOIN)
        )
    };
    let (at, _) = with_depths(tokens)
        .enumerate()
        .filter(|(_, (_, depth))| *depth == 0)
        .take_while(|(_, (token, _))| !ends_item(token))
        .find(|(at, (token, _))| *at > 0 && is_word(token, "match_condition"))?;
    let is_item =
        tokens[at - 1].token == Token::Period || keyword(tokens[at - 1]) == Some(Keyword::LATERAL);
    if is_item || tokens.get(at + 1)?.token != Token::LParen {
        return None;
    }
    let compares = with_depths(&tokens[at + 2..])
        .any(|(t, _)| matches!(t.token, Token::Lt | Token::LtEq | Token::Gt | Token::GtEq));
    compares.then_some(at)
}

/// The tokens up to the end of the enclosing parentheses or statement, each with the number of
/// parentheses that are open after it.
fn with_depths<'a>(
    tokens: &'a [&'a TokenWithSpan],
) -> impl Iterator<Item = (&'a TokenWithSpan, usize)> {
    tokens.iter().scan(0usize, |depth, token| {
        plan::budget::checkpoint();
        match token.token {
            Token::LParen => *depth += 1,
            Token::RParen => *depth = depth.checked_sub(1)?,
            Token::SemiColon => return None,
            _ => {}
        }
        Some((*token, *depth))
    })
}

//! The parts of CREATE TABLE and ALTER TABLE that sqlparser does not know.
//!
//! sqlparser's grammar lacks the columns of ON DELETE SET NULL and NULLS NOT DISTINCT for one
//! column. These words are taken out of the tokens first, and planning gets them beside sqlparser's
//! syntax, with their positions. It also lacks NOT VALID, which says nothing in CREATE TABLE: there
//! are no rows that could violate the constraint. Clauses on where and how rows are stored are
//! taken out, too.

use crate::ast::{ConstraintNotes, position};
use crate::parse::StatementParser;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// Takes the words out of the rest of the statement. `creates`: it is CREATE TABLE.
pub(crate) fn constraint_notes(parser: &mut StatementParser<'_>, creates: bool) -> ConstraintNotes {
    let start = parser.sqlparser.index();
    let mut notes = ConstraintNotes::default();
    let mut tokens = parser.tokens.split_off(start);
    let mut at = 0;
    let mut found = false;
    while at < tokens.len() {
        let next: Vec<&Token> = tokens[at..].iter().take(5).map(|t| &t.token).collect();
        let count = if starts(&next, &["DELETE", "SET", "NULL"])
            || starts(&next, &["DELETE", "SET", "DEFAULT"])
        {
            at += 3;
            let columns = columns(&tokens[at..]);
            let count = columns.len() * 2 + 1;
            if columns.is_empty() {
                continue;
            }
            let place = position(tokens[at].span);
            notes.set_columns.push((place, columns));
            count
        } else if starts(&next, &["UNIQUE", "NULLS", "NOT", "DISTINCT"])
            && next.get(4) != Some(&&Token::LParen)
        {
            let place = position(tokens[at].span);
            notes.equal_nulls.push(place);
            at += 1;
            3
        } else if creates
            && starts(&next, &["NOT", "VALID"])
            && match next.get(2) {
                None => true,
                // Otherwise it may be a part of a condition: `CHECK (NOT valid)`.
                Some(Token::Comma | Token::RParen) => {
                    let before = at.checked_sub(1).map(|before| &tokens[before]);
                    before.is_some_and(|t| {
                        t.token == Token::RParen || crate::parse::is_word(t, "inherit")
                    })
                }
                Some(_) => false,
            }
        {
            2
        } else if let Some(count) = storage_words(
            &next,
            at.checked_sub(1).map(|before| &tokens[before].token),
            creates,
        ) {
            count
        } else {
            at += 1;
            continue;
        };
        found = true;
        plan::budget::checkpoint();
        tokens.drain(at..at + count);
    }
    parser.tokens.extend(tokens);
    if found {
        parser.restart_at(start);
    }
    notes
}

/// How many of the next tokens are a clause that says how rows are stored, if they are one.
fn storage_words(next: &[&Token], before: Option<&Token>, creates: bool) -> Option<usize> {
    let is_word = |at: usize| matches!(next.get(at), Some(Token::Word(_)));
    let ends_at = |at: usize| next.len() == at;
    if starts(next, &["USING", "INDEX", "TABLESPACE"]) && is_word(3) {
        return Some(4);
    }
    // Not a column with the name `compression`, which would follow a comma or a parenthesis.
    let is_compression = ["PGLZ", "LZ4"]
        .iter()
        .any(|method| starts(next, &["COMPRESSION", method]));
    let follows_type = before.is_some_and(|before| {
        !matches!(before, Token::Comma | Token::LParen) && !starts(&[before], &["SET"])
    });
    let of_table = starts(next, &["USING", "HEAP"])
        || starts(next, &["WITHOUT", "OIDS"])
        || starts(next, &["TABLESPACE"]) && is_word(1) && ends_at(2);
    (is_compression && follows_type || creates && of_table).then_some(2)
}

fn starts(tokens: &[&Token], words: &[&str]) -> bool {
    let is = |token: &&Token, word: &str| match token {
        Token::Word(Word {
            value,
            quote_style: None,
            ..
        }) => value.eq_ignore_ascii_case(word),
        _ => false,
    };
    words.len() <= tokens.len()
        && tokens
            .iter()
            .zip(words)
            .all(|(token, word)| is(token, word))
}

/// The names in `(a, b)`; none if something else comes next.
fn columns(tokens: &[TokenWithSpan]) -> Vec<Ident> {
    let mut names = vec![];
    let mut rest = tokens.iter();
    if rest.next().map(|t| &t.token) != Some(&Token::LParen) {
        return names;
    }
    loop {
        let (Some(name), Some(end)) = (rest.next(), rest.next()) else {
            return vec![];
        };
        let Token::Word(word) = &name.token else {
            return vec![];
        };
        names.push(word.to_ident(name.span));
        match end.token {
            Token::RParen => return names,
            Token::Comma => {}
            _ => return vec![],
        }
    }
}

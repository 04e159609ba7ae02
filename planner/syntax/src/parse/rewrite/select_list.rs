//! `SELECT` without a select list, which the library reads only before FROM: elsewhere one row is
//! what it selects from.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace, Word};

/// The tokens with a FROM clause after each SELECT that has neither a select list nor one.
pub(crate) fn plain_empty_lists(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_bare = |at: usize| {
        let is_select = matches!(&tokens[at].token, Token::Word(w) if w.keyword == Keyword::SELECT && w.quote_style.is_none());
        is_select && ends_query(tokens[at + 1..].iter().map(|t| &t.token))
    };
    let bare: Vec<usize> = (0..tokens.len()).filter(|at| is_bare(*at)).collect();
    if bare.is_empty() {
        return tokens;
    }
    let mut out = Vec::with_capacity(tokens.len() + bare.len() * one_row().len());
    for (at, token) in tokens.into_iter().enumerate() {
        let span = token.span;
        out.push(token);
        if bare.contains(&at) {
            out.extend(one_row().map(|token| TokenWithSpan { token, span }));
        }
    }
    out
}

/// Whether what follows SELECT can be no select list: the end of the query, or a clause after FROM.
fn ends_query<'t>(mut next: impl Iterator<Item = &'t Token>) -> bool {
    match next.find(|token| !matches!(token, Token::Whitespace(_))) {
        None | Some(Token::RParen | Token::SemiColon | Token::EOF) => true,
        Some(Token::Word(word)) if word.quote_style.is_none() => matches!(
            word.keyword,
            Keyword::WHERE
                | Keyword::GROUP
                | Keyword::HAVING
                | Keyword::ORDER
                | Keyword::LIMIT
                | Keyword::OFFSET
                | Keyword::FETCH
                | Keyword::UNION
                | Keyword::INTERSECT
                | Keyword::EXCEPT
        ),
        Some(_) => false,
    }
}

/// `FROM (VALUES (0))`
fn one_row() -> [Token; 10] {
    let word = |value: &str, keyword| {
        Token::Word(Word {
            value: value.to_owned(),
            quote_style: None,
            keyword,
        })
    };
    let space = || Token::Whitespace(Whitespace::Space);
    [
        space(),
        word("FROM", Keyword::FROM),
        space(),
        Token::LParen,
        word("VALUES", Keyword::VALUES),
        Token::LParen,
        Token::Number("0".to_owned(), false),
        Token::RParen,
        Token::RParen,
        space(),
    ]
}

//! Operators whose tokens PostgreSQL delimits otherwise than sqlparser.

use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan};

/// Takes a sign off the end of an operator, which it belongs to only after one of some characters
/// (PostgreSQL 15, 4.1.3): `x>-1` compares with -1.
pub(super) fn signs_apart(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let with_sign = |t: &TokenWithSpan| match &t.token {
        Token::CustomBinaryOperator(name) => {
            name.ends_with(['+', '-'])
                && !name.contains(['~', '!', '@', '#', '%', '^', '&', '|', '`', '?'])
        }
        _ => false,
    };
    if !tokens.iter().any(with_sign) {
        return tokens;
    }
    let mut apart = Vec::with_capacity(tokens.len() + 1);
    for token in tokens {
        let Token::CustomBinaryOperator(name) = &token.token else {
            apart.push(token);
            continue;
        };
        let operator = match name.trim_end_matches(['+', '-']) {
            "" => &name[..1],
            operator => operator,
        };
        let Some(plain) = Some(&token)
            .filter(|t| with_sign(t))
            .and_then(|_| plain_operator(operator))
        else {
            apart.push(token);
            continue;
        };
        let Span { start, end } = token.span;
        let mut at = Location::new(start.line, start.column + operator.len() as u64);
        let signs = &name[operator.len()..];
        apart.push(TokenWithSpan {
            token: plain,
            span: Span::new(start, at),
        });
        for sign in signs.chars() {
            let after = Location::new(at.line, at.column + 1);
            let token = if sign == '-' {
                Token::Minus
            } else {
                Token::Plus
            };
            apart.push(TokenWithSpan {
                token,
                span: Span::new(at, after.min(end)),
            });
            at = after;
        }
    }
    apart
}

fn plain_operator(operator: &str) -> Option<Token> {
    Some(match operator {
        "+" => Token::Plus,
        "-" => Token::Minus,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        "=>" => Token::RArrow,
        "<<" => Token::ShiftLeft,
        ">>" => Token::ShiftRight,
        "<" => Token::Lt,
        "<=" => Token::LtEq,
        ">" => Token::Gt,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "=" => Token::Eq,
        "*" => Token::Mul,
        "/" => Token::Div,
        _ => return None,
    })
}

/// Replaces `OPERATOR(pg_catalog.=)` by `=`, which is parsed in more places. All operators are of
/// that schema.
pub(super) fn plain_operators(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_word = |t: &TokenWithSpan, word: &str| matches!(&t.token, Token::Word(w) if w.value.eq_ignore_ascii_case(word));
    if !tokens.iter().any(|t| is_word(t, "operator")) {
        return tokens;
    }
    let mut plain = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let Some((first, tail)) = rest.split_first() {
        if is_word(first, "operator")
            && let Some((operator, close)) = spelled_out(tail)
        {
            plain.push(TokenWithSpan {
                token: operator.clone(),
                span: Span::new(first.span.start, tail[close].span.end),
            });
            rest = &tail[close + 1..];
            continue;
        }
        plain.push(first.clone());
        rest = tail;
    }
    plain
}

/// The operator of `(pg_catalog.=)` or `(=)`, and the place of the closing parenthesis.
fn spelled_out(tokens: &[TokenWithSpan]) -> Option<(&Token, usize)> {
    let mut next = tokens.iter().zip(0..);
    next.next().filter(|(t, _)| t.token == Token::LParen)?;
    let (mut operator, _) = next.next()?;
    if matches!(&operator.token, Token::Word(w) if w.value.eq_ignore_ascii_case("pg_catalog")) {
        next.next().filter(|(t, _)| t.token == Token::Period)?;
        (operator, _) = next.next()?;
    }
    let (_, close) = next.next().filter(|(t, _)| t.token == Token::RParen)?;
    let is_symbol = |c: char| "+-*/<>=~!@#%^&|?".contains(c);
    let is_operator = operator.token.to_string().chars().all(is_symbol);
    is_operator.then_some((&operator.token, close))
}

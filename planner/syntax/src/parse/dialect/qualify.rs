//! Tells the clause QUALIFY from a table alias of that name.
//!
//! The word is not reserved, and only directly after a FROM item can it be either. There it is an
//! alias if what follows may follow an alias. None of that can begin a condition, except a list of
//! columns, after which the next token decides.
//!
//! ```text
//! FROM t qualify WHERE ...        FROM t qualify (a, b) JOIN ...        alias
//! FROM t QUALIFY n = 1            FROM t QUALIFY (a, b) = (1, 2)        clause
//! ```

use crate::parse::is_word;
use crate::parse::lex::keyword;
use sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Whether the `qualify` that the parser has just read is an alias.
pub(super) fn is_alias(parser: &Parser) -> bool {
    let mut rest = (parser.index()..).map(|at| parser.token_at(at));
    if parser.peek_token_ref().token == Token::LParen {
        if !begins_columns(parser) {
            return false;
        }
        let mut depth = 0_usize;
        rest.find(|t| {
            depth += usize::from(t.token == Token::LParen);
            depth -= usize::from(t.token == Token::RParen);
            depth == 0 || t.token == Token::EOF
        });
    }
    let next = rest.next().zip(rest.next());
    next.is_none_or(|(first, second)| follows_alias(first, second))
}

/// Whether `(name,`, `(name)` or `(name type` comes next.
fn begins_columns(parser: &Parser) -> bool {
    use Keyword::{AND, BETWEEN, CASE, ILIKE, IN, IS, LIKE, NOT, NOTNULL, OR, SELECT};
    let (name, next) = (parser.peek_nth_token_ref(1), parser.peek_nth_token_ref(2));
    if !matches!(name.token, Token::Word(_) | Token::SingleQuotedString(_)) {
        return false;
    }
    match &next.token {
        Token::Comma | Token::RParen => true,
        Token::Word(_) => {
            let is_operator = matches!(
                keyword(next),
                Some(AND | BETWEEN | ILIKE | IN | IS | LIKE | NOT | NOTNULL | OR)
            ) || super::is_isnull(&next.token);
            !is_operator && !matches!(keyword(name), Some(CASE | NOT | SELECT))
        }
        _ => false,
    }
}

/// Whether a FROM item may end before these tokens.
fn follows_alias(first: &TokenWithSpan, second: &TokenWithSpan) -> bool {
    use Keyword::{ARRAY, AS, INTO, LEFT, RIGHT, SAMPLE, START, VIEW};
    match (&first.token, keyword(first)) {
        (Token::EOF | Token::SemiColon | Token::Comma | Token::RParen, _) => true,
        // A column may be called `set`, `partition` or `cluster`.
        _ if continues_operand(second) => false,
        // LEFT and RIGHT are functions, too.
        (_, Some(LEFT | RIGHT)) => second.token != Token::LParen,
        // Other databases reserve them.
        (_, Some(ARRAY | SAMPLE | START | VIEW)) => false,
        (_, Some(AS | INTO)) => true,
        (_, Some(word)) => RESERVED_FOR_TABLE_ALIAS.contains(&word) || is_word(first, "loop"),
        (_, None) => false,
    }
}

/// Whether the token may follow a name in a condition, and follows no keyword of a clause.
fn continues_operand(token: &TokenWithSpan) -> bool {
    use Keyword::{AND, IN, IS, OR};
    use Token::{DoubleColon, Eq, Gt, GtEq, Lt, LtEq, Neq, Period};
    matches!(
        token.token,
        Eq | Neq | Lt | LtEq | Gt | GtEq | DoubleColon | Period
    ) || matches!(keyword(token), Some(AND | IN | IS | OR))
}

#[cfg(test)]
mod tests {
    use crate::parse::parse_expr;

    #[test]
    fn a_condition_may_begin_with_a_name_that_is_a_keyword_elsewhere() {
        for name in ["partition", "cluster", "set", "loop", "qualify"] {
            for rest in ["= 1", "<= 3", "is null", "in (1, 2)", "::int > 0"] {
                let sql = format!("(select 1 from t qualify {name} {rest})");
                assert!(parse_expr(&sql).is_ok(), "{sql}");
            }
        }
    }
}

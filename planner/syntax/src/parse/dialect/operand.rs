//! Operands of expressions that sqlparser does not read.

use crate::parse::is_word;
use crate::parse::lex::keyword;
use sqlparser::ast::UnaryOperator;
use sqlparser::ast::{CastKind, DataType, Expr, TypedString};
use sqlparser::dialect::{Dialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The operand that comes next, if it is one of these.
pub(super) fn operand(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    match parser.peek_token_ref().token {
        Token::LParen => match keyword(parser.peek_nth_token_ref(1)) {
            Some(Keyword::SELECT | Keyword::WITH) => None,
            _ => opens_query(parser).then(|| subquery(parser)),
        },
        Token::Word(_) => {
            let (before, [word, next]) = (parser.get_current_token(), parser.peek_tokens_ref());
            let follows_between = keyword(before) == Some(Keyword::BETWEEN);
            match (keyword(word), next.token == Token::LParen) {
                (Some(Keyword::VARIADIC), _)
                    if matches!(before.token, Token::LParen | Token::Comma) =>
                {
                    Some(variadic(parser))
                }
                (Some(Keyword::SYMMETRIC), _) if follows_between => Some(symmetric_bound(parser)),
                (Some(Keyword::ASYMMETRIC), _) if follows_between => {
                    parser.advance_token();
                    Some(parser.parse_prefix())
                }
                // A column may be called `interval`.
                (Some(Keyword::INTERVAL), _) if is_binary_operator(&next.token) => {
                    Some(parser.parse_identifier().map(Expr::Identifier))
                }
                _ if is_word(word, "grouping")
                    && is_word(next, "sets")
                    && parser.peek_nth_token_ref(2).token == Token::LParen =>
                {
                    Some(grouping_sets(parser))
                }
                (Some(Keyword::TRIM), true) => Some(trim(parser)),
                (Some(Keyword::SUBSTRING), true) => Some(substring(parser)),
                (Some(Keyword::TRIM | Keyword::EXISTS | Keyword::STRUCT), false) => {
                    Some(parser.parse_identifier().map(Expr::Identifier))
                }
                _ => typed_constant(parser).transpose(),
            }
        }
        _ => None,
    }
}

fn is_binary_operator(token: &Token) -> bool {
    use Token::{Div, Eq, Gt, GtEq, Lt, LtEq, Minus, Mul, Neq, Plus};
    matches!(
        token,
        Eq | Neq | Lt | LtEq | Gt | GtEq | Plus | Minus | Mul | Div
    )
}

/// `VARIADIC array`; see [`crate::ast::variadic_array`].
fn variadic(parser: &mut Parser) -> Result<Expr, ParserError> {
    Ok(Expr::Prefixed {
        prefix: parser.parse_identifier()?,
        value: Box::new(parser.parse_expr()?),
    })
}

/// The first bound of BETWEEN SYMMETRIC is negated in the tree. `BETWEEN NOT` means nothing else,
/// and is the form in which the catalog stores such constraints.
fn symmetric_bound(parser: &mut Parser) -> Result<Expr, ParserError> {
    parser.advance_token();
    let bound = parser.parse_subexpr(super::LIBRARY.prec_value(Precedence::UnaryNot))?;
    Ok(Expr::UnaryOp {
        op: UnaryOperator::Not,
        expr: Box::new(bound),
    })
}

/// `GROUPING SETS (a, (b, c), ROLLUP (d), ())`. Each set is one expression, so that they can nest.
fn grouping_sets(parser: &mut Parser) -> Result<Expr, ParserError> {
    parser.advance_token();
    parser.advance_token();
    let set = |parser: &mut Parser| {
        if parser.consume_tokens(&[Token::LParen, Token::RParen]) {
            return Ok(vec![Expr::Tuple(vec![])]);
        }
        Ok(vec![parser.parse_expr()?])
    };
    parser
        .parse_parenthesized(|parser| parser.parse_comma_separated(set))
        .map(Expr::GroupingSets)
}

/// `TRIM([side] [characters] FROM text)`, `TRIM([side] [FROM] text [, characters])`
fn trim(parser: &mut Parser) -> Result<Expr, ParserError> {
    parser.advance_token();
    parser.expect_token(&Token::LParen)?;
    let trim_where = match keyword(parser.peek_token_ref()) {
        Some(Keyword::BOTH | Keyword::LEADING | Keyword::TRAILING) => {
            Some(parser.parse_trim_where()?)
        }
        _ => None,
    };
    let follows_from = parser.parse_keyword(Keyword::FROM);
    let mut expr = Box::new(parser.parse_expr()?);
    let (mut trim_what, mut trim_characters) = (None, None);
    if !follows_from && parser.parse_keyword(Keyword::FROM) {
        trim_what = Some(std::mem::replace(&mut expr, Box::new(parser.parse_expr()?)));
    }
    if parser.consume_token(&Token::Comma) {
        trim_characters = Some(parser.parse_comma_separated(Parser::parse_expr)?);
    }
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Trim {
        expr,
        trim_where,
        trim_what,
        trim_characters,
    })
}

/// `SUBSTRING(text [FROM start] [FOR length])` in either order, or with commas. For texts,
/// `SIMILAR pattern ESCAPE character` means the same as FROM and FOR.
fn substring(parser: &mut Parser) -> Result<Expr, ParserError> {
    parser.advance_token();
    parser.expect_token(&Token::LParen)?;
    let expr = Box::new(parser.parse_expr()?);
    let special = parser.peek_token_ref().token == Token::Comma;
    let (first, second) = match keyword(parser.peek_token_ref()) {
        Some(Keyword::SIMILAR) => (Keyword::SIMILAR, Keyword::ESCAPE),
        _ => (Keyword::FROM, Keyword::FOR),
    };
    let mut argument = |word| {
        if parser.parse_keyword(word) || parser.consume_token(&Token::Comma) {
            parser.parse_expr().map(|expr| Some(Box::new(expr)))
        } else {
            Ok(None)
        }
    };
    let mut substring_from = argument(first)?;
    let substring_for = argument(second)?;
    if substring_from.is_none() {
        substring_from = argument(Keyword::FROM)?;
    }
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Substring {
        expr,
        substring_from,
        substring_for,
        special,
        shorthand: false,
    })
}

/// The tokens that are still to be read.
fn ahead<'p>(parser: &'p Parser) -> impl Iterator<Item = &'p TokenWithSpan> {
    let tokens = (parser.index()..).map(move |at| parser.token_at(at));
    tokens.take_while(|t| t.token != Token::EOF)
}

/// Whether a parenthesis comes next that has a query in it: also `(VALUES (1))` and
/// `((SELECT 1) UNION (SELECT 2))`, but not `((SELECT 1) + 2)`.
pub(super) fn opens_query(parser: &Parser) -> bool {
    let mut tokens = ahead(parser).peekable();
    let mut depth = 0;
    while tokens.next_if(|t| t.token == Token::LParen).is_some() {
        depth += 1;
    }
    let begins_query = match tokens.next().and_then(keyword) {
        Some(Keyword::SELECT | Keyword::WITH) => true,
        // A column may have this name.
        Some(Keyword::VALUES) => tokens.peek().is_some_and(|t| t.token == Token::LParen),
        _ => false,
    };
    if !begins_query || depth <= 1 {
        return begins_query && depth == 1;
    }
    // The token after the first parenthesized part decides.
    while depth > 1 {
        match tokens.next().map(|t| &t.token) {
            Some(Token::LParen) => depth += 1,
            Some(Token::RParen) => depth -= 1,
            Some(_) => {}
            None => return false,
        }
    }
    matches!(
        tokens.next().and_then(keyword),
        Some(
            Keyword::UNION
                | Keyword::INTERSECT
                | Keyword::EXCEPT
                | Keyword::ORDER
                | Keyword::LIMIT
                | Keyword::OFFSET
                | Keyword::FETCH
                | Keyword::FOR
        )
    )
}

fn subquery(parser: &mut Parser) -> Result<Expr, ParserError> {
    parser.expect_token(&Token::LParen)?;
    let query = parser.parse_query()?;
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Subquery(query))
}

/// `inet '10.0.0.1'`, `interval(2) '1.234'`: sqlparser reads such constants only of the types that
/// it knows, and not of all of those.
fn typed_constant(parser: &mut Parser) -> Result<Option<Expr>, ParserError> {
    if !begins_constant(parser) {
        return Ok(None);
    }
    parser.maybe_parse(|parser| match parser.parse_data_type()? {
        data_type @ DataType::Custom(..) => Ok(Expr::TypedString(TypedString {
            data_type,
            value: parser.parse_value()?,
            uses_odbc_syntax: false,
        })),
        data_type @ DataType::Interval {
            fields: None,
            precision: Some(_),
        } => Ok(Expr::Cast {
            kind: CastKind::Cast,
            expr: Box::new(Expr::Value(parser.parse_value()?)),
            data_type,
            format: None,
        }),
        _ => parser.expected_ref("the name of a type", parser.peek_token_ref()),
    })
}

/// Whether a name comes next, perhaps with a schema and modifiers, and then a string.
fn begins_constant(parser: &Parser) -> bool {
    let mut tokens = ahead(parser).peekable();
    if matches!(
        tokens.next().and_then(keyword),
        Some(Keyword::NOT | Keyword::CASE)
    ) {
        return false;
    }
    if tokens.next_if(|t| t.token == Token::Period).is_some() {
        tokens.next();
    }
    if tokens.next_if(|t| t.token == Token::LParen).is_some() {
        let is_modifier = |t: &&TokenWithSpan| matches!(t.token, Token::Number(..) | Token::Comma);
        while tokens.next_if(is_modifier).is_some() {}
        if tokens.next_if(|t| t.token == Token::RParen).is_none() {
            return false;
        }
    }
    matches!(
        tokens.next().map(|t| &t.token),
        Some(
            Token::SingleQuotedString(_)
                | Token::EscapedStringLiteral(_)
                | Token::DollarQuotedString(_)
        )
    )
}

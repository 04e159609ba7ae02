//! Targets of ON CONFLICT that the library does not read: expressions, and a WHERE clause.
//!
//! Each is taken out of the tokens before the library reads them. A constraint stands in its place,
//! whose name is replaced by the expressions afterwards.

use crate::ast::position;
use crate::ast::sql::{
    ConflictTarget, Expr, FunctionArg, FunctionArgExpr, Ident, Insert, ObjectName, ObjectNamePart,
    ObjectNamePartFunction, OnInsert,
};
use crate::parse::lex::is_significant;
use crate::parse::{Parse, StatementParser, is_keyword};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// The place of a target, and what it says.
pub(crate) type ConflictInference = (usize, Inference);

/// What the index has to have that an INSERT names by its definition.
#[derive(Clone, Debug, PartialEq)]
pub struct Inference {
    pub elements: Vec<Expr>,
    pub predicate: Option<Expr>,
}

/// The parts of a name that no name has: they stand for the elements and for the condition.
const ELEMENTS: &str = "()";
const PREDICATE: &str = "WHERE";

/// What a constraint's name in ON CONFLICT stands for, if it is not a name.
pub fn inference(name: &ObjectName) -> Option<Inference> {
    let args = |part: &ObjectNamePart, wanted: &str| match part {
        ObjectNamePart::Function(function) if function.name.value == wanted => {
            let exprs = function.args.iter().filter_map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
                _ => None,
            });
            Some(exprs.collect::<Vec<Expr>>())
        }
        ObjectNamePart::Function(_) | ObjectNamePart::Identifier(_) => None,
    };
    let elements = args(name.0.first()?, ELEMENTS)?;
    let predicate = name.0.get(1).and_then(|part| args(part, PREDICATE));
    Some(Inference {
        elements,
        predicate: predicate.and_then(|exprs| exprs.into_iter().next()),
    })
}

/// Takes the targets that the library does not read out of the tokens that come next.
pub(crate) fn take_conflict_targets(
    parser: &mut StatementParser<'_>,
) -> Parse<Vec<ConflictInference>> {
    let start = parser.sqlparser.index();
    let mut taken = vec![];
    let mut rest = parser.tokens[start..].iter();
    if !rest.any(|token| is_keyword(token, Keyword::CONFLICT)) {
        return Ok(taken);
    }
    let mut from = start;
    while let Some((open, end)) = target(&parser.tokens, from) {
        from = end;
        let (close, condition) = parts(&parser.tokens[open..end]);
        let inner = &parser.tokens[open + 1..open + close];
        if condition.is_none() && is_list_of_names(inner) {
            continue;
        }
        let mut front = StatementParser::new(parser.source, inner.to_vec());
        let keys = front.sql(|p| p.parse_comma_separated(|p| p.parse_create_index_expr()))?;
        front.expect_end()?;
        let predicate = match condition {
            None => None,
            Some(condition) => {
                let tokens = parser.tokens[open + condition..end].to_vec();
                let mut front = StatementParser::new(parser.source, tokens);
                let predicate = front.expr()?;
                front.expect_end()?;
                Some(predicate)
            }
        };
        let span = parser.tokens[open].span;
        taken.push((
            position(span),
            Inference {
                elements: keys.into_iter().map(|key| key.column.expr).collect(),
                predicate,
            },
        ));
        let word = |value: &str, keyword| TokenWithSpan {
            token: Token::Word(Word {
                value: value.to_owned(),
                quote_style: None,
                keyword,
            }),
            span,
        };
        let constraint = [
            word("ON", Keyword::ON),
            word("CONSTRAINT", Keyword::CONSTRAINT),
            word(ELEMENTS, Keyword::NoKeyword),
        ];
        parser.tokens.splice(open..end, constraint);
        from = open;
    }
    if !taken.is_empty() {
        parser.restart_at(start);
    }
    Ok(taken)
}

/// Puts what was taken out in the places of the constraints that stand for it.
pub(crate) fn put_back(insert: &mut Insert, taken: &[ConflictInference]) {
    let Some(OnInsert::OnConflict(conflict)) = &mut insert.on else {
        return;
    };
    let Some(ConflictTarget::OnConstraint(name)) = &mut conflict.conflict_target else {
        return;
    };
    let [ObjectNamePart::Identifier(ident)] = name.0.as_slice() else {
        return;
    };
    let found = taken.iter().find(|(at, _)| *at == position(ident.span));
    if let Some((_, inference)) = found.filter(|_| ident.value == ELEMENTS) {
        let part = |name: &str, exprs: &[Expr]| {
            let args = exprs.iter().cloned().map(FunctionArgExpr::Expr);
            ObjectNamePart::Function(ObjectNamePartFunction {
                name: Ident::new(name),
                args: args.map(FunctionArg::Unnamed).collect(),
            })
        };
        let predicate = inference.predicate.as_slice();
        name.0 = vec![
            part(ELEMENTS, &inference.elements),
            part(PREDICATE, predicate),
        ];
    }
}

/// The next target in parentheses from a token on: that of its first parenthesis, and the one after
/// its last token.
fn target(tokens: &[TokenWithSpan], from: usize) -> Option<(usize, usize)> {
    let significant: Vec<usize> = (from..tokens.len())
        .filter(|i| is_significant(&&tokens[*i]))
        .collect();
    let begins = |t: &[usize]| {
        is_keyword(&tokens[t[0]], Keyword::ON)
            && is_keyword(&tokens[t[1]], Keyword::CONFLICT)
            && tokens[t[2]].token == Token::LParen
    };
    let open = significant[significant.windows(3).position(begins)? + 2];
    let mut depth = 0usize;
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.checked_sub(1)?,
            _ if depth == 0 && is_keyword(token, Keyword::DO) => return Some((open, at)),
            _ => {}
        }
    }
    None
}

/// Where the last parenthesis of a target is, and where its condition begins.
fn parts(target: &[TokenWithSpan]) -> (usize, Option<usize>) {
    let mut depth = 0usize;
    let close = target.iter().position(|token| {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0
    });
    let close = close.unwrap_or(target.len() - 1);
    let next = (close + 1..target.len()).find(|i| is_significant(&&target[*i]));
    let condition = next.filter(|i| is_keyword(&target[*i], Keyword::WHERE));
    (close, condition.map(|at| at + 1))
}

/// Whether these are names of columns, separated by commas, or something that is not understood
/// either way.
fn is_list_of_names(tokens: &[TokenWithSpan]) -> bool {
    let tokens: Vec<&TokenWithSpan> = tokens.iter().filter(is_significant).collect();
    let is_name = |element: &[&TokenWithSpan]| {
        matches!(element, [name] | [name, _] if matches!(name.token, Token::Word(_)))
            && element.get(1).is_none_or(|t| t.token == Token::Comma)
    };
    tokens.chunks(2).all(is_name)
}

//! `SET j['a'][0] = value`, which the library does not know: the subscripts are taken out of the
//! tokens before it reads them, and put behind the column's name afterwards.

use crate::ast::position;
use crate::ast::sql::{
    Assignment, AssignmentTarget, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectNamePart,
    ObjectNamePartFunction, OnConflictAction, OnInsert, Statement,
};
use crate::parse::lex::keyword;
use crate::parse::{Parse, StatementParser, new_parser};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The place of a column's name, and the whole target as an expression.
pub(super) type SubscriptTarget = (usize, Expr);

/// What stands for the subscripts in a target: a part of its name that no name has.
const SUBSCRIPTS: &str = "[]";

/// The subscripts behind the name of a column that is assigned to.
pub fn subscripts(part: &ObjectNamePart) -> Option<&Expr> {
    match part {
        ObjectNamePart::Function(function) if function.name.value == SUBSCRIPTS => {
            match function.args.as_slice() {
                [FunctionArg::Unnamed(FunctionArgExpr::Expr(target))] => Some(target),
                _ => None,
            }
        }
        ObjectNamePart::Function(_) | ObjectNamePart::Identifier(_) => None,
    }
}

/// Takes the subscripts of all targets out of the tokens that come next.
pub(crate) fn take_subscripts(
    parser: &mut StatementParser<'_>,
    place: AssignmentScope,
) -> Parse<Vec<SubscriptTarget>> {
    let start = parser.sqlparser.index();
    let targets = targets(&parser.tokens[start..], place);
    if targets.is_empty() {
        return Ok(vec![]);
    }
    parser.restart_at(start);
    let mut taken = vec![];
    for (name, end) in targets.into_iter().rev() {
        let mut part = new_parser(&parser.tokens[name..end]);
        let target = part.parse_expr().map_err(|e| parser.translate(e))?;
        if part.peek_token_ref().token != Token::EOF {
            return Err(parser.source.syntax_error(part.peek_token_ref()));
        }
        taken.push((position(parser.tokens[name].span), target));
        parser.tokens.drain(name + 1..end);
    }
    parser.restart_at(0);
    Ok(taken)
}

/// Which assignments are looked at.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum AssignmentScope {
    /// Those of the statement itself.
    Outside,
    /// Those of statements in parentheses.
    Inside,
}

/// The tokens of each target with subscripts: that of its name, and the one after the last bracket.
fn targets(tokens: &[TokenWithSpan], place: AssignmentScope) -> Vec<(usize, usize)> {
    let significant: Vec<usize> = (0..tokens.len())
        .filter(|i| !matches!(tokens[*i].token, Token::Whitespace(_)))
        .collect();
    let token = |n: usize| significant.get(n).map(|i| &tokens[*i]);
    let mut found = vec![];
    // How many parentheses are around an UPDATE whose SET comes next, and around a SET. Each comma
    // that is in no others begins a target.
    let (mut depth, mut update, mut set) = (0usize, None, None);
    for n in 0..significant.len() {
        let this = &tokens[significant[n]];
        let begins = match &this.token {
            Token::LParen | Token::LBracket => {
                depth += 1;
                false
            }
            Token::RParen | Token::RBracket => {
                depth = depth.saturating_sub(1);
                set = set.filter(|set| *set <= depth);
                false
            }
            Token::Comma => {
                update = None;
                set == Some(depth)
            }
            Token::Word(_) => match keyword(this) {
                Some(Keyword::UPDATE) if (depth == 0) == (place == AssignmentScope::Outside) => {
                    update = Some(depth);
                    false
                }
                Some(Keyword::SET) if update == Some(depth) => {
                    (update, set) = (None, Some(depth));
                    true
                }
                Some(Keyword::WHERE | Keyword::RETURNING) if set == Some(depth) => {
                    set = None;
                    false
                }
                // IS DISTINCT FROM is part of a value.
                Some(Keyword::FROM) if set == Some(depth) => {
                    let before = n.checked_sub(1).and_then(token);
                    set = set.filter(|_| before.and_then(keyword) == Some(Keyword::DISTINCT));
                    false
                }
                _ => false,
            },
            _ => false,
        };
        if !begins || !matches!(token(n + 1).map(|t| &t.token), Some(Token::Word(_))) {
            continue;
        }
        let mut last = None;
        let (mut at, mut open) = (n + 2, 0usize);
        while let Some(next) = token(at) {
            match next.token {
                Token::LBracket => open += 1,
                Token::RBracket if open > 0 => {
                    open -= 1;
                    last = Some(at);
                }
                _ if open == 0 => break,
                _ => {}
            }
            at += 1;
        }
        if let Some(last) = last.filter(|_| open == 0) {
            found.push((significant[n + 1], significant[last] + 1));
        }
    }
    found
}

/// Puts subscripts behind the names that they were taken from.
pub(crate) fn put_back(statement: &mut Statement, taken: &[SubscriptTarget]) {
    match statement {
        Statement::Update(update) => put_into(&mut update.assignments, taken),
        Statement::Insert(insert) => {
            if let Some(OnInsert::OnConflict(conflict)) = &mut insert.on
                && let OnConflictAction::DoUpdate(update) = &mut conflict.action
            {
                put_into(&mut update.assignments, taken);
            }
        }
        _ => {}
    }
}

/// The same for the assignments of a SET.
pub(crate) fn put_into(assignments: &mut [Assignment], taken: &[SubscriptTarget]) {
    for (at, target) in taken {
        for Assignment { target: name, .. } in assignments.iter_mut() {
            if let AssignmentTarget::ColumnName(name) = name
                && let [ObjectNamePart::Identifier(column)] = name.0.as_slice()
                && position(column.span) == *at
            {
                name.0
                    .push(ObjectNamePart::Function(ObjectNamePartFunction {
                        name: Ident::new(SUBSCRIPTS),
                        args: vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(target.clone()))],
                    }));
            }
        }
    }
}

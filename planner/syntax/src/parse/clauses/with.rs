//! WITH MUTUALLY RECURSIVE, SEARCH and CYCLE.

use super::ClausePass;
use super::scope::Brackets;
use super::tokens::Input;
use crate::ast::clauses::{Clause, Cycle, MutuallyRecursive, Search, SearchAndCycle};
use crate::ast::position;
use crate::parse::{Parse, fold};
use plan::mir::RecursionLimit;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

/// Leaves WITH RECURSIVE.
pub(super) fn mutually_recursive(pass: &mut ClausePass<'_>) -> Parse<()> {
    if !pass.input.starts_with("WITH MUTUALLY RECURSIVE") {
        return Ok(());
    }
    let with = pass.input.peek(0).span;
    pass.copy();
    pass.input.skip(1);
    pass.copy();
    let has_limit = pass.input.accept_token(&Token::LParen);
    let limit = has_limit
        .then(|| recursion_limit(&mut pass.input))
        .transpose()?;
    pass.record(with, Clause::MutuallyRecursive(MutuallyRecursive { limit }));
    Ok(())
}

/// `[RETURN AT | ERROR AT] RECURSION LIMIT [=] n)`
fn recursion_limit(input: &mut Input<'_>) -> Parse<RecursionLimit> {
    let returns = input.accept("RETURN");
    if returns || input.accept("ERROR") {
        input.expect("AT")?;
    }
    input.expect("RECURSION LIMIT")?;
    input.accept_token(&Token::Eq);
    let Token::Number(digits, _) = input.token(0) else {
        return Err(input.unexpected());
    };
    let at = position(input.advance().span);
    let Ok(rounds @ 1..) = digits.parse::<i64>().map(i64::unsigned_abs) else {
        let message = "a recursion limit must be a positive bigint";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(at));
    };
    if !input.accept_token(&Token::RParen) {
        return Err(input.unexpected());
    }
    Ok(if returns {
        RecursionLimit::ReturnAt(rounds)
    } else {
        RecursionLimit::ErrorAt(rounds)
    })
}

pub(super) fn search_and_cycle(pass: &mut ClausePass<'_>) -> Parse<()> {
    let close = pass.output.back(0);
    if close.token != Token::RParen
        || std::mem::take(&mut pass.scope.last_closed) != Brackets::WithQuery
    {
        return Ok(());
    }
    let input = &mut pass.input;
    let clauses = SearchAndCycle {
        search: input.accept("SEARCH").then(|| search(input)).transpose()?,
        cycle: input.accept("CYCLE").then(|| cycle(input)).transpose()?,
    };
    pass.record(close.span, Clause::SearchAndCycle(Box::new(clauses)));
    Ok(())
}

fn search(input: &mut Input<'_>) -> Parse<Search> {
    let breadth_first = input.accept("BREADTH");
    if !breadth_first {
        input.expect("DEPTH")?;
    }
    input.expect("FIRST BY")?;
    let (columns, set) = columns_and_target(input)?;
    Ok(Search {
        breadth_first,
        columns,
        set,
    })
}

fn cycle(input: &mut Input<'_>) -> Parse<Cycle> {
    let (columns, mark) = columns_and_target(input)?;
    let (value, default) = if input.accept("TO") {
        (input.text_until("DEFAULT")?, input.text_until("USING")?)
    } else {
        input.expect("USING")?;
        ("true", "false")
    };
    Ok(Cycle {
        columns,
        mark,
        value: value.to_owned(),
        default: default.to_owned(),
        path: fold(&input.ident()?),
    })
}

/// `a, b SET c`
fn columns_and_target(input: &mut Input<'_>) -> Parse<(Vec<String>, String)> {
    let columns = input.idents()?.iter().map(fold).collect();
    input.expect("SET")?;
    Ok((columns, fold(&input.ident()?)))
}

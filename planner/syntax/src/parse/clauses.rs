//! The pass over the tokens of a statement before sqlparser reads them.
//!
//! The hooks of the dialect reach operators and operands, but not the clauses of a query. This pass
//! copies the tokens from left to right, and tracks the [`Scope`] of each pair of brackets. At a
//! clause that sqlparser lacks, a rule does one of two things:
//!
//! - If other SQL means the same, the rule writes that: `TABLE t` becomes `SELECT * FROM t`.
//! - Otherwise it takes the clause out, parses it, and records it in [`Clauses`] under the position
//!   of a token that stays in the tree.
//!
//! ```text
//! text        sum(x) OVER (ROWS 1 PRECEDING EXCLUDE TIES)
//! sqlparser   sum(x) OVER (ROWS 1 PRECEDING)
//! recorded    at `sum`: Window { exclude: Ties }
//! ```
//!
//! A clause with expressions is taken out of the output at its end, so that the clauses inside it
//! have been handled already.
//!
//! Rules that look ahead see the tokens as they were written. A clause that can follow a locking
//! clause or an empty select list must be among the words of `locking::clause` or
//! `select::empty_list`.

pub(super) mod asof;
mod dml;
mod from;
mod locking;
mod scope;
mod select;
#[cfg(test)]
mod tests;
mod tokens;
mod window;
mod with;

use super::lex::{Source, keyword};
use super::{Parse, StatementParser};
use crate::ast::clauses::{Clause, Clauses};
use scope::Scope;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan};
use std::collections::BTreeMap;
use tokens::{Input, Output};

/// The tokens that sqlparser reads, and the clauses that are not among them.
pub(super) fn extract(
    source: &Source<'_>,
    tokens: &[TokenWithSpan],
) -> Parse<(Vec<TokenWithSpan>, Clauses)> {
    let mut pass = ClausePass {
        source,
        input: Input::new(source, tokens),
        output: Output::with_capacity(tokens.len()),
        scope: Scope::default(),
        outer_scopes: vec![],
        clauses: BTreeMap::new(),
    };
    while !pass.input.is_empty() {
        plan::budget::checkpoint();
        let remaining = pass.input.len();
        if std::mem::take(&mut pass.scope.expects_table) {
            from::inheritance(&mut pass);
        }
        if pass.input.len() == remaining {
            apply_rule(&mut pass)?;
        }
        if pass.input.len() == remaining {
            pass.copy();
        }
    }
    locking::end_query(&mut pass);
    Ok((pass.output.take_from(0), Clauses::new(pass.clauses)))
}

/// Calls the rule for the next token. The token is copied unless the rule consumes it.
///
/// A word that sqlparser does not know is `NoKeyword`, and needs an arm with a guard above that of
/// `asof`. Such a word can also be a name, so its rule checks the [`Scope`].
fn apply_rule(pass: &mut ClausePass<'_>) -> Parse<()> {
    use Keyword as K;
    let token = pass.input.peek(0);
    match (&token.token, keyword(token)) {
        (Token::LParen, _) if *pass.input.token(1) == Token::RParen => select::empty_set(pass),
        (Token::LParen, _) => dml::begin_source(pass),
        (Token::RParen, _) => {
            locking::end_query(pass);
            dml::end_source(pass);
        }
        (Token::SemiColon, _) | (_, Some(K::RETURNING)) => locking::end_query(pass),
        (Token::Period, _) => select::star(pass),
        (Token::Eq, _) => dml::subscripts(pass)?,
        (Token::SingleQuotedString(text), _) => window::frame_offset(pass, text),
        (_, Some(_)) if window::is_at_extended_window(pass) => pass.copy_as(K::NoKeyword),
        (_, Some(K::ALL | K::DISTINCT)) => select::group_by_quantifier(pass),
        (_, Some(K::AS)) => {
            locking::end_query(pass);
            from::column_definitions(pass)?;
        }
        // Materialize allows parentheses, and dbt-materialize writes them.
        (_, Some(K::CURRENT_USER))
            if [pass.input.token(1), pass.input.token(2)] == [&Token::LParen, &Token::RParen] =>
        {
            pass.copy();
            pass.input.skip(2);
        }
        (_, Some(K::DO)) => dml::end_conflict_target(pass)?,
        (_, Some(K::EXCLUDE)) => window::exclusion(pass),
        (_, Some(K::FETCH)) => select::begin_fetch(pass),
        (_, Some(K::FOR | K::ROW | K::TABLE | K::ON)) if is_of_trigger(pass) => pass.copy(),
        (_, Some(K::FOR)) if is_command_of_policy(pass) => pass.copy(),
        (_, Some(K::FOR)) => locking::clause(pass)?,
        (_, Some(K::IGNORE | K::RESPECT)) => window::null_treatment(pass),
        (_, Some(K::NATIONAL | K::NCHAR)) => national_character(pass),
        (_, Some(K::ON)) => {
            locking::end_query(pass);
            dml::begin_conflict_target(pass);
        }
        (_, Some(K::ROWS)) if pass.input.is_word(1, "from") => from::rows_from(pass),
        (_, Some(K::ROW | K::ROWS)) => select::end_fetch(pass)?,
        (_, Some(K::SEARCH | K::CYCLE)) => with::search_and_cycle(pass)?,
        (_, Some(K::SELECT)) => select::empty_list(pass),
        (_, Some(K::TABLE)) => select::table_command(pass),
        (_, Some(K::WITH)) => with::mutually_recursive(pass)?,
        (_, Some(K::NoKeyword)) => asof::keywords(pass),
        _ => {}
    }
    Ok(())
}

/// The words of CREATE TRIGGER begin no clauses of a query.
fn is_of_trigger(pass: &ClausePass<'_>) -> bool {
    let is_prefix = |token: &&_| {
        [Keyword::OR, Keyword::REPLACE, Keyword::CONSTRAINT]
            .iter()
            .any(|word| super::is_keyword(token, *word))
    };
    let [first, rest @ ..] = pass.output.since(0) else {
        return false;
    };
    pass.outer_scopes.is_empty()
        && super::is_keyword(first, Keyword::CREATE)
        && rest
            .iter()
            .find(|token| !is_prefix(token))
            .is_some_and(|kind| super::is_keyword(kind, Keyword::TRIGGER))
}

/// FOR UPDATE in CREATE POLICY is no locking clause.
fn is_command_of_policy(pass: &ClausePass<'_>) -> bool {
    let [first, second, ..] = pass.output.since(0) else {
        return false;
    };
    pass.outer_scopes.is_empty()
        && super::is_keyword(first, Keyword::CREATE)
        && super::is_keyword(second, Keyword::POLICY)
}

struct ClausePass<'t> {
    source: &'t Source<'t>,
    input: Input<'t>,
    output: Output,
    scope: Scope,
    outer_scopes: Vec<Scope>,
    clauses: BTreeMap<Location, Clause>,
}

impl ClausePass<'_> {
    /// Adds a token to the output and updates the scope. The methods of `Output` leave the scope
    /// unchanged, so both brackets of a pair must be written in the same way.
    fn emit(&mut self, token: TokenWithSpan) {
        scope::track(self, &token);
        self.output.push(token);
    }

    fn copy(&mut self) {
        let token = self.input.advance();
        self.emit(token.clone());
    }

    /// Copies a word, and tells sqlparser which keyword it is in this place.
    fn copy_as(&mut self, keyword: Keyword) {
        let mut token = self.input.advance().clone();
        if let Token::Word(word) = &mut token.token {
            word.keyword = keyword;
        }
        self.emit(token);
    }

    fn record(&mut self, owner: Span, clause: Clause) {
        self.clauses.insert(owner.start, clause);
    }

    /// Removes the output from `start` on, and parses all of it.
    fn take_parsed<T>(
        &mut self,
        start: usize,
        parse: impl FnOnce(&mut StatementParser<'_>) -> Parse<T>,
    ) -> Parse<T> {
        let tokens = self.output.take_from(start);
        let mut parser = StatementParser::new(self.source, tokens);
        let parsed = parse(&mut parser)?;
        parser.expect_end()?;
        Ok(parsed)
    }
}

/// `NATIONAL CHARACTER` is `CHARACTER`, and `NCHAR VARYING` is `CHAR VARYING`.
fn national_character(pass: &mut ClausePass<'_>) {
    match [0, 1].map(|n| pass.input.keyword(n)) {
        [
            Some(Keyword::NATIONAL),
            Some(Keyword::CHAR | Keyword::CHARACTER),
        ] => pass.input.skip(1),
        [Some(Keyword::NCHAR), Some(Keyword::VARYING)] => {
            pass.output.keywords("CHAR", pass.input.advance().span)
        }
        _ => {}
    }
}

//! The position of the pass in the grammar, as far as its rules depend on it.

use super::dml::WriteScope;
use super::locking::PendingLocks;
use super::{ClausePass, window};
use crate::ast::clauses::Clause;
use crate::parse::is_word;
use crate::parse::lex::keyword;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

/// The state within one pair of brackets. Indexes are those of the output.
#[derive(Default)]
pub(super) struct Scope {
    pub brackets: Brackets,
    /// The inner brackets that were closed last.
    pub last_closed: Brackets,
    /// The index of the name of the last call.
    pub call: Option<usize>,
    /// The last SELECT.
    pub select: Option<Span>,
    /// The index of a FETCH whose ROWS is still to come.
    pub fetch: Option<usize>,
    /// The MATCH_CONDITION of the last ASOF JOIN.
    pub match_condition: Option<Span>,
    /// The next token begins a FROM item, or the table of UPDATE or MERGE.
    pub expects_table: bool,
    pub locks: PendingLocks,
    pub write: WriteScope,
    /// In the arguments of a function, FROM names no tables.
    is_statement: bool,
    /// Commas separate tables.
    in_from: bool,
    has_with: bool,
}

/// The construct that a pair of brackets encloses.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Brackets {
    #[default]
    Other,
    WithQuery,
    RowsFrom,
    RollupOrCube,
    Window {
        /// The name of the function, or that of the window.
        owner: Span,
        is_named: bool,
        has_frame: bool,
    },
}

/// Updates the scope for a token that has left the input and is about to join the output.
pub(super) fn track(pass: &mut ClausePass<'_>, token: &TokenWithSpan) {
    pass.scope.write.track(token, &pass.output);
    match &token.token {
        Token::LParen | Token::LBracket => open(pass, token),
        Token::RParen | Token::RBracket | Token::SemiColon => {
            let closed = pass.scope.brackets;
            pass.scope = pass.outer_scopes.pop().unwrap_or_default();
            pass.scope.last_closed = closed;
        }
        Token::Comma => pass.scope.expects_table = pass.scope.in_from,
        _ => {
            if let Some(word) = keyword(token) {
                track_keyword(pass, word, token.span);
            }
        }
    }
}

fn open(pass: &mut ClausePass<'_>, bracket: &TokenWithSpan) {
    use Keyword::{AS, FILTER, GROUP, MATERIALIZED, WITHIN};
    let window = window::begin_specification(pass, bracket);
    let (output, scope) = (&pass.output, &mut pass.scope);
    let brackets = window.unwrap_or_else(|| match output.keyword_back(0) {
        Some(AS | MATERIALIZED) if scope.has_with => Brackets::WithQuery,
        _ if matches!(
            pass.clauses.get(&output.back(0).span.start),
            Some(Clause::RowsFrom)
        ) =>
        {
            Brackets::RowsFrom
        }
        _ if is_word(output.back(0), "rollup") || is_word(output.back(0), "cube") => {
            Brackets::RollupOrCube
        }
        _ => Brackets::Other,
    });
    let continues_call = match output.keyword_back(0) {
        Some(FILTER) => output.back(1).token == Token::RParen,
        Some(GROUP) => output.keyword_back(1) == Some(WITHIN),
        _ => false,
    };
    if !continues_call {
        let length = output.name_length(0);
        scope.call = (length > 0).then(|| output.len() - length);
    }
    let inner = Scope {
        brackets,
        ..Scope::default()
    };
    pass.outer_scopes.push(std::mem::replace(scope, inner));
}

fn track_keyword(pass: &mut ClausePass<'_>, word: Keyword, span: Span) {
    use Keyword as K;
    let (scope, before, next) = (
        &mut pass.scope,
        pass.output.keyword_back(0),
        pass.input.peek(0),
    );
    match word {
        // A column label, whatever the word is.
        _ if before == Some(K::AS) && next.token == Token::Comma => {}
        K::SELECT if before == Some(K::AS) && scope.select.is_some() => {}
        K::SELECT => (scope.select, scope.is_statement, scope.in_from) = (Some(span), true, false),
        K::UPDATE | K::DELETE => {
            // A column may have one of these names.
            let begins = !std::mem::replace(&mut scope.is_statement, true);
            scope.in_from &= !begins;
            scope.expects_table = word == K::UPDATE && (begins || keyword(next) == Some(K::ONLY));
        }
        K::FROM if scope.is_statement && before != Some(K::DISTINCT) => {
            (scope.in_from, scope.expects_table) = (true, true)
        }
        K::JOIN => scope.expects_table = true,
        // Parentheses after USING have the columns of a join, or a query.
        K::USING => scope.expects_table = scope.in_from && next.token != Token::LParen,
        K::INTO => {
            scope.in_from = before == Some(K::MERGE);
            scope.expects_table = scope.in_from;
        }
        K::WHERE
        | K::GROUP
        | K::HAVING
        | K::WINDOW
        | K::ORDER
        | K::RETURNING
        | K::SET
        | K::UNION
        | K::INTERSECT
        | K::EXCEPT => scope.in_from = false,
        K::WITH => scope.has_with |= matches!(next.token, Token::Word(_)),
        K::ROWS | K::RANGE | K::GROUPS => {
            if let Brackets::Window { has_frame, .. } = &mut scope.brackets {
                *has_frame = true;
            }
        }
        _ => {}
    }
}

//! ASOF JOIN. The word `asof` is not reserved: wherever it can be a name, it is one.
//!
//! sqlparser reads one optional keyword before any JOIN, [`JOIN_PREFIX`]. `asof` counts as that
//! keyword if a JOIN follows, and the dialect accepts it as an alias. So it is a part of the join
//! only where a name would be a syntax error:
//!
//! ```text
//! FROM t asof JOIN u ON ...        t has the alias asof
//! FROM t x ASOF JOIN u ON ...      an ASOF JOIN
//! ```
//!
//! sqlparser also knows `ASOF JOIN u MATCH_CONDITION (a >= b)`. That cannot be an alias with names
//! of columns, so there both words are keywords.

use super::ClausePass;
use super::tokens::{Input, Output};
use crate::ast::clauses::Clause;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

pub(crate) const JOIN_PREFIX: Keyword = Keyword::GLOBAL;

/// Makes ASOF and MATCH_CONDITION keywords where they belong to a join.
pub(super) fn keywords(pass: &mut ClausePass<'_>) {
    use Keyword::{FULL, INNER, JOIN, LEFT, OUTER, RIGHT};
    let (input, span) = (&pass.input, pass.input.peek(0).span);
    if pass.scope.match_condition == Some(span) {
        return pass.copy_as(Keyword::MATCH_CONDITION);
    }
    if !input.is_word(0, "asof") || pass.output.back(0).token == Token::Period {
        return;
    }
    match [1, 2, 3].map(|n| input.keyword(n)) {
        [Some(JOIN), ..] => {
            if let Some(at) = match_condition(input) {
                pass.scope.match_condition = Some(input.peek(at).span);
                return pass.copy_as(Keyword::ASOF);
            }
        }
        [Some(INNER | LEFT | RIGHT | FULL), Some(JOIN), _]
        | [Some(LEFT | RIGHT | FULL), Some(OUTER), Some(JOIN)] => {}
        _ => return,
    }
    if ends_with_table_name(&pass.output) {
        pass.record(span, Clause::AsofAlias);
    }
    pass.copy_as(JOIN_PREFIX);
}

fn ends_with_table_name(output: &Output) -> bool {
    let length = output.name_length(0);
    length > 0
        && (output.back(length).token == Token::Comma
            || matches!(
                output.keyword_back(length),
                Some(Keyword::FROM | Keyword::JOIN)
            ))
}

/// The offset of the MATCH_CONDITION after `ASOF JOIN item`, if there is one.
fn match_condition(input: &Input<'_>) -> Option<usize> {
    use Keyword::{JOIN, LATERAL, ON, USING};
    const ITEM: usize = 2;
    let at = input
        .depths_from(ITEM)
        .filter_map(|(at, depth)| (depth == 0).then_some(at))
        .take_while(|at| !matches!(input.keyword(*at), Some(ON | USING | JOIN)))
        .find(|at| *at > ITEM && input.is_word(*at, "match_condition"))?;
    let is_item = *input.token(at - 1) == Token::Period || input.keyword(at - 1) == Some(LATERAL);
    let compares = |(at, _)| {
        matches!(
            input.token(at),
            Token::Lt | Token::LtEq | Token::Gt | Token::GtEq
        )
    };
    (!is_item && *input.token(at + 1) == Token::LParen && input.depths_from(at + 2).any(compares))
        .then_some(at)
}

//! FROM items: ONLY, ROWS FROM, and column definitions without an alias.

use super::ClausePass;
use super::scope::Brackets;
use super::tokens::Input;
use crate::ast::clauses::Clause;
use crate::error::unsupported_feature;
use crate::parse::Parse;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

/// No table inherits from another, so `ONLY t`, `ONLY (t)` and `t *` become `t`.
pub(super) fn inheritance(pass: &mut ClausePass<'_>) {
    let input = &pass.input;
    let (start, end) = match (input.token(0), input.keyword(0)) {
        (Token::LParen, _) => {
            pass.copy();
            pass.scope.expects_table = true;
            return;
        }
        (_, Some(Keyword::SELECT)) => return,
        (_, Some(Keyword::ONLY)) if *input.token(1) == Token::LParen => (2, Token::RParen),
        (_, Some(Keyword::ONLY)) => return pass.input.skip(1),
        _ => (0, Token::Mul),
    };
    let length = input.name_length(start);
    if length > 0 && *input.token(start + length) == end {
        pass.input.skip(start);
        (0..length).for_each(|_| pass.copy());
        pass.input.skip(1);
    }
}

/// Leaves `ROWS (f(), g())`, which sqlparser reads as a call. In `SELECT a, rows FROM (...)` the
/// word is a column, and a query follows instead of a call.
pub(super) fn rows_from(pass: &mut ClausePass<'_>) {
    use Keyword::{FROM, JOIN, LATERAL, USING};
    let input = &pass.input;
    let begins_item = pass.output.back(0).token == Token::Comma
        || matches!(
            pass.output.keyword_back(0),
            Some(FROM | JOIN | LATERAL | USING)
        );
    if begins_item
        && opens_with_name(input, 2)
        && *input.token(3 + input.name_length(3)) == Token::LParen
    {
        pass.record(input.peek(0).span, Clause::RowsFrom);
        pass.copy_as(Keyword::NoKeyword);
        pass.input.skip(1);
    }
}

/// `f() AS (a int)` becomes `f() AS f (a int)`: without an alias, the item has the name of its
/// first function.
pub(super) fn column_definitions(pass: &mut ClausePass<'_>) -> Parse<()> {
    let is_definition = pass.output.back(0).token == Token::RParen
        && opens_with_name(&pass.input, 1)
        && matches!(pass.input.token(3), Token::Word(_));
    let Some(mut name) = pass.scope.call.filter(|_| is_definition) else {
        return Ok(());
    };
    if pass.scope.brackets == Brackets::RowsFrom {
        let error = unsupported_feature("a column definition list inside ROWS FROM");
        return Err(error.with_hint("Call the function as a FROM item of its own."));
    }
    if pass.scope.last_closed == Brackets::RowsFrom {
        name += 2;
    }
    while pass.output.get(name + 1).token == Token::Period {
        name += 2;
    }
    let alias = pass.output.get(name).token.clone();
    pass.copy();
    pass.output.generated([alias], pass.output.back(0).span);
    Ok(())
}

/// Whether token `n` is a parenthesis that a name follows, and not a statement.
fn opens_with_name(input: &Input<'_>, n: usize) -> bool {
    use Keyword::{DELETE, INSERT, SELECT, TABLE, UPDATE, VALUES, WITH};
    matches!(
        [input.token(n), input.token(n + 1)],
        [Token::LParen, Token::Word(_)]
    ) && !matches!(
        input.keyword(n + 1),
        Some(SELECT | WITH | VALUES | TABLE | INSERT | UPDATE | DELETE)
    )
}

//! TABLE, select lists, GROUP BY and FETCH FIRST.

use super::ClausePass;
use super::scope::Brackets;
use crate::ast::clauses::Clause;
use crate::parse::Parse;
use crate::parse::dialect::ALL_FIELDS;
use crate::parse::lex::keyword;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `TABLE t` becomes `SELECT * FROM t`: sqlparser's own rule swallows the words that follow.
pub(super) fn table_command(pass: &mut ClausePass<'_>) {
    // With a value it is an option of CREATE SINK.
    if query_may_begin(pass) && matches!(pass.input.token(1), Token::Word(_)) {
        let span = pass.input.advance().span;
        for token in [
            Token::make_keyword("SELECT"),
            Token::Mul,
            Token::make_keyword("FROM"),
        ] {
            pass.emit(TokenWithSpan { token, span });
        }
    }
}

fn query_may_begin(pass: &ClausePass<'_>) -> bool {
    use Keyword as K;
    let output = &pass.output;
    match (&output.back(0).token, output.keyword_back(0)) {
        (Token::EOF | Token::LParen | Token::RParen | Token::SemiColon, _)
        | (_, Some(K::UNION | K::EXCEPT | K::INTERSECT | K::ALL | K::DISTINCT | K::EXPLAIN)) => {
            true
        }
        (_, Some(K::ANALYZE | K::VERBOSE | K::FOR)) => {
            matches!(keyword(output.get(0)), Some(K::EXPLAIN | K::DECLARE))
        }
        // A query follows the first AS of these statements. A name may follow any other.
        (_, Some(K::AS)) => (1..output.len())
            .filter_map(|n| output.keyword_back(n))
            .take_while(|word| *word != K::AS)
            .any(|word| matches!(word, K::CREATE | K::PREPARE)),
        _ => pass.scope.write.is_insert(),
    }
}

/// `SELECT` alone becomes `SELECT FROM (VALUES (0))`: sqlparser reads an empty list only before
/// FROM.
pub(super) fn empty_list(pass: &mut ClausePass<'_>) {
    use Keyword::{EXCEPT, FETCH, GROUP, HAVING, INTERSECT, LIMIT, OFFSET, ORDER, UNION, WHERE};
    use Token::{EOF, LParen, RParen, SemiColon};
    if matches!(pass.input.token(1), EOF | RParen | SemiColon)
        || matches!(
            pass.input.keyword(1),
            Some(
                WHERE
                    | GROUP
                    | HAVING
                    | ORDER
                    | LIMIT
                    | OFFSET
                    | FETCH
                    | UNION
                    | INTERSECT
                    | EXCEPT
            )
        )
    {
        pass.copy();
        let [from, values] = ["FROM", "VALUES"].map(Token::make_keyword);
        let zero = Token::Number("0".to_owned(), false);
        pass.output.generated(
            [from, LParen, values, LParen, zero, RParen, RParen],
            pass.output.back(0).span,
        );
    }
}

/// After a bracket, `.*` is a postfix operator of the dialect. `t.* IS NULL` becomes `t IS NULL`.
pub(super) fn star(pass: &mut ClausePass<'_>) {
    use Token::{DoubleColon, Eq, Gt, GtEq, Lt, LtEq, Neq};
    let input = &mut pass.input;
    if *input.token(1) != Token::Mul {
        return;
    }
    let is_operand = matches!(
        input.token(2),
        DoubleColon | Eq | Neq | Lt | LtEq | Gt | GtEq
    ) || matches!(input.keyword(2), Some(Keyword::IS | Keyword::IN));
    match pass.output.back(0).token {
        Token::RParen | Token::RBracket => {
            pass.output.generated(
                [Token::CustomBinaryOperator(ALL_FIELDS.to_owned())],
                input.peek(1).span,
            );
            input.skip(2);
        }
        Token::Word(_) if is_operand => input.skip(2),
        _ => {}
    }
}

/// ALL or DISTINCT after GROUP BY.
pub(super) fn group_by_quantifier(pass: &mut ClausePass<'_>) {
    if [1, 0].map(|n| pass.output.keyword_back(n)) == [Some(Keyword::GROUP), Some(Keyword::BY)]
        && let Some(select) = pass.scope.select
        && keyword(pass.input.advance()) == Some(Keyword::DISTINCT)
    {
        pass.record(select, Clause::GroupByDistinct);
    }
}

/// `()` in ROLLUP or CUBE becomes `GROUPING SETS (())`: sqlparser reads their elements as
/// arguments.
pub(super) fn empty_set(pass: &mut ClausePass<'_>) {
    use Token::{Comma, LParen, RParen};
    if pass.scope.brackets == Brackets::RollupOrCube
        && matches!(pass.output.back(0).token, LParen | Comma)
    {
        let span = pass.input.peek(0).span;
        pass.output.keywords("GROUPING SETS", span);
        pass.output
            .generated([LParen, LParen, RParen, RParen], span);
        pass.input.skip(2);
    }
}

pub(super) fn begin_fetch(pass: &mut ClausePass<'_>) {
    if matches!(pass.input.keyword(1), Some(Keyword::FIRST | Keyword::NEXT)) {
        pass.scope.fetch = Some(pass.output.len());
    }
}

/// sqlparser reads only a constant count. `FETCH FIRST n ROWS ONLY` becomes `LIMIT (n)`. With ties,
/// the count is recorded, and NULL holds its place.
pub(super) fn end_fetch(pass: &mut ClausePass<'_>) -> Parse<()> {
    let with_ties = pass.input.is_word(1, "with") && pass.input.is_word(2, "ties");
    let is_end = with_ties || pass.input.is_word(1, "only");
    let Some(fetch) = pass.scope.fetch.take_if(|_| is_end) else {
        return Ok(());
    };
    match pass.output.since(fetch + 2) {
        [] => {}
        [constant] if matches!(keyword(constant), None | Some(Keyword::NULL)) => {}
        _ if with_ties => {
            let count = pass.take_parsed(fetch + 2, |parser| parser.expr())?;
            let span = pass.output.get(fetch).span;
            pass.output.keywords("NULL", span);
            pass.record(span, Clause::FetchCount(Box::new(count)));
        }
        _ => {
            pass.output.replace(fetch, Token::make_keyword("LIMIT"));
            pass.output.replace(fetch + 1, Token::LParen);
            pass.output
                .generated([Token::RParen], pass.input.peek(1).span);
            pass.input.skip(2);
        }
    }
    Ok(())
}

//! CREATE AGGREGATE.

use crate::ast::{CreateAggregate, FunctionParameter, FunctionStatement, Statement};
use crate::error::unsupported_feature;
use crate::parse::control::set::setting_value;
use crate::parse::ddl::function::{function_type, invalid, parameter_list};
use crate::parse::{Parse, StatementParser, fold, is_keyword};
use catalog::functions::{Mode, Parallel};
use repr::{SqlError, SqlState};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

/// Options that only let PostgreSQL compute the same result faster.
const IGNORED: &str = "sspace finalfunc_modify combinefunc serialfunc deserialfunc msfunc minvfunc mstype msspace \
    mfinalfunc mfinalfunc_extra mfinalfunc_modify minitcond sortop";

/// Consumes `(*)`, if it comes next.
pub(super) fn accept_star(parser: &mut StatementParser<'_>) -> bool {
    parser
        .sqlparser
        .consume_tokens(&[Token::LParen, Token::Mul, Token::RParen])
}

pub(super) fn create_aggregate(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let or_replace = parser.accept(&["OR", "REPLACE"]);
    parser.expect("AGGREGATE")?;
    let name = parser.object_name()?;
    let mut parameters = parameters(parser)?;
    let (mut state, mut initial, mut transition, mut finish) = (None, None, None, None);
    let (mut passes_extra, mut parallel) = (false, Parallel::default());
    parser.expect_token(&Token::LParen)?;
    loop {
        let option = fold(&parser.ident()?);
        let has_value = parser.accept_token(&Token::Eq);
        match (option.as_str(), has_value) {
            ("sfunc", true) => transition = Some(parser.object_name()?),
            ("finalfunc", true) => finish = Some(parser.object_name()?),
            ("stype", true) => state = Some(function_type(parser)?),
            ("initcond", true) => initial = Some(setting_value(parser)?),
            ("finalfunc_extra", _) => {
                passes_extra = !has_value || setting_value(parser)?.eq_ignore_ascii_case("true")
            }
            ("parallel", true) => parallel = parallel_mode(&setting_value(parser)?)?,
            ("basetype", true) if parameters.is_empty() => parameters.push(FunctionParameter {
                name: None,
                mode: Mode::In,
                ty: function_type(parser)?,
                default: None,
            }),
            ("hypothetical", _) => return Err(ordered_set()),
            (other, _) if IGNORED.split(' ').any(|ignored| ignored == other) => skip_value(parser),
            (other, _) => {
                let message = format!("aggregate attribute \"{other}\" not recognized");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
        if !parser.accept_token(&Token::Comma) {
            break;
        }
    }
    parser.expect_token(&Token::RParen)?;
    if parameters.is_empty() {
        return Err(without_arguments());
    }
    let create = CreateAggregate {
        or_replace,
        name,
        parameters,
        state: state.ok_or_else(|| invalid("aggregate stype must be specified"))?,
        initial,
        transition: transition.ok_or_else(|| invalid("aggregate sfunc must be specified"))?,
        finish,
        passes_extra,
        parallel,
    };
    Ok(Statement::Function(Box::new(
        FunctionStatement::CreateAggregate(Box::new(create)),
    )))
}

/// None in the old syntax, which has the option BASETYPE instead.
fn parameters(parser: &mut StatementParser<'_>) -> Parse<Vec<FunctionParameter>> {
    if accept_star(parser) {
        return Err(without_arguments());
    }
    if parser.sqlparser.peek_nth_token_ref(2).token == Token::Eq {
        return Ok(vec![]);
    }
    let has_order = |token| is_keyword(token, Keyword::ORDER);
    if parser.tokens.iter().any(has_order) {
        return Err(ordered_set());
    }
    let parameters = parameter_list(parser)?;
    if parameters
        .iter()
        .any(|of| of.mode.is_output() || of.default.is_some())
    {
        return Err(invalid(
            "aggregates cannot have output arguments or defaults",
        ));
    }
    Ok(parameters)
}

fn parallel_mode(word: &str) -> Parse<Parallel> {
    match word.to_lowercase().as_str() {
        "safe" => Ok(Parallel::Safe),
        "restricted" => Ok(Parallel::Restricted),
        "unsafe" => Ok(Parallel::Unsafe),
        _ => {
            let message = "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE";
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
    }
}

fn skip_value(parser: &mut StatementParser<'_>) {
    let mut depth = 0;
    while !parser.at_end()
        && (depth > 0 || !parser.peek_is(&Token::Comma) && !parser.peek_is(&Token::RParen))
    {
        depth +=
            i32::from(parser.peek_is(&Token::LParen)) - i32::from(parser.peek_is(&Token::RParen));
        parser.sqlparser.advance_token();
    }
}

fn ordered_set() -> SqlError {
    unsupported_feature("an ordered-set aggregate")
        .with_hint("Define a plain aggregate, and call it with ORDER BY.")
}

fn without_arguments() -> SqlError {
    unsupported_feature("an aggregate without arguments")
        .with_hint("Give it an argument that it does not use.")
}

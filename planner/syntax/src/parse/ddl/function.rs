//! CREATE, ALTER and DROP of functions and procedures, and CALL.

use crate::ast::{
    CreateFunction, FunctionChange, FunctionName, FunctionOption, FunctionParameter,
    FunctionStatement, FunctionType, RoutineKeyword, SetValue, SettingSource, Statement,
};
use crate::error::unsupported_feature;
use crate::parse::control::set::{set_assignment, setting_value, variable_name};
use crate::parse::ddl::aggregate::accept_star;
use crate::parse::{self, Parse, StatementParser, is_word, lex, unsupported};
use catalog::functions::{
    Body, BodyForm, Language, Mode, Parallel, RETURN_PREFIX, RoutineKind, Volatility,
};
use repr::{SqlError, SqlState};
use sqlparser::ast::{DataType, Expr, ObjectNamePart};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::mem::discriminant;

fn statement(statement: FunctionStatement) -> Statement {
    Statement::Function(Box::new(statement))
}

/// Consumes FUNCTION, PROCEDURE, ROUTINE or AGGREGATE, if it comes next.
pub(crate) fn function_keyword(parser: &mut StatementParser<'_>) -> Option<RoutineKeyword> {
    let keywords = [
        ("FUNCTION", RoutineKeyword::Function),
        ("PROCEDURE", RoutineKeyword::Procedure),
        ("ROUTINE", RoutineKeyword::Routine),
        ("AGGREGATE", RoutineKeyword::Aggregate),
    ];
    let found = keywords
        .into_iter()
        .find(|(word, _)| parser.accept(&[word]));
    found.map(|(_, keyword)| keyword)
}

pub(crate) fn call(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CALL")?;
    match parser.expr()? {
        Expr::Function(call) => Ok(Statement::Call(Box::new(call))),
        _ => Err(parser.unexpected()),
    }
}

/// The number of tokens of the first statement. Semicolons in BEGIN ATOMIC do not end it.
pub(crate) fn statement_length(tokens: &[TokenWithSpan]) -> usize {
    let mut words = tokens.iter().take(4);
    let is_function = words.next().is_some_and(|t| is_word(t, "create"))
        && words.any(|t| is_word(t, "function") || is_word(t, "procedure"));
    let (mut last, mut in_body, mut begins) = (None, false, false);
    for (at, token) in tokens.iter().enumerate() {
        let is_semicolon = token.token == Token::SemiColon;
        if is_semicolon && !in_body {
            return at;
        }
        if is_function {
            let opens = is_word(token, "atomic") && last.is_some_and(|t| is_word(t, "begin"));
            // The END of a CASE never stands where a statement begins.
            let closes = begins && is_word(token, "end");
            in_body = (in_body || opens) && !closes;
            (last, begins) = (Some(token), opens || is_semicolon);
        }
    }
    tokens.len()
}

pub(super) fn create_function(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let or_replace = parser.accept(&["OR", "REPLACE"]);
    let kind = match function_keyword(parser) {
        Some(RoutineKeyword::Procedure) => RoutineKind::Procedure,
        _ => RoutineKind::Function,
    };
    let name = parser.object_name()?;
    let mut parameters = parameter_list(parser)?;
    let (mut returns, mut returns_set) = (None, false);
    if kind == RoutineKind::Procedure {
        // The results of a procedure are its output parameters.
    } else if parser.accept(&["RETURNS", "TABLE"]) {
        if parameters.iter().any(|p| p.mode.is_output()) {
            let message = "OUT and INOUT arguments aren't allowed in TABLE functions";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let mode = Mode::Table;
        let columns = parameter_list(parser)?.into_iter();
        parameters.extend(columns.map(|column| FunctionParameter { mode, ..column }));
        returns_set = true;
    } else if !parser.peek_words(&["RETURNS", "NULL"]) && parser.accept(&["RETURNS"]) {
        returns_set = parser.accept(&["SETOF"]);
        returns = Some(function_type(parser)?);
    }
    let (mut options, mut language, mut body) = (vec![], None, None);
    while !parser.at_end() {
        if parser.accept(&["LANGUAGE"]) {
            language = match setting_value(parser)?.to_lowercase().as_str() {
                "sql" => Some(Language::Sql),
                "plpgsql" => Some(Language::Plpgsql),
                other => {
                    let what = format!("CREATE {} in language {other}", kind.name().to_uppercase());
                    return Ok(unsupported(parser, &what));
                }
            };
        } else if let Some(found) = function_body(parser)? {
            if body.replace(found).is_some() {
                return Err(invalid("duplicate function body specified"));
            }
        } else {
            add_option(parser, &mut options)?;
        }
    }
    let is_unquoted = (body.as_ref()).is_some_and(|body| body.form != BodyForm::String);
    let language = language.or(is_unquoted.then_some(Language::Sql));
    let language = language.ok_or_else(|| invalid("no language specified"))?;
    if is_unquoted && language != Language::Sql {
        return Err(invalid(
            "inline SQL function body only valid for language SQL",
        ));
    }
    let body = body.ok_or_else(|| invalid("no function body specified"))?;
    let create = CreateFunction {
        or_replace,
        kind,
        language,
        name,
        parameters,
        returns,
        returns_set,
        options,
        body,
    };
    Ok(statement(FunctionStatement::Create(Box::new(create))))
}

/// 42P13.
pub fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message.into())
}

fn function_body(parser: &mut StatementParser<'_>) -> Parse<Option<Body>> {
    let (form, sql) = if parser.accept(&["AS"]) {
        let sql = parser.string()?;
        if parser.peek_is(&Token::Comma) {
            return Err(unsupported_feature("CREATE FUNCTION with an object file"));
        }
        (BodyForm::String, sql)
    } else if parser.peek_words(&["RETURN"]) {
        (BodyForm::Return, body_statement(parser)?)
    } else if parser.accept(&["BEGIN", "ATOMIC"]) {
        let mut statements = vec![];
        while !parser.accept(&["END"]) {
            if !parser.peek_is(&Token::SemiColon) {
                statements.push(body_statement(parser)?);
            }
            parser.expect_token(&Token::SemiColon)?;
        }
        (BodyForm::Atomic, statements.join("; "))
    } else {
        return Ok(None);
    };
    Ok(Some(Body { form, sql }))
}

/// The text of a statement, with a query in place of RETURN.
fn body_statement(parser: &mut StatementParser<'_>) -> Parse<String> {
    if parser.accept(&["RETURN"]) {
        return Ok(format!("{RETURN_PREFIX}{}", expr_text(parser)?));
    }
    let start = parser.sqlparser.index();
    while !parser.at_end() && !parser.peek_is(&Token::SemiColon) {
        parser.sqlparser.advance_token();
    }
    Ok(text_since(parser, start))
}

fn expr_text(parser: &mut StatementParser<'_>) -> Parse<String> {
    let start = parser.sqlparser.index();
    parser.expr()?;
    Ok(text_since(parser, start))
}

/// The text that was consumed from this token on.
fn text_since(parser: &StatementParser<'_>, start: usize) -> String {
    let start = parser
        .source
        .byte_range(parser.sqlparser.token_at(start))
        .start;
    parser.source.text()[start..parser.consumed_end().max(start)].to_owned()
}

pub(super) fn parameter_list(parser: &mut StatementParser<'_>) -> Parse<Vec<FunctionParameter>> {
    parser.expect_token(&Token::LParen)?;
    let mut parameters = vec![];
    while !parser.accept_token(&Token::RParen) {
        if !parameters.is_empty() {
            parser.expect_token(&Token::Comma)?;
        }
        parameters.push(parameter(parser)?);
    }
    Ok(parameters)
}

fn parameter(parser: &mut StatementParser<'_>) -> Parse<FunctionParameter> {
    let mut mode = parameter_mode(parser);
    // `double precision` is a type, `date date` a name and a type.
    let start = parser.sqlparser.index();
    let alone = function_type(parser).ok().filter(|_| {
        let ends = [Token::Comma, Token::RParen, Token::Eq];
        ends.iter().any(|end| parser.peek_is(end)) || parser.peek_words(&["DEFAULT"])
    });
    let (name, ty) = match alone {
        Some(ty) => (None, ty),
        None => {
            parser.restart_at(start);
            let name = parser.ident()?;
            mode = mode.or_else(|| parameter_mode(parser));
            (Some(name), function_type(parser)?)
        }
    };
    let has_default = parser.accept(&["DEFAULT"]) || parser.accept_token(&Token::Eq);
    let default = has_default.then(|| expr_text(parser)).transpose()?;
    Ok(FunctionParameter {
        name,
        mode: mode.unwrap_or(Mode::In),
        ty,
        default,
    })
}

fn parameter_mode(parser: &mut StatementParser<'_>) -> Option<Mode> {
    let modes: [(&[&str], Mode); 5] = [
        (&["IN", "OUT"], Mode::InOut),
        (&["INOUT"], Mode::InOut),
        (&["IN"], Mode::In),
        (&["OUT"], Mode::Out),
        (&["VARIADIC"], Mode::Variadic),
    ];
    modes
        .into_iter()
        .find_map(|(words, mode)| parser.accept(words).then_some(mode))
}

pub(crate) fn function_type(parser: &mut StatementParser<'_>) -> Parse<FunctionType> {
    match parser.sql(|p| p.parse_data_type())? {
        DataType::Custom(mut name, _) if parser.accept_token(&Token::Mod) => {
            parser.expect("TYPE")?;
            match name.0.pop() {
                Some(ObjectNamePart::Identifier(column)) => {
                    Ok(FunctionType::OfColumn(name, column))
                }
                _ => Err(parser.unexpected()),
            }
        }
        ty => Ok(FunctionType::Named(ty)),
    }
}

fn add_option(parser: &mut StatementParser<'_>, options: &mut Vec<FunctionOption>) -> Parse<()> {
    let new = option(parser)?;
    let is_repeated = |old: &FunctionOption| discriminant(old) == discriminant(&new);
    if !matches!(new, FunctionOption::Set(..)) && options.iter().any(is_repeated) {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "conflicting or redundant options",
        ));
    }
    options.push(new);
    Ok(())
}

fn option(parser: &mut StatementParser<'_>) -> Parse<FunctionOption> {
    parser.accept(&["EXTERNAL"]);
    for (words, option) in [
        ("STRICT", FunctionOption::Strict(true)),
        ("RETURNS NULL ON NULL INPUT", FunctionOption::Strict(true)),
        ("CALLED ON NULL INPUT", FunctionOption::Strict(false)),
        (
            "IMMUTABLE",
            FunctionOption::Volatility(Volatility::Immutable),
        ),
        ("STABLE", FunctionOption::Volatility(Volatility::Stable)),
        ("VOLATILE", FunctionOption::Volatility(Volatility::Volatile)),
        ("PARALLEL SAFE", FunctionOption::Parallel(Parallel::Safe)),
        (
            "PARALLEL RESTRICTED",
            FunctionOption::Parallel(Parallel::Restricted),
        ),
        (
            "PARALLEL UNSAFE",
            FunctionOption::Parallel(Parallel::Unsafe),
        ),
        ("LEAKPROOF", FunctionOption::Leakproof(true)),
        ("NOT LEAKPROOF", FunctionOption::Leakproof(false)),
        ("SECURITY INVOKER", FunctionOption::SecurityDefiner(false)),
        ("SECURITY DEFINER", FunctionOption::SecurityDefiner(true)),
        ("RESET ALL", FunctionOption::ResetAll),
        ("RESET SEARCH_PATH", FunctionOption::SearchPath(None)),
        (
            "SET SEARCH_PATH FROM CURRENT",
            FunctionOption::CurrentSearchPath,
        ),
    ] {
        if parser.accept(&words.split(' ').collect::<Vec<_>>()) {
            return Ok(option);
        }
    }
    match parser.word(0).as_deref() {
        Some("COST") => estimate(parser, "COST").map(FunctionOption::Cost),
        Some("ROWS") => estimate(parser, "ROWS").map(FunctionOption::Rows),
        Some("SET") => set_clause(parser),
        Some("RESET") => {
            parser.expect("RESET")?;
            Ok(FunctionOption::Set(variable_name(parser)?, None))
        }
        Some(word @ ("WINDOW" | "SUPPORT" | "TRANSFORM" | "DEPENDS")) => {
            Err(unsupported_feature(format!("{word} of a function")).with_hint("Leave it out."))
        }
        _ => Err(parser.unexpected()),
    }
}

fn set_clause(parser: &mut StatementParser<'_>) -> Parse<FunctionOption> {
    parser.expect("SET")?;
    let start = parser.sqlparser.index();
    if let Ok(name) = variable_name(parser)
        && parser.accept(&["FROM", "CURRENT"])
    {
        return Ok(FunctionOption::Set(name, Some(SettingSource::Current)));
    }
    parser.restart_at(start);
    let (name, values) = match set_assignment(parser)? {
        (name, SetValue::Default) => (name, None),
        (name, SetValue::Values(values)) => (name, Some(values)),
    };
    Ok(match name.as_str() {
        "search_path" => FunctionOption::SearchPath(values),
        _ => FunctionOption::Set(name, values.map(SettingSource::Values)),
    })
}

fn estimate(parser: &mut StatementParser<'_>, word: &str) -> Parse<f32> {
    parser.expect(word)?;
    let number = setting_value(parser)?.parse::<f32>().ok();
    number.filter(|n| n.is_finite() && *n > 0.0).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{word} must be positive"),
        )
    })
}

/// Parses the text of a `regproc` or a `regprocedure`.
pub fn parse_function_name(text: &str) -> Result<FunctionName, SqlError> {
    let (source, tokens) = lex::tokenize(text)?;
    let mut parser = StatementParser::of_written(&source, &tokens)?;
    let name = function_name(&mut parser, RoutineKeyword::Routine)?;
    parser.expect_end()?;
    Ok(name)
}

pub(crate) fn function_name(
    parser: &mut StatementParser<'_>,
    keyword: RoutineKeyword,
) -> Parse<FunctionName> {
    let name = parser.object_name()?;
    if keyword == RoutineKeyword::Aggregate && accept_star(parser) {
        let parameters = Some(vec![]);
        return Ok(FunctionName {
            keyword,
            name,
            parameters,
        });
    }
    let parameters = parser
        .peek_is(&Token::LParen)
        .then(|| parameter_list(parser))
        .transpose()?;
    Ok(FunctionName {
        keyword,
        name,
        parameters,
    })
}

pub(crate) fn function_names(
    parser: &mut StatementParser<'_>,
    keyword: RoutineKeyword,
) -> Parse<Vec<FunctionName>> {
    let mut names = vec![function_name(parser, keyword)?];
    while parser.accept_token(&Token::Comma) {
        names.push(function_name(parser, keyword)?);
    }
    Ok(names)
}

pub(super) fn alter_function(
    parser: &mut StatementParser<'_>,
    keyword: RoutineKeyword,
) -> Parse<Statement> {
    let function = function_name(parser, keyword)?;
    let change = if parser.accept(&["RENAME", "TO"]) {
        FunctionChange::Rename(parser.ident()?)
    } else if parser.accept(&["OWNER", "TO"]) {
        FunctionChange::Owner(parser.ident()?)
    } else if parser.accept(&["SET", "SCHEMA"]) {
        FunctionChange::SetSchema(parser.ident()?)
    } else {
        let mut options = vec![option(parser)?];
        while !parser.at_end() && !parser.accept(&["RESTRICT"]) {
            add_option(parser, &mut options)?;
        }
        FunctionChange::Options(options)
    };
    Ok(statement(FunctionStatement::Alter { function, change }))
}

pub(crate) fn drop_function(
    parser: &mut StatementParser<'_>,
    keyword: RoutineKeyword,
) -> Parse<Statement> {
    Ok(statement(FunctionStatement::Drop {
        if_exists: parser.accept(&["IF", "EXISTS"]),
        functions: function_names(parser, keyword)?,
        cascade: parse::cascade(parser),
    }))
}

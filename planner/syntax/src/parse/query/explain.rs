//! EXPLAIN.

use crate::ast::{Explain, ExplainFormat, ExplainStage, ExplainTarget, Statement};
use crate::parse;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser};
use crate::similar::did_you_mean;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

const OPTIONS: [&str; 9] = [
    "analyze", "buffers", "costs", "format", "settings", "summary", "timing", "verbose", "wal",
];

pub(crate) fn explain(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("EXPLAIN")?;
    let mut explain = Explain {
        stage: ExplainStage::Optimized,
        format: ExplainFormat::Text,
        analyze: false,
        target: ExplainTarget::Statement(Box::new(Statement::Discard(crate::ast::Discard::All))),
    };
    if parser.peek_is(&Token::LParen) && !peek_query_in_parentheses(parser) {
        explain_options(parser, &mut explain)?;
    }
    explain_stage(parser, &mut explain)?;
    if parser.accept(&["AS"]) {
        let word = parser.word(0);
        parser.sqlparser.advance_token();
        explain.format = explain_format(word.as_deref())?;
    }
    parser.accept(&["FOR"]);
    explain.target = explain_target(parser)?;
    Ok(Statement::Explain(explain))
}

fn peek_query_in_parentheses(parser: &StatementParser<'_>) -> bool {
    matches!(
        parser.word(1).as_deref(),
        Some("SELECT" | "VALUES" | "WITH")
    ) || parser.sqlparser.peek_nth_token_ref(1).token == Token::LParen
}

/// PostgreSQL's `EXPLAIN (FORMAT JSON, VERBOSE, ...)`; options that only change what is printed are
/// accepted.
fn explain_options(parser: &mut StatementParser<'_>, explain: &mut Explain) -> Parse<()> {
    for option in parenthesized_options(parser)? {
        let value = option.value.as_ref().and_then(|v| v.as_str());
        match option.name.as_str() {
            "format" => {
                let word = value.map(str::to_uppercase);
                explain.format = explain_format(word.as_deref())?;
            }
            "analyze" | "analyse" => explain.analyze = option.as_bool().unwrap_or(true),
            name if OPTIONS.contains(&name) => {}
            name => {
                let message = format!("unrecognized EXPLAIN option \"{name}\"");
                return Err(did_you_mean(
                    SqlError::new(SqlState::SYNTAX_ERROR, message),
                    name,
                    OPTIONS,
                ));
            }
        }
    }
    Ok(())
}

fn explain_format(word: Option<&str>) -> Parse<ExplainFormat> {
    match word {
        Some("TEXT") => Ok(ExplainFormat::Text),
        Some("JSON") => Ok(ExplainFormat::Json),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!(
                "unrecognized value for EXPLAIN option \"format\": \"{}\"",
                word.unwrap_or_default().to_lowercase()
            ),
        )),
    }
}

fn explain_stage(parser: &mut StatementParser<'_>, explain: &mut Explain) -> Parse<()> {
    if parser.accept(&["ANALYZE"]) || parser.accept(&["ANALYSE"]) {
        explain.analyze = true;
    }
    parser.accept(&["VERBOSE"]);
    let stages: [(&[&str], ExplainStage); 5] = [
        (&["RAW"], ExplainStage::Raw),
        (&["DECORRELATED"], ExplainStage::Decorrelated),
        (&["OPTIMIZED"], ExplainStage::Optimized),
        (&["PHYSICAL"], ExplainStage::Physical),
        (&["TIMESTAMP"], ExplainStage::Timestamp),
    ];
    for (words, stage) in stages {
        if parser.accept(words) {
            explain.stage = stage;
            break;
        }
    }
    parser.accept(&["PLAN"]);
    Ok(())
}

fn explain_target(parser: &mut StatementParser<'_>) -> Parse<ExplainTarget> {
    if parser.accept(&["MATERIALIZED", "VIEW"]) {
        return Ok(ExplainTarget::MaterializedView(parser.object_name()?));
    }
    if parser.accept(&["VIEW"]) {
        return Ok(ExplainTarget::View(parser.object_name()?));
    }
    if parser.accept(&["INDEX"]) {
        return Ok(ExplainTarget::Index(parser.object_name()?));
    }
    Ok(ExplainTarget::Statement(Box::new(parse::statement(
        parser,
    )?)))
}

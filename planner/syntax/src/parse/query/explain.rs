//! EXPLAIN.

use crate::ast::{AnalyzeOptions, Explain, ExplainFormat, ExplainStage, ExplainTarget, Statement};
use crate::parse;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser};
use crate::similar::did_you_mean;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

const OPTIONS: [&str; 10] = [
    "advice", "analyze", "buffers", "costs", "format", "settings", "summary", "timing", "verbose",
    "wal",
];

pub(crate) fn explain(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("EXPLAIN")?;
    let mut explain = Explain {
        stage: ExplainStage::Optimized,
        format: ExplainFormat::Text,
        target: ExplainTarget::Statement(Box::new(Statement::Discard(crate::ast::Discard::All))),
    };
    let mut options = AnalyzeOptions {
        timing: true,
        summary: true,
    };
    let mut analyze = parser.peek_is(&Token::LParen)
        && !peek_query_in_parentheses(parser)
        && explain_options(parser, &mut explain, &mut options)?;
    analyze |= parser.accept(&["ANALYZE"]) || parser.accept(&["ANALYSE"]);
    explain_stage(parser, &mut explain)?;
    if analyze {
        if !matches!(
            explain.stage,
            ExplainStage::Optimized | ExplainStage::Physical
        ) {
            return Err(SqlError::unsupported(
                "EXPLAIN ANALYZE of this stage",
                "Leave the stage out: EXPLAIN ANALYZE shows the physical plan.",
            ));
        }
        explain.stage = ExplainStage::Analyze(options);
    }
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
/// accepted. Returns whether ANALYZE is on.
fn explain_options(
    parser: &mut StatementParser<'_>,
    explain: &mut Explain,
    options: &mut AnalyzeOptions,
) -> Parse<bool> {
    let mut analyze = false;
    for option in parenthesized_options(parser)? {
        let value = option.value.as_ref().and_then(|v| v.as_str());
        match option.name.as_str() {
            "format" => {
                let word = value.map(str::to_uppercase);
                explain.format = explain_format(word.as_deref())?;
            }
            "analyze" | "analyse" => analyze = option.as_bool().unwrap_or(true),
            "advice" if option.as_bool().unwrap_or(true) => explain.stage = ExplainStage::Advice,
            "timing" => options.timing = option.as_bool().unwrap_or(true),
            "summary" => options.summary = option.as_bool().unwrap_or(true),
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
    Ok(analyze)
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

//! Sequences and identity columns.
//!
//! sqlparser wants the options of a sequence in one order, so they are read here.

use crate::ast::{
    AlterSequence, CreateSequence, ObjectKind, Rename, SequenceChange, SequenceOption, Statement,
    sql,
};
use crate::parse::{Parse, StatementParser};
use sqlparser::ast::{ColumnOption, Expr, GeneratedAs, ObjectName, SequenceOptions, Value};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Span, Token, Word};

pub(super) fn create_sequence(
    parser: &mut StatementParser<'_>,
    temporary: bool,
) -> Parse<Statement> {
    parser.expect("CREATE")?;
    if !parser.peek_words(&["SEQUENCE"]) {
        // TEMPORARY or UNLOGGED. Neither changes how the sequence is logged.
        parser.sqlparser.advance_token();
    }
    parser.expect("SEQUENCE")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    let options = parser.sql(sequence_options)?;
    Ok(Statement::CreateSequence(CreateSequence {
        name,
        if_not_exists,
        temporary,
        options,
    }))
}

pub(super) fn alter_sequence(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let name = parser.object_name()?;
    if parser.accept(&["RENAME", "TO"]) {
        let to = parser.ident()?;
        return Ok(Statement::Rename(Rename {
            swaps: false,
            kind: ObjectKind::Sequence,
            if_exists,
            name,
            to,
        }));
    }
    let change = if parser.accept(&["OWNER", "TO"]) {
        SequenceChange::Owner(parser.ident()?)
    } else if parser.accept(&["SET", "SCHEMA"]) {
        SequenceChange::Schema(parser.ident()?)
    } else if parser.at_end() {
        return Err(parser.unexpected());
    } else {
        SequenceChange::Options(parser.sql(sequence_options)?)
    };
    Ok(Statement::AlterSequence(AlterSequence {
        name,
        if_exists,
        change,
    }))
}

/// A word in upper case, or nothing that is a keyword if it is quoted.
pub(super) fn unquoted(token: &Token) -> Option<String> {
    match token {
        Token::Word(Word {
            value,
            quote_style: None,
            ..
        }) => Some(value.to_uppercase()),
        Token::Word(_) => Some(String::new()),
        _ => None,
    }
}

/// The options of a sequence, in any order, up to something else.
pub(super) fn sequence_options(parser: &mut Parser) -> Result<Vec<SequenceOption>, ParserError> {
    let mut options = vec![];
    while let Some(option) = sequence_option(parser)? {
        options.push(option);
    }
    Ok(options)
}

/// The next option, if there is one.
pub(super) fn sequence_option(parser: &mut Parser) -> Result<Option<SequenceOption>, ParserError> {
    let Some(word) = unquoted(&parser.peek_token_ref().token) else {
        return Ok(None);
    };
    let next = unquoted(&parser.peek_nth_token_ref(1).token).unwrap_or_default();
    let two = matches!(
        (word.as_str(), next.as_str()),
        ("INCREMENT", "BY")
            | ("START" | "RESTART", "WITH")
            | ("NO", "MINVALUE" | "MAXVALUE" | "CYCLE")
            | ("OWNED", "BY")
            | ("SEQUENCE", "NAME")
    );
    let known = matches!(
        word.as_str(),
        "AS" | "INCREMENT" | "MINVALUE" | "MAXVALUE" | "START" | "RESTART" | "CACHE" | "CYCLE"
    );
    if !two && !known {
        return Ok(None);
    }
    (0..1 + usize::from(two)).for_each(|_| parser.advance_token());
    Ok(Some(match (word.as_str(), next.as_str()) {
        ("AS", _) => SequenceOption::As(parser.parse_data_type()?),
        ("INCREMENT", _) => SequenceOption::Increment(number(parser)?),
        ("NO", "MINVALUE") => SequenceOption::MinValue(None),
        ("NO", "MAXVALUE") => SequenceOption::MaxValue(None),
        ("NO", _) => SequenceOption::Cycle(false),
        ("MINVALUE", _) => SequenceOption::MinValue(Some(number(parser)?)),
        ("MAXVALUE", _) => SequenceOption::MaxValue(Some(number(parser)?)),
        ("START", _) => SequenceOption::Start(number(parser)?),
        ("RESTART", _) if two || begins_number(parser) => {
            SequenceOption::Restart(Some(number(parser)?))
        }
        ("RESTART", _) => SequenceOption::Restart(None),
        ("CACHE", _) => SequenceOption::Cache(number(parser)?),
        ("CYCLE", _) => SequenceOption::Cycle(true),
        ("OWNED", _) => {
            let none = unquoted(&parser.peek_token_ref().token).as_deref() == Some("NONE");
            let name = parser.parse_object_name(false)?;
            let is_none = none && name.0.len() == 1;
            SequenceOption::OwnedBy((!is_none).then_some(name))
        }
        (_, _) => SequenceOption::Name(parser.parse_object_name(false)?),
    }))
}

fn begins_number(parser: &Parser) -> bool {
    matches!(
        parser.peek_token_ref().token,
        Token::Number(..) | Token::Minus | Token::Plus
    )
}

/// A number with its sign.
fn number(parser: &mut Parser) -> Result<String, ParserError> {
    let sign = match parser.peek_token_ref().token {
        Token::Minus => "-",
        Token::Plus => "",
        _ => return digits(parser, ""),
    };
    parser.advance_token();
    digits(parser, sign)
}

fn digits(parser: &mut Parser, sign: &str) -> Result<String, ParserError> {
    let token = parser.peek_token_ref();
    let Token::Number(digits, _) = &token.token else {
        return parser.expected_ref("a number", token);
    };
    let number = format!("{sign}{digits}");
    parser.advance_token();
    Ok(number)
}

/// `GENERATED {ALWAYS | BY DEFAULT} AS IDENTITY [(options)]` of a column, if it comes next.
pub(crate) fn identity_option(parser: &mut Parser) -> Result<Option<ColumnOption>, ParserError> {
    let comes = |words: &[&str]| {
        let token = |n| unquoted(&parser.peek_nth_token_ref(n).token);
        (0..)
            .zip(words)
            .all(|(n, word)| token(n).as_deref() == Some(*word))
    };
    let (length, generated_as) = if comes(&["GENERATED", "ALWAYS", "AS", "IDENTITY"]) {
        (4, GeneratedAs::Always)
    } else if comes(&["GENERATED", "BY", "DEFAULT", "AS", "IDENTITY"]) {
        (5, GeneratedAs::ByDefault)
    } else {
        return Ok(None);
    };
    (0..length).for_each(|_| parser.advance_token());
    let mut options = vec![];
    if parser.consume_token(&Token::LParen) {
        while let Some(option) = sequence_option(parser)? {
            options.push(as_library_option(parser, option)?);
        }
        parser.expect_token(&Token::RParen)?;
    }
    Ok(Some(ColumnOption::Generated {
        generated_as,
        sequence_options: Some(options),
        generation_expr: None,
        generation_expr_mode: None,
        generated_keyword: true,
    }))
}

/// sqlparser's column definitions can only hold its own options.
fn as_library_option(
    parser: &Parser,
    option: SequenceOption,
) -> Result<SequenceOptions, ParserError> {
    let number = |text: String| Expr::Value(Value::Number(text, false).with_span(Span::empty()));
    Ok(match option {
        SequenceOption::Increment(by) => SequenceOptions::IncrementBy(number(by), true),
        SequenceOption::MinValue(min) => SequenceOptions::MinValue(min.map(number)),
        SequenceOption::MaxValue(max) => SequenceOptions::MaxValue(max.map(number)),
        SequenceOption::Start(start) => SequenceOptions::StartWith(number(start), true),
        SequenceOption::Cache(cache) => SequenceOptions::Cache(number(cache)),
        SequenceOption::Cycle(cycle) => SequenceOptions::Cycle(cycle),
        SequenceOption::As(_)
        | SequenceOption::Restart(_)
        | SequenceOption::OwnedBy(_)
        | SequenceOption::Name(_) => {
            return parser.expected_ref("an option of an identity column", parser.peek_token_ref());
        }
    })
}

/// The options of an identity column as sqlparser holds them.
pub fn identity_options(options: &[SequenceOptions]) -> Vec<SequenceOption> {
    let number = |expr: &sql::Expr| expr.to_string();
    let options = options.iter().filter_map(|option| {
        Some(match option {
            SequenceOptions::IncrementBy(by, _) => SequenceOption::Increment(number(by)),
            SequenceOptions::MinValue(min) => SequenceOption::MinValue(min.as_ref().map(number)),
            SequenceOptions::MaxValue(max) => SequenceOption::MaxValue(max.as_ref().map(number)),
            SequenceOptions::StartWith(start, _) => SequenceOption::Start(number(start)),
            SequenceOptions::Cache(cache) => SequenceOption::Cache(number(cache)),
            SequenceOptions::Cycle(cycle) => SequenceOption::Cycle(*cycle),
            // `identity_option` refuses these.
            SequenceOptions::DataType(_) | SequenceOptions::OwnedBy(_) => return None,
        })
    });
    options.collect()
}

/// The parts of a name that ends with a column: `table.column`, `schema.table.column`.
pub fn split_column(name: &ObjectName) -> Option<(ObjectName, sql::Ident)> {
    let (last, table) = name.0.split_last()?;
    match last {
        sql::ObjectNamePart::Identifier(column) if !table.is_empty() => {
            Some((ObjectName(table.to_vec()), column.clone()))
        }
        sql::ObjectNamePart::Identifier(_) | sql::ObjectNamePart::Function(_) => None,
    }
}

//! COPY, in the syntax of options in parentheses and in the older one of bare keywords. BACKUP,
//! whose answer comes in the same way.

use crate::ast::{Copy, CopyDirection, CopySource, OptionValue, Statement, WithOption};
use crate::parse;
use crate::parse::ddl::create;
use crate::parse::{Parse, StatementParser, option, query};
use sqlparser::tokenizer::Token;

pub(crate) fn copy(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("COPY")?;
    let mut options = vec![];
    if parser.accept(&["BINARY"]) {
        options.push(format_option("binary"));
    }
    let into = parser.accept(&["INTO"]);
    let source = copy_source(parser)?;
    if into && !parser.peek_words(&["FROM"]) {
        return Err(parser.unexpected());
    }
    let direction = copy_direction(parser)?;
    if parser.accept(&["USING"]) && !parser.peek_words(&["DELIMITERS"]) {
        return Err(parser.unexpected());
    }
    parser.accept(&["WITH"]);
    if parser.accept_token(&Token::LParen) {
        options.extend(option::options(parser)?);
        parser.expect_token(&Token::RParen)?;
    } else {
        old_copy_options(parser, &mut options)?;
    }
    let selection = if parser.accept(&["WHERE"]) {
        Some(parser.expr()?)
    } else {
        None
    };
    Ok(Statement::Copy(Copy {
        source,
        direction,
        options,
        selection,
    }))
}

/// Other places than STDOUT may follow.
pub(crate) fn backup(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("BACKUP")?;
    parser.expect("TO")?;
    parser.expect("STDOUT")?;
    Ok(Statement::Backup)
}

fn copy_source(parser: &mut StatementParser<'_>) -> Parse<CopySource> {
    if !parser.accept_token(&Token::LParen) {
        let name = parser.object_name()?;
        let mut columns = vec![];
        if parser.accept_token(&Token::LParen) {
            columns = create::idents(parser)?;
            parser.expect_token(&Token::RParen)?;
        }
        return Ok(CopySource::Table { name, columns });
    }
    let source = match parser.word(0).as_deref() {
        Some("SUBSCRIBE") => CopySource::Subscribe(query::subscribe(parser)?),
        Some("INSERT" | "UPDATE" | "DELETE" | "MERGE" | "WITH") => {
            match parse::statement(parser)? {
                Statement::Query(query) => CopySource::Query(query),
                statement => CopySource::Statement(Box::new(statement)),
            }
        }
        Some(_) | None => CopySource::Query(query::query(parser)?),
    };
    parser.expect_token(&Token::RParen)?;
    Ok(source)
}

fn copy_direction(parser: &mut StatementParser<'_>) -> Parse<CopyDirection> {
    let from = parser.accept(&["FROM"]);
    if !from {
        parser.expect("TO")?;
    }
    if from && parser.accept(&["STDIN"]) {
        return Ok(CopyDirection::FromStdin);
    }
    if !from && parser.accept(&["STDOUT"]) {
        return Ok(CopyDirection::ToStdout);
    }
    let is_program = parser.accept(&["PROGRAM"]);
    let place = parser.string()?;
    Ok(match (is_program, from) {
        (true, _) => CopyDirection::Program,
        (false, true) => CopyDirection::From(place),
        (false, false) => CopyDirection::To(place),
    })
}

fn old_copy_options(parser: &mut StatementParser<'_>, options: &mut Vec<WithOption>) -> Parse<()> {
    loop {
        let option = match parser.word(0).as_deref() {
            Some("BINARY") => format_option("binary"),
            Some("CSV") => format_option("csv"),
            Some("HEADER") => named("header", None),
            Some("FREEZE") => named("freeze", None),
            // DELIMITERS may stand before WITH.
            Some("WITH") if options.last().is_some_and(|o| o.name == "delimiter") => {
                parser.sqlparser.advance_token();
                continue;
            }
            Some(
                word @ ("DELIMITER" | "DELIMITERS" | "NULL" | "QUOTE" | "ESCAPE" | "ENCODING"),
            ) => {
                let name = word.trim_end_matches("RS").to_lowercase();
                let name = if name.starts_with("delimite") {
                    "delimiter"
                } else {
                    name.as_str()
                };
                parser.sqlparser.advance_token();
                parser.accept(&["AS"]);
                let value = OptionValue::String(parser.string()?);
                options.push(named(name, Some(value)));
                continue;
            }
            Some("FORCE") => {
                let option = old_force_option(parser)?;
                options.push(option);
                continue;
            }
            Some(_) | None => return Ok(()),
        };
        parser.sqlparser.advance_token();
        options.push(option);
    }
}

fn old_force_option(parser: &mut StatementParser<'_>) -> Parse<WithOption> {
    parser.expect("FORCE")?;
    let name = if parser.accept(&["QUOTE"]) {
        "force_quote"
    } else if parser.accept(&["NOT", "NULL"]) {
        "force_not_null"
    } else if parser.accept(&["NULL"]) {
        "force_null"
    } else {
        return Err(parser.unexpected());
    };
    if name == "force_quote" && parser.accept_token(&Token::Mul) {
        return Ok(named(name, Some(OptionValue::Word("*".to_owned()))));
    }
    let columns = create::idents(parser)?;
    let words = columns
        .iter()
        .map(|c| OptionValue::Word(crate::parse::fold(c)))
        .collect();
    Ok(named(name, Some(OptionValue::List(words))))
}

fn named(name: &str, value: Option<OptionValue>) -> WithOption {
    WithOption {
        name: name.to_owned(),
        value,
    }
}

fn format_option(format: &str) -> WithOption {
    named("format", Some(OptionValue::Word(format.to_owned())))
}

//! CREATE, ALTER and DROP of collations and text search configurations.

use crate::ast::{MappingChange, Statement, TextObjectChange, TextObjectStatement};
use crate::parse::{Parse, StatementParser, cascade, fold, list};
use catalog::text_objects::TextObjectKind;
use sqlparser::tokenizer::Token;

fn statement(statement: TextObjectStatement) -> Statement {
    Statement::TextObject(Box::new(statement))
}

pub(crate) fn text_object_keyword(parser: &mut StatementParser<'_>) -> Option<TextObjectKind> {
    if parser.accept(&["COLLATION"]) {
        return Some(TextObjectKind::Collation);
    }
    parser
        .accept(&["TEXT", "SEARCH", "CONFIGURATION"])
        .then_some(TextObjectKind::Configuration)
}

pub(super) fn create_text_object(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let kind = text_object_keyword(parser).ok_or_else(|| parser.unexpected())?;
    let if_not_exists =
        kind == TextObjectKind::Collation && parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    let options = if kind == TextObjectKind::Collation && parser.accept(&["FROM"]) {
        vec![("from".to_owned(), option_value(parser)?)]
    } else {
        parser.expect_token(&Token::LParen)?;
        let options = list(parser, |parser| {
            let name = if parser.accept(&["FROM"]) {
                "from".to_owned()
            } else {
                fold(&parser.ident()?)
            };
            let value = if parser.accept_token(&Token::Eq) {
                option_value(parser)?
            } else {
                vec!["true".to_owned()]
            };
            Ok((name, value))
        })?;
        parser.expect_token(&Token::RParen)?;
        options
    };
    Ok(statement(TextObjectStatement::Create {
        kind,
        name,
        if_not_exists,
        options,
    }))
}

fn option_value(parser: &mut StatementParser<'_>) -> Parse<Vec<String>> {
    let mut parts = vec![];
    while parts.is_empty() || parser.accept_token(&Token::Period) {
        parts.push(match &parser.sqlparser.peek_token_ref().token {
            Token::Word(word) => fold(&word.to_ident(sqlparser::tokenizer::Span::empty())),
            Token::Number(digits, _) => digits.clone(),
            _ => return Ok(vec![parser.string()?]),
        });
        parser.sqlparser.advance_token();
    }
    Ok(parts)
}

pub(super) fn alter_text_object(
    parser: &mut StatementParser<'_>,
    kind: TextObjectKind,
) -> Parse<Statement> {
    let name = parser.object_name()?;
    let change = if parser.accept(&["RENAME", "TO"]) {
        TextObjectChange::Rename(parser.ident()?)
    } else if parser.accept(&["OWNER", "TO"]) {
        TextObjectChange::Owner(parser.ident()?)
    } else if parser.accept(&["SET", "SCHEMA"]) {
        TextObjectChange::Schema(parser.ident()?)
    } else if kind == TextObjectKind::Configuration {
        mapping_change(parser)?
    } else {
        parser.expect("REFRESH")?;
        parser.expect("VERSION")?;
        TextObjectChange::RefreshVersion
    };
    Ok(statement(TextObjectStatement::Alter { kind, name, change }))
}

fn mapping_change(parser: &mut StatementParser<'_>) -> Parse<TextObjectChange> {
    let (drops, adds) = (parser.peek_words(&["DROP"]), parser.peek_words(&["ADD"]));
    if !["ADD", "ALTER", "DROP"]
        .iter()
        .any(|verb| parser.accept(&[verb, "MAPPING"]))
    {
        return Err(parser.unexpected());
    }
    let if_exists = drops && parser.accept(&["IF", "EXISTS"]);
    let may_replace = !drops && !adds;
    let tokens = if may_replace && parser.peek_words(&["REPLACE"]) {
        vec![]
    } else {
        parser.expect("FOR")?;
        list(parser, |parser| parser.ident())?
    };
    let change = if drops {
        MappingChange::Drop { if_exists }
    } else if may_replace && parser.accept(&["REPLACE"]) {
        let old = parser.object_name()?;
        parser.expect("WITH")?;
        MappingChange::Replace {
            old,
            new: parser.object_name()?,
        }
    } else {
        parser.expect("WITH")?;
        let dictionaries = list(parser, |parser| parser.object_name())?;
        if adds {
            MappingChange::Add(dictionaries)
        } else {
            MappingChange::Set(dictionaries)
        }
    };
    Ok(TextObjectChange::Mapping { tokens, change })
}

pub(crate) fn drop_text_object(
    parser: &mut StatementParser<'_>,
    kind: TextObjectKind,
) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let names = list(parser, |parser| parser.object_name())?;
    Ok(statement(TextObjectStatement::Drop {
        kind,
        names,
        if_exists,
        cascade: cascade(parser),
    }))
}

//! CREATE, ALTER and DROP of enum types, composite types and domains.

use crate::ast::{
    Attribute, AttributeChange, DomainOption, LabelPlace, Statement, TypeChange, TypeKeyword,
    TypeStatement,
};
use crate::parse;
use crate::parse::{Parse, StatementParser, unsupported_after};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

fn statement(statement: TypeStatement) -> Statement {
    Statement::Type(Box::new(statement))
}

/// TYPE or DOMAIN, if it comes next.
pub(crate) fn type_keyword(parser: &mut StatementParser<'_>) -> Option<TypeKeyword> {
    if parser.accept(&["TYPE"]) {
        return Some(TypeKeyword::Type);
    }
    parser.accept(&["DOMAIN"]).then_some(TypeKeyword::Domain)
}

pub(super) fn create_type(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("TYPE")?;
    let name = parser.object_name()?;
    let is_enum = parser.accept(&["AS", "ENUM"]);
    if !is_enum && parser.accept(&["AS"]) && parser.peek_is(&Token::LParen) {
        let attributes = attributes(parser)?;
        return Ok(statement(TypeStatement::CreateComposite {
            name,
            attributes,
        }));
    }
    if !is_enum {
        parser.skip_rest();
        return Ok(Statement::Unsupported {
            what: "CREATE TYPE of this form".to_owned(),
            hint: None,
        });
    }
    parser.expect_token(&Token::LParen)?;
    let mut labels = vec![];
    while !parser.accept_token(&Token::RParen) {
        if !labels.is_empty() {
            parser.expect_token(&Token::Comma)?;
        }
        labels.push(parser.string()?);
    }
    Ok(statement(TypeStatement::CreateEnum { name, labels }))
}

/// `(name type, ...)`
fn attributes(parser: &mut StatementParser<'_>) -> Parse<Vec<Attribute>> {
    parser.expect_token(&Token::LParen)?;
    let mut attributes = vec![];
    while !parser.accept_token(&Token::RParen) {
        if !attributes.is_empty() {
            parser.expect_token(&Token::Comma)?;
        }
        attributes.push(attribute(parser)?);
    }
    Ok(attributes)
}

fn attribute(parser: &mut StatementParser<'_>) -> Parse<Attribute> {
    let name = parser.ident()?;
    attribute_type(parser, name)
}

fn attribute_type(parser: &mut StatementParser<'_>, name: Ident) -> Parse<Attribute> {
    let data_type = parser.sql(|p| p.parse_data_type())?;
    let collation = parser
        .accept(&["COLLATE"])
        .then(|| parser.object_name())
        .transpose()?;
    Ok(Attribute {
        name,
        data_type,
        collation,
    })
}

pub(super) fn create_domain(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("DOMAIN")?;
    let name = parser.object_name()?;
    parser.accept(&["AS"]);
    let base = Box::new(parser.sql(|p| p.parse_data_type())?);
    let mut options = vec![];
    while !parser.at_end() {
        options.push(domain_option(parser)?);
    }
    Ok(statement(TypeStatement::CreateDomain {
        name,
        base,
        options,
    }))
}

fn domain_option(parser: &mut StatementParser<'_>) -> Parse<DomainOption> {
    let name = if parser.accept(&["CONSTRAINT"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    let option = parser.sql(|p| p.parse_optional_column_option())?;
    let option = option.ok_or_else(|| parser.unexpected())?;
    Ok(DomainOption { name, option })
}

pub(crate) fn drop_type(parser: &mut StatementParser<'_>, kind: TypeKeyword) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let names = parser.object_names()?;
    let cascade = parse::cascade(parser);
    Ok(statement(TypeStatement::Drop {
        kind,
        if_exists,
        names,
        cascade,
    }))
}

pub(super) fn alter_type(parser: &mut StatementParser<'_>, kind: TypeKeyword) -> Parse<Statement> {
    let name = parser.object_name()?;
    let change = match type_change(parser)? {
        Some(change) => change,
        None => match kind {
            TypeKeyword::Type => match enum_change(parser)? {
                Some(change) => change,
                None => match composite_change(parser)? {
                    Some(change) => change,
                    None => return unsupported_after(parser, "ALTER TYPE ..."),
                },
            },
            TypeKeyword::Domain => domain_change(parser)?,
        },
    };
    Ok(statement(TypeStatement::Alter { kind, name, change }))
}

/// Parses the ALTER actions that all kinds of types share.
fn type_change(parser: &mut StatementParser<'_>) -> Parse<Option<TypeChange>> {
    Ok(Some(if parser.accept(&["RENAME", "TO"]) {
        TypeChange::Rename(parser.ident()?)
    } else if parser.accept(&["OWNER", "TO"]) {
        TypeChange::Owner(parser.ident()?)
    } else if parser.accept(&["SET", "SCHEMA"]) {
        TypeChange::SetSchema(parser.ident()?)
    } else {
        return Ok(None);
    }))
}

fn enum_change(parser: &mut StatementParser<'_>) -> Parse<Option<TypeChange>> {
    if parser.accept(&["RENAME", "VALUE"]) {
        let from = parser.string()?;
        parser.expect("TO")?;
        let to = parser.string()?;
        return Ok(Some(TypeChange::RenameValue { from, to }));
    }
    if !parser.accept(&["ADD", "VALUE"]) {
        return Ok(None);
    }
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let label = parser.string()?;
    let place = if parser.accept(&["BEFORE"]) {
        LabelPlace::Before(parser.string()?)
    } else if parser.accept(&["AFTER"]) {
        LabelPlace::After(parser.string()?)
    } else {
        LabelPlace::Last
    };
    Ok(Some(TypeChange::AddValue {
        label,
        if_not_exists,
        place,
    }))
}

fn composite_change(parser: &mut StatementParser<'_>) -> Parse<Option<TypeChange>> {
    if parser.accept(&["RENAME", "ATTRIBUTE"]) {
        let from = parser.ident()?;
        parser.expect("TO")?;
        let to = parser.ident()?;
        // CASCADE is ignored: it only affects typed tables.
        parse::cascade(parser);
        return Ok(Some(TypeChange::RenameAttribute { from, to }));
    }
    let mut changes = vec![];
    loop {
        changes.push(if parser.accept(&["ADD", "ATTRIBUTE"]) {
            AttributeChange::Add(attribute(parser)?)
        } else if parser.accept(&["DROP", "ATTRIBUTE"]) {
            let if_exists = parser.accept(&["IF", "EXISTS"]);
            let name = parser.ident()?;
            AttributeChange::Drop { name, if_exists }
        } else if parser.accept(&["ALTER", "ATTRIBUTE"]) {
            let name = parser.ident()?;
            parser.accept(&["SET", "DATA"]);
            parser.expect("TYPE")?;
            AttributeChange::Retype(attribute_type(parser, name)?)
        } else if changes.is_empty() {
            return Ok(None);
        } else {
            return Err(parser.unexpected());
        });
        parse::cascade(parser);
        if !parser.accept_token(&Token::Comma) {
            return Ok(Some(TypeChange::Attributes(changes)));
        }
    }
}

fn domain_change(parser: &mut StatementParser<'_>) -> Parse<TypeChange> {
    if parser.accept(&["SET", "DEFAULT"]) {
        return Ok(TypeChange::SetDefault(Some(Box::new(parser.expr()?))));
    }
    if parser.accept(&["DROP", "DEFAULT"]) {
        return Ok(TypeChange::SetDefault(None));
    }
    if parser.accept(&["SET", "NOT", "NULL"]) {
        return Ok(TypeChange::SetNotNull(true));
    }
    if parser.accept(&["DROP", "NOT", "NULL"]) {
        return Ok(TypeChange::SetNotNull(false));
    }
    if parser.accept(&["RENAME", "CONSTRAINT"]) {
        let from = parser.ident()?;
        parser.expect("TO")?;
        let to = parser.ident()?;
        return Ok(TypeChange::RenameConstraint { from, to });
    }
    if parser.accept(&["VALIDATE", "CONSTRAINT"]) {
        return Ok(TypeChange::ValidateConstraint(parser.ident()?));
    }
    if parser.accept(&["DROP", "CONSTRAINT"]) {
        let if_exists = parser.accept(&["IF", "EXISTS"]);
        let name = parser.ident()?;
        // Nothing depends on a constraint of a domain.
        parse::cascade(parser);
        return Ok(TypeChange::DropConstraint { name, if_exists });
    }
    parser.expect("ADD")?;
    let constraint = Box::new(domain_option(parser)?);
    let is_valid = !parser.accept(&["NOT", "VALID"]);
    Ok(TypeChange::AddConstraint {
        constraint,
        is_valid,
    })
}

//! GRANT and REVOKE, ALTER DEFAULT PRIVILEGES, REASSIGN OWNED and DROP OWNED.

use crate::ast::RoutineKeyword;
use crate::ast::{GrantStatement, GrantTerms, GrantedOn, NamedPrivilege, RoleStatement, Statement};
use crate::parse;
use crate::parse::access::role::role_names;
use crate::parse::ddl::create::idents;
use crate::parse::ddl::function::{function_keyword, function_names};
use crate::parse::{Parse, StatementParser, unsupported_after, unsupported_with};
use catalog::grants::DefaultsFor;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

fn statement(statement: GrantStatement) -> Statement {
    Statement::Role(Box::new(RoleStatement::Privileges(statement)))
}

/// GRANT or REVOKE: of privileges if there is an ON, else of roles.
pub(crate) fn grant(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let revokes = parser.word(0).as_deref() == Some("REVOKE");
    let end = if revokes { "FROM" } else { "TO" };
    let words = (0..).map(|n| {
        (
            parser.word(n),
            &parser.sqlparser.peek_nth_token_ref(n).token,
        )
    });
    let mut words = words.take_while(|(_, token)| **token != Token::EOF);
    let decides =
        words.find(|(word, _)| matches!(word.as_deref(), Some(w) if w == "ON" || w == end));
    let is_about_objects = decides.is_some_and(|(word, _)| word.as_deref() == Some("ON"));
    parser.sqlparser.advance_token();
    if !is_about_objects {
        return grant_roles(parser, revokes, end);
    }
    let mut terms = granted_privileges(parser, revokes)?;
    parser.expect("ON")?;
    let Some(on) = granted_on(parser)? else {
        return unsupported_after(
            parser,
            if revokes {
                "REVOKE ... ON"
            } else {
                "GRANT ... ON"
            },
        );
    };
    granted_to(parser, &mut terms, end)?;
    Ok(statement(GrantStatement::Objects { terms, on }))
}

fn grant_roles(parser: &mut StatementParser<'_>, revokes: bool, end: &str) -> Parse<Statement> {
    let admin_only = revokes && parser.accept(&["ADMIN", "OPTION", "FOR"]);
    let roles = role_names(parser)?;
    parser.expect(end)?;
    let members = role_names(parser)?;
    let admin = !revokes && parser.accept(&["WITH", "ADMIN", "OPTION"]);
    granted_by(parser)?;
    let statement = if revokes {
        parse::cascade(parser);
        RoleStatement::Revoke {
            roles,
            members,
            admin_only,
        }
    } else {
        RoleStatement::Grant {
            roles,
            members,
            admin,
        }
    };
    Ok(Statement::Role(Box::new(statement)))
}

/// Parses the privileges before ON.
fn granted_privileges(parser: &mut StatementParser<'_>, revokes: bool) -> Parse<GrantTerms> {
    let option_only = revokes && parser.accept(&["GRANT", "OPTION", "FOR"]);
    let mut privileges = vec![];
    if parser.accept(&["ALL"]) {
        parser.accept(&["PRIVILEGES"]);
        privileges.push(with_columns(parser, None)?);
    } else {
        loop {
            let Some(name) = parser.word(0) else {
                return Err(parser.unexpected());
            };
            parser.sqlparser.advance_token();
            privileges.push(with_columns(parser, Some(name))?);
            if !parser.accept_token(&Token::Comma) {
                break;
            }
        }
    }
    Ok(GrantTerms {
        revokes,
        option_only,
        privileges,
        roles: vec![],
        with_option: false,
        cascade: false,
    })
}

fn with_columns(parser: &mut StatementParser<'_>, name: Option<String>) -> Parse<NamedPrivilege> {
    let mut columns = vec![];
    if parser.accept_token(&Token::LParen) {
        columns = idents(parser)?;
        parser.expect_token(&Token::RParen)?;
    }
    Ok(NamedPrivilege { name, columns })
}

/// Parses the grantees and options after the objects.
fn granted_to(parser: &mut StatementParser<'_>, terms: &mut GrantTerms, end: &str) -> Parse<()> {
    parser.expect(end)?;
    let is_public =
        |name: &Ident| name.quote_style.is_none() && crate::parse::fold(name) == "public";
    let roles = role_names(parser)?.into_iter();
    terms.roles = roles
        .map(|name| (!is_public(&name)).then_some(name))
        .collect();
    terms.with_option = !terms.revokes && parser.accept(&["WITH", "GRANT", "OPTION"]);
    granted_by(parser)?;
    terms.cascade = terms.revokes && parse::cascade(parser);
    Ok(())
}

/// `None`: a kind of object that is not supported.
fn granted_on(parser: &mut StatementParser<'_>) -> Parse<Option<GrantedOn>> {
    Ok(Some(if parser.accept(&["ALL", "TABLES", "IN", "SCHEMA"]) {
        GrantedOn::AllRelationsIn(role_names(parser)?)
    } else if parser.accept(&["ALL", "SEQUENCES", "IN", "SCHEMA"]) {
        GrantedOn::AllSequencesIn(role_names(parser)?)
    } else if parser.accept(&["ALL", "FUNCTIONS", "IN", "SCHEMA"]) {
        GrantedOn::AllRoutinesIn(RoutineKeyword::Function, role_names(parser)?)
    } else if parser.accept(&["ALL", "ROUTINES", "IN", "SCHEMA"]) {
        GrantedOn::AllRoutinesIn(RoutineKeyword::Routine, role_names(parser)?)
    } else if parser.accept(&["ALL", "PROCEDURES", "IN", "SCHEMA"]) {
        GrantedOn::AllRoutinesIn(RoutineKeyword::Procedure, role_names(parser)?)
    } else if !is_name_alone(parser)
        && !parser.peek_words(&["AGGREGATE"])
        && let Some(keyword) = function_keyword(parser)
    {
        GrantedOn::Functions(function_names(parser, keyword)?)
    } else if parser.accept(&["SCHEMA"]) {
        GrantedOn::Schemas(parser.object_names()?)
    } else if parser.accept(&["DATABASE"]) {
        GrantedOn::Databases(role_names(parser)?)
    } else if parser.accept(&["CLUSTER"]) {
        GrantedOn::Clusters(role_names(parser)?)
    } else if parser.accept(&["SEQUENCE"]) {
        GrantedOn::Sequences(parser.object_names()?)
    } else if parser.accept(&["TYPE"]) || parser.accept(&["DOMAIN"]) {
        GrantedOn::Types(parser.object_names()?)
    } else if parser.word(0).as_deref() == Some("SECRET") && !is_name_alone(parser) {
        parser.sqlparser.advance_token();
        GrantedOn::Secrets(parser.object_names()?)
    } else if parser.word(0).as_deref() == Some("CONNECTION") && !is_name_alone(parser) {
        parser.sqlparser.advance_token();
        GrantedOn::Connections(parser.object_names()?)
    } else if parser.peek_words(&["SYSTEM", "TO"]) || parser.peek_words(&["SYSTEM", "FROM"]) {
        parser.sqlparser.advance_token();
        GrantedOn::System
    } else {
        let first = parser.word(0).unwrap_or_default();
        if !is_name_alone(parser) && first != "TABLE" {
            return Ok(None);
        }
        parser.accept(&["TABLE"]);
        GrantedOn::Relations(parser.object_names()?)
    }))
}

/// Whether the next word is a name, and not the kind of the object that is named after it.
fn is_name_alone(parser: &mut StatementParser<'_>) -> bool {
    matches!(
        parser.sqlparser.peek_nth_token_ref(1).token,
        Token::Comma | Token::Period
    ) || matches!(parser.word(1).as_deref(), Some("TO" | "FROM"))
}

/// Only the session's role can be named here, as in PostgreSQL.
fn granted_by(parser: &mut StatementParser<'_>) -> Parse<()> {
    if parser.accept(&["GRANTED", "BY"]) {
        parser.ident()?;
    }
    Ok(())
}

/// Parses the rest of ALTER DEFAULT PRIVILEGES.
pub(crate) fn default_privileges(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let (mut creators, mut schemas) = (vec![], vec![]);
    loop {
        if parser.accept(&["FOR", "ROLE"]) || parser.accept(&["FOR", "USER"]) {
            creators = role_names(parser)?;
        } else if parser.accept(&["IN", "SCHEMA"]) {
            schemas = parser.object_names()?;
        } else if parser.accept(&["FOR", "ALL", "ROLES"]) {
            let what = "ALTER DEFAULT PRIVILEGES FOR ALL ROLES";
            let hint = "Name the roles that create the objects, with FOR ROLE.";
            return Ok(unsupported_with(parser, what, hint));
        } else if parser.accept(&["IN", "DATABASE"]) {
            let what = "ALTER DEFAULT PRIVILEGES IN DATABASE";
            let hint = "Leave the database out: the statement applies to the current one.";
            return Ok(unsupported_with(parser, what, hint));
        } else {
            break;
        }
    }
    let revokes = parser.accept(&["REVOKE"]);
    if !revokes {
        parser.expect("GRANT")?;
    }
    let mut terms = granted_privileges(parser, revokes)?;
    parser.expect("ON")?;
    let kind = match parser.word(0).as_deref() {
        Some("TABLES") => DefaultsFor::Relations,
        Some("SEQUENCES") => DefaultsFor::Sequences,
        Some("FUNCTIONS" | "ROUTINES") => DefaultsFor::Functions,
        Some("TYPES") => DefaultsFor::Types,
        Some("SCHEMAS") => DefaultsFor::Schemas,
        Some(kind @ ("CLUSTERS" | "CONNECTIONS" | "DATABASES" | "SECRETS")) => {
            let what = format!("ALTER DEFAULT PRIVILEGES ON {kind}");
            let hint = "Grant the privilege on each object.";
            return Ok(unsupported_with(parser, &what, hint));
        }
        _ => return Err(parser.unexpected()),
    };
    parser.sqlparser.advance_token();
    granted_to(parser, &mut terms, if revokes { "FROM" } else { "TO" })?;
    Ok(statement(GrantStatement::Defaults {
        terms,
        creators,
        schemas,
        kind,
    }))
}

pub(crate) fn reassign_owned(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("REASSIGN")?;
    parser.expect("OWNED")?;
    parser.expect("BY")?;
    let from = role_names(parser)?;
    parser.expect("TO")?;
    let to = parser.ident()?;
    Ok(statement(GrantStatement::Reassign { from, to }))
}

/// Parses the rest of DROP OWNED.
pub(crate) fn drop_owned(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("BY")?;
    let by = role_names(parser)?;
    let cascade = parse::cascade(parser);
    Ok(statement(GrantStatement::DropOwned { by, cascade }))
}

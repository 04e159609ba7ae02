//! CREATE ROLE and ALTER ROLE.

use crate::ast::{ObjectKind, Password, Rename, RoleOption, RoleSetting, RoleStatement, Statement};
use crate::parse::control::set::{set_assignment, setting_value, variable_name};
use crate::parse::{Parse, StatementParser};
use repr::{SqlError, SqlState};
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::Token;

fn statement(statement: RoleStatement) -> Statement {
    Statement::Role(Box::new(statement))
}

/// `tag` is what comes after CREATE: ROLE, USER or GROUP.
pub(crate) fn create_role(parser: &mut StatementParser<'_>, tag: &'static str) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect(tag)?;
    let name = parser.ident()?;
    let options = role_options(parser)?;
    Ok(statement(RoleStatement::Create { name, tag, options }))
}

/// Parses the rest of ALTER ROLE or ALTER USER.
pub(crate) fn alter_role(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if parser.accept(&["ALL"]) {
        return role_setting(parser, None);
    }
    let name = parser.ident()?;
    if parser.accept(&["RENAME", "TO"]) {
        return Ok(Statement::Rename(Rename {
            swaps: false,
            kind: ObjectKind::Role,
            if_exists: false,
            name: ObjectName::from(vec![name]),
            to: parser.ident()?,
        }));
    }
    if parser.peek_words(&["SET"]) || parser.peek_words(&["RESET"]) || parser.peek_words(&["IN"]) {
        return role_setting(parser, Some(name));
    }
    // ALTER GROUP
    if parser.accept(&["ADD", "USER"]) {
        return Ok(statement(RoleStatement::Grant {
            roles: vec![name],
            members: role_names(parser)?,
            admin: false,
        }));
    }
    if parser.accept(&["DROP", "USER"]) {
        return Ok(statement(RoleStatement::Revoke {
            roles: vec![name],
            members: role_names(parser)?,
            admin_only: false,
        }));
    }
    let options = role_options(parser)?;
    Ok(statement(RoleStatement::Alter { name, options }))
}

fn role_setting(parser: &mut StatementParser<'_>, role: Option<Ident>) -> Parse<Statement> {
    let database = if parser.accept(&["IN", "DATABASE"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    session_setting(parser, role, database)
}

/// SET or RESET for new sessions.
pub(crate) fn session_setting(
    parser: &mut StatementParser<'_>,
    role: Option<Ident>,
    database: Option<Ident>,
) -> Parse<Statement> {
    let change = if parser.accept(&["RESET", "ALL"]) {
        RoleSetting::ResetAll
    } else if parser.accept(&["RESET"]) {
        RoleSetting::Reset(variable_name(parser)?)
    } else {
        parser.expect("SET")?;
        let (name, value) = set_assignment(parser)?;
        RoleSetting::Set { name, value }
    };
    Ok(statement(RoleStatement::Setting {
        role,
        database,
        change,
    }))
}

fn role_options(parser: &mut StatementParser<'_>) -> Parse<Vec<RoleOption>> {
    parser.accept(&["WITH"]);
    let mut options: Vec<RoleOption> = vec![];
    while !parser.at_end() {
        let option = role_option(parser)?;
        let kind = std::mem::discriminant(&option);
        if options.iter().any(|o| std::mem::discriminant(o) == kind) {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "conflicting or redundant options",
            ));
        }
        options.push(option);
    }
    Ok(options)
}

fn role_option(parser: &mut StatementParser<'_>) -> Parse<RoleOption> {
    let Some(word) = parser.word(0) else {
        return Err(parser.unexpected());
    };
    let (is, attribute) = match word.strip_prefix("NO") {
        Some(attribute) => (false, attribute),
        None => (true, word.as_str()),
    };
    let flag = match attribute {
        "SUPERUSER" => Some(RoleOption::Superuser(is)),
        "CREATEDB" => Some(RoleOption::CreateDatabase(is)),
        "CREATEROLE" => Some(RoleOption::CreateRole(is)),
        "INHERIT" => Some(RoleOption::Inherit(is)),
        "LOGIN" => Some(RoleOption::Login(is)),
        "REPLICATION" => Some(RoleOption::Replication(is)),
        "BYPASSRLS" => Some(RoleOption::BypassRowSecurity(is)),
        _ => None,
    };
    if let Some(flag) = flag {
        parser.sqlparser.advance_token();
        return Ok(flag);
    }
    if parser.accept(&["CONNECTION", "LIMIT"]) {
        let limit = setting_value(parser)?.parse();
        return Ok(RoleOption::ConnectionLimit(
            limit.map_err(|_| parser.unexpected())?,
        ));
    }
    parser.accept(&["ENCRYPTED"]);
    if parser.accept(&["PASSWORD", "NULL"]) {
        return Ok(RoleOption::Password(None));
    }
    if parser.accept(&["PASSWORD"]) {
        return Ok(RoleOption::Password(Some(Password(parser.string()?))));
    }
    if parser.accept(&["VALID", "UNTIL"]) {
        return Ok(RoleOption::ValidUntil(parser.string()?));
    }
    if parser.accept(&["IN", "ROLE"]) || parser.accept(&["IN", "GROUP"]) {
        return Ok(RoleOption::In(role_names(parser)?));
    }
    if parser.accept(&["ROLE"]) || parser.accept(&["USER"]) {
        return Ok(RoleOption::Members(role_names(parser)?));
    }
    if parser.accept(&["ADMIN"]) {
        return Ok(RoleOption::Admins(role_names(parser)?));
    }
    Err(parser.unexpected())
}

pub(super) fn role_names(parser: &mut StatementParser<'_>) -> Parse<Vec<Ident>> {
    let mut names = vec![];
    loop {
        parser.accept(&["GROUP"]);
        names.push(parser.ident()?);
        if !parser.accept_token(&Token::Comma) {
            return Ok(names);
        }
    }
}

//! CREATE and DROP of AUTHENTICATION RULE and ACCESS TOKEN, and whether a database accepts
//! sessions.

use crate::ast::RuleMethod;
use crate::ast::{LoginStatement, RoleStatement, Statement, position};
use crate::parse::control::set::setting_value;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser, admin};
use catalog::logins::{ClientOrigin, Method};
use repr::{Network, SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

/// The methods, also by the names that they have in `pg_hba.conf`.
const METHODS: [(&str, Method); 6] = [
    ("TRUST", Method::Trust),
    ("PASSWORD", Method::Password),
    ("CERTIFICATE", Method::Certificate),
    ("CERT", Method::Certificate),
    ("PEER", Method::Peer),
    ("REJECT", Method::Reject),
];

fn statement(statement: LoginStatement) -> Parse<Statement> {
    Ok(Statement::Role(Box::new(RoleStatement::Login(statement))))
}

pub(crate) fn create_login_rule(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    for word in ["CREATE", "AUTHENTICATION", "RULE"] {
        parser.expect(word)?;
    }
    let number = rule_number(parser)?;
    let role = for_role(parser)?;
    let database = if parser.accept(&["IN", "DATABASE"]) {
        Some(parser.ident()?)
    } else {
        None
    };
    let from = if parser.accept(&["FROM"]) {
        Some(origin(parser)?)
    } else {
        None
    };
    let encrypted = if parser.accept(&["WITH", "TLS"]) {
        Some(true)
    } else {
        parser.accept(&["WITHOUT", "TLS"]).then_some(false)
    };
    parser.expect("METHOD")?;
    let mut methods = METHODS.into_iter();
    let method = match methods.find(|(word, _)| parser.accept(&[word])) {
        Some((_, method)) => RuleMethod::Plain(method),
        None if parser.accept(&["JWT"]) => RuleMethod::Jwt(parenthesized_options(parser)?),
        None => {
            let hint = "The methods are PASSWORD, CERTIFICATE, PEER, JWT, TRUST and REJECT.";
            return Err(parser.unexpected().with_hint(hint));
        }
    };
    statement(LoginStatement::CreateRule {
        number,
        role,
        database,
        from,
        encrypted,
        method,
    })
}

/// Parses the rest of DROP AUTHENTICATION RULE.
pub(crate) fn drop_login_rule(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let number = rule_number(parser)?;
    statement(LoginStatement::DropRule { number, if_exists })
}

pub(crate) fn create_access_token(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    for word in ["CREATE", "ACCESS", "TOKEN"] {
        parser.expect(word)?;
    }
    statement(LoginStatement::CreateToken {
        name: parser.ident()?,
        role: for_role(parser)?,
        valid_for: admin::valid_for(parser)?,
    })
}

/// Parses the rest of DROP ACCESS TOKEN.
pub(crate) fn drop_access_token(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    statement(LoginStatement::DropToken {
        if_exists: parser.accept(&["IF", "EXISTS"]),
        name: parser.ident()?,
        role: for_role(parser)?,
    })
}

/// Parses the rest of ALTER DATABASE ... ALLOW_CONNECTIONS.
pub(crate) fn allow_connections(
    parser: &mut StatementParser<'_>,
    database: Ident,
) -> Parse<Statement> {
    let allowed = boolean_option(parser, "allow_connections")?;
    statement(LoginStatement::AllowConnections { database, allowed })
}

/// Parses the rest of ALTER DATABASE ... IS_TEMPLATE.
pub(crate) fn is_template(parser: &mut StatementParser<'_>, database: Ident) -> Parse<Statement> {
    let is_template = boolean_option(parser, "is_template")?;
    statement(LoginStatement::IsTemplate {
        database,
        is_template,
    })
}

fn boolean_option(parser: &mut StatementParser<'_>, name: &str) -> Parse<bool> {
    parser.accept_token(&Token::Eq);
    match setting_value(parser)?.to_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("{name} requires a Boolean value"),
        )),
    }
}

/// A positive integer of four bytes, like a line number in `pg_hba_file_rules`.
fn rule_number(parser: &mut StatementParser<'_>) -> Parse<u32> {
    let number = match &parser.sqlparser.peek_token_ref().token {
        Token::Number(number, _) => number.parse::<i32>().ok(),
        _ => None,
    };
    let Some(number) = number else {
        let hint = "A rule has a number: the lowest one that matches a client decides.";
        return Err(parser.unexpected().with_hint(hint));
    };
    parser.sqlparser.advance_token();
    Ok(number.unsigned_abs())
}

fn for_role(parser: &mut StatementParser<'_>) -> Parse<Option<Ident>> {
    if parser.accept(&["FOR", "ROLE"]) {
        parser.ident().map(Some)
    } else {
        Ok(None)
    }
}

fn origin(parser: &mut StatementParser<'_>) -> Parse<ClientOrigin> {
    if parser.accept(&["LOCAL"]) {
        return Ok(ClientOrigin::Local);
    }
    let at = position(parser.sqlparser.peek_token_ref().span);
    let network = parser.string()?.parse::<Network>();
    let network = network.map_err(|error| {
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, error.to_string()).at(at)
    })?;
    Ok(ClientOrigin::Network(network))
}

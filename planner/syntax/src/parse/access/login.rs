//! CREATE and DROP of AUTHENTICATION RULE and ACCESS TOKEN, and whether a database accepts sessions.

use crate::ast::{LoginStatement, RoleStatement, Statement, position};
use crate::parse::{Front, Parse};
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

impl Front<'_> {
    pub(crate) fn create_login_rule(&mut self) -> Parse<Statement> {
        for word in ["CREATE", "AUTHENTICATION", "RULE"] {
            self.expect(word)?;
        }
        let number = self.rule_number()?;
        let role = self.for_role()?;
        let database = match self.accept(&["IN", "DATABASE"]) {
            true => Some(self.ident()?),
            false => None,
        };
        let from = match self.accept(&["FROM"]) {
            true => Some(self.origin()?),
            false => None,
        };
        let encrypted = match self.accept(&["WITH", "TLS"]) {
            true => Some(true),
            false => self.accept(&["WITHOUT", "TLS"]).then_some(false),
        };
        self.expect("METHOD")?;
        let mut methods = METHODS.into_iter();
        let Some((_, method)) = methods.find(|(word, _)| self.accept(&[word])) else {
            let hint = "The methods are PASSWORD, CERTIFICATE, PEER, TRUST and REJECT.";
            return Err(self.unexpected().with_hint(hint));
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

    /// What comes after DROP AUTHENTICATION RULE.
    pub(crate) fn drop_login_rule(&mut self) -> Parse<Statement> {
        let if_exists = self.accept(&["IF", "EXISTS"]);
        let number = self.rule_number()?;
        statement(LoginStatement::DropRule { number, if_exists })
    }

    pub(crate) fn create_access_token(&mut self) -> Parse<Statement> {
        for word in ["CREATE", "ACCESS", "TOKEN"] {
            self.expect(word)?;
        }
        statement(LoginStatement::CreateToken {
            name: self.ident()?,
            role: self.for_role()?,
            valid_for: self.valid_for()?,
        })
    }

    /// What comes after DROP ACCESS TOKEN.
    pub(crate) fn drop_access_token(&mut self) -> Parse<Statement> {
        statement(LoginStatement::DropToken {
            if_exists: self.accept(&["IF", "EXISTS"]),
            name: self.ident()?,
            role: self.for_role()?,
        })
    }

    /// What comes after ALTER DATABASE ... ALLOW_CONNECTIONS.
    pub(crate) fn allow_connections(&mut self, database: Ident) -> Parse<Statement> {
        self.accept_token(&Token::Eq);
        let allowed = match self.setting_value()?.to_lowercase().as_str() {
            "true" | "on" | "1" => true,
            "false" | "off" | "0" => false,
            _ => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "allow_connections requires a Boolean value",
                ));
            }
        };
        statement(LoginStatement::AllowConnections { database, allowed })
    }

    /// A positive integer of four bytes, like a line number in `pg_hba_file_rules`.
    fn rule_number(&mut self) -> Parse<u32> {
        let number = match &self.parser.peek_token_ref().token {
            Token::Number(number, _) => number.parse::<i32>().ok(),
            _ => None,
        };
        let Some(number) = number else {
            let hint = "A rule has a number: the lowest one that matches a client decides.";
            return Err(self.unexpected().with_hint(hint));
        };
        self.parser.advance_token();
        Ok(number.unsigned_abs())
    }

    fn for_role(&mut self) -> Parse<Option<Ident>> {
        match self.accept(&["FOR", "ROLE"]) {
            true => self.ident().map(Some),
            false => Ok(None),
        }
    }

    fn origin(&mut self) -> Parse<ClientOrigin> {
        if self.accept(&["LOCAL"]) {
            return Ok(ClientOrigin::Local);
        }
        let at = position(self.parser.peek_token_ref().span);
        let network = self.string()?.parse::<Network>();
        let network = network.map_err(|error| {
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, error.to_string()).at(at)
        })?;
        Ok(ClientOrigin::Network(network))
    }
}

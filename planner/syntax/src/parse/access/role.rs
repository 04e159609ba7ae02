//! CREATE ROLE and ALTER ROLE.

use crate::ast::{ObjectKind, Password, Rename, RoleOption, RoleSetting, RoleStatement, Statement};
use crate::parse::{Front, Parse};
use repr::{SqlError, SqlState};
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::Token;

fn statement(statement: RoleStatement) -> Statement {
    Statement::Role(Box::new(statement))
}

impl Front<'_> {
    /// `tag` is what comes after CREATE: ROLE, USER or GROUP.
    pub(crate) fn create_role(&mut self, tag: &'static str) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect(tag)?;
        let name = self.ident()?;
        let options = self.role_options()?;
        Ok(statement(RoleStatement::Create { name, tag, options }))
    }

    /// What comes after ALTER ROLE or ALTER USER.
    pub(crate) fn alter_role(&mut self) -> Parse<Statement> {
        if self.accept(&["ALL"]) {
            return self.role_setting(None);
        }
        let name = self.ident()?;
        if self.accept(&["RENAME", "TO"]) {
            return Ok(Statement::Rename(Rename {
                kind: ObjectKind::Role,
                if_exists: false,
                name: ObjectName::from(vec![name]),
                to: self.ident()?,
            }));
        }
        if self.peek_words(&["SET"]) || self.peek_words(&["RESET"]) || self.peek_words(&["IN"]) {
            return self.role_setting(Some(name));
        }
        // ALTER GROUP
        if self.accept(&["ADD", "USER"]) {
            return Ok(statement(RoleStatement::Grant {
                roles: vec![name],
                members: self.role_names()?,
                admin: false,
            }));
        }
        if self.accept(&["DROP", "USER"]) {
            return Ok(statement(RoleStatement::Revoke {
                roles: vec![name],
                members: self.role_names()?,
                admin_only: false,
            }));
        }
        let options = self.role_options()?;
        Ok(statement(RoleStatement::Alter { name, options }))
    }

    fn role_setting(&mut self, role: Option<Ident>) -> Parse<Statement> {
        let database = match self.accept(&["IN", "DATABASE"]) {
            true => Some(self.ident()?),
            false => None,
        };
        self.session_setting(role, database)
    }

    /// SET or RESET for new sessions.
    pub(crate) fn session_setting(
        &mut self,
        role: Option<Ident>,
        database: Option<Ident>,
    ) -> Parse<Statement> {
        let change = if self.accept(&["RESET", "ALL"]) {
            RoleSetting::ResetAll
        } else if self.accept(&["RESET"]) {
            RoleSetting::Reset(self.variable_name()?)
        } else {
            self.expect("SET")?;
            let (name, value) = self.set_assignment()?;
            RoleSetting::Set { name, value }
        };
        Ok(statement(RoleStatement::Setting {
            role,
            database,
            change,
        }))
    }

    fn role_options(&mut self) -> Parse<Vec<RoleOption>> {
        self.accept(&["WITH"]);
        let mut options: Vec<RoleOption> = vec![];
        while !self.at_end() {
            let option = self.role_option()?;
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

    fn role_option(&mut self) -> Parse<RoleOption> {
        let Some(word) = self.word(0) else {
            return Err(self.unexpected());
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
            self.parser.advance_token();
            return Ok(flag);
        }
        if self.accept(&["CONNECTION", "LIMIT"]) {
            let limit = self.setting_value()?.parse();
            return Ok(RoleOption::ConnectionLimit(
                limit.map_err(|_| self.unexpected())?,
            ));
        }
        self.accept(&["ENCRYPTED"]);
        if self.accept(&["PASSWORD", "NULL"]) {
            return Ok(RoleOption::Password(None));
        }
        if self.accept(&["PASSWORD"]) {
            return Ok(RoleOption::Password(Some(Password(self.string()?))));
        }
        if self.accept(&["VALID", "UNTIL"]) {
            return Ok(RoleOption::ValidUntil(self.string()?));
        }
        if self.accept(&["IN", "ROLE"]) || self.accept(&["IN", "GROUP"]) {
            return Ok(RoleOption::In(self.role_names()?));
        }
        if self.accept(&["ROLE"]) || self.accept(&["USER"]) {
            return Ok(RoleOption::Members(self.role_names()?));
        }
        if self.accept(&["ADMIN"]) {
            return Ok(RoleOption::Admins(self.role_names()?));
        }
        Err(self.unexpected())
    }

    pub(super) fn role_names(&mut self) -> Parse<Vec<Ident>> {
        let mut names = vec![];
        loop {
            self.accept(&["GROUP"]);
            names.push(self.ident()?);
            if !self.accept_token(&Token::Comma) {
                return Ok(names);
            }
        }
    }
}

//! GRANT and REVOKE, ALTER DEFAULT PRIVILEGES, REASSIGN OWNED and DROP OWNED.

use crate::ast::{GrantStatement, GrantTerms, GrantedOn, RoleStatement, Statement};
use crate::parse::{Front, Parse};
use catalog::grants::DefaultsFor;
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

fn statement(statement: GrantStatement) -> Statement {
    Statement::Role(Box::new(RoleStatement::Privileges(statement)))
}

impl Front<'_> {
    /// GRANT or REVOKE: of privileges if there is an ON, else of roles.
    pub(crate) fn grant(&mut self) -> Parse<Statement> {
        let revokes = self.word(0).as_deref() == Some("REVOKE");
        let end = if revokes { "FROM" } else { "TO" };
        let words = (0..).map(|n| (self.word(n), &self.parser.peek_nth_token_ref(n).token));
        let mut words = words.take_while(|(_, token)| **token != Token::EOF);
        let decides =
            words.find(|(word, _)| matches!(word.as_deref(), Some(w) if w == "ON" || w == end));
        let is_about_objects = decides.is_some_and(|(word, _)| word.as_deref() == Some("ON"));
        self.parser.advance_token();
        if !is_about_objects {
            return self.grant_roles(revokes, end);
        }
        let mut terms = self.granted_privileges(revokes)?;
        if self.peek_is(&Token::LParen) {
            return Ok(self.unsupported_with(
                "a privilege on columns",
                "Make a view with these columns, and grant the privilege on that.",
            ));
        }
        self.expect("ON")?;
        let Some(on) = self.granted_on()? else {
            return self.unsupported_after(if revokes {
                "REVOKE ... ON"
            } else {
                "GRANT ... ON"
            });
        };
        self.granted_to(&mut terms, end)?;
        Ok(statement(GrantStatement::Objects { terms, on }))
    }

    fn grant_roles(&mut self, revokes: bool, end: &str) -> Parse<Statement> {
        let admin_only = revokes && self.accept(&["ADMIN", "OPTION", "FOR"]);
        let roles = self.role_names()?;
        self.expect(end)?;
        let members = self.role_names()?;
        let admin = !revokes && self.accept(&["WITH", "ADMIN", "OPTION"]);
        self.granted_by()?;
        let statement = match revokes {
            false => RoleStatement::Grant {
                roles,
                members,
                admin,
            },
            true => {
                self.cascade();
                RoleStatement::Revoke {
                    roles,
                    members,
                    admin_only,
                }
            }
        };
        Ok(Statement::Role(Box::new(statement)))
    }

    /// What comes before ON.
    fn granted_privileges(&mut self, revokes: bool) -> Parse<GrantTerms> {
        let option_only = revokes && self.accept(&["GRANT", "OPTION", "FOR"]);
        let mut privileges = vec![];
        if self.accept(&["ALL"]) {
            self.accept(&["PRIVILEGES"]);
        } else {
            loop {
                let Some(privilege) = self.word(0) else {
                    return Err(self.unexpected());
                };
                self.parser.advance_token();
                privileges.push(privilege);
                if !self.accept_token(&Token::Comma) {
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

    /// What comes after the objects.
    fn granted_to(&mut self, terms: &mut GrantTerms, end: &str) -> Parse<()> {
        self.expect(end)?;
        let is_public =
            |name: &Ident| name.quote_style.is_none() && crate::parse::fold(name) == "public";
        let roles = self.role_names()?.into_iter();
        terms.roles = roles
            .map(|name| (!is_public(&name)).then_some(name))
            .collect();
        terms.with_option = !terms.revokes && self.accept(&["WITH", "GRANT", "OPTION"]);
        self.granted_by()?;
        terms.cascade = terms.revokes && self.cascade();
        Ok(())
    }

    /// `None`: a kind of object that is not supported.
    fn granted_on(&mut self) -> Parse<Option<GrantedOn>> {
        Ok(Some(if self.accept(&["ALL", "TABLES", "IN", "SCHEMA"]) {
            GrantedOn::AllRelationsIn(self.role_names()?)
        } else if self.accept(&["ALL", "SEQUENCES", "IN", "SCHEMA"]) {
            GrantedOn::AllSequencesIn(self.role_names()?)
        } else if self.accept(&["ALL", "FUNCTIONS", "IN", "SCHEMA"])
            || self.accept(&["ALL", "ROUTINES", "IN", "SCHEMA"])
            || self.accept(&["ALL", "PROCEDURES", "IN", "SCHEMA"])
        {
            GrantedOn::AllFunctionsIn(self.role_names()?)
        } else if self.accept(&["SCHEMA"]) {
            GrantedOn::Schemas(self.role_names()?)
        } else if self.accept(&["DATABASE"]) {
            GrantedOn::Databases(self.role_names()?)
        } else if self.accept(&["CLUSTER"]) {
            GrantedOn::Clusters(self.role_names()?)
        } else if self.accept(&["SEQUENCE"]) {
            GrantedOn::Sequences(self.object_names()?)
        } else if self.accept(&["TYPE"]) || self.accept(&["DOMAIN"]) {
            GrantedOn::Types(self.object_names()?)
        } else if self.word(0).as_deref() == Some("SECRET") && !self.is_name_alone() {
            self.parser.advance_token();
            GrantedOn::Secrets(self.object_names()?)
        } else if self.word(0).as_deref() == Some("CONNECTION") && !self.is_name_alone() {
            self.parser.advance_token();
            GrantedOn::Connections(self.object_names()?)
        } else if self.peek_words(&["SYSTEM", "TO"]) || self.peek_words(&["SYSTEM", "FROM"]) {
            self.parser.advance_token();
            GrantedOn::System
        } else {
            let first = self.word(0).unwrap_or_default();
            if !self.is_name_alone() && first != "TABLE" {
                return Ok(None);
            }
            self.accept(&["TABLE"]);
            GrantedOn::Relations(self.object_names()?)
        }))
    }

    /// Whether the next word is a name, and not the kind of the object that is named after it.
    fn is_name_alone(&mut self) -> bool {
        matches!(
            self.parser.peek_nth_token_ref(1).token,
            Token::Comma | Token::Period
        ) || matches!(self.word(1).as_deref(), Some("TO" | "FROM"))
    }

    /// Only the session's role can be named here, as in PostgreSQL.
    fn granted_by(&mut self) -> Parse<()> {
        if self.accept(&["GRANTED", "BY"]) {
            self.ident()?;
        }
        Ok(())
    }

    /// What comes after ALTER DEFAULT PRIVILEGES.
    pub(crate) fn default_privileges(&mut self) -> Parse<Statement> {
        let (mut creators, mut schemas) = (vec![], vec![]);
        loop {
            if self.accept(&["FOR", "ROLE"]) || self.accept(&["FOR", "USER"]) {
                creators = self.role_names()?;
            } else if self.accept(&["IN", "SCHEMA"]) {
                schemas = self.role_names()?;
            } else {
                break;
            }
        }
        let revokes = self.accept(&["REVOKE"]);
        if !revokes {
            self.expect("GRANT")?;
        }
        let mut terms = self.granted_privileges(revokes)?;
        self.expect("ON")?;
        let kind = match self.word(0).as_deref() {
            Some("TABLES") => DefaultsFor::Relations,
            Some("SEQUENCES") => DefaultsFor::Sequences,
            Some("FUNCTIONS" | "ROUTINES") => DefaultsFor::Functions,
            Some("TYPES") => DefaultsFor::Types,
            Some("SCHEMAS") => DefaultsFor::Schemas,
            _ => return Err(self.unexpected()),
        };
        self.parser.advance_token();
        self.granted_to(&mut terms, if revokes { "FROM" } else { "TO" })?;
        Ok(statement(GrantStatement::Defaults {
            terms,
            creators,
            schemas,
            kind,
        }))
    }

    pub(crate) fn reassign_owned(&mut self) -> Parse<Statement> {
        self.expect("REASSIGN")?;
        self.expect("OWNED")?;
        self.expect("BY")?;
        let from = self.role_names()?;
        self.expect("TO")?;
        let to = self.ident()?;
        Ok(statement(GrantStatement::Reassign { from, to }))
    }

    /// What comes after DROP OWNED.
    pub(crate) fn drop_owned(&mut self) -> Parse<Statement> {
        self.expect("BY")?;
        let by = self.role_names()?;
        let cascade = self.cascade();
        Ok(statement(GrantStatement::DropOwned { by, cascade }))
    }
}

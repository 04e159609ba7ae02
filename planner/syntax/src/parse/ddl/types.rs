//! CREATE, ALTER and DROP of enum types, composite types and domains.

use crate::ast::{
    Attribute, AttributeChange, DomainOption, LabelPlace, Statement, TypeChange, TypeKeyword,
    TypeStatement,
};
use crate::parse::{Front, Parse};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

fn statement(statement: TypeStatement) -> Statement {
    Statement::Type(Box::new(statement))
}

impl Front<'_> {
    /// TYPE or DOMAIN, if it comes next.
    pub(crate) fn type_keyword(&mut self) -> Option<TypeKeyword> {
        if self.accept(&["TYPE"]) {
            return Some(TypeKeyword::Type);
        }
        self.accept(&["DOMAIN"]).then_some(TypeKeyword::Domain)
    }

    pub(super) fn create_type(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("TYPE")?;
        let name = self.object_name()?;
        let is_enum = self.accept(&["AS", "ENUM"]);
        if !is_enum && self.accept(&["AS"]) && self.peek_is(&Token::LParen) {
            let attributes = self.attributes()?;
            return Ok(statement(TypeStatement::CreateComposite {
                name,
                attributes,
            }));
        }
        if !is_enum {
            self.skip_rest();
            return Ok(Statement::Unsupported {
                what: "CREATE TYPE of this form".to_owned(),
                hint: None,
            });
        }
        self.expect_token(&Token::LParen)?;
        let mut labels = vec![];
        while !self.accept_token(&Token::RParen) {
            if !labels.is_empty() {
                self.expect_token(&Token::Comma)?;
            }
            labels.push(self.string()?);
        }
        Ok(statement(TypeStatement::CreateEnum { name, labels }))
    }

    /// `(name type, ...)`
    fn attributes(&mut self) -> Parse<Vec<Attribute>> {
        self.expect_token(&Token::LParen)?;
        let mut attributes = vec![];
        while !self.accept_token(&Token::RParen) {
            if !attributes.is_empty() {
                self.expect_token(&Token::Comma)?;
            }
            attributes.push(self.attribute()?);
        }
        Ok(attributes)
    }

    fn attribute(&mut self) -> Parse<Attribute> {
        let name = self.ident()?;
        self.attribute_type(name)
    }

    fn attribute_type(&mut self, name: Ident) -> Parse<Attribute> {
        let data_type = self.sql(|p| p.parse_data_type())?;
        // All collations compare by bytes.
        if self.accept(&["COLLATE"]) {
            self.object_name()?;
        }
        Ok(Attribute { name, data_type })
    }

    pub(super) fn create_domain(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("DOMAIN")?;
        let name = self.object_name()?;
        self.accept(&["AS"]);
        let base = Box::new(self.sql(|p| p.parse_data_type())?);
        let mut options = vec![];
        while !self.at_end() {
            options.push(self.domain_option()?);
        }
        Ok(statement(TypeStatement::CreateDomain {
            name,
            base,
            options,
        }))
    }

    fn domain_option(&mut self) -> Parse<DomainOption> {
        let name = match self.accept(&["CONSTRAINT"]) {
            true => Some(self.ident()?),
            false => None,
        };
        let option = self.sql(|p| p.parse_optional_column_option())?;
        let option = option.ok_or_else(|| self.unexpected())?;
        Ok(DomainOption { name, option })
    }

    pub(crate) fn drop_type(&mut self, kind: TypeKeyword) -> Parse<Statement> {
        let if_exists = self.accept(&["IF", "EXISTS"]);
        let names = self.object_names()?;
        let cascade = self.cascade();
        Ok(statement(TypeStatement::Drop {
            kind,
            if_exists,
            names,
            cascade,
        }))
    }

    pub(super) fn alter_type(&mut self, kind: TypeKeyword) -> Parse<Statement> {
        let name = self.object_name()?;
        let change = match self.type_change()? {
            Some(change) => change,
            None => match kind {
                TypeKeyword::Type => match self.enum_change()? {
                    Some(change) => change,
                    None => match self.composite_change()? {
                        Some(change) => change,
                        None => return self.unsupported_after("ALTER TYPE ..."),
                    },
                },
                TypeKeyword::Domain => self.domain_change()?,
            },
        };
        Ok(statement(TypeStatement::Alter { kind, name, change }))
    }

    /// What every type knows.
    fn type_change(&mut self) -> Parse<Option<TypeChange>> {
        Ok(Some(if self.accept(&["RENAME", "TO"]) {
            TypeChange::Rename(self.ident()?)
        } else if self.accept(&["OWNER", "TO"]) {
            TypeChange::Owner(self.ident()?)
        } else if self.accept(&["SET", "SCHEMA"]) {
            TypeChange::SetSchema(self.ident()?)
        } else {
            return Ok(None);
        }))
    }

    fn enum_change(&mut self) -> Parse<Option<TypeChange>> {
        if self.accept(&["RENAME", "VALUE"]) {
            let from = self.string()?;
            self.expect("TO")?;
            let to = self.string()?;
            return Ok(Some(TypeChange::RenameValue { from, to }));
        }
        if !self.accept(&["ADD", "VALUE"]) {
            return Ok(None);
        }
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let label = self.string()?;
        let place = if self.accept(&["BEFORE"]) {
            LabelPlace::Before(self.string()?)
        } else if self.accept(&["AFTER"]) {
            LabelPlace::After(self.string()?)
        } else {
            LabelPlace::Last
        };
        Ok(Some(TypeChange::AddValue {
            label,
            if_not_exists,
            place,
        }))
    }

    fn composite_change(&mut self) -> Parse<Option<TypeChange>> {
        if self.accept(&["RENAME", "ATTRIBUTE"]) {
            let from = self.ident()?;
            self.expect("TO")?;
            let to = self.ident()?;
            // It would concern tables that are made of the type.
            self.cascade();
            return Ok(Some(TypeChange::RenameAttribute { from, to }));
        }
        let mut changes = vec![];
        loop {
            changes.push(if self.accept(&["ADD", "ATTRIBUTE"]) {
                AttributeChange::Add(self.attribute()?)
            } else if self.accept(&["DROP", "ATTRIBUTE"]) {
                let if_exists = self.accept(&["IF", "EXISTS"]);
                let name = self.ident()?;
                AttributeChange::Drop { name, if_exists }
            } else if self.accept(&["ALTER", "ATTRIBUTE"]) {
                let name = self.ident()?;
                self.accept(&["SET", "DATA"]);
                self.expect("TYPE")?;
                AttributeChange::Retype(self.attribute_type(name)?)
            } else if changes.is_empty() {
                return Ok(None);
            } else {
                return Err(self.unexpected());
            });
            self.cascade();
            if !self.accept_token(&Token::Comma) {
                return Ok(Some(TypeChange::Attributes(changes)));
            }
        }
    }

    fn domain_change(&mut self) -> Parse<TypeChange> {
        if self.accept(&["SET", "DEFAULT"]) {
            return Ok(TypeChange::SetDefault(Some(Box::new(self.expr()?))));
        }
        if self.accept(&["DROP", "DEFAULT"]) {
            return Ok(TypeChange::SetDefault(None));
        }
        if self.accept(&["SET", "NOT", "NULL"]) {
            return Ok(TypeChange::SetNotNull(true));
        }
        if self.accept(&["DROP", "NOT", "NULL"]) {
            return Ok(TypeChange::SetNotNull(false));
        }
        if self.accept(&["RENAME", "CONSTRAINT"]) {
            let from = self.ident()?;
            self.expect("TO")?;
            let to = self.ident()?;
            return Ok(TypeChange::RenameConstraint { from, to });
        }
        if self.accept(&["VALIDATE", "CONSTRAINT"]) {
            return Ok(TypeChange::ValidateConstraint(self.ident()?));
        }
        if self.accept(&["DROP", "CONSTRAINT"]) {
            let if_exists = self.accept(&["IF", "EXISTS"]);
            let name = self.ident()?;
            // Nothing depends on a constraint of a domain.
            self.cascade();
            return Ok(TypeChange::DropConstraint { name, if_exists });
        }
        self.expect("ADD")?;
        let constraint = Box::new(self.domain_option()?);
        let is_valid = !self.accept(&["NOT", "VALID"]);
        Ok(TypeChange::AddConstraint {
            constraint,
            is_valid,
        })
    }
}

//! ALTER.

use super::sequence::{sequence_option, sequence_options};
use crate::ast::{
    Alter, AlterAction, Change, ClusterChange, ConstraintNotes, ObjectKind, Rename, Replan,
    Statement, position,
};
use crate::parse::{Front, Parse};
use catalog::Identity;
use repr::{SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

const CLUSTER_HINT: &str = "ALTER CLUSTER can SET (WORKERS n, REPLICATION FACTOR n, MEMORY LIMIT 'size', PLACEMENT (node, ...)), RESET (MEMORY LIMIT, PLACEMENT) and RENAME TO.";
const DATABASE_HINT: &str = "ALTER DATABASE can RENAME TO, OWNER TO, SET, RESET and ALLOW_CONNECTIONS. REVOKE CONNECT keeps roles out, and DROP DATABASE ... WITH (FORCE) ends their sessions.";
const SOURCE_HINT: &str = "ALTER SOURCE can REFRESH, RENAME TO, SET SCHEMA and OWNER TO. CREATE TABLE ... FROM SOURCE adds a table, DROP TABLE removes one.";
const HINT: &str = "It can be renamed, moved to another schema and given to another owner; materialized views and indexes can REPLAN.";

impl Front<'_> {
    pub(crate) fn alter(&mut self) -> Parse<Statement> {
        self.expect("ALTER")?;
        if self.accept(&["NODE"]) {
            return self.alter_node();
        }
        if self.accept(&["SYSTEM", "ROTATE"]) {
            return self.rotate();
        }
        if self.accept(&["SEQUENCE"]) {
            return self.alter_sequence();
        }
        if self.accept(&["DEFAULT", "PRIVILEGES"]) {
            return self.default_privileges();
        }
        if let Some(kind) = self.type_keyword() {
            return self.alter_type(kind);
        }
        let Some(kind) = self.object_kind() else {
            return self.unsupported_kind("ALTER");
        };
        if kind == ObjectKind::Role {
            return self.alter_role();
        }
        if matches!(kind, ObjectKind::Secret | ObjectKind::Connection) {
            return self.alter_external(kind);
        }
        let if_exists = self.accept(&["IF", "EXISTS"]);
        self.accept(&["ONLY"]);
        let name = self.object_name()?;
        // `t *` includes the tables that inherit from t, of which there are none.
        self.accept_token(&Token::Mul);
        if self.accept(&["RENAME", "TO"]) {
            let to = self.ident()?;
            return Ok(Statement::Rename(Rename {
                kind,
                if_exists,
                name,
                to,
            }));
        }
        if kind == ObjectKind::Source && self.accept(&["REFRESH"]) {
            return self.refresh_source(name, if_exists);
        }
        if self.peek_retain() {
            return self.alter_retain(kind, name, if_exists);
        }
        if self.accept(&["REPLAN"]) {
            return Ok(Statement::Replan(Replan {
                kind,
                if_exists,
                name,
            }));
        }
        let sets = self.peek_words(&["SET"]) || self.peek_words(&["RESET"]);
        if kind == ObjectKind::Database && sets && !self.peek_words(&["SET", "TABLESPACE"]) {
            let database = self.single(name)?;
            return self.session_setting(None, Some(database));
        }
        if kind == ObjectKind::Database
            && (self.accept(&["ALLOW_CONNECTIONS"]) || self.accept(&["WITH", "ALLOW_CONNECTIONS"]))
        {
            let database = self.single(name)?;
            return self.allow_connections(database);
        }
        if kind == ObjectKind::Cluster
            && let Some(change) = self.cluster_change()?
        {
            let name = self.single(name)?;
            return Ok(Statement::AlterCluster {
                name,
                if_exists,
                change,
            });
        }
        if self.at_end() {
            return Err(self.unexpected());
        }
        let notes = match kind == ObjectKind::Table {
            true => self.constraint_notes(false),
            false => ConstraintNotes::default(),
        };
        let change = match self.change(kind)? {
            Some(change) => change,
            None => {
                let hint = match kind {
                    ObjectKind::Cluster => CLUSTER_HINT,
                    ObjectKind::Database => DATABASE_HINT,
                    ObjectKind::Source => SOURCE_HINT,
                    _ => HINT,
                };
                self.skip_rest();
                return Ok(Statement::Unsupported {
                    what: format!("ALTER {} of this form", kind.name().to_uppercase()),
                    hint: Some(hint.to_owned()),
                });
            }
        };
        Ok(Statement::Alter(Alter {
            kind,
            if_exists,
            name,
            change,
            notes,
        }))
    }

    fn cluster_change(&mut self) -> Parse<Option<ClusterChange>> {
        if self.accept(&["SET"]) {
            return Ok(Some(ClusterChange::Set(self.parenthesized_options()?)));
        }
        if self.accept(&["RESET"]) {
            return Ok(Some(ClusterChange::Reset(self.parenthesized_options()?)));
        }
        Ok(None)
    }

    /// `None`: this kind of object cannot be changed like this.
    fn change(&mut self, kind: ObjectKind) -> Parse<Option<Change>> {
        let (is_relation, has_owner) = match kind {
            ObjectKind::Table
            | ObjectKind::View
            | ObjectKind::MaterializedView
            | ObjectKind::Source
            | ObjectKind::Sink
            | ObjectKind::Index
            | ObjectKind::Sequence => (true, true),
            ObjectKind::Schema | ObjectKind::Database | ObjectKind::Cluster => (false, true),
            ObjectKind::Role | ObjectKind::Secret | ObjectKind::Connection => (false, false),
        };
        if is_relation && self.accept(&["RENAME"]) {
            let is_constraint = self.accept(&["CONSTRAINT"]);
            if !is_constraint {
                self.accept(&["COLUMN"]);
            }
            let from = self.ident()?;
            self.expect("TO")?;
            let to = self.ident()?;
            return Ok(Some(match is_constraint {
                true => Change::RenameConstraint { from, to },
                false => Change::RenameColumn { from, to },
            }));
        }
        if is_relation && self.accept(&["SET", "SCHEMA"]) {
            return Ok(Some(Change::SetSchema(self.ident()?)));
        }
        if kind == ObjectKind::Table {
            let mut actions = vec![self.alter_action()?];
            while self.accept_token(&Token::Comma) {
                actions.push(self.alter_action()?);
            }
            return Ok(Some(Change::Actions(actions)));
        }
        if has_owner && self.accept(&["OWNER", "TO"]) {
            return Ok(Some(Change::Actions(vec![AlterAction::Owner(
                self.ident()?,
            )])));
        }
        Ok(None)
    }

    fn alter_action(&mut self) -> Parse<AlterAction> {
        if self.accept(&["OWNER", "TO"]) {
            return Ok(AlterAction::Owner(self.ident()?));
        }
        if self.accept(&["ADD"]) {
            return self.add();
        }
        if self.accept(&["DROP"]) {
            return self.drop_part();
        }
        if self.accept(&["ALTER"]) {
            return self.alter_column();
        }
        if self.accept(&["VALIDATE", "CONSTRAINT"]) {
            return Ok(AlterAction::ValidateConstraint(self.ident()?));
        }
        const STORAGE: &[&[&str]] = &[
            &["SET", "TABLESPACE"],
            &["SET", "ACCESS", "METHOD"],
            &["SET", "WITHOUT"],
            &["SET", "LOGGED"],
            &["SET", "UNLOGGED"],
            &["CLUSTER", "ON"],
            &["REPLICA", "IDENTITY"],
        ];
        let resets = self.peek_words(&["RESET"]);
        if (resets || self.peek_words(&["SET"]))
            && self.parser.peek_nth_token_ref(1).token == Token::LParen
        {
            self.parser.advance_token();
            let options = self.parenthesized_options()?;
            return Ok(AlterAction::Parameters { options, resets });
        }
        let disables = self.peek_words(&["DISABLE", "TRIGGER"]);
        if disables || self.peek_words(&["ENABLE", "TRIGGER"]) {
            self.parser.advance_token();
            self.parser.advance_token();
            // Users have no triggers.
            if self.accept(&["USER"]) {
                return Ok(AlterAction::Storage);
            }
            let name = match self.accept(&["ALL"]) {
                true => None,
                false => Some(self.ident()?),
            };
            return Ok(AlterAction::Triggers { name, disables });
        }
        if STORAGE.iter().any(|words| self.peek_words(words)) {
            self.skip_action();
            return Ok(AlterAction::Storage);
        }
        const UNSUPPORTED: &[&str] = &[
            "ENABLE", "DISABLE", "FORCE", "NO", "INHERIT", "OF", "NOT", "ATTACH", "DETACH",
        ];
        match self.word(0) {
            Some(word) if UNSUPPORTED.contains(&word.as_str()) => {
                let next = self.word(1).map_or_else(String::new, |w| format!(" {w}"));
                Ok(self.unsupported_action(format!("ALTER TABLE ... {word}{next}")))
            }
            Some(_) | None => Err(self.unexpected()),
        }
    }

    fn add(&mut self) -> Parse<AlterAction> {
        let word = self.word(0);
        if matches!(
            word.as_deref(),
            Some("CONSTRAINT" | "PRIMARY" | "UNIQUE" | "FOREIGN" | "CHECK")
        ) {
            let constraint = self.sql(|p| p.parse_optional_table_constraint())?;
            let constraint = constraint.ok_or_else(|| self.unexpected())?;
            return Ok(AlterAction::AddConstraint {
                constraint: Box::new(constraint),
                is_valid: !self.accept(&["NOT", "VALID"]),
            });
        }
        if word.as_deref() == Some("EXCLUDE") {
            return Ok(self.unsupported_action("an EXCLUDE constraint".to_owned()));
        }
        self.accept(&["COLUMN"]);
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let column = Box::new(self.sql(|p| p.parse_column_def())?);
        Ok(AlterAction::AddColumn {
            column,
            if_not_exists,
            end: position(self.last_token().span),
        })
    }

    fn drop_part(&mut self) -> Parse<AlterAction> {
        let is_constraint = self.accept(&["CONSTRAINT"]);
        if !is_constraint {
            self.accept(&["COLUMN"]);
        }
        let if_exists = self.accept(&["IF", "EXISTS"]);
        let name = self.ident()?;
        let cascade = self.cascade();
        Ok(match is_constraint {
            true => AlterAction::DropConstraint {
                name,
                if_exists,
                cascade,
            },
            false => AlterAction::DropColumn {
                name,
                if_exists,
                cascade,
            },
        })
    }

    fn alter_column(&mut self) -> Parse<AlterAction> {
        if self.accept(&["CONSTRAINT"]) {
            return Ok(self.unsupported_action("ALTER CONSTRAINT".to_owned()));
        }
        self.accept(&["COLUMN"]);
        let column = self.ident()?;
        if self.accept(&["TYPE"]) || self.accept(&["SET", "DATA", "TYPE"]) {
            return self.column_type(column);
        }
        let value = match self.accept(&["SET", "DEFAULT"]) {
            true => Some(Some(Box::new(self.expr()?))),
            false => self.accept(&["DROP", "DEFAULT"]).then_some(None),
        };
        if let Some(value) = value {
            return Ok(AlterAction::SetDefault { column, value });
        }
        for (word, not_null) in [("SET", true), ("DROP", false)] {
            if self.accept(&[word, "NOT", "NULL"]) {
                return Ok(AlterAction::SetNotNull { column, not_null });
            }
        }
        let word = self.word(1).unwrap_or_default();
        match self.word(0).as_deref() {
            Some("SET" | "RESET")
                if matches!(word.as_str(), "" | "STATISTICS" | "STORAGE" | "COMPRESSION") =>
            {
                self.skip_action();
                Ok(AlterAction::Storage)
            }
            Some("DROP") if word == "EXPRESSION" => {
                self.expect("DROP")?;
                self.expect("EXPRESSION")?;
                let if_exists = self.accept(&["IF", "EXISTS"]);
                Ok(AlterAction::DropExpression { column, if_exists })
            }
            Some("ADD") => self.add_identity(column),
            Some("DROP") => {
                self.expect("DROP")?;
                self.expect("IDENTITY")?;
                let if_exists = self.accept(&["IF", "EXISTS"]);
                Ok(AlterAction::DropIdentity { column, if_exists })
            }
            Some("SET" | "RESTART") => self.set_identity(column),
            Some(_) | None => Err(self.unexpected()),
        }
    }

    /// `SET GENERATED ...`, `SET option` and `RESTART`, one or more of them.
    fn set_identity(&mut self, column: Ident) -> Parse<AlterAction> {
        let (mut identity, mut options) = (None, vec![]);
        loop {
            let is_set = self.accept(&["SET"]);
            if is_set && self.peek_words(&["GENERATED"]) {
                let again = identity.replace(self.generated()?).is_some();
                if again {
                    return Err(SqlError::new(
                        SqlState::SYNTAX_ERROR,
                        "conflicting or redundant options",
                    ));
                }
                continue;
            }
            if !is_set && !self.peek_words(&["RESTART"]) {
                break;
            }
            let option = self.sql(sequence_option)?;
            options.push(option.ok_or_else(|| self.unexpected())?);
        }
        Ok(AlterAction::SetIdentity {
            column,
            identity,
            options,
        })
    }

    /// `GENERATED ALWAYS` or `GENERATED BY DEFAULT`.
    fn generated(&mut self) -> Parse<Identity> {
        self.expect("GENERATED")?;
        if self.accept(&["ALWAYS"]) {
            return Ok(Identity::Always);
        }
        match self.accept(&["BY", "DEFAULT"]) {
            true => Ok(Identity::ByDefault),
            false => Err(self.unexpected()),
        }
    }

    fn add_identity(&mut self, column: Ident) -> Parse<AlterAction> {
        self.expect("ADD")?;
        let identity = self.generated()?;
        self.expect("AS")?;
        self.expect("IDENTITY")?;
        let mut options = vec![];
        if self.accept_token(&Token::LParen) {
            options = self.sql(sequence_options)?;
            self.expect_token(&Token::RParen)?;
        }
        Ok(AlterAction::AddIdentity {
            column,
            identity,
            options,
        })
    }

    fn column_type(&mut self, column: Ident) -> Parse<AlterAction> {
        let ty = Box::new(self.sql(|p| p.parse_data_type())?);
        let collation = match self.accept(&["COLLATE"]) {
            true => Some(self.object_name()?),
            false => None,
        };
        let using = match self.accept(&["USING"]) {
            true => Some(Box::new(self.expr()?)),
            false => None,
        };
        Ok(AlterAction::SetType {
            column,
            ty,
            collation,
            using,
        })
    }

    fn unsupported_action(&mut self, what: String) -> AlterAction {
        self.skip_action();
        AlterAction::Unsupported(what)
    }

    /// Skips to the next comma outside of parentheses.
    fn skip_action(&mut self) {
        let mut depth = 0usize;
        while !self.at_end() {
            match self.parser.peek_token_ref().token {
                Token::LParen => depth += 1,
                Token::RParen => depth = depth.saturating_sub(1),
                Token::Comma if depth == 0 => return,
                _ => {}
            }
            self.parser.advance_token();
        }
    }
}

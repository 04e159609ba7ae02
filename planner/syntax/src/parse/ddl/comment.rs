//! COMMENT ON.

use crate::ast::{Comment, CommentOn, NoOp, Statement, TypeKeyword};
use crate::extension::is_built_in;
use crate::parse::{Front, Parse, fold};

impl Front<'_> {
    pub(crate) fn comment(&mut self) -> Parse<Statement> {
        self.expect("COMMENT")?;
        self.expect("ON")?;
        let on = if self.accept(&["COLUMN"]) {
            CommentOn::Column(self.object_name()?)
        } else if self.accept(&["CONSTRAINT"]) {
            let name = self.ident()?;
            self.expect("ON")?;
            match self.accept(&["DOMAIN"]) {
                true => CommentOn::DomainConstraint {
                    name,
                    domain: self.object_name()?,
                },
                false => CommentOn::Constraint {
                    name,
                    table: self.object_name()?,
                },
            }
        } else if self.accept(&["TYPE"]) {
            CommentOn::Type(TypeKeyword::Type, self.object_name()?)
        } else if self.accept(&["DOMAIN"]) {
            CommentOn::Type(TypeKeyword::Domain, self.object_name()?)
        } else if let Some(kind) = self.object_kind() {
            CommentOn::Object(kind, self.object_name()?)
        } else {
            return self.comment_on_other();
        };
        self.expect("IS")?;
        let text = match self.accept(&["NULL"]) {
            true => None,
            false => Some(self.string()?),
        };
        Ok(Statement::Comment(Comment { on, text }))
    }

    /// Dumps describe their extensions.
    fn comment_on_other(&mut self) -> Parse<Statement> {
        if self.peek_words(&["EXTENSION"]) {
            self.expect("EXTENSION")?;
            if is_built_in(&fold(&self.ident()?)) {
                self.skip_rest();
                return Ok(Statement::NoOp(NoOp {
                    tag: "COMMENT",
                    warning: None,
                }));
            }
            return Ok(self.unsupported("COMMENT ON EXTENSION"));
        }
        self.unsupported_after("COMMENT ON")
    }
}

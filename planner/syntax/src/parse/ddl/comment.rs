//! COMMENT ON.

use crate::ast::{Comment, CommentOn, NoOp, Statement, TypeKeyword};
use crate::extension::is_built_in;
use crate::parse;
use crate::parse::ddl::function::{function_keyword, function_name};
use crate::parse::{Parse, StatementParser, fold, object_kind, unsupported_after};

pub(crate) fn comment(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("COMMENT")?;
    parser.expect("ON")?;
    let on = if parser.accept(&["COLUMN"]) {
        CommentOn::Column(parser.object_name()?)
    } else if parser.accept(&["CONSTRAINT"]) {
        let name = parser.ident()?;
        parser.expect("ON")?;
        if parser.accept(&["DOMAIN"]) {
            CommentOn::DomainConstraint {
                name,
                domain: parser.object_name()?,
            }
        } else {
            CommentOn::Constraint {
                name,
                table: parser.object_name()?,
            }
        }
    } else if parser.accept(&["POLICY"]) {
        let name = parser.ident()?;
        parser.expect("ON")?;
        CommentOn::Policy {
            name,
            relation: parser.object_name()?,
        }
    } else if parser.accept(&["TRIGGER"]) {
        let name = parser.ident()?;
        parser.expect("ON")?;
        CommentOn::Trigger {
            name,
            relation: parser.object_name()?,
        }
    } else if let Some(keyword) = function_keyword(parser) {
        CommentOn::Function(function_name(parser, keyword)?)
    } else if let Some(kind) = super::text_object::text_object_keyword(parser) {
        CommentOn::TextObject(kind, parser.object_name()?)
    } else if parser.accept(&["TYPE"]) {
        CommentOn::Type(TypeKeyword::Type, parser.object_name()?)
    } else if parser.accept(&["DOMAIN"]) {
        CommentOn::Type(TypeKeyword::Domain, parser.object_name()?)
    } else if let Some(kind) = object_kind(parser) {
        CommentOn::Object(kind, parser.object_name()?)
    } else {
        return comment_on_other(parser);
    };
    parser.expect("IS")?;
    let text = if parser.accept(&["NULL"]) {
        None
    } else {
        Some(parser.string()?)
    };
    Ok(Statement::Comment(Comment { on, text }))
}

/// Dumps describe their extensions.
fn comment_on_other(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if parser.peek_words(&["EXTENSION"]) {
        parser.expect("EXTENSION")?;
        if is_built_in(&fold(&parser.ident()?)) {
            parser.skip_rest();
            return Ok(Statement::NoOp(NoOp {
                tag: "COMMENT",
                warning: None,
            }));
        }
        return Ok(parse::unsupported(parser, "COMMENT ON EXTENSION"));
    }
    unsupported_after(parser, "COMMENT ON")
}

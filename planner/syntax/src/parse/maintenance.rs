//! VACUUM, REINDEX, ANALYZE and CHECKPOINT.

use super::option::parenthesized_options;
use super::{Parse, StatementParser};
use crate::ast::{NoOp, ObjectKind, Statement};
use sqlparser::tokenizer::Token;

const REINDEXED: [(&str, ObjectKind); 4] = [
    ("INDEX", ObjectKind::Index),
    ("TABLE", ObjectKind::Table),
    ("SCHEMA", ObjectKind::Schema),
    ("DATABASE", ObjectKind::Database),
];

/// There are no statistics to gather, and commits are on disk.
pub(super) fn without_effect(parser: &mut StatementParser<'_>, tag: &'static str) -> Statement {
    parser.skip_rest();
    Statement::NoOp(NoOp {
        tag,
        warning: Some(format!("{tag} has no effect")),
    })
}

pub(super) fn vacuum(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("VACUUM")?;
    let is_full = if parser.peek_is(&Token::LParen) {
        parenthesized_options(parser)?
            .iter()
            .any(|option| option.name == "full" && option.as_bool() == Some(true))
    } else {
        parser.accept(&["FULL"])
    };
    for option in ["FREEZE", "VERBOSE", "ANALYZE", "ANALYSE"] {
        parser.accept(&[option]);
    }
    let (mut tables, mut has_more) = (vec![], !parser.at_end());
    while has_more {
        tables.push(parser.object_name()?);
        // The columns are for ANALYZE.
        if parser.accept_token(&Token::LParen) {
            parser.object_names()?;
            parser.expect_token(&Token::RParen)?;
        }
        has_more = parser.accept_token(&Token::Comma);
    }
    Ok(Statement::Vacuum { tables, is_full })
}

pub(super) fn reindex(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("REINDEX")?;
    if parser.peek_is(&Token::LParen) {
        parenthesized_options(parser)?;
    }
    let kind = REINDEXED.iter().find(|(word, _)| parser.accept(&[word]));
    parser.accept(&["CONCURRENTLY"]);
    match kind {
        Some((_, kind)) if !parser.at_end() => Ok(Statement::Reindex(*kind, parser.object_name()?)),
        // System relations have no stored indexes.
        Some(_) | None => Ok(without_effect(parser, "REINDEX")),
    }
}

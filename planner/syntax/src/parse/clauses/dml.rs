//! The source of INSERT, the target of ON CONFLICT, and subscripts in SET.

use super::ClausePass;
use super::tokens::Output;
use crate::ast::clauses::{Clause, Inference};
use crate::parse::Parse;
use crate::parse::lex::keyword;
use sqlparser::ast::Expr;
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

/// The position in an INSERT, UPDATE or MERGE. Indexes are those of the output.
#[derive(Default)]
pub(super) struct WriteScope {
    insert: Option<Span>,
    /// The closing parenthesis around the source, which is left out.
    source_end: Option<Span>,
    /// The index after ON CONFLICT.
    conflict_target: Option<usize>,
    set: SetClause,
}

#[derive(Clone, Copy, Default)]
enum SetClause {
    #[default]
    Outside,
    /// After UPDATE.
    Expected,
    /// In the assignment that begins at this index.
    Assignment(usize),
}

impl WriteScope {
    pub fn is_insert(&self) -> bool {
        self.insert.is_some()
    }

    pub fn track(&mut self, token: &TokenWithSpan, output: &Output) {
        use Keyword::{DISTINCT, FROM, INSERT, INTO, RETURNING, SET, UPDATE, WHERE};
        use SetClause::{Assignment, Expected, Outside};
        let (word, before) = (keyword(token), output.keyword_back(0));
        if (before, word) == (Some(INSERT), Some(INTO)) {
            self.insert = Some(output.back(0).span);
        }
        self.set = match (self.set, &token.token, word) {
            (Outside, _, Some(UPDATE)) => Expected,
            (Expected, _, Some(SET)) | (Assignment(_), Token::Comma, _) => {
                Assignment(output.len() + 1)
            }
            // A further action of MERGE.
            (Assignment(_), _, Some(SET)) if before == Some(UPDATE) => Assignment(output.len() + 1),
            (Expected, Token::Comma, _) | (_, _, Some(WHERE | RETURNING)) => Outside,
            // IS DISTINCT FROM is part of a value.
            (_, _, Some(FROM)) if before != Some(DISTINCT) => Outside,
            (same, ..) => same,
        };
    }
}

/// Drops the parentheses of `INTO t (VALUES (1))` and `INTO t (WITH ...)`, which sqlparser takes
/// for those of columns.
pub(super) fn begin_source(pass: &mut ClausePass<'_>) {
    let (input, output) = (&pass.input, &pass.output);
    let is_query =
        input.is_word(1, "with") || input.is_word(1, "values") && *input.token(2) == Token::LParen;
    let alias = if output.keyword_back(1) == Some(Keyword::AS) {
        2
    } else {
        0
    };
    if !is_query
        || pass.scope.write.insert != Some(output.back(alias + output.name_length(alias) + 1).span)
    {
        return;
    }
    let close = input.depths_from(0).find(|(_, depth)| *depth == 0);
    // If more of the query follows, the parentheses are needed.
    if let Some((close, _)) = close
        && matches!(
            input.keyword(close + 1),
            None | Some(Keyword::ON | Keyword::RETURNING)
        )
    {
        pass.scope.write.source_end = Some(input.peek(close).span);
        pass.input.skip(1);
    }
}

pub(super) fn end_source(pass: &mut ClausePass<'_>) {
    if pass.scope.write.source_end == Some(pass.input.peek(0).span) {
        pass.input.skip(1);
    }
}

pub(super) fn begin_conflict_target(pass: &mut ClausePass<'_>) {
    if pass.input.starts_with("ON CONFLICT") {
        pass.scope.write.conflict_target = Some(pass.output.len() + 2);
    }
}

/// Records a target that has expressions or a WHERE clause.
pub(super) fn end_conflict_target(pass: &mut ClausePass<'_>) -> Parse<()> {
    let write = &mut pass.scope.write;
    let Some((insert, start)) = write.insert.zip(write.conflict_target.take()) else {
        return Ok(());
    };
    let is_column = |pair: &[TokenWithSpan]| {
        matches!(pair[0].token, Token::Word(_))
            && pair
                .get(1)
                .is_some_and(|end| matches!(end.token, Token::Comma | Token::RParen))
    };
    if pass.output.get(start).token != Token::LParen
        || pass.output.since(start + 1).chunks(2).all(is_column)
    {
        return Ok(());
    }
    let inference = pass.take_parsed(start, |parser| {
        let keys = parser.sql(|p| {
            p.parse_parenthesized(|p| p.parse_comma_separated(Parser::parse_create_index_expr))
        })?;
        Ok(Inference {
            elements: keys.into_iter().map(|key| key.column.expr).collect(),
            predicate: parser
                .accept(&["WHERE"])
                .then(|| parser.expr())
                .transpose()?,
        })
    })?;
    pass.record(insert, Clause::Inference(Box::new(inference)));
    Ok(())
}

/// At the equals sign of `SET j['a'][0] = value`: leaves the name of the column.
pub(super) fn subscripts(pass: &mut ClausePass<'_>) -> Parse<()> {
    let SetClause::Assignment(start) = pass.scope.write.set else {
        return Ok(());
    };
    let [column, first, ..] = pass.output.since(start) else {
        return Ok(());
    };
    let (Token::Word(name), Token::LBracket) = (&column.token, &first.token) else {
        return Ok(());
    };
    let span = column.span;
    let root = Expr::Identifier(name.to_ident(span));
    let subscripts = pass.take_parsed(start + 1, |parser| {
        match parser.sql(|p| p.parse_compound_expr(root, vec![]))? {
            Expr::CompoundFieldAccess { access_chain, .. } => Ok(access_chain),
            _ => Err(parser.unexpected()),
        }
    })?;
    pass.record(span, Clause::Subscripts(subscripts));
    Ok(())
}

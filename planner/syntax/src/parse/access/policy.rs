//! CREATE, ALTER and DROP POLICY, and the actions of ALTER TABLE that switch policies on and off.

use crate::ast::{AlterAction, PolicyAction, PolicyClauses, PolicyStatement, Statement, position};
use crate::parse::ddl::create::idents;
use crate::parse::{self, Parse, StatementParser, fold};
use catalog::security::PolicyCommand;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

pub(crate) fn create_policy(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("POLICY")?;
    statement(parser, |parser| {
        Ok(PolicyAction::Create {
            is_permissive: is_permissive(parser)?,
            command: command(parser)?,
            clauses: clauses(parser)?,
        })
    })
}

/// After ALTER POLICY.
pub(crate) fn alter_policy(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    statement(parser, |parser| {
        if parser.accept(&["RENAME", "TO"]) {
            parser.ident().map(PolicyAction::Rename)
        } else {
            clauses(parser).map(PolicyAction::Alter)
        }
    })
}

/// After DROP POLICY.
pub(crate) fn drop_policy(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    statement(parser, |parser| {
        // Nothing depends on a policy.
        parse::cascade(parser);
        Ok(PolicyAction::Drop { if_exists })
    })
}

pub(crate) fn row_security_action(parser: &mut StatementParser<'_>) -> Option<AlterAction> {
    let actions: [(&[&str], _); 4] = [
        (&["ENABLE"], AlterAction::EnableRowSecurity(true)),
        (&["DISABLE"], AlterAction::EnableRowSecurity(false)),
        (&["FORCE"], AlterAction::ForceRowSecurity(true)),
        (&["NO", "FORCE"], AlterAction::ForceRowSecurity(false)),
    ];
    actions.into_iter().find_map(|(words, action)| {
        parser
            .accept(&[words, &["ROW", "LEVEL", "SECURITY"]].concat())
            .then_some(action)
    })
}

fn statement(
    parser: &mut StatementParser<'_>,
    action: impl FnOnce(&mut StatementParser<'_>) -> Parse<PolicyAction>,
) -> Parse<Statement> {
    let name = parser.ident()?;
    parser.expect("ON")?;
    Ok(Statement::Policy(PolicyStatement {
        name,
        relation: parser.object_name()?,
        action: action(parser)?,
    }))
}

fn is_permissive(parser: &mut StatementParser<'_>) -> Parse<bool> {
    if !parser.accept(&["AS"]) {
        return Ok(true);
    }
    let kind = parser.ident()?;
    match fold(&kind).as_str() {
        "permissive" => Ok(true),
        "restrictive" => Ok(false),
        other => {
            let message = format!("unrecognized row security option \"{other}\"");
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
                .with_hint("A policy is PERMISSIVE or RESTRICTIVE.")
                .at(position(kind.span)))
        }
    }
}

fn command(parser: &mut StatementParser<'_>) -> Parse<Option<PolicyCommand>> {
    if !parser.accept(&["FOR"]) || parser.accept(&["ALL"]) {
        return Ok(None);
    }
    let commands = [
        ("SELECT", PolicyCommand::Select),
        ("INSERT", PolicyCommand::Insert),
        ("UPDATE", PolicyCommand::Update),
        ("DELETE", PolicyCommand::Delete),
    ];
    let found = commands
        .into_iter()
        .find(|(word, _)| parser.accept(&[word]));
    found
        .map(|(_, command)| Some(command))
        .ok_or_else(|| parser.unexpected())
}

fn clauses(parser: &mut StatementParser<'_>) -> Parse<PolicyClauses> {
    Ok(PolicyClauses {
        roles: parser.accept(&["TO"]).then(|| idents(parser)).transpose()?,
        using: condition(parser, &["USING"])?,
        check: condition(parser, &["WITH", "CHECK"])?,
    })
}

pub(crate) fn condition(
    parser: &mut StatementParser<'_>,
    keywords: &[&str],
) -> Parse<Option<String>> {
    if !parser.accept(keywords) {
        return Ok(None);
    }
    parser.expect_token(&Token::LParen)?;
    // Clauses that sqlparser lacks may have lost their tokens, so the parentheses delimit the text.
    let start = parser.consumed_end();
    parser.expr()?;
    parser.expect_token(&Token::RParen)?;
    let text = &parser.source.text()[start..(parser.consumed_end() - 1).max(start)];
    // A comment at the end would swallow the parenthesis that a dump writes after the text.
    let end = parse::token_places(text)?.into_values().max().unwrap_or(1);
    Ok(Some(
        text.chars()
            .take(end - 1)
            .skip_while(|c| c.is_whitespace())
            .collect(),
    ))
}

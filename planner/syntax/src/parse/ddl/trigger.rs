//! CREATE, ALTER and DROP TRIGGER, and the actions of ALTER TABLE that enable and disable triggers.

use crate::ast::{
    AlterAction, CreateTrigger, NamedTriggers, Statement, TriggerAction, TriggerStatement,
};
use crate::error::unsupported_feature;
use crate::parse::access::policy::condition;
use crate::parse::ddl::create::idents;
use crate::parse::{self, Parse, StatementParser, fold};
use catalog::rules::Deferral;
use catalog::triggers::{Enabled, Event, Timing};
use repr::{SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

pub(super) fn create_trigger(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    let (or_replace, is_constraint) = (
        parser.accept(&["OR", "REPLACE"]),
        parser.accept(&["CONSTRAINT"]),
    );
    parser.expect("TRIGGER")?;
    let (name, timing) = (parser.ident()?, timing(parser, is_constraint)?);
    let (events, columns) = events(parser)?;
    parser.expect("ON")?;
    let relation = parser.object_name()?;
    if is_constraint && parser.accept(&["FROM"]) {
        return Err(
            unsupported_feature("FROM in CREATE CONSTRAINT TRIGGER").with_hint("Leave it out.")
        );
    }
    let deferral = is_constraint.then(|| deferral(parser)).transpose()?;
    let [old_table, new_table] = if is_constraint {
        [None, None]
    } else {
        transition_tables(parser)?
    };
    let is_for_rows = is_for_rows(parser, is_constraint)?;
    let condition = condition(parser, &["WHEN"])?;
    parser.expect("EXECUTE")?;
    if !parser.accept(&["PROCEDURE"]) {
        parser.expect("FUNCTION")?;
    }
    let create = CreateTrigger {
        or_replace,
        timing,
        events,
        columns,
        deferral,
        old_table,
        new_table,
        is_for_rows,
        condition,
        function: parser.object_name()?,
        arguments: arguments(parser)?,
    };
    let action = TriggerAction::Create(Box::new(create));
    Ok(Statement::Trigger(TriggerStatement {
        name,
        relation,
        action,
    }))
}

/// After ALTER TRIGGER.
pub(super) fn alter_trigger(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    statement(parser, |parser| {
        parser.expect("RENAME")?;
        parser.expect("TO")?;
        parser.ident().map(TriggerAction::Rename)
    })
}

/// After DROP TRIGGER.
pub(crate) fn drop_trigger(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    statement(parser, |parser| {
        // Nothing depends on a trigger.
        parse::cascade(parser);
        Ok(TriggerAction::Drop { if_exists })
    })
}

pub(super) fn trigger_action(parser: &mut StatementParser<'_>) -> Parse<Option<AlterAction>> {
    let actions: [(&[&str], _); 4] = [
        (&["ENABLE", "TRIGGER"], Enabled::OnOrigin),
        (&["DISABLE", "TRIGGER"], Enabled::Never),
        (&["ENABLE", "REPLICA", "TRIGGER"], Enabled::OnReplica),
        (&["ENABLE", "ALWAYS", "TRIGGER"], Enabled::Always),
    ];
    let Some((_, enabled)) = actions.into_iter().find(|(words, _)| parser.accept(words)) else {
        return Ok(None);
    };
    let named = if parser.accept(&["ALL"]) {
        NamedTriggers::All
    } else if parser.accept(&["USER"]) {
        NamedTriggers::User
    } else {
        NamedTriggers::One(parser.ident()?)
    };
    Ok(Some(AlterAction::Triggers { named, enabled }))
}

fn statement(
    parser: &mut StatementParser<'_>,
    action: impl FnOnce(&mut StatementParser<'_>) -> Parse<TriggerAction>,
) -> Parse<Statement> {
    let name = parser.ident()?;
    parser.expect("ON")?;
    Ok(Statement::Trigger(TriggerStatement {
        name,
        relation: parser.object_name()?,
        action: action(parser)?,
    }))
}

fn timing(parser: &mut StatementParser<'_>, is_constraint: bool) -> Parse<Timing> {
    if parser.accept(&["AFTER"]) {
        Ok(Timing::After)
    } else if !is_constraint && parser.accept(&["BEFORE"]) {
        Ok(Timing::Before)
    } else if !is_constraint && parser.accept(&["INSTEAD", "OF"]) {
        Ok(Timing::InsteadOf)
    } else {
        Err(parser.unexpected())
    }
}

/// Also returns the columns of UPDATE OF.
fn events(parser: &mut StatementParser<'_>) -> Parse<(Vec<Event>, Vec<Ident>)> {
    let (mut events, mut columns) = (vec![], vec![]);
    loop {
        let event = Event::ALL
            .into_iter()
            .find(|event| parser.accept(&[event.name()]));
        let event = event.ok_or_else(|| parser.unexpected())?;
        if events.contains(&event) {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "duplicate trigger events specified",
            ));
        }
        events.push(event);
        if event == Event::Update && parser.accept(&["OF"]) {
            columns = idents(parser)?;
        }
        if !parser.accept(&["OR"]) {
            events.sort_unstable();
            return Ok((events, columns));
        }
    }
}

fn deferral(parser: &mut StatementParser<'_>) -> Parse<Deferral> {
    let (mut is_deferrable, mut is_deferred) = (None, false);
    loop {
        if parser.accept(&["DEFERRABLE"]) {
            is_deferrable = Some(true);
        } else if parser.accept(&["NOT", "DEFERRABLE"]) {
            is_deferrable = Some(false);
        } else if parser.accept(&["INITIALLY", "DEFERRED"]) {
            is_deferred = true;
        } else if !parser.accept(&["INITIALLY", "IMMEDIATE"]) {
            break;
        }
    }
    match (is_deferrable, is_deferred) {
        (Some(false), true) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "constraint declared INITIALLY DEFERRED must be DEFERRABLE",
        )),
        (_, true) => Ok(Deferral::InitiallyDeferred),
        (Some(true), false) => Ok(Deferral::InitiallyImmediate),
        (_, false) => Ok(Deferral::NotDeferrable),
    }
}

/// The names of the old rows and of the new ones.
fn transition_tables(parser: &mut StatementParser<'_>) -> Parse<[Option<Ident>; 2]> {
    let mut names = [None, None];
    if !parser.accept(&["REFERENCING"]) {
        return Ok(names);
    }
    while let Some((at, word)) = (0..)
        .zip(["OLD", "NEW"])
        .find(|(_, word)| parser.accept(&[word]))
    {
        if parser.accept(&["ROW"]) {
            return Err(
                unsupported_feature("ROW variable naming in the REFERENCING clause")
                    .with_hint("Use OLD TABLE or NEW TABLE for naming transition tables."),
            );
        }
        parser.expect("TABLE")?;
        parser.accept(&["AS"]);
        if names[at].replace(parser.ident()?).is_some() {
            let message = format!("{word} TABLE cannot be specified multiple times");
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
    }
    if names == [None, None] {
        Err(parser.unexpected())
    } else {
        Ok(names)
    }
}

fn is_for_rows(parser: &mut StatementParser<'_>, is_constraint: bool) -> Parse<bool> {
    if !is_constraint && !parser.peek_words(&["FOR"]) {
        return Ok(false);
    }
    parser.expect("FOR")?;
    parser.accept(&["EACH"]);
    if !is_constraint && parser.accept(&["STATEMENT"]) {
        return Ok(false);
    }
    parser.expect("ROW").map(|_| true)
}

/// Each argument is a string, a number or a name, and becomes text.
fn arguments(parser: &mut StatementParser<'_>) -> Parse<Vec<String>> {
    parser.expect_token(&Token::LParen)?;
    let mut arguments = vec![];
    while !parser.sqlparser.consume_token(&Token::RParen) {
        if !arguments.is_empty() {
            parser.expect_token(&Token::Comma)?;
        }
        arguments.push(match parser.sqlparser.peek_token().token {
            Token::Number(digits, _) => {
                parser.sqlparser.advance_token();
                digits
            }
            Token::Word(word) => {
                let span = parser.sqlparser.next_token().span;
                fold(&word.into_ident(span))
            }
            _ => parser.string()?,
        });
    }
    Ok(arguments)
}

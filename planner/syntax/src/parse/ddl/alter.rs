//! ALTER.

use super::sequence::{sequence_option, sequence_options};
use crate::ast::{
    Alter, AlterAction, Change, ClusterChange, ConstraintNotes, ObjectKind, Rename, Replan,
    Statement, WithOption, position,
};
use crate::parse;
use crate::parse::access::grant::default_privileges;
use crate::parse::access::login::{allow_connections, is_template};
use crate::parse::access::policy::{alter_policy, row_security_action};
use crate::parse::access::role::{alter_role, session_setting};
use crate::parse::admin::alter_node;
use crate::parse::connector::external::alter_external;
use crate::parse::connector::ingest::{alter_source, peek_source_change};
use crate::parse::connector::sink::sink_change;
use crate::parse::ddl::constraint_notes::constraint_notes;
use crate::parse::ddl::function::{alter_function, function_keyword};
use crate::parse::ddl::retain::{alter_retain, peek_retain};
use crate::parse::ddl::sequence::alter_sequence;
use crate::parse::ddl::text_object::{alter_text_object, text_object_keyword};
use crate::parse::ddl::timestamp_interval::{alter_timestamp_interval, peek_timestamp_interval};
use crate::parse::ddl::trigger::{alter_trigger, trigger_action};
use crate::parse::ddl::types::{alter_type, type_keyword};
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser, admin, object_kind, unsupported_kind};
use catalog::Identity;
use repr::{SqlError, SqlState};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

const CLUSTER_HINT: &str = "ALTER CLUSTER can SET (PROCESSES n, WORKERS n, REPLICATION FACTOR n, MEMORY LIMIT 'size', PLACEMENT (node, ...)), RESET (PROCESSES, MEMORY LIMIT, PLACEMENT), WAIT UNTIL READY, SWAP WITH and RENAME TO.";
const DATABASE_HINT: &str = "ALTER DATABASE can RENAME TO, OWNER TO, SET, RESET, ALLOW_CONNECTIONS and IS_TEMPLATE. REVOKE CONNECT keeps roles out, and DROP DATABASE ... WITH (FORCE) ends their sessions.";
const SOURCE_HINT: &str = "ALTER SOURCE can REFRESH, SET (TTL ...), RENAME TO, SET SCHEMA and OWNER TO. CREATE TABLE ... FROM SOURCE adds a table, DROP TABLE removes one.";
const SINK_HINT: &str = "ALTER SINK can SET FROM, SET (...), RESET (...), PAUSE, RESUME, SKIP CHANGE, RENAME TO, SET SCHEMA and OWNER TO.";
const HINT: &str = "It can be renamed, moved to another schema and given to another owner; materialized views and indexes can REPLAN.";

pub(crate) fn alter(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("ALTER")?;
    if let Some(keyword) = function_keyword(parser) {
        return alter_function(parser, keyword);
    }
    if parser.accept(&["TRIGGER"]) {
        return alter_trigger(parser);
    }
    if let Some(kind) = text_object_keyword(parser) {
        return alter_text_object(parser, kind);
    }
    if parser.accept(&["POLICY"]) {
        return alter_policy(parser);
    }
    if parser.accept(&["NODE"]) {
        return alter_node(parser);
    }
    if parser.accept(&["SYSTEM", "ROTATE"]) {
        return admin::rotate(parser);
    }
    if parser.accept(&["SEQUENCE"]) {
        return alter_sequence(parser);
    }
    if parser.accept(&["DEFAULT", "PRIVILEGES"]) {
        return default_privileges(parser);
    }
    if let Some(kind) = type_keyword(parser) {
        return alter_type(parser, kind);
    }
    let Some(kind) = object_kind(parser) else {
        return unsupported_kind(parser, "ALTER");
    };
    if kind == ObjectKind::Role {
        return alter_role(parser);
    }
    if matches!(kind, ObjectKind::Secret | ObjectKind::Connection) {
        return alter_external(parser, kind);
    }
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    parser.accept(&["ONLY"]);
    let name = parser.object_name()?;
    // `t *` includes the tables that inherit from t, of which there are none.
    parser.accept_token(&Token::Mul);
    let swaps = matches!(kind, ObjectKind::Schema | ObjectKind::Cluster)
        && parser.accept(&["SWAP", "WITH"]);
    if swaps || parser.accept(&["RENAME", "TO"]) {
        let to = parser.ident()?;
        return Ok(Statement::Rename(Rename {
            swaps,
            kind,
            if_exists,
            name,
            to,
        }));
    }
    if kind == ObjectKind::Source && peek_source_change(parser) {
        return alter_source(parser, name, if_exists);
    }
    if kind == ObjectKind::Source && peek_timestamp_interval(parser) {
        return alter_timestamp_interval(parser, name, if_exists);
    }
    if peek_retain(parser) {
        return alter_retain(parser, kind, name, if_exists);
    }
    if parser.accept(&["REPLAN"]) {
        return Ok(Statement::Replan(Replan {
            kind,
            if_exists,
            name,
        }));
    }
    let sets = parser.peek_words(&["SET"]) || parser.peek_words(&["RESET"]);
    if kind == ObjectKind::Database && sets && !parser.peek_words(&["SET", "TABLESPACE"]) {
        let database = parser.single(name)?;
        return session_setting(parser, None, Some(database));
    }
    if kind == ObjectKind::Database
        && (parser.accept(&["ALLOW_CONNECTIONS"]) || parser.accept(&["WITH", "ALLOW_CONNECTIONS"]))
    {
        let database = parser.single(name)?;
        return allow_connections(parser, database);
    }
    if kind == ObjectKind::Database
        && (parser.accept(&["IS_TEMPLATE"]) || parser.accept(&["WITH", "IS_TEMPLATE"]))
    {
        let database = parser.single(name)?;
        return is_template(parser, database);
    }
    if kind == ObjectKind::Cluster
        && let Some(change) = cluster_change(parser)?
    {
        let name = parser.single(name)?;
        return Ok(Statement::AlterCluster {
            name,
            if_exists,
            change,
        });
    }
    if parser.at_end() {
        return Err(parser.unexpected());
    }
    let notes = if kind == ObjectKind::Table {
        constraint_notes(parser, false)
    } else {
        ConstraintNotes::default()
    };
    let change = match alter_change(parser, kind)? {
        Some(change) => change,
        None => {
            let hint = match kind {
                ObjectKind::Cluster => CLUSTER_HINT,
                ObjectKind::Database => DATABASE_HINT,
                ObjectKind::Source => SOURCE_HINT,
                ObjectKind::Sink => SINK_HINT,
                _ => HINT,
            };
            parser.skip_rest();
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

fn cluster_change(parser: &mut StatementParser<'_>) -> Parse<Option<ClusterChange>> {
    if parser.accept(&["SET"]) {
        let options = parenthesized_options(parser)?;
        let wait = parser
            .accept(&["WITH"])
            .then(|| {
                parser.expect_token(&Token::LParen)?;
                let options = wait_until_ready(parser)?;
                parser.expect_token(&Token::RParen).map(|()| options)
            })
            .transpose()?;
        return Ok(Some(ClusterChange::Set { options, wait }));
    }
    if parser.peek_words(&["WAIT"]) {
        return Ok(Some(ClusterChange::Set {
            options: vec![],
            wait: Some(wait_until_ready(parser)?),
        }));
    }
    if parser.accept(&["RESET"]) {
        return Ok(Some(ClusterChange::Reset(parenthesized_options(parser)?)));
    }
    Ok(None)
}

fn wait_until_ready(parser: &mut StatementParser<'_>) -> Parse<Vec<WithOption>> {
    parser.expect("WAIT")?;
    if parser.peek_words(&["FOR"]) {
        return Err(crate::error::unsupported_feature("WAIT FOR")
            .with_hint("Use WAIT UNTIL READY (TIMEOUT '...')."));
    }
    parser.expect("UNTIL")?;
    parser.expect("READY")?;
    if parser.peek_is(&Token::LParen) {
        parenthesized_options(parser)
    } else {
        Ok(vec![])
    }
}

/// `None`: this kind of object cannot be changed like this.
fn alter_change(parser: &mut StatementParser<'_>, kind: ObjectKind) -> Parse<Option<Change>> {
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
    if is_relation && parser.accept(&["RENAME"]) {
        let is_constraint = parser.accept(&["CONSTRAINT"]);
        if !is_constraint {
            parser.accept(&["COLUMN"]);
        }
        let from = parser.ident()?;
        parser.expect("TO")?;
        let to = parser.ident()?;
        return Ok(Some(if is_constraint {
            Change::RenameConstraint { from, to }
        } else {
            Change::RenameColumn { from, to }
        }));
    }
    if is_relation && parser.accept(&["SET", "SCHEMA"]) {
        return Ok(Some(Change::SetSchema(parser.ident()?)));
    }
    if kind == ObjectKind::Table {
        let mut actions = vec![alter_action(parser)?];
        while parser.accept_token(&Token::Comma) {
            actions.push(alter_action(parser)?);
        }
        return Ok(Some(Change::Actions(actions)));
    }
    if kind == ObjectKind::MaterializedView
        && let Some(action) = row_security_action(parser)
    {
        return Ok(Some(Change::Actions(vec![action])));
    }
    if kind == ObjectKind::Sink
        && let Some(change) = sink_change(parser)?
    {
        return Ok(Some(Change::Sink(change)));
    }
    if matches!(kind, ObjectKind::View | ObjectKind::Source) && peek_parameters(parser) {
        return Ok(Some(Change::Actions(vec![alter_action(parser)?])));
    }
    if has_owner && parser.accept(&["OWNER", "TO"]) {
        return Ok(Some(Change::Actions(vec![AlterAction::Owner(
            parser.ident()?,
        )])));
    }
    Ok(None)
}

fn alter_action(parser: &mut StatementParser<'_>) -> Parse<AlterAction> {
    if parser.accept(&["OWNER", "TO"]) {
        return Ok(AlterAction::Owner(parser.ident()?));
    }
    if parser.accept(&["ADD"]) {
        return add(parser);
    }
    if parser.accept(&["DROP"]) {
        return drop_part(parser);
    }
    if parser.accept(&["ALTER"]) {
        return alter_column(parser);
    }
    if parser.accept(&["VALIDATE", "CONSTRAINT"]) {
        return Ok(AlterAction::ValidateConstraint(parser.ident()?));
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
    if let Some(action) = row_security_action(parser) {
        return Ok(action);
    }
    if peek_parameters(parser) {
        let resets = parser.peek_words(&["RESET"]);
        parser.sqlparser.advance_token();
        let options = parenthesized_options(parser)?;
        return Ok(AlterAction::Parameters { options, resets });
    }
    if let Some(action) = trigger_action(parser)? {
        return Ok(action);
    }
    if STORAGE.iter().any(|words| parser.peek_words(words)) {
        skip_action(parser);
        return Ok(AlterAction::Storage);
    }
    const UNSUPPORTED: &[&str] = &[
        "ENABLE", "DISABLE", "NO", "INHERIT", "OF", "NOT", "ATTACH", "DETACH",
    ];
    match parser.word(0) {
        Some(word) if UNSUPPORTED.contains(&word.as_str()) => {
            let next = parser.word(1).map_or_else(String::new, |w| format!(" {w}"));
            Ok(unsupported_action(
                parser,
                format!("ALTER TABLE ... {word}{next}"),
            ))
        }
        Some(_) | None => Err(parser.unexpected()),
    }
}

/// Whether `SET (` or `RESET (` follows.
fn peek_parameters(parser: &StatementParser<'_>) -> bool {
    (parser.peek_words(&["SET"]) || parser.peek_words(&["RESET"]))
        && parser.sqlparser.peek_nth_token_ref(1).token == Token::LParen
}

fn add(parser: &mut StatementParser<'_>) -> Parse<AlterAction> {
    let word = parser.word(0);
    // A column may have the name `exclude`.
    let is_exclusion =
        word.as_deref() == Some("EXCLUDE") && parser.word(1).is_none_or(|next| next == "USING");
    if matches!(
        word.as_deref(),
        Some("CONSTRAINT" | "PRIMARY" | "UNIQUE" | "FOREIGN" | "CHECK")
    ) || is_exclusion
    {
        let constraint = parser.sql(|p| p.parse_optional_table_constraint())?;
        let constraint = constraint.ok_or_else(|| parser.unexpected())?;
        return Ok(AlterAction::AddConstraint {
            constraint: Box::new(constraint),
            is_valid: !parser.accept(&["NOT", "VALID"]),
        });
    }
    parser.accept(&["COLUMN"]);
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let column = Box::new(parser.sql(|p| p.parse_column_def())?);
    Ok(AlterAction::AddColumn {
        column,
        if_not_exists,
        end: position(parser.last_token().span),
    })
}

fn drop_part(parser: &mut StatementParser<'_>) -> Parse<AlterAction> {
    let is_constraint = parser.accept(&["CONSTRAINT"]);
    if !is_constraint {
        parser.accept(&["COLUMN"]);
    }
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let name = parser.ident()?;
    let cascade = parse::cascade(parser);
    Ok(if is_constraint {
        AlterAction::DropConstraint {
            name,
            if_exists,
            cascade,
        }
    } else {
        AlterAction::DropColumn {
            name,
            if_exists,
            cascade,
        }
    })
}

fn alter_column(parser: &mut StatementParser<'_>) -> Parse<AlterAction> {
    if parser.accept(&["CONSTRAINT"]) {
        return Ok(unsupported_action(parser, "ALTER CONSTRAINT".to_owned()));
    }
    parser.accept(&["COLUMN"]);
    let column = parser.ident()?;
    if parser.accept(&["TYPE"]) || parser.accept(&["SET", "DATA", "TYPE"]) {
        return column_type(parser, column);
    }
    let value = if parser.accept(&["SET", "DEFAULT"]) {
        Some(Some(Box::new(parser.expr()?)))
    } else {
        parser.accept(&["DROP", "DEFAULT"]).then_some(None)
    };
    if let Some(value) = value {
        return Ok(AlterAction::SetDefault { column, value });
    }
    for (word, not_null) in [("SET", true), ("DROP", false)] {
        if parser.accept(&[word, "NOT", "NULL"]) {
            return Ok(AlterAction::SetNotNull { column, not_null });
        }
    }
    let word = parser.word(1).unwrap_or_default();
    match parser.word(0).as_deref() {
        Some("SET" | "RESET")
            if matches!(word.as_str(), "" | "STATISTICS" | "STORAGE" | "COMPRESSION") =>
        {
            skip_action(parser);
            Ok(AlterAction::Storage)
        }
        Some("DROP") if word == "EXPRESSION" => {
            parser.expect("DROP")?;
            parser.expect("EXPRESSION")?;
            let if_exists = parser.accept(&["IF", "EXISTS"]);
            Ok(AlterAction::DropExpression { column, if_exists })
        }
        Some("ADD") => add_identity(parser, column),
        Some("DROP") => {
            parser.expect("DROP")?;
            parser.expect("IDENTITY")?;
            let if_exists = parser.accept(&["IF", "EXISTS"]);
            Ok(AlterAction::DropIdentity { column, if_exists })
        }
        Some("SET" | "RESTART") => set_identity(parser, column),
        Some(_) | None => Err(parser.unexpected()),
    }
}

/// `SET GENERATED ...`, `SET option` and `RESTART`, one or more of them.
fn set_identity(parser: &mut StatementParser<'_>, column: Ident) -> Parse<AlterAction> {
    let (mut identity, mut options) = (None, vec![]);
    loop {
        let is_set = parser.accept(&["SET"]);
        if is_set && parser.peek_words(&["GENERATED"]) {
            let again = identity.replace(generated(parser)?).is_some();
            if again {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "conflicting or redundant options",
                ));
            }
            continue;
        }
        if !is_set && !parser.peek_words(&["RESTART"]) {
            break;
        }
        let option = parser.sql(sequence_option)?;
        options.push(option.ok_or_else(|| parser.unexpected())?);
    }
    Ok(AlterAction::SetIdentity {
        column,
        identity,
        options,
    })
}

/// `GENERATED ALWAYS` or `GENERATED BY DEFAULT`.
fn generated(parser: &mut StatementParser<'_>) -> Parse<Identity> {
    parser.expect("GENERATED")?;
    if parser.accept(&["ALWAYS"]) {
        return Ok(Identity::Always);
    }
    if parser.accept(&["BY", "DEFAULT"]) {
        Ok(Identity::ByDefault)
    } else {
        Err(parser.unexpected())
    }
}

fn add_identity(parser: &mut StatementParser<'_>, column: Ident) -> Parse<AlterAction> {
    parser.expect("ADD")?;
    let identity = generated(parser)?;
    parser.expect("AS")?;
    parser.expect("IDENTITY")?;
    let mut options = vec![];
    if parser.accept_token(&Token::LParen) {
        options = parser.sql(sequence_options)?;
        parser.expect_token(&Token::RParen)?;
    }
    Ok(AlterAction::AddIdentity {
        column,
        identity,
        options,
    })
}

fn column_type(parser: &mut StatementParser<'_>, column: Ident) -> Parse<AlterAction> {
    let ty = Box::new(parser.sql(|p| p.parse_data_type())?);
    let collation = if parser.accept(&["COLLATE"]) {
        Some(parser.object_name()?)
    } else {
        None
    };
    let using = if parser.accept(&["USING"]) {
        Some(Box::new(parser.expr()?))
    } else {
        None
    };
    Ok(AlterAction::SetType {
        column,
        ty,
        collation,
        using,
    })
}

fn unsupported_action(parser: &mut StatementParser<'_>, what: String) -> AlterAction {
    skip_action(parser);
    AlterAction::Unsupported(what)
}

/// Skips to the next comma outside of parentheses.
fn skip_action(parser: &mut StatementParser<'_>) {
    let mut depth = 0usize;
    while !parser.at_end() {
        match parser.sqlparser.peek_token_ref().token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Comma if depth == 0 => return,
            _ => {}
        }
        parser.sqlparser.advance_token();
    }
}

//! CREATE SOURCE, CREATE TABLE FROM SOURCE and ALTER SOURCE REFRESH.

use crate::ast::{
    CreateSource, IngestStatement, NewConnector, SourceChange, SourceFrom, SourceOptions,
    Statement, TableFromSource, UpstreamColumnOptions, UpstreamTables,
};
use crate::error::unsupported_feature;
use crate::parse::connector::messages::message_clauses;
use crate::parse::connector::webhook::webhook_clauses;
use crate::parse::ddl::create::{self, in_cluster};
use crate::parse::ddl::timestamp_interval::interval_among_options;
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser, unsupported_after};
use repr::{SqlError, SqlState};
use sqlparser::ast::ObjectName;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Features of connectors whose syntax this parser does not know: the first word of the statement,
/// words in it, the feature, and a hint.
const NOT_SUPPORTED: &[(&str, &[&str], &str, &str)] = &[
    ("CREATE", &["SSH", "TUNNEL"], "an SSH tunnel", TUNNEL_HINT),
    ("ALTER", &["SSH", "TUNNEL"], "an SSH tunnel", TUNNEL_HINT),
    (
        "CREATE",
        &["AWS", "PRIVATELINK"],
        "AWS PRIVATELINK",
        TUNNEL_HINT,
    ),
    (
        "CREATE",
        &["TO", "ICEBERG"],
        "a connection to Iceberg",
        ICEBERG_HINT,
    ),
    (
        "CREATE",
        &["INTO", "ICEBERG"],
        "a sink into Iceberg",
        ICEBERG_HINT,
    ),
    (
        "CREATE",
        &["ASSUME", "ROLE"],
        "ASSUME ROLE",
        "Give ACCESS KEY ID and SECRET ACCESS KEY.",
    ),
    (
        "CREATE",
        &["EXPOSE", "PROGRESS"],
        "EXPOSE PROGRESS",
        "The rows of the source show its position.",
    ),
    (
        "CREATE",
        &["FORMAT", "REGEX"],
        "FORMAT REGEX",
        "Use FORMAT TEXT, and regexp_match in a view.",
    ),
];
const TUNNEL_HINT: &str = "Run a tunnel beside each node, and give its HOST and PORT.";
const ICEBERG_HINT: &str =
    "Sinks write INTO POSTGRES, HTTP and KAFKA. COPY ... TO writes Parquet files.";

/// 0A000 in place of a syntax error, if the statement asks for one of these features.
pub(crate) fn not_supported(statement: &[TokenWithSpan], error: SqlError) -> SqlError {
    let tokens = statement.iter().map(|token| &token.token);
    let word = |token: &Token| match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_uppercase(),
        _ => String::new(),
    };
    let words: Vec<String> = tokens.map(word).collect();
    let found = NOT_SUPPORTED.iter().find(|(first, wanted, ..)| {
        words.first().is_some_and(|word| word == first)
            && words.windows(wanted.len()).any(|found| found == *wanted)
    });
    match found.filter(|_| error.sqlstate == SqlState::SYNTAX_ERROR) {
        Some((_, _, what, hint)) => unsupported_feature(what).with_hint(*hint),
        None => error,
    }
}

/// Parses the words after CREATE SOURCE or CREATE SINK, up to and including FROM.
pub(super) fn new_connector(parser: &mut StatementParser<'_>) -> Parse<NewConnector> {
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    let cluster = in_cluster(parser)?;
    parser.expect("FROM")?;
    Ok(NewConnector {
        name,
        if_not_exists,
        cluster,
    })
}

pub(crate) fn create_source(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("SOURCE")?;
    let head = new_connector(parser)?;
    if parser.accept(&["WEBHOOK"]) {
        let webhook = IngestStatement::Webhook(head, webhook_clauses(parser)?);
        return Ok(Statement::Ingest(Box::new(webhook)));
    }
    let mut columns = UpstreamColumnOptions::default();
    let mut options = SourceOptions::default();
    let from = match source_from(parser, &mut columns, &mut options)? {
        None => return unsupported_after(parser, "CREATE SOURCE FROM"),
        Some(SourceFrom::Generator { name, options }) if name == "counter" => {
            return Ok(Statement::CreateSource(CreateSource {
                name: head.name,
                if_not_exists: head.if_not_exists,
                cluster: head.cluster,
                options,
            }));
        }
        Some(from) => from,
    };
    let tables = match from {
        SourceFrom::Kafka { .. } => UpstreamTables::None,
        SourceFrom::Postgres { .. } | SourceFrom::MySql(_) | SourceFrom::Generator { .. } => {
            upstream_tables(parser)?
        }
    };
    if message_clauses(parser)?.is_some() {
        return Err(unsupported_feature("FORMAT for this source")
            .with_hint("Only sources FROM KAFKA have formats."));
    }
    Ok(Statement::Ingest(Box::new(IngestStatement::Source {
        head,
        from,
        columns,
        options,
        tables,
    })))
}

/// `None` if it is no known kind of source.
fn source_from(
    parser: &mut StatementParser<'_>,
    columns: &mut UpstreamColumnOptions,
    options: &mut SourceOptions,
) -> Parse<Option<SourceFrom>> {
    Ok(Some(if parser.accept(&["POSTGRES"]) {
        let connection = connection_name(parser)?;
        parser.expect_token(&Token::LParen)?;
        parser.expect("PUBLICATION")?;
        parser.accept_token(&Token::Eq);
        let publication = parser.string()?;
        more_options(parser, |parser| source_option(parser, columns, options))?;
        SourceFrom::Postgres {
            connection,
            publication,
        }
    } else if parser.accept(&["MYSQL"]) {
        let connection = connection_name(parser)?;
        if parser.accept_token(&Token::LParen) {
            source_option(parser, columns, options)?;
            more_options(parser, |parser| source_option(parser, columns, options))?;
        }
        SourceFrom::MySql(connection)
    } else if parser.accept(&["KAFKA"]) {
        SourceFrom::Kafka {
            connection: connection_name(parser)?,
            options: parenthesized_options(parser)?,
            messages: message_clauses(parser)?,
        }
    } else if parser.accept(&["LOAD", "GENERATOR"]) {
        let name = crate::parse::fold(&parser.ident()?);
        let options = if parser.peek_is(&Token::LParen) {
            parenthesized_options(parser)?
        } else {
            vec![]
        };
        SourceFrom::Generator { name, options }
    } else {
        return Ok(None);
    }))
}

/// `CONNECTION name`
pub(super) fn connection_name(parser: &mut StatementParser<'_>) -> Parse<ObjectName> {
    parser.expect("CONNECTION")?;
    parser.object_name()
}

/// Whether [`alter_source`] parses the words after ALTER SOURCE name.
pub(crate) fn peek_source_change(parser: &StatementParser<'_>) -> bool {
    let has_list = parser.sqlparser.peek_nth_token_ref(1).token == Token::LParen;
    parser.peek_words(&["REFRESH"])
        || parser.peek_words(&["SET"]) && has_list && parser.word(2).unwrap_or_default() == "AUTO"
}

pub(crate) fn alter_source(
    parser: &mut StatementParser<'_>,
    source: ObjectName,
    if_exists: bool,
) -> Parse<Statement> {
    let change = if !parser.accept(&["REFRESH"]) {
        parser.expect("SET")?;
        parser.expect_token(&Token::LParen)?;
        let mut options = SourceOptions::default();
        auto_add(parser, &mut options)?;
        more_options(parser, |parser| {
            if parser.peek_words(&["TIMESTAMP"]) {
                return Err(interval_among_options());
            }
            auto_add(parser, &mut options)
        })?;
        SourceChange::Set(options)
    } else if parser.peek_words(&["REFERENCES"]) {
        return unsupported_after(parser, "ALTER SOURCE ... REFRESH");
    } else if parser.accept(&["TABLE"]) {
        SourceChange::Refresh(parser.object_names()?)
    } else {
        SourceChange::Refresh(vec![])
    };
    Ok(Statement::Ingest(Box::new(IngestStatement::Alter {
        source,
        if_exists,
        change,
    })))
}

fn upstream_tables(parser: &mut StatementParser<'_>) -> Parse<UpstreamTables> {
    if !parser.accept(&["FOR"]) {
        return Ok(UpstreamTables::None);
    }
    if parser.accept(&["ALL", "TABLES"]) {
        return Ok(UpstreamTables::All);
    }
    let schemas = parser.accept(&["SCHEMAS"]);
    if !schemas {
        parser.expect("TABLES")?;
    }
    parser.expect_token(&Token::LParen)?;
    let tables = if schemas {
        UpstreamTables::Schemas(create::idents(parser)?)
    } else {
        let mut tables = vec![];
        loop {
            let reference = parser.object_name()?;
            let name = if parser.accept(&["AS"]) || parser.accept(&["INTO"]) {
                Some(parser.object_name()?)
            } else {
                None
            };
            tables.push((reference, name));
            if !parser.accept_token(&Token::Comma) {
                break UpstreamTables::Named(tables);
            }
        }
    };
    parser.expect_token(&Token::RParen)?;
    Ok(tables)
}

/// `TEXT COLUMNS (...)` or `EXCLUDE COLUMNS (...)`
fn column_wish(parser: &mut StatementParser<'_>, columns: &mut UpstreamColumnOptions) -> Parse<()> {
    let list = if parser.accept(&["TEXT"]) {
        &mut columns.text
    } else {
        parser.expect("EXCLUDE")?;
        &mut columns.excluded
    };
    parser.expect("COLUMNS")?;
    parser.accept_token(&Token::Eq);
    parser.expect_token(&Token::LParen)?;
    list.extend(parser.object_names()?);
    parser.expect_token(&Token::RParen)
}

fn source_option(
    parser: &mut StatementParser<'_>,
    columns: &mut UpstreamColumnOptions,
    options: &mut SourceOptions,
) -> Parse<()> {
    if parser.accept(&["EXCLUDE", "TABLES"]) {
        parser.accept_token(&Token::Eq);
        parser.expect_token(&Token::LParen)?;
        options.excluded_tables.extend(parser.object_names()?);
        parser.expect_token(&Token::RParen)
    } else if parser.accept(&["KEEP", "SCHEMAS"]) {
        flag(parser, &mut options.keeps_schemas)
    } else if parser.accept(&["KEEP", "COLLATIONS"]) {
        flag(parser, &mut options.keeps_collations)
    } else if parser.peek_words(&["AUTO"]) {
        auto_add(parser, options)
    } else {
        column_wish(parser, columns)
    }
}

/// `AUTO ADD {COLUMNS | TABLES} [[=] {TRUE | FALSE}]`
fn auto_add(parser: &mut StatementParser<'_>, options: &mut SourceOptions) -> Parse<()> {
    parser.expect("AUTO")?;
    parser.expect("ADD")?;
    if parser.accept(&["COLUMNS"]) {
        return flag(parser, &mut options.adds_columns);
    }
    parser.expect("TABLES")?;
    flag(parser, &mut options.adds_tables)
}

fn flag(parser: &mut StatementParser<'_>, value: &mut Option<bool>) -> Parse<()> {
    let needs_value = parser.accept_token(&Token::Eq);
    let is_set = !parser.accept(&["FALSE"]);
    if is_set && (needs_value || parser.peek_words(&["TRUE"])) {
        parser.expect("TRUE")?;
    }
    *value = Some(is_set);
    Ok(())
}

/// The rest of a list of options, with its closing parenthesis.
fn more_options(
    parser: &mut StatementParser<'_>,
    mut option: impl FnMut(&mut StatementParser<'_>) -> Parse<()>,
) -> Parse<()> {
    while parser.accept_token(&Token::Comma) {
        option(parser)?;
    }
    parser.expect_token(&Token::RParen)
}

/// Whether `CREATE TABLE name FROM SOURCE` comes next.
pub(crate) fn peek_table_from_source(parser: &StatementParser<'_>) -> bool {
    let word = |n: usize| parser.word(n).unwrap_or_default();
    let mut n = if word(2) == "IF" { 5 } else { 2 };
    n += 1;
    while parser.sqlparser.peek_nth_token_ref(n).token == Token::Period {
        n += 2;
    }
    word(1) == "TABLE" && word(n) == "FROM" && word(n + 1) == "SOURCE"
}

pub(crate) fn create_table_from_source(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CREATE")?;
    parser.expect("TABLE")?;
    let if_not_exists = parser.accept(&["IF", "NOT", "EXISTS"]);
    let name = parser.object_name()?;
    parser.expect("FROM")?;
    parser.expect("SOURCE")?;
    let source = parser.object_name()?;
    let mut reference = None;
    if parser.accept_token(&Token::LParen) {
        parser.expect("REFERENCE")?;
        parser.accept_token(&Token::Eq);
        reference = Some(parser.object_name()?);
        parser.expect_token(&Token::RParen)?;
    }
    let mut columns = UpstreamColumnOptions::default();
    if parser.accept(&["WITH"]) {
        parser.expect_token(&Token::LParen)?;
        column_wish(parser, &mut columns)?;
        more_options(parser, |parser| column_wish(parser, &mut columns))?;
    }
    let table = TableFromSource {
        name,
        if_not_exists,
        source,
        reference,
        columns,
        messages: message_clauses(parser)?,
    };
    Ok(Statement::Ingest(Box::new(IngestStatement::Table(table))))
}

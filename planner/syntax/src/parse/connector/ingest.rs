//! CREATE SOURCE, CREATE TABLE FROM SOURCE and ALTER SOURCE REFRESH.

use crate::ast::{
    ColumnWishes, CreateSource, IngestStatement, NewConnector, SourceFrom, Statement,
    TableFromSource, UpstreamTables,
};
use crate::error::unsupported_feature;
use crate::parse::{Front, Parse};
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
const ICEBERG_HINT: &str = "Sinks write INTO KAFKA. COPY ... TO writes Parquet files.";

/// 0A000 in place of a syntax error, if the statement asks for one of these features.
pub(crate) fn not_supported(statement: &[TokenWithSpan], error: SqlError) -> SqlError {
    let tokens = statement.iter().map(|token| &token.token);
    let tokens = tokens.filter(|token| !matches!(token, Token::Whitespace(_)));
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

impl Front<'_> {
    /// What comes after CREATE SOURCE or CREATE SINK, up to FROM.
    pub(super) fn new_connector(&mut self) -> Parse<NewConnector> {
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        let cluster = self.in_cluster()?;
        self.expect("FROM")?;
        Ok(NewConnector {
            name,
            if_not_exists,
            cluster,
        })
    }

    pub(crate) fn create_source(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("SOURCE")?;
        let head = self.new_connector()?;
        if self.accept(&["WEBHOOK"]) {
            let webhook = IngestStatement::Webhook(head, self.webhook_clauses()?);
            return Ok(Statement::Ingest(Box::new(webhook)));
        }
        let mut columns = ColumnWishes::default();
        let from = match self.source_from(&mut columns)? {
            None => return self.unsupported_after("CREATE SOURCE FROM"),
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
                self.upstream_tables()?
            }
        };
        if self.message_clauses()?.is_some() {
            return Err(unsupported_feature("FORMAT for this source")
                .with_hint("Only sources FROM KAFKA have formats."));
        }
        Ok(Statement::Ingest(Box::new(IngestStatement::Source {
            head,
            from,
            columns,
            tables,
        })))
    }

    /// `None` if it is no known kind of source.
    fn source_from(&mut self, columns: &mut ColumnWishes) -> Parse<Option<SourceFrom>> {
        Ok(Some(if self.accept(&["POSTGRES"]) {
            let connection = self.connection_name()?;
            self.expect_token(&Token::LParen)?;
            self.expect("PUBLICATION")?;
            self.accept_token(&Token::Eq);
            let publication = self.string()?;
            self.more_column_wishes(columns)?;
            SourceFrom::Postgres {
                connection,
                publication,
            }
        } else if self.accept(&["MYSQL"]) {
            let connection = self.connection_name()?;
            if self.accept_token(&Token::LParen) {
                self.column_wish(columns)?;
                self.more_column_wishes(columns)?;
            }
            SourceFrom::MySql(connection)
        } else if self.accept(&["KAFKA"]) {
            SourceFrom::Kafka {
                connection: self.connection_name()?,
                options: self.parenthesized_options()?,
                messages: self.message_clauses()?,
            }
        } else if self.accept(&["LOAD", "GENERATOR"]) {
            let name = crate::parse::fold(&self.ident()?);
            let options = match self.peek_is(&Token::LParen) {
                true => self.parenthesized_options()?,
                false => vec![],
            };
            SourceFrom::Generator { name, options }
        } else {
            return Ok(None);
        }))
    }

    /// `CONNECTION name`
    pub(super) fn connection_name(&mut self) -> Parse<ObjectName> {
        self.expect("CONNECTION")?;
        self.object_name()
    }

    /// What comes after ALTER SOURCE name REFRESH.
    pub(crate) fn refresh_source(
        &mut self,
        source: ObjectName,
        if_exists: bool,
    ) -> Parse<Statement> {
        if self.peek_words(&["REFERENCES"]) {
            return self.unsupported_after("ALTER SOURCE ... REFRESH");
        }
        let tables = match self.accept(&["TABLE"]) {
            true => self.object_names()?,
            false => vec![],
        };
        Ok(Statement::Ingest(Box::new(IngestStatement::Refresh {
            source,
            if_exists,
            tables,
        })))
    }

    fn upstream_tables(&mut self) -> Parse<UpstreamTables> {
        if !self.accept(&["FOR"]) {
            return Ok(UpstreamTables::None);
        }
        if self.accept(&["ALL", "TABLES"]) {
            return Ok(UpstreamTables::All);
        }
        let schemas = self.accept(&["SCHEMAS"]);
        if !schemas {
            self.expect("TABLES")?;
        }
        self.expect_token(&Token::LParen)?;
        let tables = match schemas {
            true => UpstreamTables::Schemas(self.idents()?),
            false => {
                let mut tables = vec![];
                loop {
                    let reference = self.object_name()?;
                    let name = match self.accept(&["AS"]) || self.accept(&["INTO"]) {
                        true => Some(self.object_name()?),
                        false => None,
                    };
                    tables.push((reference, name));
                    if !self.accept_token(&Token::Comma) {
                        break UpstreamTables::Named(tables);
                    }
                }
            }
        };
        self.expect_token(&Token::RParen)?;
        Ok(tables)
    }

    /// `TEXT COLUMNS (...)` or `EXCLUDE COLUMNS (...)`
    fn column_wish(&mut self, columns: &mut ColumnWishes) -> Parse<()> {
        let list = match self.accept(&["TEXT"]) {
            true => &mut columns.text,
            false => {
                self.expect("EXCLUDE")?;
                &mut columns.excluded
            }
        };
        self.expect("COLUMNS")?;
        self.accept_token(&Token::Eq);
        self.expect_token(&Token::LParen)?;
        list.extend(self.object_names()?);
        self.expect_token(&Token::RParen)
    }

    /// The rest of a list of them, with its closing parenthesis.
    fn more_column_wishes(&mut self, columns: &mut ColumnWishes) -> Parse<()> {
        while self.accept_token(&Token::Comma) {
            self.column_wish(columns)?;
        }
        self.expect_token(&Token::RParen)
    }

    /// Whether `CREATE TABLE name FROM SOURCE` comes next.
    pub(crate) fn peek_table_from_source(&self) -> bool {
        let word = |n: usize| self.word(n).unwrap_or_default();
        let mut n = if word(2) == "IF" { 5 } else { 2 };
        n += 1;
        while self.parser.peek_nth_token_ref(n).token == Token::Period {
            n += 2;
        }
        word(1) == "TABLE" && word(n) == "FROM" && word(n + 1) == "SOURCE"
    }

    pub(crate) fn create_table_from_source(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("TABLE")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        self.expect("FROM")?;
        self.expect("SOURCE")?;
        let source = self.object_name()?;
        let mut reference = None;
        if self.accept_token(&Token::LParen) {
            self.expect("REFERENCE")?;
            self.accept_token(&Token::Eq);
            reference = Some(self.object_name()?);
            self.expect_token(&Token::RParen)?;
        }
        let mut columns = ColumnWishes::default();
        if self.accept(&["WITH"]) {
            self.expect_token(&Token::LParen)?;
            self.column_wish(&mut columns)?;
            self.more_column_wishes(&mut columns)?;
        }
        let table = TableFromSource {
            name,
            if_not_exists,
            source,
            reference,
            columns,
            messages: self.message_clauses()?,
        };
        Ok(Statement::Ingest(Box::new(IngestStatement::Table(table))))
    }
}

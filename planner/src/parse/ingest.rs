//! CREATE SOURCE FROM POSTGRES, CREATE TABLE FROM SOURCE and ALTER SOURCE REFRESH.

use super::{Front, Parse};
use crate::ast::{ColumnWishes, IngestStatement, Statement, UpstreamTables};
use crate::error::PlanError;
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

const COPY_HINT: &str = "COPY FROM STDIN and COPY TO STDOUT work, and \\copy of psql uses them.";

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
        &["TO", "KAFKA"],
        "a connection to Kafka",
        CONNECTION_HINT,
    ),
    (
        "CREATE",
        &["TO", "MYSQL"],
        "a connection to MySQL",
        CONNECTION_HINT,
    ),
    (
        "CREATE",
        &["TO", "AWS"],
        "a connection to AWS",
        CONNECTION_HINT,
    ),
    (
        "CREATE",
        &["TO", "ICEBERG"],
        "a connection to Iceberg",
        CONNECTION_HINT,
    ),
    (
        "CREATE",
        &["TO", "CONFLUENT"],
        "a schema registry",
        CONNECTION_HINT,
    ),
    (
        "CREATE",
        &["GENERATOR", "AUCTION"],
        "LOAD GENERATOR AUCTION",
        GENERATOR_HINT,
    ),
    (
        "CREATE",
        &["GENERATOR", "TPCH"],
        "LOAD GENERATOR TPCH",
        GENERATOR_HINT,
    ),
    (
        "CREATE",
        &["GENERATOR", "NEXMARK"],
        "LOAD GENERATOR NEXMARK",
        GENERATOR_HINT,
    ),
    (
        "CREATE",
        &["RETAIN", "HISTORY"],
        "RETAIN HISTORY",
        HISTORY_HINT,
    ),
    (
        "ALTER",
        &["RETAIN", "HISTORY"],
        "RETAIN HISTORY",
        HISTORY_HINT,
    ),
    ("COPY", &["COPY", "INTO"], "COPY INTO", COPY_HINT),
    ("COPY", &["AWS", "CONNECTION"], "COPY with S3", COPY_HINT),
];
const TUNNEL_HINT: &str = "Run a tunnel beside each node, and give its HOST and PORT.";
const CONNECTION_HINT: &str = "Connections can be made TO POSTGRES.";
const GENERATOR_HINT: &str = "The load generator is COUNTER.";
const HISTORY_HINT: &str = "History is kept for about 5 s.";

/// 0A000 in place of a syntax error, if the statement asks for one of these features.
pub(super) fn not_supported(statement: &[TokenWithSpan], error: PlanError) -> PlanError {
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
    match found.filter(|_| error.sqlstate == "42601") {
        Some((_, _, what, hint)) => PlanError::unsupported(what).with_hint(*hint),
        None => error,
    }
}

impl Front<'_> {
    /// What comes after FROM POSTGRES.
    pub(super) fn postgres_source(
        &mut self,
        name: ObjectName,
        if_not_exists: bool,
        cluster: Option<Ident>,
    ) -> Parse<Statement> {
        self.expect("CONNECTION")?;
        let connection = self.object_name()?;
        self.expect_token(&Token::LParen)?;
        self.expect("PUBLICATION")?;
        self.accept_token(&Token::Eq);
        let publication = self.string()?;
        let mut columns = ColumnWishes::default();
        while self.accept_token(&Token::Comma) {
            self.column_wish(&mut columns)?;
        }
        self.expect_token(&Token::RParen)?;
        let tables = self.upstream_tables()?;
        self.refuse_other_clauses()?;
        Ok(Statement::Ingest(Box::new(IngestStatement::Source {
            name,
            if_not_exists,
            cluster,
            connection,
            publication,
            columns,
            tables,
        })))
    }

    /// What comes after ALTER SOURCE name REFRESH.
    pub(super) fn refresh_source(
        &mut self,
        source: ObjectName,
        if_exists: bool,
    ) -> Parse<Statement> {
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

    /// 0A000 at a clause that only other kinds of sources need, or that is not supported.
    fn refuse_other_clauses(&mut self) -> Parse<()> {
        const FORMATS: &str = "Sources follow PostgreSQL, whose tables need no such clause.";
        let is_option = self.peek_words(&["WITH"]);
        let word = self.word(if is_option { 2 } else { 0 });
        let (what, hint) = match word.as_deref() {
            Some("FORMAT" | "KEY" | "VALUE") => ("FORMAT", FORMATS),
            Some("ENVELOPE") => ("ENVELOPE", FORMATS),
            Some("INCLUDE") => ("INCLUDE", FORMATS),
            Some("ERRORS") => (
                "ERRORS INTO",
                "A source stops before a value that it cannot read. TEXT COLUMNS takes any value.",
            ),
            Some("EXPOSE") => (
                "EXPOSE PROGRESS",
                "The rows of the source show its position.",
            ),
            Some(_) | None => return Ok(()),
        };
        Err(PlanError::unsupported(what).with_hint(hint))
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
        self.refuse_other_clauses()?;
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

    /// Whether `CREATE TABLE name FROM SOURCE` comes next.
    pub(super) fn peek_table_from_source(&self) -> bool {
        let word = |n: usize| self.word(n).unwrap_or_default();
        let mut n = if word(2) == "IF" { 5 } else { 2 };
        n += 1;
        while self.parser.peek_nth_token_ref(n).token == Token::Period {
            n += 2;
        }
        word(1) == "TABLE" && word(n) == "FROM" && word(n + 1) == "SOURCE"
    }

    pub(super) fn create_table_from_source(&mut self) -> Parse<Statement> {
        self.expect("CREATE")?;
        self.expect("TABLE")?;
        let if_not_exists = self.accept(&["IF", "NOT", "EXISTS"]);
        let name = self.object_name()?;
        self.expect("FROM")?;
        self.expect("SOURCE")?;
        let source = self.object_name()?;
        self.expect_token(&Token::LParen)?;
        self.expect("REFERENCE")?;
        self.accept_token(&Token::Eq);
        let reference = self.object_name()?;
        self.expect_token(&Token::RParen)?;
        let mut columns = ColumnWishes::default();
        if self.accept(&["WITH"]) {
            self.expect_token(&Token::LParen)?;
            self.column_wish(&mut columns)?;
            while self.accept_token(&Token::Comma) {
                self.column_wish(&mut columns)?;
            }
            self.expect_token(&Token::RParen)?;
        }
        self.refuse_other_clauses()?;
        Ok(Statement::Ingest(Box::new(IngestStatement::Table {
            name,
            if_not_exists,
            source,
            reference,
            columns,
        })))
    }
}

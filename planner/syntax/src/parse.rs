//! From SQL text to [`Statement`]s.
//!
//! A statement's first words select the function that parses it; these functions share a
//! `StatementParser`. Queries, expressions, DML and CREATE TABLE are handed to sqlparser; all other
//! statements are parsed here with that parser's building blocks.
//!
//! Caveats: where sqlparser accepts more than PostgreSQL does, so do we, until planning refuses it.
//! Its errors name another token than PostgreSQL's in some texts.

mod access;
pub mod admin;
mod clauses;
mod connector;
mod control;
pub mod ddl;
mod dialect;
pub mod lex;
pub mod literal_rows;
mod maintenance;
mod missing;
mod misspelled;
mod option;
pub mod plpgsql;
mod query;
pub mod stored;

use crate::ast::clauses::Clauses;
use crate::ast::{Discard, Drop, NoOp, ObjectKind, Prepare, Statement, Truncate, sql};
use crate::error::unsupported_feature;
use crate::parse::access::grant::{self, drop_owned, reassign_owned};
use crate::parse::access::login::{drop_access_token, drop_login_rule};
use crate::parse::connector::external;
use crate::parse::control::{cursor, lock, notify, set, show, transaction};
use crate::parse::ddl::function::{drop_function, function_keyword, statement_length};
use crate::parse::ddl::retain::create_retaining;

use crate::parse::ddl::types::{drop_type, type_keyword};
use crate::parse::ddl::{alter, comment};
use crate::parse::query::{copy, explain, merge, with};
use lex::Source;
use plan::guard::without_panic;
use repr::error::Cause;
use repr::{SqlError, SqlState};
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// One statement of a text.
#[derive(Clone, Debug, PartialEq)]
pub struct Parsed {
    pub statement: Arc<Statement>,
    pub clauses: Clauses,
    /// Bytes of the whole text that are this statement, without the semicolon.
    pub span: Range<usize>,
    /// The statement's own text.
    pub text: String,
}

/// Cuts a text into statements and parses each. Nothing is returned if any of them is wrong.
pub fn parse(sql: &str) -> Result<Vec<Parsed>, SqlError> {
    parse_without(sql, 0..0)
}

/// As [`parse`], as if these bytes were white space.
fn parse_without(sql: &str, skipped: Range<usize>) -> Result<Vec<Parsed>, SqlError> {
    without_panic(|| parse_statements(sql, skipped))
}

fn parse_statements(sql: &str, skipped: Range<usize>) -> Result<Vec<Parsed>, SqlError> {
    repr::format::checked_text(sql)?;
    let (source, tokens) = lex::tokenize_without(sql, skipped)?;
    source.check_names(&tokens)?;
    let mut parsed = vec![];
    let mut end = 0;
    while let Some(rest) = tokens.get(end..) {
        let group = &rest[..statement_length(rest)];
        let semicolon = tokens.get(end + group.len());
        end += group.len() + 1;
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            continue;
        };
        let span = source.byte_range(first).start..source.byte_range(last).end;
        let statement = StatementParser::of_written(&source, group)
            .and_then(|mut parser| Ok((whole_statement(&mut parser)?, parser.clauses)));
        let statement = statement.map_err(|error| connector::ingest::not_supported(group, error));
        let statement = statement.map_err(|error| missing::not_supported(group, error));
        let (statement, clauses) = statement.map_err(|error| match semicolon {
            Some(token) if error.cause == Some(Cause::EndOfInput) => source.syntax_error(token),
            Some(_) | None => error,
        })?;
        // Nothing runs after a statement that fails.
        let is_last =
            matches!(statement, Statement::Unsupported { .. }) && missing::continues(group);
        parsed.push(Parsed {
            statement: statement.into_shared(),
            clauses,
            text: sql[span.clone()].to_owned(),
            span,
        });
        if is_last {
            break;
        }
    }
    Ok(parsed)
}

/// Parses one expression, as stored for a column default or an index key. These have neither
/// subqueries nor windows, and so no [`Clauses`].
pub fn parse_expr(sql: &str) -> Result<sql::Expr, SqlError> {
    parse_fragment(sql, Parser::parse_expr)
}

/// Parses a query that the planner has written, and that needs no [`Clauses`].
pub fn parse_generated_query(sql: &str) -> Result<Box<sql::Query>, SqlError> {
    parse_fragment(sql, Parser::parse_query)
}

/// A fragment may become part of a statement's tree. Its spans are on a line of their own, so that
/// none of its nodes finds a clause of that statement.
fn parse_fragment<T>(
    sql: &str,
    parse: fn(&mut Parser<'static>) -> Result<T, ParserError>,
) -> Parse<T> {
    let (source, mut tokens) = lex::tokenize(sql)?;
    for TokenWithSpan { span, .. } in &mut tokens {
        (span.start.line, span.end.line) = (2, 2);
    }
    let mut parser = StatementParser::of_written(&source, &tokens)?;
    let fragment = parser.sql(parse)?;
    parser.expect_end()?;
    Ok(fragment)
}

/// The first characters of the tokens of a text with the ones after their last, counted from 1.
pub fn token_places(sql: &str) -> Result<BTreeMap<usize, usize>, SqlError> {
    let (_, tokens) = lex::tokenize(sql)?;
    let spans = tokens.iter().map(|t| t.span);
    Ok(spans
        .map(|s| (s.start.column as usize, s.end.column as usize))
        .collect())
}

/// Parses one query, as stored for a view.
pub fn parse_query(sql: &str) -> Result<(Box<sql::Query>, Clauses), SqlError> {
    let (source, tokens) = lex::tokenize(sql)?;
    let mut parser = StatementParser::of_written(&source, &tokens)?;
    let query = parser.sql(Parser::parse_query)?;
    parser.expect_end()?;
    Ok((query, parser.clauses))
}

/// An identifier's value: folded to lower case unless it was quoted, cut to 63 bytes.
pub fn fold(ident: &Ident) -> String {
    let mut name = match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    };
    if name.len() > IDENTIFIER_BYTES_MAX {
        let cut = (0..=IDENTIFIER_BYTES_MAX)
            .rev()
            .find(|i| name.is_char_boundary(*i))
            .unwrap_or(0);
        name.truncate(cut);
    }
    name
}

/// PostgreSQL's NAMEDATALEN - 1.
const IDENTIFIER_BYTES_MAX: usize = 63;

/// How deep sqlparser's recursive descent may go; its frames are large in builds without
/// optimization.
const NESTING_MAX: usize = 64;

static DIALECT: dialect::Postgres = dialect::Postgres;

/// A parser at some token of one statement.
pub(crate) struct StatementParser<'s> {
    pub(crate) source: &'s Source<'s>,
    /// The tokens of `sqlparser`, whose indexes are those of `Parser::index`.
    tokens: Vec<TokenWithSpan>,
    sqlparser: Parser<'static>,
    /// The clauses that were taken out of the tokens.
    clauses: Clauses,
    /// The character after the last token as it was written.
    end: u64,
    /// The first character of an option of the statement that was removed from the tokens.
    removed_option: Option<u64>,
    /// Statements inside statements: EXPLAIN, PREPARE, COPY.
    depth: usize,
}

pub(crate) type Parse<T> = Result<T, SqlError>;

impl<'s> StatementParser<'s> {
    /// A parser for tokens that come from the lexer.
    fn of_written(source: &'s Source<'s>, written: &[TokenWithSpan]) -> Parse<StatementParser<'s>> {
        lex::depth::check(written)?;
        let (tokens, clauses) = clauses::extract(source, written)?;
        Ok(StatementParser {
            clauses,
            end: end_of(written),
            ..StatementParser::new(source, tokens)
        })
    }

    /// A parser for tokens whose clauses have been taken out.
    pub(crate) fn new(source: &'s Source<'s>, tokens: Vec<TokenWithSpan>) -> StatementParser<'s> {
        StatementParser {
            source,
            sqlparser: new_parser(&tokens),
            clauses: Clauses::default(),
            end: end_of(&tokens),
            removed_option: None,
            tokens,
            depth: 0,
        }
    }

    fn skip_rest(&mut self) {
        while !self.at_end() {
            self.sqlparser.advance_token();
        }
    }

    // Building blocks.

    /// Runs a piece of sqlparser and translates its error.
    pub(crate) fn sql<T>(
        &mut self,
        f: impl FnOnce(&mut Parser<'static>) -> Result<T, ParserError>,
    ) -> Parse<T> {
        f(&mut self.sqlparser).map_err(|e| self.translate(e))
    }

    fn expr(&mut self) -> Parse<sql::Expr> {
        self.sql(|p| p.parse_expr())
    }

    fn ident(&mut self) -> Parse<Ident> {
        match self.sqlparser.peek_token_ref().token {
            Token::Word(_) => self.sql(|p| p.parse_identifier()),
            _ => Err(self.unexpected()),
        }
    }

    fn object_name(&mut self) -> Parse<ObjectName> {
        self.sql(|p| p.parse_object_name(false))
    }

    fn object_names(&mut self) -> Parse<Vec<ObjectName>> {
        self.sql(|p| p.parse_comma_separated(|p| p.parse_object_name(false)))
    }

    /// A name that cannot be qualified.
    fn single(&self, name: ObjectName) -> Parse<Ident> {
        match name.0.as_slice() {
            [sql::ObjectNamePart::Identifier(ident)] => Ok(ident.clone()),
            _ => Err(SqlError::new(
                SqlState::INVALID_NAME,
                format!("improper qualified name: {name}"),
            )),
        }
    }

    /// The unquoted word that comes after `n` tokens, in upper case.
    fn word(&self, n: usize) -> Option<String> {
        match &self.sqlparser.peek_nth_token_ref(n).token {
            Token::Word(Word {
                value,
                quote_style: None,
                ..
            }) => Some(value.to_uppercase()),
            _ => None,
        }
    }

    fn peek_words(&self, words: &[&str]) -> bool {
        words
            .iter()
            .enumerate()
            .all(|(i, w)| self.word(i).as_deref() == Some(w))
    }

    fn peek_is(&self, token: &Token) -> bool {
        self.sqlparser.peek_token_ref().token == *token
    }

    /// Consumes the words if all of them come next.
    fn accept(&mut self, words: &[&str]) -> bool {
        let found = self.peek_words(words);
        if found {
            words.iter().for_each(|_| self.sqlparser.advance_token());
        }
        found
    }

    fn accept_token(&mut self, token: &Token) -> bool {
        self.sqlparser.consume_token(token)
    }

    fn expect(&mut self, word: &str) -> Parse<()> {
        if self.accept(&[word]) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    fn expect_token(&mut self, token: &Token) -> Parse<()> {
        if self.accept_token(token) {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    fn string(&mut self) -> Parse<String> {
        let value = match &self.sqlparser.peek_token_ref().token {
            Token::SingleQuotedString(s) | Token::EscapedStringLiteral(s) => s.clone(),
            Token::DollarQuotedString(s) => s.value.clone(),
            _ => return Err(self.unexpected()),
        };
        self.sqlparser.advance_token();
        Ok(value)
    }

    fn at_end(&self) -> bool {
        self.sqlparser.peek_token_ref().token == Token::EOF
    }

    fn expect_end(&self) -> Parse<()> {
        if self.at_end() {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    /// The token consumed last.
    fn last_token(&self) -> &TokenWithSpan {
        self.sqlparser.get_current_token()
    }

    /// The byte after the text that has been read, including clauses that were taken out of it.
    fn consumed_end(&self) -> usize {
        let next = self.sqlparser.peek_token_ref().span.start.column;
        let next = if self.at_end() { self.end } else { next };
        let gap = self.last_token().span.end.column..next;
        let option = self.removed_option.filter(|start| gap.contains(start));
        self.source.token_end_before(option.unwrap_or(next))
    }

    /// A syntax error at the next token.
    fn unexpected(&self) -> SqlError {
        self.error_at(self.sqlparser.peek_token_ref())
    }

    /// The error at `token`. Some valid PostgreSQL syntax that sqlparser lacks is reported as
    /// unsupported, not as a syntax error.
    fn error_at(&self, token: &TokenWithSpan) -> SqlError {
        let before: Vec<_> = self
            .tokens
            .iter()
            .take_while(|t| t.span.start < token.span.start)
            .collect();
        let refused = match before.as_slice() {
            [.., current] if is_word(token, "of") && is_word(current, "current") => {
                let error = unsupported_feature("WHERE CURRENT OF");
                Some(error.with_hint("Name the row by its key."))
            }
            [.., close]
                if close.token == Token::RParen
                    && is_keyword(token, Keyword::WITH)
                    && before
                        .iter()
                        .any(|t| is_word(t, "primary") || is_word(t, "unique")) =>
            {
                let error = unsupported_feature("a storage parameter of a key");
                Some(error.with_hint("Leave WITH (...) out: it would change nothing."))
            }
            [.., close] if close.token == Token::RParen && is_keyword(token, Keyword::AS) => {
                let mut depth = 0_usize;
                let open = before.iter().rposition(|t| {
                    match t.token {
                        Token::RParen => depth += 1,
                        Token::LParen => depth -= 1,
                        _ => {}
                    }
                    depth == 0
                });
                let begins = open.and_then(|open| before.get(open.checked_sub(1)?));
                let error = unsupported_feature("an alias of JOIN ... USING");
                begins
                    .is_some_and(|t| is_keyword(t, Keyword::USING))
                    .then(|| error.with_hint("Name the column by a table."))
            }
            _ => None,
        };
        match refused {
            Some(error) => error.at(crate::ast::position(token.span)),
            None => misspelled::with_hint(self.source.syntax_error(token), &before, token),
        }
    }

    fn translate(&self, error: ParserError) -> SqlError {
        match error {
            ParserError::RecursionLimitExceeded => SqlError::too_complex(),
            ParserError::TokenizerError(message) => SqlError::new(SqlState::SYNTAX_ERROR, message),
            ParserError::ParserError(message) => {
                if let Some(position) = lex::position_in_message(&message) {
                    let found = self
                        .tokens
                        .iter()
                        .find(|t| crate::ast::position(t.span) == position);
                    if let Some(token) = found {
                        return self.error_at(token);
                    }
                }
                if message.ends_with("found: EOF") {
                    return self.source.end_of_input();
                }
                self.unexpected()
            }
        }
    }

    /// Continues with the tokens from `index` on. Earlier values of `Parser::index` no longer hold.
    fn restart_at(&mut self, index: usize) {
        self.tokens.drain(..index);
        self.sqlparser = new_parser(&self.tokens);
    }
}

fn whole_statement(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let statement = statement(parser)?;
    if !matches!(statement, Statement::Unsupported { .. }) {
        parser.expect_end()?;
    }
    Ok(statement)
}

fn statement(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    const STATEMENT_DEPTH_MAX: usize = 8;
    if parser.depth == STATEMENT_DEPTH_MAX {
        return Err(SqlError::too_complex());
    }
    parser.depth += 1;
    let statement = statement_inner(parser);
    parser.depth -= 1;
    statement
}

fn statement_inner(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let Some(word) = parser.word(0) else {
        return match parser.sqlparser.peek_token_ref().token {
            Token::LParen => query::query_statement(parser),
            _ => Err(parser.unexpected()),
        };
    };
    match word.as_str() {
        "SELECT" | "VALUES" | "TABLE" => query::query_statement(parser),
        "WITH" => with::with(parser),
        "INSERT" | "UPDATE" | "DELETE" => dml(parser),
        "MERGE" => merge::merge(parser),
        "CREATE" => create_retaining(parser),
        "DROP" => drop_statement(parser),
        "ALTER" => alter::alter(parser),
        "TRUNCATE" => truncate(parser),
        "COPY" => copy::copy(parser),
        "BACKUP" => copy::backup(parser),
        "SUBSCRIBE" => Ok(Statement::Subscribe(query::subscribe(parser)?)),
        "EXPLAIN" => explain::explain(parser),
        "SHOW" => show::show(parser),
        "DECLARE" => cursor::declare(parser),
        "FETCH" | "MOVE" => cursor::fetch(parser),
        "CLOSE" => cursor::close(parser),
        "PREPARE" => prepare(parser),
        "EXECUTE" => execute(parser),
        "DEALLOCATE" => deallocate(parser),
        "DISCARD" => discard(parser),
        "SET" => set::set(parser),
        "RESET" => set::reset(parser),
        "BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT" | "SAVEPOINT" | "RELEASE" => {
            transaction::transaction(parser)
        }
        "ANALYZE" | "ANALYSE" => Ok(maintenance::without_effect(parser, "ANALYZE")),
        "CHECKPOINT" => Ok(maintenance::without_effect(parser, "CHECKPOINT")),
        "VACUUM" => maintenance::vacuum(parser),
        "REINDEX" => maintenance::reindex(parser),
        "LISTEN" | "UNLISTEN" | "NOTIFY" => notify::notification(parser),
        "COMMENT" => comment::comment(parser),
        "LOCK" => lock::lock(parser),
        "DO" => plpgsql::do_block(parser),
        "CALL" => ddl::function::call(parser),
        "REFRESH" => refresh(parser),
        "VALIDATE" => external::validate(parser),
        "GRANT" | "REVOKE" => grant::grant(parser),
        "REASSIGN" => reassign_owned(parser),
        "CLUSTER" | "LOAD" | "SECURITY" | "IMPORT" => Ok(unsupported(parser, &word)),
        _ => Err(parser.unexpected()),
    }
}

fn dml(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let mut statement = parser.sql(|p| p.parse_statement())?;
    let locked = crate::hoist::take_locking(&mut statement, 0)?;
    let statement = match statement {
        sql::Statement::Insert(insert) => Statement::Insert(Box::new(insert)),
        sql::Statement::Update(update) => Statement::Update(Box::new(update)),
        sql::Statement::Delete(delete) => Statement::Delete(Box::new(delete)),
        _ => return Err(parser.unexpected()),
    };
    Ok(query::with::preceded_by(locked, statement))
}

fn drop_statement(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("DROP")?;
    if parser.accept(&["TRIGGER"]) {
        return ddl::trigger::drop_trigger(parser);
    }
    if let Some(kind) = ddl::text_object::text_object_keyword(parser) {
        return ddl::text_object::drop_text_object(parser, kind);
    }
    if parser.accept(&["POLICY"]) {
        return access::policy::drop_policy(parser);
    }
    if parser.accept(&["NODE"]) {
        return admin::drop_node(parser);
    }
    if parser.accept(&["AUTHENTICATION", "RULE"]) {
        return drop_login_rule(parser);
    }
    if parser.accept(&["ACCESS", "TOKEN"]) {
        return drop_access_token(parser);
    }
    if parser.accept(&["OWNED"]) {
        return drop_owned(parser);
    }
    if let Some(keyword) = function_keyword(parser) {
        return drop_function(parser, keyword);
    }
    if let Some(kind) = type_keyword(parser) {
        return drop_type(parser, kind);
    }
    let Some(kind) = object_kind(parser) else {
        return drop_other(parser);
    };
    if kind == ObjectKind::Index {
        parser.accept(&["CONCURRENTLY"]);
    }
    let if_exists = parser.accept(&["IF", "EXISTS"]);
    let names = parser.object_names()?;
    let mut force = false;
    if kind == ObjectKind::Database && (parser.accept(&["WITH"]) || parser.peek_is(&Token::LParen))
    {
        parser.expect_token(&Token::LParen)?;
        parser.expect("FORCE")?;
        parser.expect_token(&Token::RParen)?;
        force = true;
    }
    let restrict = parser.word(0).as_deref() == Some("RESTRICT");
    let cascade = cascade(parser) || kind == ObjectKind::Database && !restrict;
    Ok(Statement::Drop(Drop {
        kind,
        if_exists,
        names,
        cascade,
        force,
    }))
}

/// Migrations and dumps run DROP ... IF EXISTS before CREATE, also for kinds of objects that never
/// exist here.
fn drop_other(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    const TAGS: [&str; 7] = [
        "DROP EVENT TRIGGER",
        "DROP EXTENSION",
        "DROP FOREIGN TABLE",
        "DROP PUBLICATION",
        "DROP RULE",
        "DROP SERVER",
        "DROP STATISTICS",
    ];
    for tag in TAGS {
        let kind = &tag["DROP ".len()..];
        let words: Vec<&str> = kind.split(' ').chain(["IF", "EXISTS"]).collect();
        if parser.accept(&words) {
            let name = parser.object_name()?;
            parser.skip_rest();
            let warning = format!("{} {name} does not exist, skipping", kind.to_lowercase());
            return Ok(Statement::NoOp(NoOp {
                tag,
                warning: Some(warning),
            }));
        }
    }
    unsupported_kind(parser, "DROP")
}

fn truncate(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("TRUNCATE")?;
    parser.accept(&["TABLE"]);
    let names = tables(parser)?;
    let restart_identity = parser.accept(&["RESTART", "IDENTITY"]);
    if !restart_identity {
        parser.accept(&["CONTINUE", "IDENTITY"]);
    }
    let cascade = cascade(parser);
    Ok(Statement::Truncate(Truncate {
        names,
        cascade,
        restart_identity,
    }))
}

/// `[ONLY] name [*], ...`: no table inherits from another.
fn tables(parser: &mut StatementParser<'_>) -> Parse<Vec<ObjectName>> {
    let mut names = vec![];
    loop {
        parser.accept(&["ONLY"]);
        names.push(parser.object_name()?);
        parser.accept_token(&Token::Mul);
        if !parser.accept_token(&Token::Comma) {
            return Ok(names);
        }
    }
}

fn prepare(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("PREPARE")?;
    if parser.accept(&["TRANSACTION"]) {
        parser.string()?;
        return Ok(Statement::PrepareTransaction);
    }
    let name = parser.ident()?;
    let mut types = vec![];
    if parser.peek_is(&Token::LParen) {
        types = parser
            .sql(|p| p.parse_parenthesized(|p| p.parse_comma_separated(|p| p.parse_data_type())))?;
    }
    parser.expect("AS")?;
    let start = parser
        .source
        .byte_range(parser.sqlparser.peek_token_ref())
        .start;
    let statement = Box::new(statement(parser)?);
    let end = parser.consumed_end();
    Ok(Statement::Prepare(Prepare {
        name,
        types,
        statement,
        text: parser.source.text()[start..end].to_owned(),
    }))
}

fn execute(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("EXECUTE")?;
    let name = parser.ident()?;
    let args = if parser.peek_is(&Token::LParen) {
        parser.sql(|p| p.parse_parenthesized(|p| p.parse_comma_separated(|p| p.parse_expr())))?
    } else {
        vec![]
    };
    Ok(Statement::Execute { name, args })
}

fn deallocate(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("DEALLOCATE")?;
    parser.accept(&["PREPARE"]);
    let name = if parser.accept(&["ALL"]) {
        None
    } else {
        Some(parser.ident()?)
    };
    Ok(Statement::Deallocate { name })
}

fn discard(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("DISCARD")?;
    let Some(word) = parser.word(0) else {
        return Err(parser.unexpected());
    };
    let what = match word.as_str() {
        "ALL" => Discard::All,
        "PLANS" => Discard::Plans,
        "SEQUENCES" => Discard::Sequences,
        "TEMP" | "TEMPORARY" => Discard::Temp,
        _ => return Err(parser.unexpected()),
    };
    parser.sqlparser.advance_token();
    Ok(Statement::Discard(what))
}

fn refresh(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("REFRESH")?;
    parser.expect("MATERIALIZED")?;
    parser.expect("VIEW")?;
    parser.accept(&["CONCURRENTLY"]);
    let name = parser.object_name()?;
    if parser.accept(&["WITH", "NO", "DATA"]) {
        return Ok(unsupported(
            parser,
            "REFRESH MATERIALIZED VIEW ... WITH NO DATA",
        ));
    }
    parser.accept(&["WITH", "DATA"]);
    Ok(Statement::Refresh(name))
}

fn unsupported(parser: &mut StatementParser<'_>, what: &str) -> Statement {
    parser.skip_rest();
    Statement::Unsupported {
        what: what.to_owned(),
        hint: None,
    }
}

fn unsupported_with(parser: &mut StatementParser<'_>, what: &str, hint: &str) -> Statement {
    parser.skip_rest();
    Statement::Unsupported {
        what: what.to_owned(),
        hint: Some(hint.to_owned()),
    }
}

/// `verb KIND` of a kind of object that is not supported here, or a syntax error if there is no
/// further word.
fn unsupported_after(parser: &mut StatementParser<'_>, verb: &str) -> Parse<Statement> {
    match parser.word(0) {
        Some(word) => Ok(unsupported(parser, &format!("{verb} {word}"))),
        None if parser.at_end() => Err(parser.unexpected()),
        None => Ok(unsupported(parser, verb)),
    }
}

/// The same after ALTER and DROP: a syntax error also if there is no such kind of object.
fn unsupported_kind(parser: &mut StatementParser<'_>, verb: &str) -> Parse<Statement> {
    const KINDS: [&str; 21] = [
        "ACCESS",
        "CAST",
        "CONNECTION",
        "CONVERSION",
        "DEFAULT",
        "EVENT",
        "EXTENSION",
        "FOREIGN",
        "LANGUAGE",
        "LARGE",
        "OPERATOR",
        "OWNED",
        "PUBLICATION",
        "RULE",
        "SERVER",
        "STATISTICS",
        "SUBSCRIPTION",
        "SYSTEM",
        "TABLESPACE",
        "TEXT",
        "TRIGGER",
    ];
    match parser.word(0) {
        Some(word) if !KINDS.contains(&word.as_str()) => Err(parser.unexpected()),
        _ => unsupported_after(parser, verb),
    }
}

fn object_kind(parser: &mut StatementParser<'_>) -> Option<ObjectKind> {
    let kinds: [(&[&str], ObjectKind); 15] = [
        (&["TABLE"], ObjectKind::Table),
        (&["VIEW"], ObjectKind::View),
        (&["MATERIALIZED", "VIEW"], ObjectKind::MaterializedView),
        (&["INDEX"], ObjectKind::Index),
        (&["SOURCE"], ObjectKind::Source),
        (&["SINK"], ObjectKind::Sink),
        (&["SCHEMA"], ObjectKind::Schema),
        (&["DATABASE"], ObjectKind::Database),
        (&["CLUSTER"], ObjectKind::Cluster),
        (&["ROLE"], ObjectKind::Role),
        (&["USER"], ObjectKind::Role),
        (&["GROUP"], ObjectKind::Role),
        (&["SEQUENCE"], ObjectKind::Sequence),
        (&["SECRET"], ObjectKind::Secret),
        (&["CONNECTION"], ObjectKind::Connection),
    ];
    kinds
        .into_iter()
        .find(|(words, _)| parser.accept(words))
        .map(|(_, kind)| kind)
}

/// One or more elements with commas between them.
fn list<T>(
    parser: &mut StatementParser<'_>,
    element: fn(&mut StatementParser<'_>) -> Parse<T>,
) -> Parse<Vec<T>> {
    let mut all = vec![element(parser)?];
    while parser.accept_token(&Token::Comma) {
        all.push(element(parser)?);
    }
    Ok(all)
}

fn cascade(parser: &mut StatementParser<'_>) -> bool {
    let cascade = parser.accept(&["CASCADE"]);
    if !cascade {
        parser.accept(&["RESTRICT"]);
    }
    cascade
}

fn end_of(tokens: &[TokenWithSpan]) -> u64 {
    tokens.last().map_or(0, |last| last.span.end.column)
}

fn new_parser(tokens: &[TokenWithSpan]) -> Parser<'static> {
    plan::budget::checkpoint();
    Parser::new(&DIALECT)
        .with_recursion_limit(NESTING_MAX)
        .with_tokens_with_locations(tokens.to_vec())
}

/// Whether the token is this word, unquoted.
fn is_word(token: &TokenWithSpan, text: &str) -> bool {
    matches!(&token.token, Token::Word(w) if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(text))
}

/// Whether the token is this keyword, unquoted.
fn is_keyword(token: &TokenWithSpan, keyword: Keyword) -> bool {
    matches!(&token.token, Token::Word(w) if w.keyword == keyword && w.quote_style.is_none())
}

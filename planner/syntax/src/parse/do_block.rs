//! DO: blocks of PL/pgSQL.
//!
//! A block has variables, statements, IF, loops, RAISE, nested blocks and exception handlers.
//! Expressions are parsed as queries for their values.

mod declare;
mod loops;
mod raise;
mod scan;

use super::{Parse, Parsed, StatementParser, lex, parse_statements};
use crate::ast::{BlockStatement, Command, Destination, Handler, PlpgsqlBlock, Statement, Target};
use crate::error::unsupported_feature;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

const LANGUAGE: &str = "plpgsql";
const BLOCK_DEPTH_MAX: usize = 16;

pub(super) fn do_block(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("DO")?;
    language(parser)?;
    let text = parser.string()?;
    language(parser)?;
    Ok(Statement::Do(Box::new(block(&text)?)))
}

fn language(parser: &mut StatementParser<'_>) -> Parse<()> {
    if !parser.accept(&["LANGUAGE"]) {
        return Ok(());
    }
    let language = match parser.word(0) {
        Some(_) => super::fold(&parser.ident()?),
        None => parser.string()?,
    };
    match language.as_str() {
        LANGUAGE => Ok(()),
        other => {
            let message = format!("language \"{other}\" does not exist");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        }
    }
}

/// Places in the block mean nothing in the statement that contains it.
fn block(text: &str) -> Parse<PlpgsqlBlock> {
    if text.trim_start().starts_with('#') {
        let error = unsupported_feature("#variable_conflict");
        return Err(error.with_hint("Write the table before the name of a column."));
    }
    let parsed = lex::tokenize(text).and_then(|(source, tokens)| {
        let mut body = Body {
            text,
            source,
            tokens,
            at: 0,
            depth: 0,
        };
        let label = body.label()?;
        let block = body.whole_block(label)?;
        body.take(&Token::SemiColon);
        match body.peek() {
            Some(token) => Err(body.source.syntax_error(token)),
            None => Ok(block),
        }
    });
    parsed.map_err(|error| error.without_position())
}

struct Body<'t> {
    text: &'t str,
    source: lex::Source<'t>,
    /// Without white space.
    tokens: Vec<TokenWithSpan>,
    at: usize,
    depth: usize,
}

impl Body<'_> {
    /// A block from its DECLARE or BEGIN to its END.
    fn whole_block(&mut self, label: Option<String>) -> Parse<PlpgsqlBlock> {
        let variables = if self.accept("DECLARE") {
            self.declarations()?
        } else {
            vec![]
        };
        self.expect("BEGIN")?;
        let statements = self.statements(&["END", "EXCEPTION"])?;
        let mut handlers = vec![];
        if self.accept("EXCEPTION") {
            while self.accept("WHEN") {
                let mut conditions = vec![self.condition()?];
                while self.accept("OR") {
                    conditions.push(self.condition()?);
                }
                self.expect("THEN")?;
                let statements = self.statements(&["WHEN", "END"])?;
                handlers.push(Handler {
                    conditions,
                    statements,
                });
            }
            if handlers.is_empty() {
                return Err(self.unexpected());
            }
        }
        self.expect("END")?;
        self.label_again(label.as_deref())?;
        Ok(PlpgsqlBlock {
            label,
            variables,
            statements,
            handlers,
        })
    }

    /// Statements up to one of these words, which is not read.
    fn statements(&mut self, ends: &[&str]) -> Parse<Vec<BlockStatement>> {
        if self.depth == BLOCK_DEPTH_MAX {
            return Err(SqlError::too_complex());
        }
        self.depth += 1;
        let mut statements = vec![];
        while !ends.iter().any(|end| self.is(self.at, end)) {
            if self.peek().is_none() {
                return Err(self.unexpected());
            }
            statements.push(self.statement()?);
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn statement(&mut self) -> Parse<BlockStatement> {
        const NOT_HERE: [&str; 8] = [
            "CASE", "OPEN", "FETCH", "MOVE", "CLOSE", "ASSERT", "COMMIT", "ROLLBACK",
        ];
        let label = self.label()?;
        if self.is(self.at, "DECLARE") || self.is(self.at, "BEGIN") {
            let block = self.whole_block(label)?;
            self.semicolon()?;
            return Ok(BlockStatement::Block(block));
        }
        if let Some(kind) = self.loop_kind()? {
            return self.rest_of_loop(label, kind);
        }
        if label.is_some() {
            return Err(self.unexpected());
        }
        if self.accept("NULL") {
            self.semicolon()?;
            return Ok(BlockStatement::Null);
        }
        if self.accept("IF") {
            return self.condition_and_branches();
        }
        for (word, goes_on) in [("EXIT", false), ("CONTINUE", true)] {
            if self.accept(word) {
                return self.leave(goes_on);
            }
        }
        if self.accept("RETURN") {
            self.semicolon()?;
            return Ok(BlockStatement::Return);
        }
        if self.accept("PERFORM") {
            let query = self.up_to_semicolon()?;
            return Ok(BlockStatement::Perform(one(&format!("SELECT {query}"))?));
        }
        if self.accept("EXECUTE") {
            let (command, into) = self.command(&[])?;
            self.semicolon()?;
            return Ok(BlockStatement::Execute { command, into });
        }
        if self.accept("RAISE") {
            return self.raise();
        }
        if self.accept("GET") {
            return self.diagnostics();
        }
        if let Some(word) = NOT_HERE.iter().find(|word| self.is(self.at, word)) {
            return Err(unsupported_feature(format!("{word} in DO")));
        }
        if let Some(target) = self.assigned()? {
            let value = self.value(&[])?;
            return Ok(BlockStatement::Assign { target, value });
        }
        self.sql()
    }

    /// An SQL statement. INTO with its variables may stand anywhere in it.
    fn sql(&mut self) -> Parse<BlockStatement> {
        let from = self.at;
        let mut into: Option<(Destination, usize, usize)> = None;
        while self.peek().is_some() && !self.ends(&Token::SemiColon) {
            let is_of_table =
                self.at > from && (self.is(self.at - 1, "INSERT") || self.is(self.at - 1, "MERGE"));
            let begin = self.at;
            if is_of_table || !self.accept("INTO") {
                self.at += 1;
                continue;
            }
            let found = self.into()?;
            if into.replace((found, begin, self.at)).is_some() {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "INTO specified more than once",
                ));
            }
        }
        let text = match &into {
            None => self.text_of(from, self.at).to_owned(),
            Some((_, begin, end)) => {
                let (before, after) = (self.text_of(from, *begin), self.text_of(*end, self.at));
                format!("{before} {after}")
            }
        };
        self.semicolon()?;
        let statement = one(&text)?;
        let into = into.map(|(into, ..)| into);
        if into.is_none() && matches!(*statement.statement, Statement::Query(_)) {
            let message = "query has no destination for result data";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).with_hint(
                "If you want to discard the results of a SELECT, use PERFORM instead.",
            ));
        }
        Ok(BlockStatement::Sql { statement, into })
    }

    /// Parses the targets after INTO.
    fn into(&mut self) -> Parse<Destination> {
        let strict = self.accept("STRICT");
        let targets = self.targets()?;
        Ok(Destination { targets, strict })
    }

    fn targets(&mut self) -> Parse<Vec<Target>> {
        let mut targets = vec![self.target()?];
        while self.take(&Token::Comma) {
            targets.push(self.target()?);
        }
        Ok(targets)
    }

    fn target(&mut self) -> Parse<Target> {
        let name = self.name()?;
        let field = if self.take(&Token::Period) {
            Some(self.name()?)
        } else {
            None
        };
        if self.ends(&Token::LBracket) {
            return Err(
                unsupported_feature("assignment to an element of a variable")
                    .with_hint("Assign the whole array."),
            );
        }
        Ok(Target { name, field })
    }

    /// The variable of an assignment, which is read with its operator; `None` if this is none.
    fn assigned(&mut self) -> Parse<Option<Target>> {
        let begin = self.at;
        let target = match self.target() {
            Err(error) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => return Err(error),
            target => target.ok(),
        };
        if target.is_some() && (self.take(&Token::Assignment) || self.take(&Token::Eq)) {
            return Ok(target);
        }
        self.at = begin;
        Ok(None)
    }

    /// Parses the rest of EXECUTE. Stops before a semicolon or a word in `ends`.
    fn command(&mut self, ends: &[&str]) -> Parse<(Command, Option<Destination>)> {
        let ends: Vec<&str> = ends.iter().copied().chain(["INTO", "USING"]).collect();
        let text = self.expression(&ends, false)?;
        let (mut using, mut into) = (vec![], None);
        loop {
            if into.is_none() && self.accept("INTO") {
                into = Some(self.into()?);
            } else if using.is_empty() && self.accept("USING") {
                using.push(self.expression(&ends, true)?);
                while self.take(&Token::Comma) {
                    using.push(self.expression(&ends, true)?);
                }
            } else {
                return Ok((Command { text, using }, into));
            }
        }
    }

    /// Parses the rest of GET DIAGNOSTICS, after GET.
    fn diagnostics(&mut self) -> Parse<BlockStatement> {
        self.accept("CURRENT");
        if self.accept("STACKED") {
            return Err(unsupported_feature("GET STACKED DIAGNOSTICS")
                .with_hint("A handler can use SQLERRM and SQLSTATE."));
        }
        self.expect("DIAGNOSTICS")?;
        let target = self.assigned()?.ok_or_else(|| self.unexpected())?;
        if !self.accept("ROW_COUNT") {
            return Err(unsupported_feature(
                "GET DIAGNOSTICS of anything but ROW_COUNT",
            ));
        }
        self.semicolon()?;
        Ok(BlockStatement::RowCount(target))
    }

    fn condition_and_branches(&mut self) -> Parse<BlockStatement> {
        let ends = ["ELSIF", "ELSEIF", "ELSE", "END"];
        let mut branches = vec![];
        let mut otherwise = vec![];
        loop {
            let condition = self.value(&["THEN"])?;
            branches.push((condition, self.statements(&ends)?));
            if self.accept("ELSIF") || self.accept("ELSEIF") {
                continue;
            }
            if self.accept("ELSE") {
                otherwise = self.statements(&["END"])?;
            }
            break;
        }
        self.expect("END")?;
        self.expect("IF")?;
        self.semicolon()?;
        Ok(BlockStatement::If {
            branches,
            otherwise,
        })
    }
}

/// The only statement of a text.
fn one(text: &str) -> Parse<Parsed> {
    let mut parsed = parse_statements(text)?;
    match (parsed.len(), parsed.pop()) {
        (1, Some(only)) => Ok(only),
        _ => Err(SqlError::syntax(Some(";"))),
    }
}

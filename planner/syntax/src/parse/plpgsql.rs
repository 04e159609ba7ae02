//! PL/pgSQL: DO, and the bodies of routines.
//!
//! Only the structure of a body is parsed here. Its statements and expressions are cut out of the
//! text, and parsed as SQL. `planner::routine` resolves the names of variables.

mod cursors;
mod declare;
mod loops;
mod raise;
mod scan;

use super::{Parse, Parsed, StatementParser, fold, lex, parse_expr, parse_statements};
use crate::ast;
use crate::ast::plpgsql::{
    Block, Body, CASE_SUBJECT, Destination, Handler, Source, Statement, StatementKind, Target,
    VariableConflict,
};
use crate::error::unsupported_feature;
use plan::guard::without_panic;
use repr::{SqlError, SqlState};
use sqlparser::ast::{AccessExpr, Expr, Ident};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::collections::BTreeSet;

const LANGUAGE: &str = "plpgsql";

/// Makes a query of an expression.
pub const EXPRESSION_PREFIX: &str = "SELECT ";

const BLOCK_DEPTH_MAX: usize = 100;

pub(super) fn do_block(parser: &mut StatementParser<'_>) -> Parse<ast::Statement> {
    parser.expect("DO")?;
    language(parser)?;
    let text = parser.string()?;
    language(parser)?;
    Ok(ast::Statement::Do(Box::new(parse_body(&text)?)))
}

fn language(parser: &mut StatementParser<'_>) -> Parse<()> {
    if !parser.accept(&["LANGUAGE"]) {
        return Ok(());
    }
    let language = match parser.word(0) {
        Some(_) => fold(&parser.ident()?),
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

/// Errors have no position, because places in a body mean nothing in the client's statement.
pub fn parse_body(text: &str) -> Result<Body, SqlError> {
    let parsed = without_panic(|| {
        let (source, tokens) = lex::tokenize(text)?;
        let mut parser = BodyParser {
            text,
            source,
            tokens,
            at: 0,
            depth: 0,
            line: (0, 1),
        };
        parser.body().map_err(|error| {
            error.within(format_args!(
                "compilation of PL/pgSQL near line {}",
                parser.line()
            ))
        })
    });
    parsed.map_err(SqlError::without_position)
}

/// The identifiers and numbered parameters in a text. It can use no variable of another name.
pub fn names_in(sql: &str) -> Result<BTreeSet<String>, SqlError> {
    let (_, tokens) = lex::tokenize(sql)?;
    Ok(tokens.iter().filter_map(scan::name_of).collect())
}

struct BodyParser<'t> {
    text: &'t str,
    source: lex::Source<'t>,
    /// Without white space.
    tokens: Vec<TokenWithSpan>,
    at: usize,
    depth: usize,
    /// A byte of the text that has been passed, and the number of its line.
    line: (usize, u32),
}

impl BodyParser<'_> {
    fn body(&mut self) -> Parse<Body> {
        let conflict = self.options()?;
        let label = self.label()?;
        let block = self.whole_block(label)?;
        self.take(&Token::SemiColon);
        match self.peek() {
            Some(token) => Err(self.source.syntax_error(token)),
            None => Ok(Body { block, conflict }),
        }
    }

    /// The options before the outermost block. Only one of them has an effect.
    fn options(&mut self) -> Parse<VariableConflict> {
        let mut conflict = VariableConflict::default();
        while self.take(&Token::Sharp) {
            conflict = match (self.name()?.as_str(), self.name()?.as_str()) {
                ("variable_conflict", "error") => VariableConflict::Error,
                ("variable_conflict", "use_variable") => VariableConflict::UseVariable,
                ("variable_conflict", "use_column") => VariableConflict::UseColumn,
                ("print_strict_params", "on" | "off") | ("option", "dump") => conflict,
                (_, value) => return Err(SqlError::syntax(Some(value))),
            };
        }
        Ok(conflict)
    }

    /// A block from its DECLARE or BEGIN to its END.
    fn whole_block(&mut self, label: Option<String>) -> Parse<Block> {
        let declarations = if self.accept("DECLARE") {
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
        Ok(Block {
            label,
            declarations,
            statements,
            handlers,
        })
    }

    /// Statements up to one of these words, which is not read.
    fn statements(&mut self, ends: &[&str]) -> Parse<Vec<Statement>> {
        if self.depth == BLOCK_DEPTH_MAX {
            return Err(SqlError::too_complex());
        }
        self.depth += 1;
        let mut statements = vec![];
        while !ends.iter().any(|end| self.is(self.at, end)) {
            if self.peek().is_none() {
                return Err(self.unexpected());
            }
            let label = self.label()?;
            let (line, kind) = (self.line(), self.labeled_statement(label)?);
            statements.push(Statement { line, kind });
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn labeled_statement(&mut self, label: Option<String>) -> Parse<StatementKind> {
        if self.is(self.at, "DECLARE") || self.is(self.at, "BEGIN") {
            let block = self.whole_block(label)?;
            self.semicolon()?;
            return Ok(StatementKind::Block(block));
        }
        if let Some(kind) = self.loop_kind()? {
            return self.rest_of_loop(label, kind);
        }
        if label.is_some() {
            return Err(self.unexpected());
        }
        if self.accept("IF") {
            return self.condition_and_branches();
        }
        if self.accept("CASE") {
            return self.case();
        }
        let statement = self.simple_statement()?;
        self.semicolon()?;
        Ok(statement)
    }

    /// A statement that contains no others, up to its semicolon.
    fn simple_statement(&mut self) -> Parse<StatementKind> {
        // Most keywords may also name a variable.
        if let Some(assignment) = self.assignment()? {
            return Ok(assignment);
        }
        let (begin, word) = (self.at, self.word().unwrap_or_default());
        self.at += 1;
        Ok(match word.as_str() {
            "NULL" => StatementKind::Null,
            "EXIT" | "CONTINUE" => self.leave(word == "CONTINUE")?,
            "RETURN" => self.return_statement()?,
            "PERFORM" => StatementKind::Perform(self.expression(&[], false)?),
            "EXECUTE" => {
                let (source, into) = self.command(&[])?;
                StatementKind::Sql { source, into }
            }
            "RAISE" => self.raise()?,
            "ASSERT" => StatementKind::Assert {
                condition: self.expression(&[], true)?,
                message: (self
                    .take(&Token::Comma)
                    .then(|| self.expression(&[], false)))
                .transpose()?,
            },
            "GET" => self.diagnostics()?,
            "OPEN" => self.open()?,
            "FETCH" | "MOVE" => self.fetch(word == "MOVE")?,
            "CLOSE" => StatementKind::Close(self.target()?),
            "COMMIT" | "ROLLBACK" => {
                let chain = self.accept("AND") && {
                    let chain = !self.accept("NO");
                    self.expect("CHAIN")?;
                    chain
                };
                let commits = word == "COMMIT";
                StatementKind::EndTransaction { commits, chain }
            }
            _ => {
                self.at = begin;
                self.sql()?
            }
        })
    }

    /// An SQL statement. INTO with its variables may stand anywhere in it.
    fn sql(&mut self) -> Parse<StatementKind> {
        let from = self.at;
        let length = super::statement_length(&self.tokens[from..]);
        let mut into: Option<(Destination, usize, usize)> = None;
        while self.at < from + length {
            let follows = |word| self.at > from && self.is(self.at - 1, word);
            let is_of_table = follows("INSERT") || follows("MERGE") || self.is(from, "CREATE");
            let begin = self.at;
            if is_of_table || !self.accept("INTO") {
                self.at += 1;
                continue;
            }
            let found = self.destination()?;
            if into.replace((found, begin, self.at)).is_some() {
                return Err(syntax_error("INTO specified more than once"));
            }
        }
        let text = match &into {
            None => self.text_of(from, self.at).to_owned(),
            Some((_, begin, end)) => {
                let (before, after) = (self.text_of(from, *begin), self.text_of(*end, self.at));
                format!("{before} {after}")
            }
        };
        Ok(StatementKind::Sql {
            source: Source::Written(one(&text)?),
            into: into.map(|(into, ..)| into),
        })
    }

    /// Parses the targets after INTO.
    fn destination(&mut self) -> Parse<Destination> {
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
        let mut names = vec![self.name()?];
        while self.take(&Token::Period) {
            names.push(self.name()?);
        }
        Ok(names)
    }

    /// `None` if the next statement is no assignment.
    fn assignment(&mut self) -> Parse<Option<StatementKind>> {
        let begin = self.at;
        let target = self.target().ok();
        let (end_of_names, has_subscripts) = (self.at, self.ends(&Token::LBracket));
        if has_subscripts {
            self.skip(|body, depth| depth == 0 && body.ends_target());
        }
        let Some(target) = target.filter(|_| self.ends_target()) else {
            self.at = begin;
            return Ok(None);
        };
        let subscripts = if has_subscripts {
            subscripts(self.text_from(end_of_names))?
        } else {
            vec![]
        };
        self.at += 1;
        let value = self.expression(&[], false)?;
        Ok(Some(StatementKind::Assign {
            target,
            subscripts,
            text: self.text_from(begin).to_owned(),
            value,
        }))
    }

    fn ends_target(&self) -> bool {
        self.ends(&Token::Assignment) || self.ends(&Token::Eq)
    }

    fn return_statement(&mut self) -> Parse<StatementKind> {
        let is_next = self.accept("NEXT");
        if !is_next && self.accept("QUERY") {
            return self.source(&[]).map(StatementKind::ReturnQuery);
        }
        let has_value = !self.ends(&Token::SemiColon);
        let value = has_value.then(|| self.expression(&[], false)).transpose()?;
        Ok(if is_next {
            StatementKind::ReturnNext(value)
        } else {
            StatementKind::Return(value)
        })
    }

    /// A statement or an EXECUTE without INTO. Stops before a semicolon or a word in `ends`.
    fn source(&mut self, ends: &[&str]) -> Parse<Source> {
        if !self.accept("EXECUTE") {
            return one(self.text_up_to(ends, false)?).map(Source::Written);
        }
        match self.command(ends)? {
            (source, None) => Ok(source),
            (_, Some(_)) => Err(SqlError::syntax(Some("INTO"))),
        }
    }

    /// Parses the rest of EXECUTE. Stops before a semicolon or a word in `ends`.
    fn command(&mut self, ends: &[&str]) -> Parse<(Source, Option<Destination>)> {
        let ends: Vec<&str> = ends.iter().copied().chain(["INTO", "USING"]).collect();
        let text = self.expression(&ends, false)?;
        let (mut using, mut into) = (vec![], None);
        loop {
            if into.is_none() && self.accept("INTO") {
                into = Some(self.destination()?);
            } else if using.is_empty() && self.accept("USING") {
                using.push(self.expression(&ends, true)?);
                while self.take(&Token::Comma) {
                    using.push(self.expression(&ends, true)?);
                }
            } else {
                return Ok((Source::Execute { text, using }, into));
            }
        }
    }

    fn condition_and_branches(&mut self) -> Parse<StatementKind> {
        let mut branches = vec![];
        loop {
            let condition = self.expression(&["THEN"], false)?;
            self.expect("THEN")?;
            let statements = self.statements(&["ELSIF", "ELSEIF", "ELSE", "END"])?;
            branches.push((condition, statements));
            if !self.accept("ELSIF") && !self.accept("ELSEIF") {
                break;
            }
        }
        Ok(StatementKind::If {
            branches,
            otherwise: self.else_and_end("IF")?.unwrap_or_default(),
        })
    }

    fn case(&mut self) -> Parse<StatementKind> {
        let has_subject = !self.is(self.at, "WHEN");
        let subject = has_subject.then(|| self.expression(&["WHEN"], false));
        let (subject, mut branches) = (subject.transpose()?, vec![]);
        while branches.is_empty() || self.is(self.at, "WHEN") {
            self.expect("WHEN")?;
            let text = self.text_up_to(&["THEN"], false)?;
            let condition = if has_subject {
                expression(&format!("\"{CASE_SUBJECT}\" IN ({text})"))?
            } else {
                expression(text)?
            };
            self.expect("THEN")?;
            branches.push((condition, self.statements(&["WHEN", "ELSE", "END"])?));
        }
        Ok(StatementKind::Case {
            subject,
            branches,
            otherwise: self.else_and_end("CASE")?,
        })
    }

    fn else_and_end(&mut self, keyword: &str) -> Parse<Option<Vec<Statement>>> {
        let has_else = self.accept("ELSE");
        let otherwise = has_else.then(|| self.statements(&["END"])).transpose()?;
        self.expect("END")?;
        self.expect(keyword)?;
        self.semicolon()?;
        Ok(otherwise)
    }
}

/// Parses `[i][j:k]`.
fn subscripts(text: &str) -> Parse<Vec<AccessExpr>> {
    let root = Expr::Identifier(Ident::new("target"));
    match parse_expr(&format!("{root}{text}"))? {
        Expr::CompoundFieldAccess { access_chain, .. } => {
            if access_chain
                .iter()
                .any(|step| matches!(step, AccessExpr::Dot(_)))
            {
                let error = unsupported_feature("assignment to a field of an element");
                return Err(error.with_hint("Assign the whole element."));
            }
            Ok(access_chain)
        }
        _ => Err(SqlError::syntax(Some(text))),
    }
}

/// The query for the value of an expression.
fn expression(text: &str) -> Parse<Parsed> {
    one(&format!("{EXPRESSION_PREFIX}{text}"))
}

/// The only statement of a text.
fn one(text: &str) -> Parse<Parsed> {
    let mut parsed = parse_statements(text, 0..0)?;
    match (parsed.len(), parsed.pop()) {
        (1, Some(only)) => Ok(only),
        _ => Err(SqlError::syntax(Some(";"))),
    }
}

fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

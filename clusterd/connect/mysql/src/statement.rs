//! Statements in the log: those that begin and end transactions, and those that change tables
//! without rows. Unknown statements count as harmful.

use connect::TableId;

use crate::error::Problem;
use crate::input::Input;
use crate::tokens::{Quoting, Token, cascades, has_phrase, tokens};
use crate::{Source, Table};

/// Far more than the definition of any table has.
const TOKENS_MAX: usize = 1 << 20;

/// The first words of statements that change no rows, unless [`Statement::effect`] knows better.
const HARMLESS: [&str; 13] = [
    "alter",
    "analyze",
    "create",
    "drop",
    "flush",
    "grant",
    "install",
    "optimize",
    "rename",
    "repair",
    "revoke",
    "set",
    "uninstall",
];

/// The first words of the parts of an ALTER TABLE that keep all values. REORGANIZE does not: it
/// drops the rows that fit no new partition.
const HARMLESS_CHANGES: [&str; 33] = [
    "add",
    "algorithm",
    "alter",
    "analyze",
    "auto_increment",
    "avg_row_length",
    "character",
    "charset",
    "check",
    "checksum",
    "coalesce",
    "collate",
    "comment",
    "compression",
    "default",
    "disable",
    "enable",
    "encrypted",
    "encryption",
    "engine",
    "force",
    "key_block_size",
    "lock",
    "optimize",
    "order",
    "page_compressed",
    "partition",
    "rebuild",
    "remove",
    "row_format",
    "stats_auto_recalc",
    "stats_persistent",
    "stats_sample_pages",
];

/// A statement, with what its meaning depends on.
pub(crate) struct Statement {
    tokens: Vec<Token>,
    /// The default database of its session.
    schema: String,
    /// Otherwise names that are not ASCII cannot be read.
    is_utf8: bool,
    /// The statement has used a temporary table, which may have the name of another one.
    is_temporary: bool,
    ignores_case: bool,
}

pub(crate) enum Effect {
    Nothing,
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    /// Commits a prepared transaction. Its rows were logged earlier, perhaps before the copy.
    CommitPrepared,
    Truncate(TableId),
    Spoils(TableId, Problem),
    /// The statement may have changed any table, through views and triggers.
    Unknown,
}

/// The tokens that are left.
#[derive(Clone, Copy)]
struct Cursor<'a>(&'a [Token]);

/// A table as a statement names it.
struct Name<'a> {
    schema: Option<&'a str>,
    table: &'a str,
}

impl Statement {
    /// Reads a query event.
    pub(crate) fn read(
        mut input: Input<'_>,
        is_temporary: bool,
        ignores_case: bool,
    ) -> Option<Statement> {
        // The session's number and the duration.
        input.take(8)?;
        let schema_bytes = input.byte()?;
        // An error code.
        input.take(2)?;
        let (quoting, is_utf8) = session(Input(input.prefixed(2)?))?;
        let schema = String::from_utf8_lossy(input.take(schema_bytes.into())?).into_owned();
        input.byte()?;
        let text = String::from_utf8_lossy(input.0);
        Some(Statement {
            tokens: tokens(&text, quoting).take(TOKENS_MAX).collect(),
            schema,
            is_utf8,
            is_temporary,
            ignores_case,
        })
    }

    pub(crate) fn effect(&self, source: &Source) -> Effect {
        let mut at = Cursor(&self.tokens);
        if at.eat(&["set", "statement"]) {
            at.skip_past("for");
        }
        let savepoint = |mut at: Cursor<'_>| at.word().unwrap_or_default().to_lowercase();
        if at.eat(&["begin"]) || at.eat(&["xa", "start"]) {
            Effect::Begin
        } else if at.eat(&["commit"]) {
            Effect::Commit
        } else if at.eat(&["savepoint"]) {
            Effect::Savepoint(savepoint(at))
        } else if at.eat(&["rollback", "to"]) {
            Effect::RollbackTo(savepoint(at))
        } else if at.eat(&["rollback"]) {
            Effect::Rollback
        } else if at.eat(&["xa", "commit"]) {
            Effect::CommitPrepared
        } else if at.0.is_empty() || at.eat(&["xa"]) || at.eat(&["release"]) {
            Effect::Nothing
        } else if at.eat(&["truncate"]) {
            at.eat(&["table"]);
            self.truncate(source, at)
        } else if HARMLESS.iter().any(|word| at.0[0].is(word)) {
            let mut tables = source.tables.iter();
            let spoiled =
                tables.find_map(|(id, table)| Some(Effect::Spoils(*id, self.problem(table, at)?)));
            spoiled.unwrap_or(Effect::Nothing)
        } else if self.writes_system_table(at) {
            Effect::Nothing
        } else {
            Effect::Unknown
        }
    }

    /// Whether the statement gives the table a foreign key that changes rows.
    pub(crate) fn adds_cascade(&self, table: &Table) -> bool {
        let mut at = Cursor(&self.tokens);
        if at.eat(&["set", "statement"]) {
            at.skip_past("for");
        }
        if !at.eat(&["alter"]) {
            return false;
        }
        at.skip_past("table");
        at.eat(&["if", "exists"]);
        at.name().is_some_and(|name| self.names(&name, table)) && cascades(at.0)
    }

    fn truncate(&self, source: &Source, mut at: Cursor<'_>) -> Effect {
        let Some(name) = at.name() else {
            return Effect::Unknown;
        };
        let is_ascii = name.table.is_ascii() && name.schema.is_none_or(str::is_ascii);
        let is_certain = (self.is_utf8 || is_ascii) && !self.is_temporary;
        let mut named = source
            .tables
            .iter()
            .filter(|(_, table)| self.names(&name, table));
        match named.next() {
            None => Effect::Nothing,
            Some((id, _)) if is_certain && named.next().is_none() => Effect::Truncate(*id),
            Some((id, _)) => Effect::Spoils(*id, Problem::Unlogged("TRUNCATE".to_owned())),
        }
    }

    /// Hosted servers write their own tables with statements. These tables have no triggers.
    fn writes_system_table(&self, mut at: Cursor<'_>) -> bool {
        let has_one_table = at.eat(&["insert", "into"])
            || at.eat(&["replace", "into"])
            || at.eat(&["delete", "from"]);
        let is_system = at
            .name()
            .is_some_and(|name| name.schema.unwrap_or(&self.schema) == "mysql");
        has_one_table && is_system && !has_phrase(at.0, &["using"])
    }

    /// The problem that a DDL statement causes for a table, if any.
    fn problem(&self, table: &Table, mut at: Cursor<'_>) -> Option<Problem> {
        if at.eat(&["alter"]) {
            at.eat(&["online"]);
            let is_ignoring = at.eat(&["ignore"]);
            at.eat(&["online"]);
            return at
                .eat(&["table"])
                .then(|| self.alter(table, at, is_ignoring))?;
        }
        let is_replacing = at.eat(&["create", "or", "replace"]);
        if !is_replacing && !at.eat(&["drop"]) && !at.eat(&["rename"]) {
            return None;
        }
        let is_schema = at.eat(&["database"]) || at.eat(&["schema"]);
        if !is_schema && !at.eat(&["table"]) && !at.eat(&["tables"]) && !at.eat(&["sequence"]) {
            return None;
        }
        at.eat(&["if", "exists"]);
        let is_named = |mut at: Cursor<'_>| at.name().is_some_and(|name| self.names(&name, table));
        let is_gone = if is_schema {
            at.word()
                .is_some_and(|name| self.is_same(name, &table.schema, self.ignores_case))
        } else if is_replacing {
            is_named(at)
        } else {
            // A rename to its name comes after one from it.
            at.parts().any(is_named)
        };
        is_gone.then_some(Problem::Dropped)
    }

    fn alter(&self, table: &Table, mut at: Cursor<'_>, is_ignoring: bool) -> Option<Problem> {
        let unlogged = |what: &str| Some(Problem::Unlogged(format!("ALTER TABLE ... {what}")));
        at.eat(&["if", "exists"]);
        if !self.names(&at.name()?, table) {
            // EXCHANGE PARTITION and CONVERT TABLE take the rows of a second table.
            at.skip_past("table");
            return self
                .names(&at.name()?, table)
                .then(|| unlogged("PARTITION"))?;
        }
        if is_ignoring {
            return Some(Problem::Unlogged("ALTER IGNORE TABLE".to_owned()));
        } else if has_phrase(at.0, &["system", "versioning"]) {
            return Some(Problem::Versioned);
        }
        if at.eat(&["wait"]) {
            at.word();
        }
        at.eat(&["nowait"]);
        for mut part in at.parts() {
            let first = part.word()?.to_ascii_lowercase();
            let problem = match first.as_str() {
                "drop" | "change" | "modify" | "rename" => self.alter_column(table, &first, part),
                "add" | "alter" => None,
                word if HARMLESS_CHANGES.contains(&word) => other_engine(word, part),
                word => unlogged(&word.to_uppercase()),
            };
            // These keywords begin the last clause: later commas separate its partitions or
            // columns.
            let is_last = part.eat(&["partition"]) || first == "order";
            if problem.is_some() || is_last {
                return problem;
            }
        }
        None
    }

    /// A part of an ALTER TABLE after its first word, which may be about a column.
    fn alter_column(&self, table: &Table, verb: &str, mut at: Cursor<'_>) -> Option<Problem> {
        if !at.eat(&["column"]) {
            if at.eat(&["primary"]) {
                return Some(Problem::KeyChanged);
            } else if at.eat(&["partition"]) {
                return Some(Problem::Unlogged(
                    "ALTER TABLE ... DROP PARTITION".to_owned(),
                ));
            } else if ["index", "key", "foreign", "constraint", "check"]
                .iter()
                .any(|word| at.eat(&[word]))
            {
                return None;
            } else if verb == "rename" {
                return Some(Problem::Dropped);
            }
        }
        at.eat(&["if", "exists"]);
        let name = at.name()?.table;
        let column = table
            .columns
            .iter()
            .find(|column| self.is_same(name, &column.name, true))?;
        // Even with the same type it may change values: NOT NULL does, and so does another order of
        // labels.
        Some(match verb {
            "modify" | "change" => Problem::ColumnChanged(column.name.clone()),
            _ => Problem::ColumnGone(column.name.clone()),
        })
    }

    fn names(&self, name: &Name<'_>, table: &Table) -> bool {
        let schema = name.schema.unwrap_or(&self.schema);
        self.is_same(name.table, &table.name, self.ignores_case)
            && self.is_same(schema, &table.schema, self.ignores_case)
    }

    /// Whether a name in the statement may be this one.
    fn is_same(&self, written: &str, name: &str, ignores_case: bool) -> bool {
        is_same_name(written, name, ignores_case)
            || (!self.is_utf8 && !written.is_ascii() && !name.is_ascii())
    }
}

pub(crate) fn is_same_name(one: &str, other: &str, ignores_case: bool) -> bool {
    let lower = |name| str::chars(name).flat_map(char::to_lowercase);
    one == other || (ignores_case && lower(one).eq(lower(other)))
}

/// Options of a table need no commas between them.
fn other_engine(first: &str, mut at: Cursor<'_>) -> Option<Problem> {
    if first != "engine" {
        at.skip_past("engine");
    }
    match at.0.iter().find(|token| **token != Token::Sign('='))? {
        Token::Word(name) | Token::Name(name) | Token::Text(name)
            if !name.eq_ignore_ascii_case("innodb") =>
        {
            Some(Problem::Engine(name.clone()))
        }
        Token::Word(_) | Token::Name(_) | Token::Text(_) | Token::Sign(_) => None,
    }
}

/// Reads the variables of a query event as far as the client's character set. Returns whether that
/// is UTF-8.
fn session(mut variables: Input<'_>) -> Option<(Quoting, bool)> {
    let mut quoting = Quoting::default();
    loop {
        match variables.byte() {
            // Flags, and the steps of AUTO_INCREMENT.
            Some(0 | 3) => drop(variables.take(4)?),
            Some(1) => {
                let mode = variables.little(8)?;
                quoting.double_quotes_name = mode & 1 << 2 != 0;
                quoting.backslash_is_plain = mode & 1 << 20 != 0;
            }
            // The catalog.
            Some(6) => drop(variables.prefixed(1)?),
            Some(4) => {
                let collation = variables.little(2)?;
                let is_utf8 = matches!(collation, 33 | 45 | 46 | 76 | 83 | 192..=247 | 255..=323 | 2048..2560);
                return Some((quoting, is_utf8));
            }
            _ => return Some((quoting, false)),
        }
    }
}

impl<'a> Cursor<'a> {
    /// Takes these keywords if all of them come next.
    fn eat(&mut self, phrase: &[&str]) -> bool {
        let is_next = self
            .0
            .get(..phrase.len())
            .is_some_and(|next| has_phrase(next, phrase));
        if is_next {
            self.0 = &self.0[phrase.len()..];
        }
        is_next
    }

    /// Takes everything up to a keyword and with it, or all.
    fn skip_past(&mut self, keyword: &str) {
        let at = self.0.iter().position(|token| token.is(keyword));
        self.0 = at.map_or(&[], |at| &self.0[at + 1..]);
    }

    fn word(&mut self) -> Option<&'a str> {
        match self.0.split_off_first()? {
            Token::Word(word) | Token::Name(word) => Some(word),
            Token::Text(_) | Token::Sign(_) => None,
        }
    }

    fn name(&mut self) -> Option<Name<'a>> {
        self.dot();
        let mut name = Name {
            schema: None,
            table: self.word()?,
        };
        while self.dot() {
            name.schema = Some(name.table);
            name.table = self.word()?;
        }
        Some(name)
    }

    fn dot(&mut self) -> bool {
        let rest = self.0.strip_prefix(&[Token::Sign('.')]);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    /// Splits the tokens at commas outside parentheses.
    fn parts(self) -> impl Iterator<Item = Cursor<'a>> {
        let mut depth = 0;
        let is_between = move |token: &Token| {
            depth += i32::from(*token == Token::Sign('(')) - i32::from(*token == Token::Sign(')'));
            depth == 0 && *token == Token::Sign(',')
        };
        self.0.split(is_between).map(Cursor)
    }
}

//! Clauses of PostgreSQL for which sqlparser's tree has no field.
//!
//! The parser takes them out of the tokens, and records each under the source position of the node
//! that it belongs to. So a tree must be planned with the [`Clauses`] of its own text.

use super::literal_rows::LiteralRows;
use super::sql::{AccessExpr, Cte, Expr, Ident, Insert, ObjectName, Query, Select, With};
use catalog::lock_mode::RowLockMode;
use plan::mir::RecursionLimit;
use plan::window::Exclude;
use sqlparser::tokenizer::{Location, Span};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The recorded clauses of one statement. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Clauses(Arc<BTreeMap<Location, Clause>>);

/// Each variant names the token under whose position it is recorded.
#[derive(Debug, PartialEq)]
pub(crate) enum Clause {
    /// The first FOR.
    Locking(Vec<LockingClause>),
    /// FETCH.
    FetchCount(Box<Expr>),
    /// The name of the function, or that of the window.
    Window(WindowOptions),
    /// WITH.
    MutuallyRecursive(MutuallyRecursive),
    /// The parenthesis that closes the WITH query.
    SearchAndCycle(Box<SearchAndCycle>),
    /// SELECT.
    GroupByDistinct,
    /// ROWS.
    RowsFrom,
    /// The alias.
    AsofAlias,
    /// INSERT.
    Inference(Box<Inference>),
    /// The name of the column.
    Subscripts(Vec<AccessExpr>),
    /// The character behind INSERT, at which no token with a clause begins.
    LiteralRows(Box<LiteralRows>),
}

/// `FOR KEY SHARE OF a, b NOWAIT`
#[derive(Debug, PartialEq)]
pub struct LockingClause {
    /// The clause's words, for messages.
    pub kind: &'static str,
    pub mode: RowLockMode,
    /// Empty: all tables.
    pub of: Vec<Ident>,
    pub nowait: bool,
    pub skip_locked: bool,
}

/// The parts of a window specification that the tree lacks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct WindowOptions {
    pub exclude: Exclude,
    /// The position of the opening parenthesis, for errors.
    pub position: usize,
}

/// `WITH MUTUALLY RECURSIVE (RETURN AT RECURSION LIMIT 10)`
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MutuallyRecursive {
    pub limit: Option<RecursionLimit>,
}

/// At least one of the two is present.
#[derive(Debug, PartialEq)]
pub struct SearchAndCycle {
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH DEPTH FIRST BY columns SET set`
#[derive(Debug, PartialEq)]
pub struct Search {
    pub breadth_first: bool,
    pub columns: Vec<String>,
    pub set: String,
}

/// `CYCLE columns SET mark TO value DEFAULT default USING path`
#[derive(Debug, PartialEq)]
pub struct Cycle {
    pub columns: Vec<String>,
    pub mark: String,
    /// SQL of a constant, like `default`.
    pub value: String,
    pub default: String,
    pub path: String,
}

/// `ON CONFLICT (lower(a)) WHERE b`. A plain list of columns stays in the tree.
#[derive(Debug, PartialEq)]
pub struct Inference {
    pub elements: Vec<Expr>,
    pub predicate: Option<Expr>,
}

impl Clauses {
    pub(crate) fn new(clauses: BTreeMap<Location, Clause>) -> Clauses {
        Clauses(Arc::new(clauses))
    }

    /// Adds a clause while the statement is being parsed.
    pub(crate) fn record(&mut self, at: Location, clause: Clause) {
        let clauses = Arc::get_mut(&mut self.0).expect("the clauses are not shared yet");
        clauses.insert(at, clause);
    }

    fn at(&self, span: Span) -> Option<&Clause> {
        self.0.get(&span.start)
    }

    fn at_name(&self, name: &ObjectName) -> Option<&Clause> {
        self.at(name.0.first()?.as_ident()?.span)
    }

    /// The locking clauses of a query. [`Query::locks`] only tells whether there are any.
    pub fn locking(&self, query: &Query) -> &[LockingClause] {
        let placeholder = query.locks.first().and_then(|lock| lock.of.as_ref());
        let Some(Clause::Locking(clauses)) = placeholder.and_then(|name| self.at_name(name)) else {
            return &[];
        };
        clauses
    }

    /// The count of FETCH FIRST, which the tree has only if it is a constant.
    pub fn fetch_count<'a>(&'a self, query: &'a Query) -> Option<&'a Expr> {
        let in_tree = query.fetch.as_ref()?.quantity.as_ref()?;
        if let Expr::Value(placeholder) = in_tree
            && let Some(Clause::FetchCount(count)) = self.at(placeholder.span)
        {
            return Some(count);
        }
        Some(in_tree)
    }

    /// `name` is that of the function before OVER, or of the window in a WINDOW clause.
    pub fn window(&self, name: Span) -> WindowOptions {
        if let Some(Clause::Window(options)) = self.at(name) {
            return *options;
        }
        WindowOptions {
            exclude: Exclude::NoOthers,
            position: super::position(name),
        }
    }

    pub fn mutually_recursive(&self, with: &With) -> Option<MutuallyRecursive> {
        let Clause::MutuallyRecursive(clause) = self.at(with.with_token.0.span)? else {
            return None;
        };
        Some(*clause)
    }

    pub fn search_and_cycle(&self, cte: &Cte) -> Option<&SearchAndCycle> {
        let Clause::SearchAndCycle(clauses) = self.at(cte.closing_paren_token.0.span)? else {
            return None;
        };
        Some(clauses)
    }

    pub fn is_group_by_distinct(&self, select: &Select) -> bool {
        matches!(
            self.at(select.select_token.0.span),
            Some(Clause::GroupByDistinct)
        )
    }

    /// Whether a call in FROM is `ROWS FROM (f(), g())`. Its arguments are the calls.
    pub fn is_rows_from(&self, name: &ObjectName) -> bool {
        matches!(self.at_name(name), Some(Clause::RowsFrom))
    }

    /// Whether `asof` before a JOIN is the alias of a table, which is hardly ever meant.
    pub fn has_asof_alias(&self) -> bool {
        self.0
            .values()
            .any(|clause| matches!(clause, Clause::AsofAlias))
    }

    pub fn inference(&self, insert: &Insert) -> Option<&Inference> {
        let Clause::Inference(inference) = self.at(insert.insert_token.0.span)? else {
            return None;
        };
        Some(inference)
    }

    /// If there are such rows, the tree has only the first of them.
    pub fn literal_rows(&self, insert: &Insert) -> Option<&LiteralRows> {
        let Clause::LiteralRows(rows) = self.0.get(&insert.insert_token.0.span.end)? else {
            return None;
        };
        Some(rows)
    }

    /// The subscripts of a target of SET: `j['a'][0] = value`.
    pub fn subscripts(&self, column: &Ident) -> Option<&[AccessExpr]> {
        let Clause::Subscripts(subscripts) = self.at(column.span)? else {
            return None;
        };
        Some(subscripts)
    }
}

/// A copy of a WITH query that has neither SEARCH nor CYCLE.
pub fn without_search_and_cycle(cte: &Cte) -> Cte {
    let mut cte = cte.clone();
    cte.closing_paren_token.0.span = Span::empty();
    cte
}

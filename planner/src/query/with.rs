//! WITH queries that a whole statement sees: those before INSERT, UPDATE, DELETE and MERGE, and
//! those that change rows themselves.
//!
//! A statement has several queries, each with a planner of its own. The WITH queries that a query
//! reads become part of its plan; the rows of those that change rows come from the session.

pub(super) mod mutual;
pub(crate) mod recursive;
pub(super) mod search_cycle;

use super::from::cte_scope;
use super::{Env, QueryContext};
use crate::hir::Hir;
use crate::lower::{lower, lower_with_calls};
use crate::query::order::input::as_source;
use crate::query::{concrete_outputs, plan_query};
use crate::scope::{Scope, ScopeColumn, ascending};
use crate::statement::stages::{calls_routines, place_calls};
use crate::types::collation::Collation;
use plan::Mir;
use repr::{ColumnOrigin, GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use syntax::ast::position;
use syntax::ast::sql::{Cte, TableAlias};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

/// The WITH queries of a statement, and what its planners count together.
#[derive(Default)]
pub struct StatementCtes {
    queries: RefCell<Vec<StatementCte>>,
    next_cte: Cell<u64>,
    random_calls: Cell<u32>,
}

/// Where the rows come from that the session gives for a WITH query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GivenRows {
    /// From RETURNING. A further column has their numbers.
    Returned,
    Locked,
    Recursive,
}

struct StatementCte {
    name: String,
    scope: Scope,
    source: Source,
    /// The WITH queries before it that it reads, by their positions.
    reads: BTreeSet<usize>,
}

enum Source {
    Query {
        id: u64,
        hir: Hir,
    },
    /// The rows that a data-modifying or locking query returns.
    Written {
        rows: GlobalId,
        locks: bool,
    },
    /// A data-modifying query without RETURNING.
    Silent,
}

impl StatementCtes {
    /// Adds a query whose rows are given as `rows`.
    pub fn add_written(
        &self,
        alias: &TableAlias,
        rows: GlobalId,
        desc: Option<&RelationDesc>,
        kind: GivenRows,
    ) -> Result<(), SqlError> {
        let mut scope = match desc {
            Some(desc) => cte_scope(super::desc_scope(desc, None, ""), alias)?,
            None => Scope::default(),
        };
        let origins = desc.into_iter().flat_map(|desc| &desc.origins);
        for (column, origin) in scope.columns.iter_mut().zip(origins) {
            column.origin = *origin;
        }
        for (column, name) in scope
            .columns
            .iter_mut()
            .zip(desc.into_iter().flat_map(|desc| &desc.collations))
        {
            column.collation = name.clone().map_or_default(Collation::Implicit);
        }
        if kind == GivenRows::Returned {
            scope.order = vec![ascending(scope.columns.len())];
            let number = SqlType::Int64.nullable(false);
            scope.columns.push(ScopeColumn::nameless(number));
        }
        let locks = kind == GivenRows::Locked;
        self.queries.borrow_mut().push(StatementCte {
            name: fold(&alias.name),
            scope,
            source: match desc {
                Some(_) => Source::Written { rows, locks },
                None => Source::Silent,
            },
            reads: BTreeSet::new(),
        });
        Ok(())
    }
}

impl StatementCtes {
    pub(super) fn has(&self, name: &str) -> bool {
        self.queries.borrow().iter().any(|cte| cte.name == name)
    }

    /// Whether these are the rows of a query that has locked them.
    pub fn locks(&self, id: GlobalId) -> bool {
        let queries = self.queries.borrow();
        queries
            .iter()
            .any(|cte| matches!(cte.source, Source::Written { rows, locks } if rows == id && locks))
    }

    /// The column of a table that an output of a query over given rows is, unchanged.
    pub fn origin_of(&self, hir: &Hir, output: usize) -> Option<ColumnOrigin> {
        match hir {
            Hir::Project { input, outputs } => self.origin_of(input, *outputs.get(output)?),
            Hir::Map { input, .. } => self.origin_of(input, output),
            Hir::Get { id, .. } => {
                let queries = self.queries.borrow();
                let cte = queries.iter().find(
                    |cte| matches!(cte.source, Source::Written { rows, .. } if rows == *id),
                )?;
                cte.scope.columns.get(output)?.origin
            }
            _ => None,
        }
    }
}

impl<'a> QueryContext<'a> {
    /// A planner for one query of a statement with these WITH queries.
    #[must_use]
    pub fn for_statement(self, ctes: &'a StatementCtes) -> Self {
        self.next_cte.set(ctes.next_cte.get());
        self.random_calls.set(ctes.random_calls.get());
        QueryContext {
            statement: Some(ctes),
            ..self
        }
    }

    /// Lets the next planner of the statement go on from here.
    pub fn leave(&self) {
        if let Some(ctes) = self.statement {
            ctes.next_cte.set(self.next_cte.get());
            ctes.random_calls.set(self.random_calls.get());
        }
    }
}

/// Adds a WITH query that only reads.
pub fn add_statement_cte(qcx: &QueryContext<'_>, cte: &Cte) -> Result<(), SqlError> {
    let Some(ctes) = qcx.statement else {
        return Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            "no statement has this WITH query",
        ));
    };
    let (hir, scope) = cte_relation(qcx, cte, Env::root())?;
    let id = qcx.next_cte.get();
    qcx.next_cte.set(id + 1);
    ctes.queries.borrow_mut().push(StatementCte {
        name: fold(&cte.alias.name),
        scope,
        source: Source::Query { id, hir },
        reads: qcx.read_ctes.take(),
    });
    Ok(())
}

/// Whether a WITH query calls a routine that may have effects.
pub fn cte_calls_routines(qcx: &QueryContext<'_>, cte: &Cte) -> Result<bool, SqlError> {
    let (hir, _) = cte_relation(qcx, cte, Env::root())?;
    Ok(calls_routines(&hir))
}

/// The statement's WITH query of this name.
pub(super) fn statement_cte(
    qcx: &QueryContext<'_>,
    name: &Name,
) -> Result<Option<(Hir, Scope)>, SqlError> {
    let Some(ctes) = qcx.statement.filter(|_| name.schema.is_none()) else {
        return Ok(None);
    };
    let queries = ctes.queries.borrow();
    let Some((number, cte)) = queries
        .iter()
        .enumerate()
        .rfind(|(_, cte)| cte.name == name.name)
    else {
        return Ok(None);
    };
    let types = cte.scope.types();
    let hir = match &cte.source {
        Source::Query { id, .. } => Hir::LocalGet { id: *id, types },
        Source::Written { rows, .. } => Hir::Get {
            id: *rows,
            types,
            keys: vec![],
        },
        Source::Silent => {
            let message = format!(
                "WITH query \"{}\" does not have a RETURNING clause",
                name.name
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(name.position));
        }
    };
    qcx.read_ctes.borrow_mut().insert(number);
    Ok(Some((hir, cte.scope.clone())))
}

/// Lowers a query of the statement, together with the WITH queries that it reads.
pub fn lower_with_ctes(qcx: &QueryContext<'_>, mut hir: Hir) -> Result<Mir, SqlError> {
    if let Some(ctes) = qcx.statement {
        let mut read = qcx.read_ctes.borrow().clone();
        for (number, cte) in ctes.queries.borrow().iter().enumerate().rev() {
            if !read.contains(&number) {
                continue;
            }
            read.extend(&cte.reads);
            if let Source::Query { id, hir: value } = &cte.source {
                hir = Hir::Let {
                    id: *id,
                    value: Box::new(value.clone()),
                    body: Box::new(hir),
                };
            }
        }
    }
    let catalog = qcx.session.catalog;
    if catalog.functions.is_empty() || !calls_routines(&hir) {
        return lower(hir);
    }
    place_calls(catalog, &mut hir)?;
    lower_with_calls(hir)
}

/// A WITH query as a relation, under its name.
pub(super) fn cte_relation(
    qcx: &QueryContext<'_>,
    cte: &Cte,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    search_cycle::refuse_clauses(qcx, cte)?;
    let planned = plan_query(qcx, &cte.query, env, false)?;
    let planned = concrete_outputs(qcx, planned)?;
    let (hir, scope) = as_source(planned)?;
    if hir.is_correlated() {
        return Err(unsupported_feature(
            "a WITH query that refers to an enclosing query",
        ));
    }
    Ok((hir, cte_scope(scope, &cte.alias)?))
}

/// 42712 if two WITH queries have the same name.
pub fn check_names(ctes: &[Cte]) -> Result<(), SqlError> {
    let mut names = BTreeSet::new();
    for cte in ctes {
        let name = fold(&cte.alias.name);
        if names.contains(&name) {
            let message = format!("WITH query name \"{name}\" specified more than once");
            return Err(
                SqlError::new(SqlState::DUPLICATE_ALIAS, message).at(position(cte.alias.name.span))
            );
        }
        names.insert(name);
    }
    Ok(())
}

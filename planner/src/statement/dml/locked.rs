//! Rows that a query locks: FOR UPDATE and its like.

use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::params::ParamTypes;
use crate::plans::{DeclareSource, Effect, Plan, QueryPlan, SelectPlan, WritePlan};
use crate::scope::Scope;
use crate::statement::{StatementContext, is_session_relation};
use catalog::lock_mode::RowLockMode;
use catalog::{Item, Table};
use plan::mir::Id;
use plan::{KnownFunc, Mir, ScalarExpr};
use repr::{ColumnOrigin, GlobalId, SqlType};

/// The row locks that the session takes before it returns a query's rows.
#[derive(Clone, Debug, PartialEq)]
pub struct LockedRows {
    /// As it was written, for messages: `FOR UPDATE`.
    pub clause: &'static str,
    /// How many columns the answer has.
    pub arity: usize,
    /// How many columns come after them: keys of the locked rows.
    pub keys: usize,
    pub tables: Vec<LockedTable>,
    pub otherwise: LockWait,
    /// The parameter (int8) that tells how many rows the session may have to skip. The client does
    /// not know it.
    pub spare: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct LockedTable {
    pub table: GlobalId,
    /// The table's name or alias in the query.
    pub name: String,
    pub mode: RowLockMode,
    /// `None`: its rows have none, so they are locked together.
    pub key: Option<LockedKey>,
    /// The query reads the table nowhere else.
    pub is_alone: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct LockedKey {
    /// The key space of the table.
    pub space: u32,
    /// The columns of the query's rows that have it.
    pub places: Vec<usize>,
}

/// What happens if another session has locked a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    Wait,
    /// NOWAIT
    Refuse,
    /// SKIP LOCKED
    Skip,
}

impl LockedRows {
    /// Completes what is known when the query is lowered.
    pub(crate) fn found_in(mut self, mir: &Mir) -> LockedRows {
        for table in &mut self.tables {
            table.is_alone = reads_of(mir, table.table) == 1;
        }
        self
    }

    /// How many rows are looked at so that so many are left.
    pub(crate) fn with_spare(&self, wanted: ScalarExpr) -> ScalarExpr {
        match self.otherwise {
            LockWait::Skip => {
                let spare = ScalarExpr::Param(self.spare, SqlType::Int64);
                crate::lower::rows_up_to(wanted, spare)
            }
            LockWait::Wait | LockWait::Refuse => wanted,
        }
    }
}

fn reads_of(mir: &Mir, id: GlobalId) -> usize {
    let mut count = 0;
    mir.visit(&mut |node| {
        count += usize::from(matches!(node, Mir::Get { id: Id::Global(read), .. } if *read == id));
    });
    count
}

impl Plan {
    /// Gives the session's own parameter the number after those of the client.
    pub(crate) fn number_spares(&mut self, params: &ParamTypes) {
        match self {
            Plan::Query(QueryPlan::Select(select)) => select.number_spare(params),
            Plan::Query(QueryPlan::Declare(declare)) => {
                if let DeclareSource::Select(select) = &mut declare.source {
                    select.number_spare(params);
                }
            }
            Plan::Write(WritePlan::With(with)) => {
                let written = with.before.iter_mut().chain(&mut with.after);
                for query in written {
                    query.plan.number_spares(params);
                    if let Some(recursion) = &mut query.recursion {
                        recursion.step.number_spares(params);
                    }
                }
                with.main.number_spares(params);
            }
            _ => {}
        }
    }
}

impl SelectPlan {
    fn number_spare(&mut self, params: &ParamTypes) {
        for effect in &mut self.effects {
            if let Effect::Lock(locked) = effect {
                locked.spare = params.len();
            }
        }
    }
}

/// Whether a statement finds the rows that it changes by keys of rows that a WITH query has locked.
/// Then others cannot change what it reads of the table.
///
/// `rows` is the lowered statement, `conditions` are over the columns of `scope`, of which the
/// first are those of the table.
pub(super) fn finds_locked(
    scx: &StatementContext<'_>,
    item: &Item,
    table: &Table,
    scope: &Scope,
    conditions: &[HirScalar],
    rows: &Mir,
) -> bool {
    let Some(ctes) = scx.ctes else { return false };
    let mut others = rows.depends_on();
    others.remove(&item.id);
    let locks = |id: &GlobalId| is_session_relation(*id) && ctes.locks(*id);
    if others.is_empty() || !others.iter().all(locks) || reads_of(rows, item.id) != 1 {
        return false;
    }
    let origin = |column: usize| {
        let number = i16::try_from(column + 1).ok()?;
        Some(ColumnOrigin {
            relation: item.id,
            number,
        })
    };
    let is_locked = |column: &usize| {
        let same = origin(*column);
        let given = |hir: &Hir, output| same.is_some() && ctes.origin_of(hir, output) == same;
        let is_value = |value: &HirScalar| match value {
            HirScalar::Column(ColumnRef { level: 0, index }) => {
                *index != *column && same.is_some() && scope.columns[*index].origin == same
            }
            HirScalar::Subquery(hir, _) => given(hir, 0),
            _ => false,
        };
        conditions.iter().any(|condition| match condition {
            HirScalar::Exists(hir) => match &**hir {
                Hir::Filter { input, predicates } => predicates.iter().any(|predicate| {
                    let outer = |c: &ColumnRef| c.level == 1 && c.index == *column;
                    equal_columns(predicate).is_some_and(|(a, b)| {
                        outer(&a) && b.level == 0 && given(input, b.index)
                            || outer(&b) && a.level == 0 && given(input, a.index)
                    })
                }),
                _ => false,
            },
            condition => equal(condition).is_some_and(|(a, b)| {
                let is_key = |e: &HirScalar| *e == HirScalar::column(*column);
                is_key(a) && is_value(b) || is_key(b) && is_value(a)
            }),
        })
    };
    // The columns of a key must come from one locked row, not from several.
    let has_one_input = others.iter().map(|id| reads_of(rows, *id)).sum::<usize>() == 1;
    let mut keys = table.keys.iter();
    keys.any(|key| (has_one_input || key.columns.len() == 1) && key.columns.iter().all(is_locked))
}

fn equal(condition: &HirScalar) -> Option<(&HirScalar, &HirScalar)> {
    match condition {
        HirScalar::Call { func, args, .. } if func.is(KnownFunc::Eq) => match args.as_slice() {
            [a, b] => Some((a, b)),
            _ => None,
        },
        _ => None,
    }
}

fn equal_columns(condition: &HirScalar) -> Option<(ColumnRef, ColumnRef)> {
    match equal(condition)? {
        (HirScalar::Column(a), HirScalar::Column(b)) => Some((*a, *b)),
        _ => None,
    }
}

//! Plans of queries and subscriptions.

use super::ResumeToken;
use crate::plans::Envelope;
use crate::plans::{CopyToPlan, Plan};
use crate::statement::dml::locked::LockedRows;
use crate::statement::row_steps::RowSteps;
use crate::statement::volatile_calls::SequenceCalls;
use plan::{Finishing, Mir, ScalarExpr};
use repr::{Datum, RelationDesc, SqlType};
use syntax::ast::{ExplainFormat, ExplainStage};

/// A statement that returns rows and changes none.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum QueryPlan {
    Select(SelectPlan),
    CopyTo(CopyToPlan),
    Subscribe(SubscribePlan),
    Explain(ExplainPlan),
    Declare(DeclarePlan),
}

/// A query whose answer is sent to the client or copied out.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectPlan {
    pub mir: Mir,
    /// Over the columns of `mir`.
    pub finishing: Finishing,
    /// `LIMIT` and `OFFSET` that are not constants at planning time (they hold parameters); int8.
    /// Once evaluated they replace those of `finishing`.
    pub limit: Option<ScalarExpr>,
    pub offset: Option<ScalarExpr>,
    /// The columns of the answer.
    pub desc: RelationDesc,
    pub as_of: Option<AsOfPlan>,
    /// The statement's side effects on the session, in order.
    pub effects: Vec<Effect>,
}

impl SelectPlan {
    /// How many rows of the answer's order are wanted, those that OFFSET skips included; `None`:
    /// all.
    pub fn rows_max(&self) -> Option<ScalarExpr> {
        let constant = |count: u64| {
            let count = i64::try_from(count).ok()?;
            Some(ScalarExpr::literal(Datum::Int64(count), SqlType::Int64))
        };
        let limit = match &self.limit {
            Some(limit) => Some(limit.clone()),
            None => self.finishing.limit.and_then(constant),
        };
        let offset = match &self.offset {
            Some(offset) => offset.clone(),
            None => constant(self.finishing.offset)?,
        };
        let wanted = crate::lower::rows_up_to(limit?, offset);
        Some(match self.effects.iter().find_map(Effect::locked_rows) {
            Some(locked) => locked.with_spare(wanted),
            None => wanted,
        })
    }
}

/// A side effect requested by calling a function in the select list of a query without FROM.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// `pg_sleep(seconds)`; float8.
    Sleep(ScalarExpr),
    /// `set_config(name, value, is_local)`.
    SetConfig {
        name: String,
        value: String,
        local: bool,
    },
    /// `pg_export_snapshot()`
    ExportSnapshot,
    /// `nextval` and the like in the select list: for the rows when they are there.
    Sequences(SequenceCalls),
    /// FOR UPDATE and its like.
    Lock(LockedRows),
    /// The upper part of a query that calls functions of locks in other places.
    Steps(RowSteps),
    /// The only row is the call of a procedure, whose outputs are the statement's result.
    Call {
        outputs: Option<RelationDesc>,
        /// The position of each output's argument as it is written, if there is one.
        places: Vec<Option<usize>>,
    },
}

impl Effect {
    pub fn locked_rows(&self) -> Option<&LockedRows> {
        match self {
            Effect::Lock(locked) => Some(locked),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Sequences(_)
            | Effect::Call { .. }
            | Effect::Steps(_) => None,
        }
    }

    pub fn row_steps(&self) -> Option<&RowSteps> {
        match self {
            Effect::Steps(steps) => Some(steps),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Sequences(_)
            | Effect::Call { .. }
            | Effect::Lock(_) => None,
        }
    }
}

/// When to read. The expression has no columns and is of type mz_timestamp.
#[derive(Clone, Debug, PartialEq)]
pub struct AsOfPlan {
    pub at_least: bool,
    pub time: ScalarExpr,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SubscribePlan {
    /// The subscribed query; a plain `Get` if a relation was named.
    pub mir: Mir,
    /// The columns of the relation. Those of the answer come from [`SubscribePlan::output_desc`].
    pub desc: RelationDesc,
    /// The query's ORDER BY up to the first term that is not in `desc`, for a client that shows the
    /// rows. Changes are not sorted by it.
    pub order_by: Vec<plan::mir::ColumnOrder>,
    pub envelope: Option<Envelope>,
    /// If `order_by` lacks a term: `mir` with further columns, and the whole order over these.
    pub with_sort_keys: Option<(Mir, Vec<plan::mir::ColumnOrder>)>,
    pub snapshot: bool,
    pub progress: bool,
    /// Progress rows have a token in a further column.
    pub is_resumable: bool,
    /// Takes the place of `as_of`.
    pub resume: Option<ResumeToken>,
    pub as_of: Option<AsOfPlan>,
    /// The UP TO bound: an expression of type mz_timestamp that reads no columns.
    pub up_to: Option<ScalarExpr>,
    /// If it is resumable or reads a materialized view: `mir`, planned without relying on keys and
    /// NOT NULL. The view may lose them when it is replaced.
    pub unconstrained: Option<Mir>,
}

impl SubscribePlan {
    /// `mz_timestamp`, `mz_progressed` (with PROGRESS), `mz_diff`, then the relation's columns,
    /// nullable in progress rows. ENVELOPE UPSERT has `mz_state`, the key and the values instead.
    pub fn output_desc(&self) -> RelationDesc {
        let mut desc = RelationDesc::empty();
        desc.push("mz_timestamp", SqlType::MzTimestamp.nullable(false));
        if self.progress {
            desc.push("mz_progressed", SqlType::Bool.nullable(false));
        }
        if let Some(Envelope::Upsert { key, values }) = &self.envelope {
            desc.push("mz_state", SqlType::Text.nullable(self.progress));
            for &column in key.iter().chain(values) {
                desc.push(
                    &self.desc.names[column],
                    self.desc.types[column].ty.clone().nullable(true),
                );
            }
        } else {
            desc.push("mz_diff", SqlType::Int64.nullable(self.progress));
            for (name, ty) in self.desc.columns() {
                desc.push(name, ty.ty.clone().nullable(ty.nullable || self.progress));
            }
        }
        if self.is_resumable {
            desc.push("mz_resume_token", SqlType::Text.nullable(true));
        }
        desc
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ExplainPlan {
    pub stage: ExplainStage,
    pub format: ExplainFormat,
    pub target: Box<Plan>,
    /// The query for [`ExplainStage::Raw`], before its lowering.
    pub raw: Option<Box<crate::hir::Hir>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DeclarePlan {
    pub name: String,
    pub hold: bool,
    /// Values are sent in binary format.
    pub binary: bool,
    /// FETCH may go backward.
    /// SCROLL or NO SCROLL, if either is written.
    pub scroll: Option<bool>,
    pub source: DeclareSource,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DeclareSource {
    Select(Box<SelectPlan>),
    Subscribe(Box<SubscribePlan>),
}

impl SubscribePlan {
    /// Whether the client chooses a time that may lie before the statement. A token with a
    /// fingerprint does not count: it proves that the role has subscribed by its time.
    pub fn may_name_past(&self) -> bool {
        self.resume.is_some_and(|token| token.fingerprint.is_none())
            || self.as_of.as_ref().is_some_and(|as_of| !as_of.at_least)
    }
}

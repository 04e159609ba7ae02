//! Statements as planned: names resolved, types checked, ready for the session to carry out.
//!
//! A plan holds everything that the catalog decides; what depends on stored rows, on the
//! transaction or on the connection is left to the caller.
//!
//! [`Plan`] is nested by kind: queries, writes, DDL, session and transaction control, and
//! administration.

mod admin;
mod control;
mod copy;
mod ddl;
mod envelope;
mod query;
mod resume;
mod write;

pub use admin::*;
pub use control::*;
pub use copy::*;
pub use ddl::*;
pub use envelope::Envelope;
pub use query::*;
pub use resume::{Fingerprint, ResumeToken};
pub use write::*;

use repr::{GlobalId, Notice, RelationDesc, SqlType};
use std::collections::BTreeSet;
use syntax::ast::ExplainFormat;

/// A planned statement, by kind. Each kind is run by one module.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Debug, PartialEq)]
pub enum Plan {
    Query(QueryPlan),
    Write(WritePlan),
    Ddl(DdlPlan),
    Control(ControlPlan),
    Admin(AdminPlan),
    /// Nothing to do but to answer with the tag and the notices.
    NoOp {
        tag: String,
        notices: Vec<Notice>,
    },
}

// A derived `clone` is inline, so each crate that calls it would compile the clones of all plans.
impl Clone for Plan {
    fn clone(&self) -> Plan {
        match self {
            Plan::Query(plan) => Plan::Query(plan.clone()),
            Plan::Write(plan) => Plan::Write(plan.clone()),
            Plan::Ddl(plan) => Plan::Ddl(plan.clone()),
            Plan::Control(plan) => Plan::Control(plan.clone()),
            Plan::Admin(plan) => Plan::Admin(plan.clone()),
            Plan::NoOp { tag, notices } => Plan::NoOp {
                tag: tag.clone(),
                notices: notices.clone(),
            },
        }
    }
}

impl Plan {
    /// The relations that a query or a statement that changes rows reads; none for other
    /// statements.
    pub fn reads(&self) -> BTreeSet<GlobalId> {
        match self {
            Plan::Query(QueryPlan::Select(select)) => select.mir.depends_on(),
            Plan::Write(write) => match write {
                WritePlan::Insert(insert) => {
                    let mut read = insert.rows.depends_on();
                    let conflict = insert.on_conflict.as_ref();
                    if let Some(update) = conflict.and_then(|conflict| conflict.update.as_ref()) {
                        read.extend(update.rows.depends_on());
                    }
                    read
                }
                WritePlan::Update(update) => update.rows.depends_on(),
                WritePlan::Delete(delete) => delete.rows.depends_on(),
                WritePlan::Merge(merge) => merge.rows.depends_on(),
                WritePlan::With(with) => {
                    let written = with.before.iter().chain(&with.after);
                    let mut read = with.main.reads();
                    read.extend(written.flat_map(WrittenPlan::plans).flat_map(Plan::reads));
                    read
                }
                WritePlan::CopyFrom(_) | WritePlan::SetConstraints { .. } => BTreeSet::new(),
            },
            Plan::Ddl(ddl) => ddl.reads(),
            Plan::Query(_) | Plan::Control(_) | Plan::Admin(_) | Plan::NoOp { .. } => {
                BTreeSet::new()
            }
        }
    }

    /// The columns of the answer, if the statement returns rows. Rows of FETCH and EXECUTE are
    /// known to the session only.
    pub fn desc(&self) -> Option<RelationDesc> {
        match self {
            Plan::Query(query) => match query {
                QueryPlan::Select(select) => match &select.effects[..] {
                    [Effect::Call { outputs, .. }] => outputs.clone(),
                    _ => Some(select.desc.clone()),
                },
                QueryPlan::Subscribe(subscribe) => Some(subscribe.output_desc()),
                QueryPlan::Explain(explain) => {
                    let ty = match explain.format {
                        ExplainFormat::Text => SqlType::Text,
                        ExplainFormat::Json => SqlType::Json,
                    };
                    let columns = [("QUERY PLAN".to_owned(), ty.nullable(false))];
                    Some(RelationDesc::from_columns(columns))
                }
                QueryPlan::CopyTo(_) | QueryPlan::Declare(_) => None,
            },
            Plan::Write(write) => match write {
                WritePlan::Insert(InsertPlan { returning, .. })
                | WritePlan::Update(UpdatePlan { returning, .. })
                | WritePlan::Delete(DeletePlan { returning, .. }) => {
                    returning.as_ref().map(|r| r.desc.clone())
                }
                WritePlan::With(with) => with.main.desc(),
                WritePlan::Merge(_) | WritePlan::CopyFrom(_) | WritePlan::SetConstraints { .. } => {
                    None
                }
            },
            Plan::Ddl(DdlPlan::Role(plan)) => plan.desc(),
            Plan::Admin(admin) => admin.desc(),
            Plan::Control(ControlPlan::ShowVariable { name }) => {
                Some(text_column(crate::session::display_name(name)))
            }
            Plan::Control(ControlPlan::ShowAll) => Some(RelationDesc::from_columns(
                ["name", "setting", "description"].map(|n| (n, SqlType::Text.nullable(true))),
            )),
            Plan::Ddl(_) | Plan::Control(_) | Plan::NoOp { .. } => None,
        }
    }
}

/// The columns of an answer that is one text.
pub(crate) fn text_column(name: &str) -> RelationDesc {
    RelationDesc::from_columns([(name.to_owned(), SqlType::Text.nullable(false))])
}

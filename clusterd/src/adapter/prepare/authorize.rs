//! The check between planning and running.
//!
//! Every planned statement passes `Planner::authorize` before it runs: with a new plan or one
//! from the cache, alone or in a block, sent by a client or as a part of EXECUTE, COPY or DECLARE.
//! If the catalog has changed before the COMMIT of a block, the statements of the block are planned
//! again and pass once more.

use crate::adapter::prepare::Planner;
use crate::adapter::prepare::compile::Compiled;
use crate::adapter::run::ddl::{alter_tag, drop_tag};
use crate::adapter::transaction::read_point::ReadPoint;
use crate::adapter::transaction::scratch::check_level;
use catalog::Subject;
use catalog::grants::Privileges;
use optimizer::optimize::SelectPath;
use planner::plans::{AdminPlan, ControlPlan, DdlPlan, QueryPlan, WritePlan};
use planner::{Plan, SessionView};
use repr::error::Result;
use repr::{ClusterId, GlobalId, Row, SqlType};
use std::slice::from_ref;
use syntax::ast::{Discard, NodeChange, ObjectKind};

/// When a statement is authorized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// Before it runs.
    Run,
    /// At COMMIT, because the catalog has changed since the statement ran. The mode of the
    /// transaction may have changed, too, so only the catalog matters.
    Commit,
}

impl Planner<'_> {
    /// Decides whether a planned statement may run, and returns the plan if so.
    ///
    /// `point` is the read point for which the statement was planned. The catalog of the plan,
    /// which includes the transaction's own changes, is that of `self.txn.view(point)`.
    ///
    /// # Errors
    /// If a parameter cannot be read by all nodes, or the transaction does not allow the statement.
    pub fn authorize<'c>(
        self,
        compiled: &'c Compiled,
        params: &[(Row, SqlType)],
        point: &ReadPoint,
        occasion: Occasion,
    ) -> Result<&'c Compiled> {
        check_level(point, params.iter().map(|(value, _)| value))?;
        let access = Access::of(compiled);
        if occasion == Occasion::Run {
            if let Some(statement) = access.writes
                && !self.writes_temporary_rows(compiled, &access, point)
            {
                self.txn.check_writable(statement)?;
            }
            if let Some(statement) = access.alone {
                self.txn.check_alone(statement)?;
            }
        }
        Ok(compiled)
    }

    /// Whether the statement changes only rows of temporary tables. A read-only transaction may do
    /// that.
    fn writes_temporary_rows(
        self,
        compiled: &Compiled,
        access: &Access<'_>,
        point: &ReadPoint,
    ) -> bool {
        let writes_rows = match compiled {
            Compiled::Dml(_) | Compiled::With(_) => true,
            Compiled::Plan(plan) => matches!(**plan, Plan::Write(WritePlan::CopyFrom(_))),
            Compiled::Select(_) => false,
        };
        let catalog = self.txn.view(point).0.catalog();
        let is_temporary = |id: &GlobalId| {
            let item = catalog.item(*id);
            item.is_some_and(|item| catalog.temporary_schema_of(item).is_some())
        };
        self.txn.read_only && writes_rows && access.changes.iter().all(is_temporary)
    }
}

/// What a statement means for its transaction. The privileges that it needs are the planner's matter.
///
/// Queries inside COPY and DECLARE are not included: they are compiled and authorized separately.
#[derive(Debug, Default)]
pub struct Access<'a> {
    /// The command tag of a statement that writes.
    pub writes: Option<&'static str>,
    /// The name of a statement that cannot run in a transaction block.
    pub alone: Option<&'static str>,
    /// The existing objects that it writes to, changes or drops.
    pub changes: &'a [GlobalId],
}

impl<'a> Access<'a> {
    pub fn of(compiled: &'a Compiled) -> Access<'a> {
        match compiled {
            Compiled::Select(_) => Access::default(),
            Compiled::Dml(dml) => Access {
                writes: Some(dml.kind.name()),
                changes: from_ref(&dml.table),
                ..Access::default()
            },
            Compiled::With(with) => Access {
                // Without changes it locks something at most, which is checked when it does.
                writes: with.changes_rows().then(|| with.main.tag()),
                changes: &with.tables,
                ..Access::default()
            },
            Compiled::Plan(plan) => Access::of_plan(plan),
        }
    }

    pub fn of_plan(plan: &'a Plan) -> Access<'a> {
        match plan {
            Plan::Query(query) => match query {
                // The statement that it explains does not run.
                QueryPlan::Explain(explain) => Access {
                    writes: None,
                    alone: None,
                    ..Access::of_plan(&explain.target)
                },
                QueryPlan::Select(_)
                | QueryPlan::Subscribe(_)
                | QueryPlan::Declare(_)
                | QueryPlan::CopyTo(_) => Access::default(),
            },
            Plan::Write(write) => Access::of_write(write),
            Plan::Ddl(ddl) => Access::of_ddl(ddl),
            Plan::Admin(admin) => Access::of_admin(admin),
            Plan::Control(ControlPlan::Discard(Discard::All)) => Access {
                alone: Some("DISCARD ALL"),
                ..Access::default()
            },
            // Prepared statements are authorized each time they are executed.
            Plan::Control(_) | Plan::NoOp { .. } => Access::default(),
        }
    }

    fn of_write(plan: &'a WritePlan) -> Access<'a> {
        match plan {
            // Only in EXPLAIN: otherwise they are compiled.
            WritePlan::Insert(insert) => Access {
                changes: from_ref(&insert.table),
                ..writes("INSERT")
            },
            WritePlan::Update(update) => Access {
                changes: from_ref(&update.table),
                ..writes("UPDATE")
            },
            WritePlan::Delete(delete) => Access {
                changes: from_ref(&delete.table),
                ..writes("DELETE")
            },
            WritePlan::Merge(merge) => Access {
                changes: from_ref(&merge.table),
                ..writes("MERGE")
            },
            WritePlan::With(_) => writes("WITH"),
            WritePlan::CopyFrom(copy) => Access {
                changes: from_ref(&copy.table),
                ..writes("COPY FROM")
            },
            WritePlan::SetConstraints { .. } => Access::default(),
        }
    }

    pub fn of_ddl(plan: &'a DdlPlan) -> Access<'a> {
        match plan {
            DdlPlan::CreateTable(create) => Access {
                changes: create.replaces.as_slice(),
                ..writes("CREATE TABLE")
            },
            DdlPlan::CreateTableAs(create) => writes(create.tag),
            DdlPlan::CreateTableFromPrepared { create, .. } => writes(create.tag),
            DdlPlan::CreateView(create) => Access {
                changes: create.replaces.as_slice(),
                ..writes("CREATE VIEW")
            },
            DdlPlan::CreateSource(create) => Access {
                changes: create.replaces.as_slice(),
                ..writes("CREATE SOURCE")
            },
            DdlPlan::CreateSequence(_) => writes("CREATE SEQUENCE"),
            DdlPlan::AlterSequence(alter) => Access {
                changes: from_ref(&alter.item.id),
                ..writes("ALTER SEQUENCE")
            },
            DdlPlan::Type(plan) => writes(plan.tag),
            DdlPlan::Role(plan) => writes(plan.tag),
            DdlPlan::External(plan) => writes(plan.tag),
            // The upstream server is asked meanwhile.
            DdlPlan::CreateSink(_) => Access {
                alone: Some("CREATE SINK"),
                ..writes("CREATE SINK")
            },
            DdlPlan::Ingest(plan) => Access {
                alone: Some(plan.tag),
                ..writes(plan.tag)
            },
            DdlPlan::CreateMaterializedView(_) => writes("CREATE MATERIALIZED VIEW"),
            DdlPlan::CreateIndex(_) => writes("CREATE INDEX"),
            DdlPlan::CreateSchema { .. } => writes("CREATE SCHEMA"),
            DdlPlan::CreateDatabase { .. } => Access {
                alone: Some("CREATE DATABASE"),
                ..writes("CREATE DATABASE")
            },
            DdlPlan::CreateCluster(_) => writes("CREATE CLUSTER"),
            DdlPlan::AlterCluster(_) | DdlPlan::RenameCluster { .. } => writes("ALTER CLUSTER"),
            // DROP DATABASE cannot run in a block either. It checks that later, because the client
            // first gets the notices of IF EXISTS.
            DdlPlan::Drop(drop) => Access {
                changes: &drop.ids,
                ..writes(drop_tag(drop.kind))
            },
            DdlPlan::DiscardTemp(drop) => Access {
                changes: &drop.ids,
                ..writes("DISCARD TEMP")
            },
            DdlPlan::Alter(alter) => Access {
                changes: from_ref(&alter.id),
                ..writes(alter.tag.unwrap_or_else(|| alter_tag(alter.kind)))
            },
            DdlPlan::AlterSchema { .. } => writes(alter_tag(ObjectKind::Schema)),
            DdlPlan::AlterDatabase(_) => writes(alter_tag(ObjectKind::Database)),
            DdlPlan::CreateRetaining { create, .. } => Access::of_ddl(create),
            DdlPlan::Replan { id, kind } | DdlPlan::Retain { id, kind, .. } => Access {
                changes: from_ref(id),
                ..writes(alter_tag(*kind))
            },
            DdlPlan::Comment { .. } => writes("COMMENT"),
            DdlPlan::CreateTableLike { .. } => writes("CREATE TABLE"),
            DdlPlan::Lock { tables, .. } => Access {
                changes: tables,
                ..Access::default()
            },
            DdlPlan::Truncate { tables, .. } => Access {
                changes: tables,
                ..writes("TRUNCATE TABLE")
            },
        }
    }

    fn of_admin(plan: &'a AdminPlan) -> Access<'a> {
        match plan {
            AdminPlan::ChangeNode(change) => {
                let tag = match change.change {
                    NodeChange::Drain | NodeChange::Undrain => "ALTER NODE",
                    NodeChange::Drop { .. } => "DROP NODE",
                };
                Access {
                    alone: Some(tag),
                    ..writes(tag)
                }
            }
            AdminPlan::RenewKeys(_) => Access {
                alone: Some("ALTER SYSTEM"),
                ..writes("ALTER SYSTEM")
            },
            AdminPlan::CreateJoinToken { .. } => Access {
                alone: Some("CREATE JOIN TOKEN"),
                ..writes("CREATE JOIN TOKEN")
            },
            AdminPlan::Backup => Access {
                alone: Some("BACKUP"),
                ..Access::default()
            },
            AdminPlan::Validate(_) => Access::default(),
        }
    }
}

fn writes<'a>(tag: &'static str) -> Access<'a> {
    Access {
        writes: Some(tag),
        ..Access::default()
    }
}

/// # Errors
/// 42501 if a statement would make a dataflow in a CLUSTER that its role may not use.
pub(crate) fn check_cluster(compiled: &Compiled, view: &SessionView<'_>) -> Result<()> {
    let exec = match compiled {
        Compiled::Select(select) => &select.exec,
        Compiled::Dml(dml) => &dml.exec,
        Compiled::With(with) => {
            let mut parts = with.parts();
            return parts.try_for_each(|part| check_cluster(part, view));
        }
        // A subscription, and the query of a cursor or a COPY, are checked when they begin.
        Compiled::Plan(_) => return Ok(()),
    };
    match exec.path {
        SelectPath::Dataflow { cluster, .. } => check_usage(cluster, view),
        _ => Ok(()),
    }
}

/// # Errors
/// 42501 unless the role may make dataflows for its queries in the CLUSTER.
pub(crate) fn check_usage(cluster: ClusterId, view: &SessionView<'_>) -> Result<()> {
    let guard = view.guard()?;
    Ok(guard.check(Subject::Cluster(cluster), Privileges::USAGE)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use planner::plans::ExplainPlan;
    use syntax::ast::{ExplainFormat, ExplainStage};

    #[test]
    fn explain_touches_what_its_target_does_and_writes_nothing() {
        let truncate = Plan::Ddl(DdlPlan::Truncate {
            tables: vec![GlobalId(7)],
            notices: vec![],
            restart: vec![],
        });
        assert_eq!(Access::of_plan(&truncate).writes, Some("TRUNCATE TABLE"));
        let explain = Plan::Query(QueryPlan::Explain(ExplainPlan {
            stage: ExplainStage::Optimized,
            format: ExplainFormat::Text,
            target: Box::new(truncate),
            raw: None,
        }));
        let access = Access::of_plan(&explain);
        assert_eq!(access.writes, None);
        assert_eq!(access.changes, [GlobalId(7)]);
    }
}

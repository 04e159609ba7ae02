//! The access mode of a statement: whether it reads, writes, or has to run alone.

use crate::statement::compiled::Compiled;
use planner::Plan;
use planner::plans::{AdminPlan, ControlPlan, DdlPlan, QueryPlan, WritePlan};
use repr::GlobalId;
use std::slice::from_ref;
use syntax::ast::{Discard, NodeChange, ObjectKind, Statement};

/// A statement's demands on its transaction. Privileges are left to the planner.
///
/// Queries inside COPY and DECLARE are not included: they are compiled and authorized separately.
#[derive(Debug, Default)]
pub struct AccessMode<'a> {
    /// The command tag of a statement that writes.
    pub writes: Option<&'static str>,
    /// The name of a statement that cannot run in a transaction block.
    pub alone: Option<&'static str>,
    /// The existing objects that it writes to, changes or drops.
    pub changes: &'a [GlobalId],
}

impl<'a> AccessMode<'a> {
    pub fn of(compiled: &'a Compiled) -> AccessMode<'a> {
        match compiled {
            Compiled::Select(_) => AccessMode::default(),
            Compiled::Dml(dml) => AccessMode {
                writes: Some(dml.kind.name()),
                changes: from_ref(&dml.table),
                ..AccessMode::default()
            },
            Compiled::With(with) => AccessMode {
                // Without changes it locks something at most, which is checked when it does.
                writes: with.changes_rows().then(|| with.tag()),
                changes: &with.tables,
                ..AccessMode::default()
            },
            Compiled::Plan(plan) => AccessMode::of_plan(plan),
        }
    }

    pub fn of_plan(plan: &'a Plan) -> AccessMode<'a> {
        match plan {
            Plan::Query(query) => match query {
                // The statement that it explains does not run.
                QueryPlan::Explain(explain) => AccessMode {
                    writes: None,
                    alone: None,
                    ..AccessMode::of_plan(&explain.target)
                },
                QueryPlan::Select(_)
                | QueryPlan::Subscribe(_)
                | QueryPlan::Declare(_)
                | QueryPlan::CopyTo(_) => AccessMode::default(),
            },
            Plan::Write(write) => AccessMode::of_write(write),
            Plan::Ddl(ddl) => AccessMode::of_ddl(ddl),
            Plan::Admin(admin) => AccessMode::of_admin(admin),
            Plan::Control(ControlPlan::Discard(Discard::All)) => AccessMode {
                alone: Some("DISCARD ALL"),
                ..AccessMode::default()
            },
            // Prepared statements are authorized each time they are executed.
            Plan::Control(
                ControlPlan::ShowVariable { .. }
                | ControlPlan::ShowAll
                | ControlPlan::SetVariable { .. }
                | ControlPlan::ResetVariable { .. }
                | ControlPlan::SetTransaction { .. }
                | ControlPlan::Begin { .. }
                | ControlPlan::Commit { .. }
                | ControlPlan::Rollback { .. }
                | ControlPlan::Prepare(_)
                | ControlPlan::Execute { .. }
                | ControlPlan::Deallocate { .. }
                | ControlPlan::Fetch(_)
                | ControlPlan::Close { .. }
                | ControlPlan::Discard(Discard::Plans | Discard::Sequences | Discard::Temp)
                | ControlPlan::Savepoint { .. }
                | ControlPlan::ReleaseSavepoint { .. }
                | ControlPlan::RollbackTo { .. }
                | ControlPlan::PrepareTransaction
                | ControlPlan::Listen { .. }
                | ControlPlan::Unlisten { .. }
                | ControlPlan::Notify { .. },
            )
            | Plan::NoOp { .. } => AccessMode::default(),
        }
    }

    fn of_write(plan: &'a WritePlan) -> AccessMode<'a> {
        match plan {
            // Only in EXPLAIN: otherwise they are compiled.
            WritePlan::Insert(insert) => AccessMode {
                changes: from_ref(&insert.table),
                ..writes("INSERT")
            },
            WritePlan::Update(update) => AccessMode {
                changes: from_ref(&update.table),
                ..writes("UPDATE")
            },
            WritePlan::Delete(delete) => AccessMode {
                changes: from_ref(&delete.table),
                ..writes("DELETE")
            },
            WritePlan::Merge(merge) => AccessMode {
                changes: from_ref(&merge.table),
                ..writes("MERGE")
            },
            WritePlan::With(_) => writes("WITH"),
            WritePlan::CopyFrom(copy) => AccessMode {
                changes: from_ref(&copy.table),
                ..writes("COPY FROM")
            },
            WritePlan::SetConstraints { .. } => AccessMode::default(),
        }
    }

    pub fn of_ddl(plan: &'a DdlPlan) -> AccessMode<'a> {
        match plan {
            DdlPlan::CreateTable(create) => AccessMode {
                changes: create.replaces.as_slice(),
                ..writes("CREATE TABLE")
            },
            DdlPlan::CreateTableAs(create) => writes(create.tag),
            DdlPlan::CreateTableFromPrepared { create, .. } => writes(create.tag),
            DdlPlan::CreateView(create) => AccessMode {
                changes: create.replaces.as_slice(),
                ..writes("CREATE VIEW")
            },
            DdlPlan::CreateSource(create) => AccessMode {
                changes: create.replaces.as_slice(),
                ..writes("CREATE SOURCE")
            },
            DdlPlan::CreateSequence(_) => writes("CREATE SEQUENCE"),
            DdlPlan::AlterSequence(alter) => AccessMode {
                changes: from_ref(&alter.item.id),
                ..writes("ALTER SEQUENCE")
            },
            DdlPlan::Type(plan) => writes(plan.tag),
            DdlPlan::Function(plan) => writes(plan.tag),
            DdlPlan::Role(plan) => writes(plan.tag),
            DdlPlan::External(plan) => writes(plan.tag),
            DdlPlan::PutTextObject { tag, .. } | DdlPlan::DropTextObjects { tag, .. } => {
                writes(tag)
            }
            // The upstream server is asked meanwhile.
            DdlPlan::CreateSink(item) => {
                let is_new = item.sink().is_some_and(|sink| sink.as_of == 0);
                let tag = if is_new { "CREATE SINK" } else { "ALTER SINK" };
                AccessMode {
                    alone: Some(tag),
                    ..writes(tag)
                }
            }
            DdlPlan::Ingest(plan) => AccessMode {
                alone: Some(plan.tag),
                ..writes(plan.tag)
            },
            DdlPlan::CreateMaterializedView(_) => writes("CREATE MATERIALIZED VIEW"),
            // The statement commits twice, and waits in between.
            DdlPlan::ReplaceMaterializedView(replace) => AccessMode {
                alone: Some("CREATE OR REPLACE MATERIALIZED VIEW"),
                changes: from_ref(&replace.create.item.id),
                ..writes("CREATE MATERIALIZED VIEW")
            },
            DdlPlan::CreateIndex(_) => writes("CREATE INDEX"),
            DdlPlan::CreateSchema { .. } => writes("CREATE SCHEMA"),
            DdlPlan::CreateDatabase { .. } | DdlPlan::CopyDatabase { .. } => AccessMode {
                alone: Some("CREATE DATABASE"),
                ..writes("CREATE DATABASE")
            },
            DdlPlan::CreateCluster(_) => writes("CREATE CLUSTER"),
            DdlPlan::AlterCluster(alter) if alter.wait.is_some() => AccessMode {
                alone: Some("ALTER CLUSTER ... WAIT UNTIL READY"),
                ..writes("ALTER CLUSTER")
            },
            DdlPlan::AlterCluster(_) | DdlPlan::RenameCluster { .. } => writes("ALTER CLUSTER"),
            // DROP DATABASE cannot run in a block either. It checks that later, because the client
            // first gets the notices of IF EXISTS.
            DdlPlan::Drop(drop) => AccessMode {
                changes: &drop.ids,
                ..writes(drop_tag(drop.kind))
            },
            DdlPlan::DiscardTemp(drop) => AccessMode {
                changes: &drop.ids,
                ..writes("DISCARD TEMP")
            },
            DdlPlan::Alter(alter) => AccessMode {
                changes: from_ref(&alter.id),
                ..writes(alter.tag.unwrap_or_else(|| alter_tag(alter.kind)))
            },
            DdlPlan::AlterSchema { .. } => writes(alter_tag(ObjectKind::Schema)),
            DdlPlan::AlterDatabase(_) => writes(alter_tag(ObjectKind::Database)),
            DdlPlan::CreateWithOptions { create, .. } => AccessMode::of_ddl(create),
            DdlPlan::Replan { id, kind } | DdlPlan::Retain { id, kind, .. } => AccessMode {
                changes: from_ref(id),
                ..writes(alter_tag(*kind))
            },
            DdlPlan::SetTimestampInterval { .. } => writes(alter_tag(ObjectKind::Source)),
            DdlPlan::Comment { .. } => writes("COMMENT"),
            DdlPlan::CreateTableWithIndexes { .. } => writes("CREATE TABLE"),
            DdlPlan::Lock { tables, .. } => AccessMode {
                changes: tables,
                ..AccessMode::default()
            },
            DdlPlan::Truncate { tables, .. } => AccessMode {
                changes: tables,
                ..writes("TRUNCATE TABLE")
            },
        }
    }

    fn of_admin(plan: &'a AdminPlan) -> AccessMode<'a> {
        match plan {
            AdminPlan::ChangeNode(change) => {
                let tag = match change.change {
                    NodeChange::Drain | NodeChange::Undrain => "ALTER NODE",
                    NodeChange::Drop { .. } => "DROP NODE",
                };
                AccessMode {
                    alone: Some(tag),
                    ..writes(tag)
                }
            }
            AdminPlan::RotateKeys(_) => AccessMode {
                alone: Some("ALTER SYSTEM"),
                ..writes("ALTER SYSTEM")
            },
            AdminPlan::CreateJoinToken { .. } => AccessMode {
                alone: Some("CREATE JOIN TOKEN"),
                ..writes("CREATE JOIN TOKEN")
            },
            AdminPlan::Backup => AccessMode {
                alone: Some("BACKUP"),
                ..AccessMode::default()
            },
            AdminPlan::Validate(_) | AdminPlan::Vacuum { .. } | AdminPlan::Reindex(_) => {
                AccessMode::default()
            }
        }
    }
}

fn writes<'a>(tag: &'static str) -> AccessMode<'a> {
    AccessMode {
        writes: Some(tag),
        ..AccessMode::default()
    }
}

/// Whether the statement's answer depends on the catalog or on data, so that it needs a read point.
pub fn needs_read_point(statement: &Statement) -> bool {
    match statement {
        Statement::Query(_)
        | Statement::Call(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::With(_)
        | Statement::Merge(_)
        | Statement::CreateTable(..)
        | Statement::CreateTableAs(_)
        | Statement::SetConstraints { .. }
        | Statement::CreateTableLike(_)
        | Statement::CreateView(_)
        | Statement::CreateIndex(_)
        | Statement::CreateCluster(_)
        | Statement::AlterCluster { .. }
        | Statement::ChangeNode(_)
        | Statement::RotateKeys(_)
        | Statement::CreateJoinToken(_)
        | Statement::CreateSource(_)
        | Statement::CreateSchema(_)
        | Statement::CreateDatabase { .. }
        | Statement::Drop(_)
        | Statement::Rename(_)
        | Statement::Alter(_)
        | Statement::Replan(_)
        | Statement::Retain(_)
        | Statement::SetTimestampInterval(_)
        | Statement::Refresh(_)
        | Statement::Truncate(_)
        | Statement::Comment(_)
        | Statement::Policy(_)
        | Statement::Trigger(_)
        | Statement::Lock(_)
        | Statement::Vacuum { .. }
        | Statement::Reindex(..)
        | Statement::Discard(Discard::Temp)
        | Statement::Copy(_)
        | Statement::Backup
        | Statement::Subscribe(_)
        | Statement::Explain(_)
        | Statement::Declare(_)
        | Statement::CreateSequence(_)
        | Statement::AlterSequence(_)
        | Statement::Type(_)
        | Statement::TextObject(_)
        | Statement::Function(_)
        | Statement::Role(_)
        | Statement::External(_)
        | Statement::Ingest(_)
        | Statement::CreateSink(_) => true,
        Statement::Show(show) => !matches!(
            show,
            syntax::ast::Show::Variable(_) | syntax::ast::Show::All
        ),
        Statement::Fetch(_)
        | Statement::Close { .. }
        | Statement::Prepare(_)
        | Statement::Execute { .. }
        | Statement::Deallocate { .. }
        | Statement::Discard(Discard::All | Discard::Plans | Discard::Sequences)
        | Statement::Set(_)
        | Statement::Reset { .. }
        | Statement::SetTransaction { .. }
        | Statement::Begin { .. }
        | Statement::Commit { .. }
        | Statement::Rollback { .. }
        | Statement::Savepoint { .. }
        | Statement::ReleaseSavepoint { .. }
        | Statement::RollbackTo { .. }
        | Statement::NoOp(_)
        | Statement::Unsupported { .. }
        | Statement::PrepareTransaction
        | Statement::Do(_)
        | Statement::Listen { .. }
        | Statement::Unlisten { .. }
        | Statement::Notify { .. } => false,
    }
}

pub fn drop_tag(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Table => "DROP TABLE",
        ObjectKind::View => "DROP VIEW",
        ObjectKind::MaterializedView => "DROP MATERIALIZED VIEW",
        ObjectKind::Index => "DROP INDEX",
        ObjectKind::Source => "DROP SOURCE",
        ObjectKind::Sink => "DROP SINK",
        ObjectKind::Sequence => "DROP SEQUENCE",
        ObjectKind::Schema => "DROP SCHEMA",
        ObjectKind::Database => "DROP DATABASE",
        ObjectKind::Cluster => "DROP CLUSTER",
        ObjectKind::Role => "DROP ROLE",
        ObjectKind::Secret => "DROP SECRET",
        ObjectKind::Connection => "DROP CONNECTION",
    }
}

pub fn alter_tag(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Table => "ALTER TABLE",
        ObjectKind::View => "ALTER VIEW",
        ObjectKind::MaterializedView => "ALTER MATERIALIZED VIEW",
        ObjectKind::Index => "ALTER INDEX",
        ObjectKind::Source => "ALTER SOURCE",
        ObjectKind::Sink => "ALTER SINK",
        ObjectKind::Sequence => "ALTER SEQUENCE",
        ObjectKind::Schema => "ALTER SCHEMA",
        ObjectKind::Database => "ALTER DATABASE",
        ObjectKind::Cluster => "ALTER CLUSTER",
        ObjectKind::Role => "ALTER ROLE",
        ObjectKind::Secret => "ALTER SECRET",
        ObjectKind::Connection => "ALTER CONNECTION",
    }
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
        assert_eq!(
            AccessMode::of_plan(&truncate).writes,
            Some("TRUNCATE TABLE")
        );
        let explain = Plan::Query(QueryPlan::Explain(ExplainPlan {
            stage: ExplainStage::Optimized,
            format: ExplainFormat::Text,
            target: Box::new(truncate),
            raw: None,
        }));
        let access = AccessMode::of_plan(&explain);
        assert_eq!(access.writes, None);
        assert_eq!(access.changes, [GlobalId(7)]);
    }
}

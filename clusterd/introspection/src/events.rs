//! `mz_events`: what the nodes have observed, and DDL from the audit log.

use super::node::{number, timestamp};
use catalog::Catalog;
use planner::statement::rights::Authorizer;
use protocol::monitoring::{Change, Event};
use repr::error::Result;
use repr::{Datum, NodeId};
use session::Attempt;
use session::monitoring::events::merge;
use state::NodeStatus;
use state::audit::{AuditEvent, REFUSE};
use system_catalog::table::Table;

/// The audit log has ten times as many, which is too slow for polling.
const DDL_EVENTS_MAX: usize = 1000;

pub(super) fn events(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let mut add = |unix_us, node: Datum<'static>, kind: &str, message: String| {
        table.add(&[
            ("occurred_at", timestamp(unix_us)),
            ("node_id", node),
            ("kind", Datum::String(kind)),
            ("message", Datum::String(&message)),
        ]);
    };
    for (observer, event) in merge(attempt.reports().events.clone()) {
        if let Some(message) = describe(&event, observer, state.catalog()) {
            let kind = if matches!(event.change, Change::Elected { .. }) {
                "election"
            } else {
                "node"
            };
            add(event.unix_us, number(event.node.0), kind, message);
        }
    }
    // The audit log is for superusers. Others see what they have done themselves.
    let role = attempt.context.role();
    let sees_all = Authorizer::of(state.catalog(), role)?.is_superuser();
    let mut visible = vec![];
    for (_, at, event) in state.audit().events() {
        if event.action == REFUSE || event.kind == "node" {
            continue;
        }
        if sees_all || event.role == role {
            visible.push((at, event));
        } else if event.kind == "role" && event.object == role {
            // The log has only names, and up to here this one may have been another role's.
            visible.clear();
        }
    }
    for (at, event) in &visible[visible.len().saturating_sub(DDL_EVENTS_MAX)..] {
        add(*at, Datum::Null, "ddl", describe_ddl(event));
    }
    Ok(())
}

/// `None`: it is about a CLUSTER that was dropped.
fn describe(event: &Event, observer: NodeId, catalog: &Catalog) -> Option<String> {
    let what = match event.change {
        Change::Elected { group, term } => {
            let group = match group {
                None => "the environment".to_owned(),
                Some((cluster, _)) => format!("cluster {}", catalog.clusters.get(&cluster)?.name),
            };
            format!("became the leader of {group} in term {term}")
        }
        Change::Started { .. } => "started".to_owned(),
        Change::Status(NodeStatus::Active) => "is active again".to_owned(),
        Change::Status(NodeStatus::Draining) => "began to drain".to_owned(),
        Change::Status(NodeStatus::Removed) => "was removed".to_owned(),
        // The observer may be the one that was cut off.
        Change::Reachable(false) => format!("stopped answering node {}", observer.0),
        Change::Reachable(true) => "answers again".to_owned(),
    };
    Some(format!("Node {} {what}.", event.node.0))
}

fn describe_ddl(event: &AuditEvent) -> String {
    let verb = match event.action.as_str() {
        "create" => "created",
        "drop" => "dropped",
        "comment" => "commented on",
        "grant" | "revoke" if event.kind == "role" => "changed the members of",
        "grant" | "revoke" => "changed the privileges on",
        _ => "altered",
    };
    let object = format!("{} {}", event.kind, event.object);
    format!("Role {} {verb} {}.", event.role, object.trim_end())
}

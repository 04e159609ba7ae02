//! mz_internal: how the environment is run. Rows that only one node knows are supplied by that
//! node.

use super::BuiltinCtx;
use super::mz_catalog::number;
use super::table::Table;
use planner::statement::can_retain;
use repr::{Datum, PgTimestamp, RowArena};
use state::State;
use state::state::READ_WINDOW_US;

/// False if the relation shows what is not in ENV's state.
pub(super) fn fill(name: &str, ctx: &BuiltinCtx<'_>, table: &mut Table) -> bool {
    if name == "mz_object_dependencies" {
        object_dependencies(ctx, table);
        return true;
    }
    let fill = match name {
        "mz_cluster_voters" => voters,
        "mz_input_holds" => input_holds,
        "mz_history_retention_strategies" => retentions,
        "mz_leases" => leases,
        "mz_join_tokens" => join_tokens,
        "mz_node_keys" => node_keys,
        _ => return false,
    };
    if let Some(state) = ctx.state {
        fill(state, table);
    }
    true
}

/// The objects that the definition of each object names.
fn object_dependencies(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (_, item) in ctx.items() {
        for referenced in &item.depends_on {
            table.add(&[
                ("object_id", Datum::String(&item.id.to_string())),
                (
                    "referenced_object_id",
                    Datum::String(&referenced.to_string()),
                ),
            ]);
        }
    }
}

fn voters(state: &State, table: &mut Table) {
    for (cluster, placement) in state.members().placements() {
        for node in &placement.voters {
            table.add(&[
                ("cluster_id", number(cluster.0)),
                ("incarnation", number(placement.incarnation)),
                ("node_id", number(node.0)),
            ]);
        }
    }
}

/// How far back each CLUSTER keeps the tables that it reads.
fn input_holds(state: &State, table: &mut Table) {
    for (cluster, hold) in state.holds().inputs() {
        for (shard, frontier) in &hold.frontiers {
            let Some(id) = state.catalog().items.owner_of(*shard) else {
                continue;
            };
            table.add(&[
                ("cluster_id", number(cluster.0)),
                ("incarnation", number(hold.incarnation)),
                ("object_id", Datum::String(&id.to_string())),
                ("frontier", Datum::MzTimestamp(*frontier)),
            ]);
        }
    }
}

/// For how many milliseconds each object keeps its history.
fn retentions(state: &State, table: &mut Table) {
    let catalog = state.catalog();
    for item in catalog.items.values().filter(|item| can_retain(item)) {
        let retention = catalog.properties.of(item.id).retention;
        let ms = retention.map_or(READ_WINDOW_US, |retention| retention.for_us) / 1000;
        let arena = RowArena::new();
        let value = repr::json::parse_jsonb(&ms.to_string(), &arena);
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("strategy", Datum::String("FOR")),
            ("value", value.unwrap_or(Datum::Null)),
        ]);
    }
}

/// How far back the gateways' open transactions may still read.
fn leases(state: &State, table: &mut Table) {
    for (gateway, oldest) in state.holds().leases() {
        table.add(&[
            ("node_id", number(gateway.node.0)),
            ("incarnation", number(gateway.incarnation)),
            ("frontier", Datum::MzTimestamp(*oldest)),
        ]);
    }
}

/// Which keys and authorities each node has. All numbers are the same, unless one is being
/// replaced.
fn node_keys(state: &State, table: &mut Table) {
    for (node, keys) in &state.members().keys().nodes {
        table.add(&[
            ("node_id", number(node.0)),
            ("secrets_key", number(keys.secrets.into())),
            ("trusted_authority", number(keys.trusts.into())),
            ("certificate_authority", number(keys.certificate.into())),
        ]);
    }
}

/// Tokens are named by the start of their hash: neither they nor anything to make one from is
/// known.
fn join_tokens(state: &State, table: &mut Table) {
    for (hash, token) in state.members().tokens() {
        let id: String = hash[..4].iter().map(|byte| format!("{byte:02x}")).collect();
        let expires = i64::try_from(token.expires_us).ok();
        let expires = expires.and_then(|us| PgTimestamp::from_unix_micros(us).ok());
        let used_by = token.used_by.map_or(Datum::Null, |node| number(node.0));
        table.add(&[
            ("id", Datum::String(&id)),
            (
                "expires_at",
                expires.map_or(Datum::Null, Datum::TimestampTz),
            ),
            ("used_by", used_by),
        ]);
    }
}

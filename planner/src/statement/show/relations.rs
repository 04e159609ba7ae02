//! SHOW lists that are queries of system relations, because the catalog does not know what they
//! show.

use super::super::StatementContext;
use crate::params::ParamTypes;
use crate::plans::{Plan, QueryPlan};
use crate::statement::query;
use repr::SqlError;
use syntax::ast::sql::SetExpr;
use syntax::ast::{QueryStatement, ShowFilter, ShowKind};
use syntax::parse::parse_generated_query;

/// The query behind a list. Rows are ordered by its first two columns.
pub(super) struct Listing {
    query: &'static str,
    /// The column that LIKE filters on.
    like: &'static str,
}

pub(super) fn listing_of(kind: ShowKind) -> Option<Listing> {
    match kind {
        ShowKind::ClusterReplicas => Some(Listing {
            query: "SELECT cluster, replica, size, node, ready, hydrated, processes, nodes, reason FROM (\
               SELECT r.id, c.name, r.name, coalesce(c.size, c.workers::text || ' workers'), r.node_id, s.ready, s.hydrated \
               FROM mz_catalog.mz_cluster_replicas r JOIN mz_catalog.mz_clusters c ON r.cluster_id = c.id \
               LEFT JOIN mz_internal.mz_replica_statuses s ON s.replica_id = r.id \
               UNION ALL SELECT s.replica_id, c.name, 'leaving', coalesce(p.size, s.workers::text || ' workers'), s.node_id, s.ready, s.hydrated \
               FROM mz_internal.mz_replica_statuses s JOIN mz_catalog.mz_clusters c ON s.cluster_id = c.id \
                    LEFT JOIN mz_internal.mz_pooled_replicas p USING (replica_id) WHERE s.leaves\
             ) AS all_replicas (id, cluster, replica, size, node, ready, hydrated) LEFT JOIN (\
               SELECT replica_id, count(*), array_agg(node ORDER BY process) FILTER (WHERE node IS NOT NULL), \
               string_agg(DISTINCT reason, '; ' ORDER BY reason) \
               FROM mz_internal.mz_cluster_replica_processes GROUP BY replica_id\
             ) AS all_processes (id, processes, nodes, reason) USING (id)",
            like: "cluster",
        }),
        ShowKind::Nodes => Some(Listing {
            query: "SELECT n.id AS node, n.status, l.role, l.reachable, n.sql_addr, n.http_addr, n.mesh_addr, n.version, n.kind, \
             z.zone, z.survives_loss AS survives_zone_loss \
             FROM mz_catalog.mz_nodes n LEFT JOIN mz_internal.mz_node_liveness l ON n.id = l.node_id \
             LEFT JOIN mz_internal.mz_zones z ON n.id = ANY (z.node_ids)",
            like: "n.sql_addr",
        }),
        ShowKind::Tables
        | ShowKind::Views
        | ShowKind::MaterializedViews
        | ShowKind::Indexes
        | ShowKind::Columns
        | ShowKind::Schemas
        | ShowKind::Databases
        | ShowKind::Clusters
        | ShowKind::Sources
        | ShowKind::Sinks
        | ShowKind::Objects
        | ShowKind::Roles
        | ShowKind::Secrets
        | ShowKind::Connections => None,
    }
}

pub(super) fn query_list(
    scx: &StatementContext<'_>,
    listing: &Listing,
    filter: Option<&ShowFilter>,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let Listing { query, like } = listing;
    let rows = match filter {
        Some(ShowFilter::Like(pattern)) => {
            format!(
                "{query} WHERE {like} LIKE '{}'",
                pattern.replace('\'', "''")
            )
        }
        Some(ShowFilter::Where(_)) | None => (*query).to_owned(),
    };
    let mut query =
        parse_generated_query(&format!("SELECT * FROM ({rows}) AS list ORDER BY 1, 2"))?;
    if let (Some(ShowFilter::Where(condition)), SetExpr::Select(select)) =
        (filter, &mut *query.body)
    {
        select.selection = Some(condition.clone());
    }
    let query = QueryStatement { query, as_of: None };
    Ok(Plan::Query(QueryPlan::Select(query::select(
        scx, &query, params,
    )?)))
}

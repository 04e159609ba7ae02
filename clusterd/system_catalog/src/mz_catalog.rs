//! mz_catalog: what PostgreSQL has no words for.

use super::object::{Kind, Object, oid};
use super::table::{Table, array};
use super::{BuiltinCtx, acl, mz_relations};
use catalog::external::External;
use catalog::{ItemKind, Subject};
use planner::statement::connector::external::options::system_name;
use planner::statement::connector::external::{connection_sql, kind_of as external_kind};
use planner::statement::create_sql;
use repr::{Datum, PgTimestamp, RowArena};
use state::audit::AuditEvent;
use state::{Node, NodeStatus};

pub(super) fn fill(name: &str, ctx: &BuiltinCtx<'_>, table: &mut Table) {
    match name {
        "mz_clusters" => clusters(ctx, table),
        "mz_cluster_replicas" => cluster_replicas(ctx, table),
        "mz_objects" => objects(ctx, table),
        "mz_materialized_views" => materialized_views(ctx, table),
        "mz_databases" => mz_relations::databases(ctx, table),
        "mz_schemas" => mz_relations::schemas(ctx, table),
        "mz_roles" => mz_relations::roles(ctx, table),
        "mz_relations" => mz_relations::relations(ctx, table),
        "mz_tables" => mz_relations::tables(ctx, table),
        "mz_views" => mz_relations::views(ctx, table),
        "mz_columns" => mz_relations::columns(ctx, table),
        "mz_indexes" => indexes(ctx, table),
        "mz_sources" => sources(ctx, table),
        "mz_sinks" => sinks(ctx, table),
        "mz_nodes" => nodes(ctx, table),
        "mz_access_tokens" => super::login::access_tokens(ctx, table),
        "mz_audit_events" => audit_events(ctx, table),
        "mz_secrets" => secrets(ctx, table),
        "mz_connections" => connections(ctx, table),
        _ => {}
    }
}

/// An id or a number of bytes; both stay far below 2^63.
pub(super) fn number(n: u64) -> Datum<'static> {
    Datum::Int64(i64::try_from(n).unwrap_or(i64::MAX))
}

fn clusters(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for cluster in ctx.catalog.clusters.values() {
        let processes = cluster.processes;
        let placement = Some(&cluster.allowed_nodes).filter(|nodes| !nodes.is_empty());
        let placement = placement.map(|nodes| nodes.iter().map(|node| number(node.0)));
        let on = catalog::Subject::Cluster(cluster.id);
        table.add(&[
            ("managed", Datum::Bool(true)),
            ("replication_factor", number(cluster.replicas.len() as u64)),
            (
                "owner_id",
                Datum::Oid(oid(ctx
                    .catalog
                    .owner_of(&on)
                    .unwrap_or(catalog::DEFAULT_ROLE)
                    .0)),
            ),
            (
                "privileges",
                super::acl::list(ctx.catalog, &ctx.catalog.grants_on(&on), &arena),
            ),
            ("id", number(cluster.id.0)),
            ("name", Datum::String(&cluster.name)),
            (
                "size",
                ctx.catalog
                    .size_name(cluster.id)
                    .map_or(Datum::Null, Datum::String),
            ),
            (
                "workers",
                Datum::Int32(i32::try_from(cluster.workers).unwrap_or(i32::MAX)),
            ),
            (
                "memory_limit_bytes",
                cluster.memory_limit_bytes.map_or(Datum::Null, number),
            ),
            (
                "placement",
                placement.map_or(Datum::Null, |nodes| array(nodes, &arena)),
            ),
            (
                "processes",
                Datum::Int32(i32::try_from(processes).unwrap_or(i32::MAX)),
            ),
        ]);
    }
}

fn cluster_replicas(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for cluster in ctx.catalog.clusters.values() {
        let placement = ctx
            .state
            .and_then(|s| s.members().placements().get(&cluster.id));
        for (replica, position) in cluster.replicas.iter().zip(1..) {
            let name = format!("r{position}");
            let node = placement.and_then(|placement| placement.replicas.get(replica));
            table.add(&[
                ("id", number(replica.0)),
                ("cluster_id", number(cluster.id.0)),
                ("name", Datum::String(&name)),
                ("node_id", node.map_or(Datum::Null, |node| number(node.0))),
            ]);
        }
    }
}

fn audit_events(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let events = ctx.state.iter().flat_map(|state| state.audit().events());
    for (number_of, at, event) in events {
        let AuditEvent {
            role,
            client,
            action,
            kind,
            object,
            details,
        } = event;
        let time = i64::try_from(at).ok();
        let time = time.and_then(|us| PgTimestamp::from_unix_micros(us).ok());
        let time = time.map_or(Datum::Null, Datum::TimestampTz);
        table.add(&[
            ("id", number(number_of)),
            ("occurred_at", time),
            ("user", Datum::String(role)),
            ("client_addr", optional_text(client)),
            ("event_type", Datum::String(action)),
            ("object_type", Datum::String(kind)),
            ("object_name", optional_text(object)),
            ("details", optional_text(details)),
        ]);
    }
}

fn optional_text(text: &str) -> Datum<'_> {
    if text.is_empty() {
        Datum::Null
    } else {
        Datum::String(text)
    }
}

fn nodes(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let Some(state) = ctx.state else { return };
    for node in state.members().nodes().values() {
        let is_pool = state.members().is_pool_node(node.id);
        // Each resize leaves some behind.
        if is_pool && node.status == NodeStatus::Removed {
            continue;
        }
        let for_clients = |address| node.client_address(address);
        let Node {
            id,
            mesh_addr,
            sql_addr,
            http_addr,
            public_key: _,
            status,
            incarnation,
            version,
        } = &**node;
        table.add(&[
            ("id", number(id.0)),
            ("mesh_addr", Datum::String(mesh_addr)),
            ("sql_addr", Datum::String(&for_clients(sql_addr))),
            ("http_addr", Datum::String(&for_clients(http_addr))),
            ("status", Datum::String(status.name())),
            ("incarnation", number(*incarnation)),
            ("version", Datum::String(version)),
            ("kind", Datum::String(if is_pool { "pool" } else { "core" })),
        ]);
    }
}

pub(super) fn kind_of(kind: &Kind<'_>) -> &'static str {
    match kind {
        Kind::Builtin(relation) if relation.kind == 'v' => "view",
        Kind::Builtin(_) => "table",
        Kind::Key(..) => "index",
        Kind::Composite(..) => "type",
        Kind::Item(item) => match item.kind {
            ItemKind::Table(_) => "table",
            ItemKind::View(_) => "view",
            ItemKind::MaterializedView(_) => "materialized-view",
            ItemKind::Index(_) => "index",
            ItemKind::Source(_) => "source",
            ItemKind::Sink(_) => "sink",
            ItemKind::Sequence(_) => "sequence",
        },
    }
}

fn objects(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let sinks = ctx.items().filter(|(_, item)| item.sink().is_some());
    let sinks = sinks.map(|(schema, item)| Object::item(schema, item));
    for object in ctx.objects().into_iter().chain(sinks) {
        let cluster = match object.kind {
            Kind::Item(item) => item.cluster(),
            Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
        };
        let id = repr::GlobalId(u64::from(object.oid)).to_string();
        table.add(&[
            ("id", Datum::String(&id)),
            ("oid", Datum::Oid(object.oid)),
            ("schema_id", Datum::Oid(object.schema)),
            ("name", Datum::String(object.name)),
            ("type", Datum::String(kind_of(&object.kind))),
            ("owner_id", Datum::Oid(object.owner)),
            ("cluster_id", cluster.map_or(Datum::Null, |c| number(c.0))),
        ]);
    }
    for (schema, external) in externals_here(ctx) {
        table.add(&[
            ("id", Datum::String(&external.id.to_string())),
            ("oid", Datum::Oid(external.id.oid())),
            ("schema_id", Datum::Oid(schema)),
            ("name", Datum::String(&external.name)),
            ("type", Datum::String(external_kind(external).name())),
            ("owner_id", Datum::Oid(oid(external.owner.0))),
            ("cluster_id", Datum::Null),
        ]);
    }
}

/// The secrets and connections in the database, with their schemas' OIDs.
pub(super) fn externals_here<'a>(
    ctx: &BuiltinCtx<'a>,
) -> impl Iterator<Item = (u32, &'a External)> + use<'a> {
    let catalog = ctx.catalog;
    let database = catalog.database_by_name(ctx.database).map(|d| d.id);
    catalog.externals.iter().filter_map(move |external| {
        let schema = catalog.schemas.get(&external.schema)?;
        (Some(schema.database) == database).then_some((oid(schema.id.0), &**external))
    })
}

fn secrets(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    let secrets = externals_here(ctx).filter(|(_, external)| external.as_secret().is_some());
    for (schema, secret) in secrets {
        let on = Subject::External(secret.id);
        table.add(&[
            ("id", Datum::String(&secret.id.to_string())),
            ("oid", Datum::Oid(secret.id.oid())),
            ("schema_id", Datum::Oid(schema)),
            ("name", Datum::String(&secret.name)),
            ("owner_id", Datum::Oid(oid(secret.owner.0))),
            ("privileges", acl::acl(ctx.catalog, &on, &arena)),
        ]);
    }
}

fn connections(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let arena = RowArena::new();
    for (schema, external) in externals_here(ctx) {
        let Some(connection) = external.as_connection() else {
            continue;
        };
        let on = Subject::External(external.id);
        table.add(&[
            ("id", Datum::String(&external.id.to_string())),
            ("oid", Datum::Oid(external.id.oid())),
            ("schema_id", Datum::Oid(schema)),
            ("name", Datum::String(&external.name)),
            ("type", Datum::String(system_name(connection.to))),
            ("owner_id", Datum::Oid(oid(external.owner.0))),
            ("privileges", acl::acl(ctx.catalog, &on, &arena)),
            (
                "create_sql",
                Datum::String(&connection_sql(ctx.catalog, external)),
            ),
        ]);
    }
}

fn materialized_views(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, item) in ctx.items() {
        let ItemKind::MaterializedView(view) = &item.kind else {
            continue;
        };
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("oid", Datum::Oid(oid(item.id.0))),
            ("schema_id", Datum::Oid(oid(schema.id.0))),
            ("name", Datum::String(&item.name)),
            ("cluster_id", number(view.plan.cluster.0)),
            ("definition", Datum::String(&view.query_sql)),
            ("owner_id", Datum::Oid(oid(item.owner.0))),
            ("create_sql", Datum::String(&item.create_sql)),
        ]);
    }
}

fn indexes(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (_, item) in ctx.items() {
        let ItemKind::Index(index) = &item.kind else {
            continue;
        };
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("oid", Datum::Oid(oid(item.id.0))),
            ("name", Datum::String(&item.name)),
            ("on_id", Datum::String(&index.on.to_string())),
            ("cluster_id", number(index.plan.cluster.0)),
            ("owner_id", Datum::Oid(oid(item.owner.0))),
            ("create_sql", Datum::String(&item.create_sql)),
        ]);
    }
}

fn sources(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, item) in ctx.items() {
        let ItemKind::Source(source) = &item.kind else {
            continue;
        };
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("oid", Datum::Oid(oid(item.id.0))),
            ("schema_id", Datum::Oid(oid(schema.id.0))),
            ("name", Datum::String(&item.name)),
            ("type", Datum::String(source.origin.name())),
            ("cluster_id", number(source.cluster.0)),
            ("owner_id", Datum::Oid(oid(item.owner.0))),
            ("create_sql", Datum::String(&create_sql(ctx.catalog, item))),
        ]);
    }
}

fn sinks(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, item) in ctx.items() {
        let Some(sink) = item.sink() else {
            continue;
        };
        table.add(&[
            ("id", Datum::String(&item.id.to_string())),
            ("oid", Datum::Oid(oid(item.id.0))),
            ("schema_id", Datum::Oid(oid(schema.id.0))),
            ("name", Datum::String(&item.name)),
            ("type", Datum::String(item.connector_type())),
            ("from_id", Datum::String(&sink.from.to_string())),
            (
                "topic",
                if sink.topic.name.is_empty() {
                    Datum::Null
                } else {
                    Datum::String(&sink.topic.name)
                },
            ),
            ("cluster_id", number(sink.cluster.0)),
            ("owner_id", Datum::Oid(oid(item.owner.0))),
            ("create_sql", Datum::String(&create_sql(ctx.catalog, item))),
        ]);
    }
}

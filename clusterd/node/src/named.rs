//! Names for EXPLAIN and the log: `name (id)` instead of just an id.

use catalog::Catalog;
use repr::{ClusterId, GlobalId, ReplicaId, ShardId};
use std::fmt::Display;

fn named(name: impl Display, id: impl Display) -> String {
    format!("{name} ({id})")
}

/// A CLUSTER. If the catalog does not contain it, only its id is returned.
pub fn cluster(catalog: &Catalog, id: ClusterId) -> String {
    match catalog.clusters.get(&id) {
        Some(cluster) => named(&cluster.name, id),
        None => id.to_string(),
    }
}

/// The table of a shard, as `database.schema.name`.
pub fn qualified_table(catalog: &Catalog, shard: ShardId) -> String {
    let name = || {
        let item = catalog.items.get(&catalog.items.owner_of(shard)?)?;
        let schema = catalog.schemas.get(&item.schema)?;
        let database = catalog.databases.get(&schema.database)?;
        Some(format!("{}.{}.{}", database.name, schema.name, item.name))
    };
    name().unwrap_or_else(|| shard.to_string())
}

/// A replica, named by its position in its CLUSTER as in SHOW CLUSTER REPLICAS.
pub fn replica(catalog: &Catalog, id: ReplicaId) -> String {
    let clusters = catalog.clusters.values();
    let place = |replicas: &Vec<ReplicaId>| replicas.iter().position(|replica| *replica == id);
    match clusters
        .filter_map(|cluster| place(&cluster.replicas))
        .next()
    {
        Some(place) => named(format_args!("r{}", place + 1), id),
        None => id.to_string(),
    }
}

/// A table, view or index with its schema, also for the id of the dataflow that maintains it.
/// Temporary dataflows have no name.
pub fn item(catalog: &Catalog, id: GlobalId) -> String {
    let Some(item) = catalog.item(catalog.object_of(id)) else {
        return id.to_string();
    };
    match catalog.schemas.get(&item.schema) {
        Some(schema) => named(format_args!("{}.{}", schema.name, item.name), id),
        None => named(&item.name, id),
    }
}

/// The table whose rows are in the shard.
pub fn shard(catalog: &Catalog, shard: ShardId) -> String {
    let of = |item: &&std::sync::Arc<catalog::Item>| item.shard() == Some(shard);
    match catalog.items.values().find(of) {
        Some(table) => item(catalog, table.id),
        None => format!("shard {}", shard.0),
    }
}

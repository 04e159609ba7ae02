//! The replicas of a CLUSTER and their processes, as the system relations show them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::sql::{InVain, Sql, error_text};

/// One process of a replica.
#[derive(Clone, Debug)]
pub struct Process {
    pub node: u64,
    pub arrangement_bytes: u64,
    pub sent_bytes: u64,
    pub restarts: u64,
}

/// The processes of each replica of `cluster`.
///
/// # Errors
/// If the query fails, or a figure is missing.
pub async fn processes(sql: &Sql, cluster: &str) -> Result<Vec<Vec<Process>>, String> {
    let query = format!(
        "select replica, node, arrangement_bytes, sent_bytes, restarts \
         from mz_internal.mz_cluster_replica_processes where cluster = '{cluster}' order by process"
    );
    let answer = sql.rows(&query).await.map_err(|error| error_text(&error))?;
    let mut replicas = BTreeMap::<_, Vec<_>>::new();
    for row in answer.rows() {
        let number = |column: usize| {
            let number = row[column].as_deref().and_then(|text| text.parse().ok());
            number.ok_or_else(|| format!("{query} gives {row:?}"))
        };
        replicas.entry(&row[0]).or_default().push(Process {
            node: number(1)?,
            arrangement_bytes: number(2)?,
            sent_bytes: number(3)?,
            restarts: number(4)?,
        });
    }
    Ok(replicas.into_values().collect())
}

/// Waits until `cluster` has exactly so many replicas of so many processes, all of them hydrated.
///
/// # Errors
/// If it has not within this time.
pub async fn wait_hydrated(
    sql: &Sql,
    cluster: &str,
    replicas: usize,
    processes: usize,
    within: Duration,
) -> Result<(), InVain> {
    let query = format!(
        "select count(*) || ' hydrated replicas, ' || (select count(*) \
           from mz_internal.mz_cluster_replica_processes where cluster = '{cluster}') || ' processes' \
         from mz_internal.mz_replica_statuses s join mz_clusters c on c.id = s.cluster_id \
         where c.name = '{cluster}' and s.ready and s.hydrated and not s.leaves"
    );
    let wanted = format!(
        "{replicas} hydrated replicas, {} processes",
        replicas * processes
    );
    sql.wait_for(&query, within, |found| found == wanted)
        .await
        .map(drop)
}

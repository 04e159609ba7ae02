//! CREATE CLUSTER, ALTER CLUSTER.

use super::create::{count, nonnegative_us, taken};
use super::drop::skipping;
use crate::mir::level::not_yet;
use crate::plans::{AlterClusterPlan, CreateClusterPlan, DdlPlan, Plan, WaitUntilReady};
use crate::session::SessionView;
use catalog::{Cluster, Item, PROCESSES_MAX};
use repr::{Feature, Level, NodeId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::Ident;
use syntax::ast::{ClusterChange, CreateCluster, ObjectKind, OptionValue, WithOption, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::admin::node_number;
use syntax::parse::fold;

/// A CLUSTER may wait for more nodes than there are, but not for any number of them.
const REPLICATION_FACTOR_MAX: u32 = 64;

/// Each worker of each replica is a thread, and exchanges rows with all others of its replica.
const WORKERS_MAX: u32 = 64;

/// Less than what an empty replica's buffers and a small view take: it could hold nothing.
const MEMORY_LIMIT_BYTES_MIN: u64 = 1 << 20;

/// The options that a statement gives for a CLUSTER.
#[derive(Default)]
struct Options {
    size: Option<String>,
    processes: Option<u32>,
    workers: Option<u32>,
    memory_limit_bytes: Option<u64>,
    replication_factor: Option<u32>,
    placement: Option<BTreeSet<NodeId>>,
}

pub(crate) fn create_cluster(
    session: &SessionView<'_>,
    create: &CreateCluster,
) -> Result<Plan, SqlError> {
    let name = fold(&create.name);
    if session.catalog.cluster_by_name(&name).is_some() {
        let skip = create.if_not_exists;
        return taken(
            "cluster",
            &name,
            SqlState::DUPLICATE_OBJECT,
            skip,
            "CREATE CLUSTER",
        );
    }
    let Options {
        size,
        processes,
        workers,
        memory_limit_bytes,
        replication_factor,
        placement,
    } = options(session, &create.name, &create.options)?;
    Ok(Plan::Ddl(DdlPlan::CreateCluster(CreateClusterPlan {
        name,
        size,
        processes,
        workers,
        memory_limit_bytes,
        replication_factor,
        placement: placement.unwrap_or_default(),
    })))
}

/// The number of replicas and what each may hold change in place; with other PROCESSES or WORKERS
/// all replicas are made anew, with another PLACEMENT those that it does not allow.
pub(crate) fn alter_cluster(
    session: &SessionView<'_>,
    name: &Ident,
    if_exists: bool,
    change: &ClusterChange,
) -> Result<Plan, SqlError> {
    let folded = fold(name);
    if if_exists && session.catalog.cluster_by_name(&folded).is_none() {
        return Ok(Plan::NoOp {
            tag: "ALTER CLUSTER".to_owned(),
            notices: vec![skipping(ObjectKind::Cluster, &folded)],
        });
    }
    let id = session.cluster(Some(&folded))?.id;
    let plan = match change {
        ClusterChange::Set {
            options: given,
            wait,
        } => {
            let Options {
                size,
                processes,
                workers,
                memory_limit_bytes,
                replication_factor,
                placement,
            } = options(session, name, given)?;
            AlterClusterPlan {
                id,
                size: size.map(Some),
                wait: wait
                    .as_deref()
                    .map(|options| wait_until_ready(session, options, given.is_empty()))
                    .transpose()?,
                processes,
                workers,
                memory_limit_bytes: memory_limit_bytes.map(Some),
                replication_factor,
                placement,
            }
        }
        ClusterChange::Reset(given) => {
            check_reset(name, given)?;
            let has = |name| given.iter().any(|option| option.name == name);
            AlterClusterPlan {
                id,
                size: has("size").then_some(None),
                wait: None,
                processes: has("processes").then_some(1),
                workers: None,
                memory_limit_bytes: has("memory limit").then_some(None),
                replication_factor: None,
                placement: has("placement").then(BTreeSet::new),
            }
        }
    };
    Ok(Plan::Ddl(DdlPlan::AlterCluster(plan)))
}

pub(super) fn rename_cluster(
    session: &SessionView<'_>,
    name: &Name,
    to: String,
    swaps: bool,
) -> Result<Plan, SqlError> {
    if name.schema.is_some() {
        let message = "a cluster name cannot be qualified";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(name.position));
    }
    let cluster = session.cluster(Some(&name.name))?;
    let other = swaps.then(|| session.cluster(Some(&to))).transpose()?;
    if swaps && to == cluster.name {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "cannot swap a cluster with itself",
        ));
    }
    if !swaps && session.catalog.cluster_by_name(&to).is_some() {
        return Err(SqlError::new(
            SqlState::DUPLICATE_OBJECT,
            format!("cluster \"{to}\" already exists"),
        ));
    }
    let mut catalog = session.catalog.clone();
    let renamed = Cluster {
        name: to.clone(),
        ..Cluster::clone(cluster)
    };
    catalog.clusters.insert(cluster.id, Arc::new(renamed));
    if let Some(other) = other {
        catalog.clusters.insert(
            other.id,
            Arc::new(Cluster {
                name: cluster.name.clone(),
                ..Cluster::clone(other)
            }),
        );
    }
    let swapped = other.map(|other| other.id);
    let items = catalog.items.values();
    let updates = items
        .filter(|item| {
            item.cluster()
                .is_some_and(|id| id == cluster.id || Some(id) == swapped)
        })
        .map(|item| Item {
            create_sql: crate::statement::create_sql(&catalog, item),
            ..Item::clone(item)
        });
    Ok(Plan::Ddl(DdlPlan::RenameCluster {
        id: cluster.id,
        swapped,
        name: to,
        updates: updates.collect(),
    }))
}

/// Only SIZE, PROCESSES, MEMORY LIMIT and PLACEMENT have a fixed default to go back to.
fn check_reset(name: &Ident, given: &[WithOption]) -> Result<(), SqlError> {
    for option in given {
        let what = option.name.to_uppercase();
        if !["size", "processes", "memory limit", "placement"].contains(&option.name.as_str()) {
            let error = unsupported_feature(format!("RESET of the option {what} of a CLUSTER"));
            return Err(error
                .at(position(name.span))
                .with_hint("SET the option to what it should be."));
        }
        if option.value.is_some() {
            let message = "RESET must not include values for parameters";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}

fn options(
    session: &SessionView<'_>,
    name: &Ident,
    given: &[WithOption],
) -> Result<Options, SqlError> {
    let mut options = Options::default();
    for (place, option) in given.iter().enumerate() {
        if given[..place]
            .iter()
            .any(|before| before.name == option.name)
        {
            let what = option.name.to_uppercase();
            return Err(
                SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")
                    .at(position(name.span))
                    .with_detail(format!("{what} is given more than once.")),
            );
        }
        match option.name.as_str() {
            "processes" => options.processes = Some(processes(option, session.catalog.level)?),
            "workers" => options.workers = Some(workers(option)?),
            "replication factor" => {
                options.replication_factor = Some(replicas(option, session.catalog.level)?)
            }
            "memory limit" => options.memory_limit_bytes = Some(bytes(option)?),
            "placement" => options.placement = Some(nodes(option)?),
            "size" if !session.catalog.level.has(Feature::ClusterSizing) => {
                return Err(not_yet("SIZE"));
            }
            "size" => options.size = Some(text(option)?.to_owned()),
            // Tools for Materialize send these. They ask for what every CLUSTER does.
            "introspection interval" => drop(nonnegative_us(session, text(option)?)?),
            "introspection debugging" if option.as_bool() == Some(false) => {}
            "managed" | "disk" if option.as_bool() == Some(true) => {}
            "schedule" if text(option)? == "manual" => {}
            other => {
                let other = other.to_uppercase();
                let error = unsupported_feature(format!("the option {other} of a CLUSTER"));
                let known = "The options are SIZE, PROCESSES, WORKERS, MEMORY LIMIT, REPLICATION FACTOR and PLACEMENT.";
                return Err(error
                    .at(position(name.span))
                    .with_detail(known)
                    .with_hint("Leave the option out."));
            }
        }
    }
    Ok(options)
}

fn wait_until_ready(
    session: &SessionView<'_>,
    options: &[WithOption],
    is_alone: bool,
) -> Result<WaitUntilReady, SqlError> {
    let invalid = |message: &str| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let mut wait = WaitUntilReady {
        is_alone,
        ..WaitUntilReady::default()
    };
    for option in options {
        match (option.name.as_str(), text(option)?.to_uppercase().as_str()) {
            ("timeout", interval) => {
                let us = nonnegative_us(session, interval)?;
                wait.timeout_us = Some(us.ok_or_else(|| invalid("TIMEOUT must not be negative"))?);
            }
            ("on timeout", "COMMIT") => wait.rolls_back = false,
            ("on timeout", "ROLLBACK") => wait.rolls_back = true,
            ("on timeout", _) => return Err(invalid("ON TIMEOUT must be 'COMMIT' or 'ROLLBACK'")),
            _ => return Err(invalid("WAIT UNTIL READY takes TIMEOUT and ON TIMEOUT")),
        }
    }
    Ok(wait)
}

fn text(option: &WithOption) -> Result<&str, SqlError> {
    option
        .value
        .as_ref()
        .and_then(OptionValue::as_str)
        .ok_or_else(|| {
            let message = format!("{} must be a string", option.name.to_uppercase());
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
}

fn replicas(option: &WithOption, level: Level) -> Result<u32, SqlError> {
    match count(option)? {
        0 if !level.has(Feature::ClusterSizing) => Err(not_yet("REPLICATION FACTOR 0")),
        n @ 0..=REPLICATION_FACTOR_MAX => Ok(n),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("REPLICATION FACTOR must be between 0 and {REPLICATION_FACTOR_MAX}"),
        )),
    }
}

fn processes(option: &WithOption, level: Level) -> Result<u32, SqlError> {
    match count(option)? {
        2..=PROCESSES_MAX if !level.has(Feature::ReplicaProcesses) => Err(not_yet("PROCESSES")),
        n @ 1..=PROCESSES_MAX => Ok(n),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("PROCESSES must be between 1 and {PROCESSES_MAX}"),
        )),
    }
}

fn workers(option: &WithOption) -> Result<u32, SqlError> {
    match count(option)? {
        n @ 1..=WORKERS_MAX => Ok(n),
        _ => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("WORKERS must be between 1 and {WORKERS_MAX}"),
        )),
    }
}

/// A list of nodes: `(1, 3)`. Whether they are there is known when the change is made.
fn nodes(option: &WithOption) -> Result<BTreeSet<NodeId>, SqlError> {
    let listed = match &option.value {
        Some(OptionValue::List(list)) => {
            let numbers = list.iter().map(|node| node_number(node.as_str()?));
            numbers.map(|number| number.map(NodeId)).collect()
        }
        _ => None,
    };
    listed.ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "PLACEMENT must be a list of nodes such as (1, 3)",
        )
    })
}

/// Parses a size such as `1GB` into bytes.
pub fn bytes_of(size: &str) -> Option<u64> {
    let size = size.trim();
    let split = size.find(|c: char| !c.is_ascii_digit());
    let (digits, unit) = size.split_at(split.unwrap_or(size.len()));
    let factor: u64 = match unit.trim().to_lowercase().as_str() {
        "" | "b" => 1,
        "kb" | "k" | "kib" => 1 << 10,
        "mb" | "m" | "mib" => 1 << 20,
        "gb" | "g" | "gib" => 1 << 30,
        "tb" | "t" | "tib" => 1 << 40,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}

/// A number of bytes, with a unit: `1GB`.
fn bytes(option: &WithOption) -> Result<u64, SqlError> {
    let wrong = || {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!(
                "{} must be a size such as '1GB'",
                option.name.to_uppercase()
            ),
        )
    };
    let text = option
        .value
        .as_ref()
        .and_then(OptionValue::as_str)
        .ok_or_else(wrong)?
        .trim();
    let bytes = bytes_of(text).ok_or_else(wrong)?;
    if bytes < MEMORY_LIMIT_BYTES_MIN {
        let least = MEMORY_LIMIT_BYTES_MIN >> 20;
        let message = format!(
            "{} must be at least '{least}MB'",
            option.name.to_uppercase()
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(bytes)
}

//! Foreign keys: parents and children come and go through all nodes at the same time. No read of
//! any node may find a child without its parent.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use harness::{Sql, sqlstate};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio_postgres::Error;

use super::client::{MultiNodeClient, Shared, think};

pub const SETUP: &str = "
    create table parent (id int primary key);
    create table child (id bigserial primary key, parent int not null references parent);
    create table ward (id bigserial primary key, parent int not null references parent on delete cascade)";

const PARENTS: u32 = 6;
const ORPHANS: &str = "select count(*) from (select parent from child union all select parent from ward) c left join parent p on p.id = c.parent where p.id is null";
/// SQLSTATE of a row that breaks a foreign key.
const REFUSED: &str = "23503";

/// Adds and removes rows until the run is stopped.
pub async fn run(shared: Arc<Shared>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        let id = rng.random_range(0..PARENTS);
        let (what, statement) = match rng.random_range(0..6) {
            0 => (
                "parent",
                format!("insert into parent values ({id}) on conflict do nothing"),
            ),
            1 => ("farewell", format!("delete from parent where id = {id}")),
            2 => ("child", format!("insert into child (parent) values ({id})")),
            3 => ("ward", format!("insert into ward (parent) values ({id})")),
            4 => (
                "children leave",
                format!("delete from child where parent = {id}"),
            ),
            _ => {
                let orphans = hopper.attempt("search for orphans", sql.one(ORPHANS)).await;
                if orphans.is_ok_and(|n| n != "0") {
                    let node = hopper.node();
                    shared.finding(format!("{node} shows children without parents"));
                }
                think().await;
                continue;
            }
        };
        let done = hopper.attempt(what, unless_refused(&sql, &statement)).await;
        if matches!(done, Ok(false)) {
            shared.count("check of a foreign key", "refused");
        }
        think().await;
    }
}

/// Whether the foreign keys let the statement through.
async fn unless_refused(sql: &Sql, statement: &str) -> Result<bool, Error> {
    match sql.run(statement).await {
        Ok(()) => Ok(true),
        Err(error) if sqlstate(&error) == REFUSED => Ok(false),
        Err(error) => Err(error),
    }
}

/// Checks the final rows on this session's node.
///
/// # Errors
/// If a child has no parent.
pub async fn check(sql: &Sql) -> Result<()> {
    let orphans = sql.one(ORPHANS).await.context(ORPHANS)?;
    ensure!(orphans == "0", "{orphans} children have no parent");
    Ok(())
}

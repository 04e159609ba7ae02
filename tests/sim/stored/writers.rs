//! Clients that insert the keys -1, -2, ... into a table `t (k int primary key, v text)`. Each key is
//! tried twice, often at two nodes at once, and must end up with the value that was acknowledged.

use crate::nodes::{Life, Result, Shared, Sim};
use crate::sql;
use host::Clock;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
struct Ledger {
    is_stopped: bool,
    attempts: i64,
    acknowledged: BTreeSet<(i64, i64)>,
    errors: BTreeSet<String>,
}

pub struct Writers {
    ledger: Arc<Mutex<Ledger>>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Writers {
    pub fn start(sim: &Sim, lives: Vec<Arc<Life>>, pause: Duration) -> Writers {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let spawn =
            |life| tokio::task::spawn(write(sim.shared.clone(), life, ledger.clone(), pause));
        let tasks = lives.into_iter().map(spawn).collect();
        Writers { ledger, tasks }
    }

    /// Compares the table at each node with what was acknowledged.
    pub async fn stop(self, sim: &Sim) -> Result<String> {
        self.ledger.lock().is_stopped = true;
        for task in self.tasks {
            sim.within(task).await??;
        }
        let Ledger {
            attempts,
            acknowledged,
            errors,
            ..
        } = std::mem::take(&mut *self.ledger.lock());
        if !errors.is_empty() || acknowledged.len() as i64 != -key_of(attempts) {
            return Ok(format!(
                "{} of {attempts} acknowledged: {errors:?}",
                acknowledged.len()
            ));
        }
        let rows: Vec<_> = acknowledged
            .iter()
            .map(|(k, v)| format!("{k}|{v}"))
            .collect();
        for (id, life) in sim.running() {
            let query = "select k, v from t where k < 0 order by k".to_owned();
            let found = sim
                .within(sql::run(sim.shared.clone(), life, query))
                .await?;
            if found != rows.join("\n") {
                return Ok(format!("node {id} has {found:?} instead of {rows:?}"));
            }
        }
        Ok("no statement failed, and each key is there once".to_owned())
    }
}

fn key_of(attempt: i64) -> i64 {
    -(attempt + 1) / 2
}

async fn write(shared: Shared, life: Arc<Life>, ledger: Arc<Mutex<Ledger>>, pause: Duration) {
    while !ledger.lock().is_stopped {
        ledger.lock().attempts += 1;
        let attempt = ledger.lock().attempts;
        let key = key_of(attempt);
        let insert = format!("insert into t values ({key}, '{attempt}')");
        match &*sql::run(shared.clone(), life.clone(), insert).await {
            "INSERT 0 1" => _ = ledger.lock().acknowledged.insert((key, attempt)),
            "error 23505" => {}
            other => _ = ledger.lock().errors.insert(other.to_owned()),
        }
        shared.clock.sleep(pause).await;
    }
}

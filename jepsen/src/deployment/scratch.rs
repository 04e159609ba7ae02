//! The database and the role of a run: all that it creates in a deployment, and all that it drops.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::Sql;

use super::within;
use crate::endpoint::Endpoint;
use crate::workloads::client::Failure;

pub struct Scratch {
    nodes: Vec<Endpoint>,
    request_timeout: Duration,
    /// The name of the database and the role. Random and independent of the seed, so no other run
    /// has it.
    name: String,
    /// Statements that drop what may have been created.
    drops: Vec<String>,
}

impl Scratch {
    pub fn new(nodes: Vec<Endpoint>, request_timeout: Duration) -> Scratch {
        let name = format!("jepsen_{:016x}", rand::random::<u64>());
        Scratch {
            nodes,
            request_timeout,
            name,
            drops: Vec::new(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the endpoints of the new database.
    pub async fn create(&mut self, with_role: bool) -> Result<Vec<Endpoint>> {
        let name = self.name.clone();
        let sql = within(self.request_timeout, self.nodes[0].connect()).await?;
        let create = format!("create database {name}");
        let drop = format!("drop database if exists {name} with (force)");
        self.create_object(&sql, &create, drop)
            .await
            .context("creating the test's database, which needs CREATEDB")?;
        if with_role {
            // Clients use SET ROLE. A login would need a password, and the first password in an
            // environment ends its trust in local clients for good.
            let create = format!("create role {name} nologin role current_user");
            let drop = format!("drop role if exists {name}");
            self.create_object(&sql, &create, drop).await.context("creating a role for the workload `rights`, which needs CREATEROLE (--workload can leave it out)")?;
        }
        Ok(self
            .nodes
            .iter()
            .map(|node| node.with_database(&name))
            .collect())
    }

    async fn create_object(&mut self, sql: &Sql, create: &str, drop: String) -> Result<()> {
        let created = within(self.request_timeout, sql.run(create)).await;
        let error = created
            .as_ref()
            .err()
            .and_then(|error| error.downcast_ref::<tokio_postgres::Error>());
        if error.is_none_or(|error| Failure::from(error).is_unknown()) {
            self.drops.push(drop);
        }
        created
    }

    /// Each call tries the next node.
    pub async fn remove(&mut self) -> Result<()> {
        if self.drops.is_empty() {
            return Ok(());
        }
        let node = self.nodes[0].clone();
        self.nodes.rotate_left(1);
        let sql = within(self.request_timeout, node.connect()).await?;
        for statement in &self.drops {
            within(self.request_timeout, sql.run(statement)).await?;
        }
        say!("dropped {}", self.name);
        Ok(())
    }

    /// The statements to run by hand if [`Scratch::remove`] has failed.
    pub fn drop_statements(&self) -> String {
        self.drops.join("; ") + ";"
    }
}

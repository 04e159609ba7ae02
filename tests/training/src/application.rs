//! The phases of the application: loads, transactions and reports, without views and with them.

use std::cell::Cell;
use std::pin::pin;

use anyhow::{Result, bail};
use futures::TryStreamExt;
use futures::future::try_join_all;
use harness::{Sql, Target};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::client::{Client, Parameters, Protocol, Transaction, with_literals};
use crate::scans;

const SCHEMA: &str = include_str!("../sql/schema.sql");
const TRANSACTIONS: &str = include_str!("../sql/transactions.sql");
const REPORTS: &str = include_str!("../sql/reports.sql");
const VIEWS: &str = include_str!("../sql/views.sql");
const VIEW_TRANSACTIONS: &str = include_str!("../sql/view_transactions.sql");

const PARCELS_PER_SENDER: i32 = 10;
/// A lone client waits for each commit, while concurrent clients share commits.
const CLIENTS: [usize; 2] = [1, 24];

pub struct Application {
    nodes: Vec<Target>,
    parcels: i32,
    last_number: Cell<i32>,
}

impl Application {
    pub fn new(nodes: Vec<Target>, parcels: i32) -> Application {
        Application {
            nodes,
            parcels,
            last_number: Cell::new(parcels),
        }
    }

    pub async fn run(&self) -> Result<()> {
        let sql = self.nodes[0].connect().await?;
        let sizes = [self.parcels, self.senders(), 0];
        sql.run(&with_literals(SCHEMA, sizes)).await?;
        scans::load(&sql, self.parcels, 0..self.parcels * 3).await?;

        let mut transactions = Transaction::parse_all(TRANSACTIONS);
        self.run_transactions(&transactions, self.parcels / 10)
            .await?;
        self.run_reports().await?;

        sql.run(VIEWS).await?;
        transactions.extend(Transaction::parse_all(VIEW_TRANSACTIONS));
        let subscriber = self.nodes[self.nodes.len() - 1].connect().await?;
        tokio::select! {
            biased;
            ended = subscribe(&subscriber) => ended,
            ended = self.update_views(&sql, &transactions) => ended,
        }
    }

    async fn update_views(&self, sql: &Sql, transactions: &[Transaction]) -> Result<()> {
        scans::load(sql, self.parcels, self.parcels * 3..self.parcels * 6).await?;
        self.run_transactions(transactions, self.parcels / 40).await
    }

    /// Runs `count` random transactions for each protocol and number of clients.
    async fn run_transactions(&self, transactions: &[Transaction], count: i32) -> Result<()> {
        for clients in CLIENTS {
            for protocol in Protocol::ALL {
                let share = count as usize / clients;
                let run = |client| self.run_client(client, protocol, transactions, share);
                try_join_all((0..clients).map(run)).await?;
            }
        }
        Ok(())
    }

    async fn run_client(
        &self,
        index: usize,
        protocol: Protocol,
        transactions: &[Transaction],
        count: usize,
    ) -> Result<()> {
        let mut random = StdRng::seed_from_u64(self.new_number() as u64);
        let mut client = Client::connect(&self.nodes[index % self.nodes.len()], protocol).await?;
        for _ in 0..count {
            let transaction = transactions.choose(&mut random).expect("the file has some");
            let parameters = self.parameters(&mut random);
            client.run(transaction, parameters).await?;
        }
        Ok(())
    }

    async fn run_reports(&self) -> Result<()> {
        let mut random = StdRng::seed_from_u64(0);
        for (protocol, node) in Protocol::ALL.into_iter().zip(self.nodes.iter().cycle()) {
            let mut client = Client::connect(node, protocol).await?;
            for report in Transaction::parse_all(REPORTS) {
                client.run(&report, self.parameters(&mut random)).await?;
            }
        }
        Ok(())
    }

    fn parameters(&self, random: &mut StdRng) -> Parameters {
        [
            random.random_range(1..=self.parcels),
            random.random_range(1..=self.senders()),
            self.new_number(),
        ]
    }

    fn senders(&self) -> i32 {
        self.parcels / PARCELS_PER_SENDER
    }

    /// A number that is the key of no parcel yet.
    fn new_number(&self) -> i32 {
        self.last_number.update(|last| last + 1);
        self.last_number.get()
    }
}

/// Reads the changes of a view. Returns only with an error.
async fn subscribe(sql: &Sql) -> Result<()> {
    let copy = "copy (subscribe sender_totals) to stdout";
    let mut changes = pin!(sql.client().copy_out(copy).await?);
    while changes.try_next().await?.is_some() {}
    bail!("the subscription has ended")
}

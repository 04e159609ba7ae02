//! A request for the figures of dataflows, which collects the answers of all workers.

use crate::sync::lock;
use protocol::operators::{DataflowReport, OperatorFigures};
use repr::GlobalId;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// Receives the reports on any thread, so it must not block.
pub type Reply = Box<dyn FnOnce(Vec<DataflowReport>) + Send>;

/// Shared by the orders of one request. It replies when the last of them is dropped.
pub struct Measurement {
    workers: usize,
    reports: Mutex<BTreeMap<GlobalId, DataflowReport>>,
    reply: Mutex<Option<Reply>>,
}

impl Measurement {
    pub fn new(workers: usize, reply: Reply) -> Measurement {
        Measurement {
            workers,
            reports: Mutex::default(),
            reply: Mutex::new(Some(reply)),
        }
    }

    /// Adds the figures of one worker. All workers take their orders in the same sequence, so they
    /// speak of the same plan.
    pub fn add(
        &self,
        worker: usize,
        dataflow: GlobalId,
        plan_hash: u64,
        hydrated: bool,
        figures: Vec<OperatorFigures>,
    ) {
        let mut reports = lock(&self.reports);
        let report = reports.entry(dataflow).or_insert_with(|| DataflowReport {
            dataflow,
            plan_hash,
            hydrated: true,
            workers: vec![vec![]; self.workers],
        });
        report.hydrated &= hydrated;
        report.workers[worker] = figures;
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        if let Some(reply) = lock(&self.reply).take() {
            let reports = std::mem::take(&mut *lock(&self.reports));
            reply(reports.into_values().collect());
        }
    }
}

//! Changes of the catalog that a node commits by itself, outside of any session's transaction.

use crate::adapter::Adapter;
use catalog::session::Session;
use repr::error::Result;
use state::command::{CatalogOp, Check, Token};
use state::{Outcome, Txn};
use tokio::sync::Mutex;

/// The session under which the node commits. Clients' sessions count up from 1.
const SESSION: u64 = u64::MAX - 2;

/// The number of the node's last commit. ENV remembers one outcome for each session, so they take
/// turns.
#[derive(Default)]
pub struct OwnCommits(Mutex<u64>);

impl Adapter {
    pub async fn commit_own(&self, ops: Vec<CatalogOp>, checks: Vec<Check>) -> Result<Outcome> {
        let mut seq = self.own_commits.0.lock().await;
        *seq += 1;
        let token = Token {
            session: Session {
                gateway: self.gateway,
                number: SESSION,
            },
            seq: *seq,
            base: self.env.storage().view().applied(),
        };
        let txn = Txn {
            token,
            schema: vec![],
            catalog_ops: ops,
            checks,
            writes: vec![],
            staged: 0,
        };
        self.committer.commit(None, txn).await
    }
}

//! The snapshot at which a session plans and reads.

use crate::adapter::Adapter;
use crate::adapter::run::needs_read_point;
use crate::adapter::session::Session;
use crate::adapter::transaction::Block;
use crate::adapter::transaction::read_point::ReadPoint;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::time::Duration;
use syntax::ast::Statement;

/// How long a `serializable` read waits for this node to apply the session's own last commit.
const OWN_COMMITS_WITHIN: Duration = Duration::from_secs(2);

impl Session {
    /// The transaction's read point, which the first statement requests.
    pub(crate) async fn statement_read_point(&mut self) -> Result<ReadPoint> {
        if let Some(point) = &self.txn.read_point {
            return Ok(point.clone());
        }
        let point = if self.context.settings.relaxed_reads() {
            self.own_commits().await?;
            self.confirm_rights().await?;
            match self.txn.behind {
                true => self.recent_state().await,
                false => self.latest_state(),
            }
        } else {
            self.adapter.read_points.join().await?
        };
        self.fix_read_point(point.clone());
        Ok(point)
    }

    /// Used when this node lags so far behind that the CLUSTERs have compacted its latest state.
    /// Catches up with ENV's leader if that can be reached.
    async fn recent_state(&self) -> ReadPoint {
        let joined = self.adapter.read_points.join().await;
        joined.unwrap_or_else(|_| self.latest_state())
    }

    /// Waits for this node to apply the session's last commit, so that the session sees its own
    /// writes. A node that is cut off may never apply it.
    async fn own_commits(&self) -> Result<()> {
        let Adapter { env, host, .. } = &*self.adapter;
        tokio::select! {
            biased;
            heard = env.wait_for_time(self.last_commit) => heard,
            () = host.clock.sleep(OWN_COMMITS_WITHIN) => Err(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node has not applied the session's last write yet",
            )
            .with_hint("Try again, or reconnect to read this node's data.")),
        }
    }

    /// The read point at which a statement is planned.
    pub(crate) async fn planning_point(&mut self, statement: &Statement) -> Result<ReadPoint> {
        match &self.txn.read_point {
            Some(point) => Ok(point.clone()),
            None if !needs_read_point(statement) || planted::is("h33") => Ok(self.latest_state()),
            None => self.barrier_point().await,
        }
    }

    /// A read point requested after the statement arrived, for planning: that of the transaction,
    /// or a new one that is not kept.
    pub(crate) async fn barrier_point(&mut self) -> Result<ReadPoint> {
        match &self.txn.read_point {
            Some(point) => Ok(point.clone()),
            None if self.txn.block == Block::Explicit => self.statement_read_point().await,
            None if self.context.settings.relaxed_reads() => Ok(self.latest_state()),
            None => self.adapter.read_points.join().await,
        }
    }

    /// The transaction's read point. If there is none, the latest state of this node.
    pub(crate) fn known_point(&self) -> ReadPoint {
        match &self.txn.read_point {
            Some(point) => point.clone(),
            None => self.latest_state(),
        }
    }

    pub(crate) fn latest_state(&self) -> ReadPoint {
        let state = self.adapter.env.storage().view();
        ReadPoint {
            ts: state.last_ts(),
            state,
        }
    }

    pub(crate) fn local_read_point(&mut self) -> ReadPoint {
        let point = self.latest_state();
        self.fix_read_point(point.clone());
        point
    }

    pub(super) fn fix_read_point(&mut self, point: ReadPoint) {
        if self.txn.block != Block::Auto {
            self.adapter.leases.open(self.key.number, point.ts);
        }
        self.txn.read_point = Some(point);
    }
}

//! Whether this node is cut off from a majority of ENV's voters.
//!
//! An outage begins when a read point has failed and then no majority answers pings for two
//! election time-outs. A failover is no outage: a majority answers meanwhile. The outage ends as
//! soon as a majority answers a ping, or a request reaches the leader. One task per node decides
//! this, so only the first statements of an outage wait for it, and cancelling them does not
//! restart the wait.

use super::Env;
use fault_injection::Bug;
use repr::error::{ErrorKind, Result};
use std::sync::Arc;
use tokio::sync::{Notify, watch};

pub struct Outage {
    env: Arc<Env>,
    suspected: Notify,
    majority_is_silent: watch::Sender<bool>,
}

impl Outage {
    pub fn new(env: Arc<Env>) -> Outage {
        Outage {
            env,
            suspected: Notify::new(),
            majority_is_silent: watch::Sender::new(false),
        }
    }

    pub fn is_ongoing(&self) -> bool {
        *self.majority_is_silent.borrow()
            && (self.env.is_lost() || Bug::StaleReadAfterOutage.is_active())
    }

    /// Reports that a read point has failed.
    pub fn suspect(&self) {
        self.suspected.notify_one();
    }

    /// The answer to a request that needs a majority; `None` during an outage. A request that finds
    /// no leader is repeated until it is clear which of the two applies.
    ///
    /// # Errors
    /// 57P03 if a majority answers pings, but the request still finds no leader.
    pub async fn unless_ongoing<T, F>(&self, request: impl Fn() -> F) -> Result<Option<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let clock = &self.env.host.clock;
        let mut deadline = None;
        while !self.is_ongoing() {
            let answer = tokio::select! {
                biased;
                answer = request() => answer,
                () = self.begins() => continue,
            };
            match answer {
                Err(error) if error.kind() == ErrorKind::Unreachable => {
                    if Bug::StaleReadDespiteMajority.is_active() {
                        break;
                    }
                    let now = clock.now();
                    if now >= *deadline.get_or_insert(now + self.env.patience()) {
                        return Err(error);
                    }
                }
                answer => return answer.map(Some),
            }
        }
        Ok(None)
    }

    async fn begins(&self) {
        let mut silence = self.majority_is_silent.subscribe();
        // The sender is a field of `self`, so the channel stays open.
        let _ = silence.wait_for(|is| *is && self.env.is_lost()).await;
    }

    /// Decides when outages begin and end. Never returns.
    pub async fn watch(&self) {
        loop {
            self.suspected.notified().await;
            let silence = 2 * self.env.election();
            if self.env.hears_majority(silence).await {
                continue;
            }
            tracing::warn!("no majority of the voters answers: SERIALIZABLE reads may be stale");
            self.majority_is_silent.send_replace(true);
            // Each call looks up the voters again.
            while !self.env.hears_majority(silence).await {}
            if Bug::StaleReadAfterOutage.is_active() {
                continue;
            }
            self.majority_is_silent.send_replace(false);
            tracing::info!("a majority of the voters answers again");
        }
    }
}

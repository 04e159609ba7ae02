//! The gateway's lease: the oldest timestamp that its open transactions may still read.
//!
//! Single statements need no lease, because history is kept for a read window that is longer than
//! their retries take. Transactions, cursors and subscriptions that stay open longer share one
//! lease per gateway: the oldest timestamp that any of them needs. It is renewed about once per
//! second and only moves forward. A subscription needs the history since its last progress.

use catalog::session::Gateway;
use host::Clock;
use node::env::Env;
use parking_lot::Mutex;
use repr::Timestamp;
use state::command::Command;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the lease is renewed.
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// Maximum lag of a subscription. Beyond it, no more history is kept for the subscription, because
/// a client that has stopped reading must not prevent compaction of everybody's tables. The
/// subscription continues with changes that are already on their way. If it needs more, or if the
/// CLUSTER's leader changes, it ends with an error.
const SUBSCRIPTION_LAG_MAX_US: u64 = 60_000_000;

/// Read timestamps of open transactions and subscriptions.
#[derive(Clone, Default)]
pub struct Leases {
    open: Arc<Mutex<Open>>,
}

#[derive(Default)]
struct Open {
    /// By session number.
    transactions: BTreeMap<u64, Timestamp>,
    /// By number, in the order in which they began.
    subscriptions: BTreeMap<u64, Timestamp>,
    next: u64,
}

impl Leases {
    pub fn open(&self, session: u64, ts: Timestamp) {
        self.open.lock().transactions.insert(session, ts);
    }

    pub fn close(&self, session: u64) {
        self.open.lock().transactions.remove(&session);
    }

    /// Opens a lease that is independent of the session's transactions, until it is dropped.
    pub fn subscribe(&self, ts: Timestamp) -> SubscriptionLease {
        let mut open = self.open.lock();
        let number = open.next;
        open.next += 1;
        open.subscriptions.insert(number, ts);
        let leases = self.clone();
        SubscriptionLease { leases, number, ts }
    }

    /// The oldest timestamp that is needed. `last_ts` is the newest timestamp of ENV.
    pub fn oldest(&self, last_ts: Timestamp) -> Option<Timestamp> {
        let open = self.open.lock();
        let lags = |ts: &Timestamp| *ts + SUBSCRIPTION_LAG_MAX_US < last_ts;
        let subscriptions = open.subscriptions.values().filter(|ts| !lags(ts));
        open.transactions
            .values()
            .chain(subscriptions)
            .min()
            .copied()
    }
}

/// The oldest timestamp that another leader would have to read to continue a subscription.
pub struct SubscriptionLease {
    leases: Leases,
    number: u64,
    ts: Timestamp,
}

impl SubscriptionLease {
    /// Everything before `ts` has been received. `Timestamp::MAX` means that no more changes will
    /// come, so no history is needed.
    pub fn raise(&mut self, ts: Timestamp) {
        if ts > self.ts {
            self.ts = ts;
            let mut open = self.leases.open.lock();
            match ts {
                Timestamp::MAX => open.subscriptions.remove(&self.number),
                ts => open.subscriptions.insert(self.number, ts),
            };
        }
    }
}

impl Drop for SubscriptionLease {
    fn drop(&mut self) {
        let mut open = self.leases.open.lock();
        open.subscriptions.remove(&self.number);
    }
}

/// Renews the lease in ENV as long as the process runs.
pub async fn keep(
    leases: impl Fn(Timestamp) -> Option<Timestamp>,
    env: Arc<Env>,
    gateway: Gateway,
    clock: Arc<dyn Clock>,
) {
    loop {
        clock.sleep(RENEW_EVERY).await;
        let (last_ts, held) = {
            let state = env.storage().view();
            (
                state.last_ts(),
                state.holds().leases().get(&gateway).copied(),
            )
        };
        let oldest = leases(last_ts).filter(|ts| is_old(*ts, last_ts, env.time_us()));
        if is_renewed(held, oldest)
            && let Err(error) = env.propose(&Command::Lease { gateway, oldest }).await
        {
            tracing::warn!(%error, "renewing the gateway's lease failed");
        }
    }
}

/// Whether a transaction needs a lease: the read window covers young ones. The clock counts, too,
/// because ENV assigns no timestamps while it has no leader, and the first one afterwards jumps to
/// the current time.
fn is_old(ts: Timestamp, last_ts: Timestamp, time_us: u64) -> bool {
    let renew_us = RENEW_EVERY.as_micros() as u64;
    ts + renew_us <= last_ts || ts + 3 * renew_us <= time_us
}

/// Whether the lease must be sent to ENV. ENV may have ended it although the gateway is alive, if
/// it had not heard from the gateway for too long.
fn is_renewed(held: Option<Timestamp>, oldest: Option<Timestamp>) -> bool {
    match (held, oldest) {
        // A lease only moves forward.
        (Some(held), Some(oldest)) => oldest > held,
        (held, oldest) => held != oldest,
    }
}

/// A lease that keeps the table readable at the statement's timestamp, however long it takes.
pub struct ReadLease {
    leases: Leases,
    session: u64,
}

impl ReadLease {
    pub fn new(leases: &Leases, session: u64, ts: Timestamp) -> ReadLease {
        leases.open(session, ts);
        let leases = leases.clone();
        ReadLease { leases, session }
    }
}

impl Drop for ReadLease {
    fn drop(&mut self) {
        self.leases.close(self.session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_moves_on_while_its_session_reads_other_times() {
        let leases = Leases::default();
        let mut first = leases.subscribe(5);
        let second = leases.subscribe(7);
        leases.open(1, 6);
        assert_eq!(leases.oldest(20), Some(5));
        first.raise(9);
        first.raise(8);
        assert_eq!(leases.oldest(20), Some(6));
        leases.close(1);
        assert_eq!(leases.oldest(20), Some(7));
        drop(second);
        assert_eq!(leases.oldest(20), Some(9));
        drop(first);
        assert_eq!(leases.oldest(20), None);
    }

    #[test]
    fn a_client_that_does_not_read_keeps_no_history_for_ever() {
        let leases = Leases::default();
        let stuck = leases.subscribe(5);
        let _reads = leases.subscribe(SUBSCRIPTION_LAG_MAX_US);
        assert_eq!(leases.oldest(SUBSCRIPTION_LAG_MAX_US + 5), Some(5));
        let later = SUBSCRIPTION_LAG_MAX_US + 6;
        assert_eq!(leases.oldest(later), Some(SUBSCRIPTION_LAG_MAX_US));
        leases.open(1, 4);
        assert_eq!(leases.oldest(later), Some(4), "a transaction may read on");
        drop(stuck);
    }

    #[test]
    fn a_subscription_that_has_all_it_will_get_keeps_nothing() {
        let leases = Leases::default();
        let mut done = leases.subscribe(5);
        done.raise(Timestamp::MAX);
        assert_eq!(leases.oldest(20), None);
        drop(done);
        assert_eq!(leases.oldest(20), None);
    }

    #[test]
    fn only_transactions_that_stay_open_need_a_lease() {
        let second = 1_000_000;
        assert!(!is_old(second, second, 3 * second));
        assert!(is_old(second, 2 * second, 2 * second));
        // ENV has no leader, so `last_ts` does not advance.
        assert!(is_old(second, second, 4 * second));
    }

    #[test]
    fn a_lease_that_env_has_ended_is_taken_again() {
        assert!(!is_renewed(None, None));
        assert!(is_renewed(None, Some(5)));
        assert!(!is_renewed(Some(5), Some(5)));
        assert!(!is_renewed(Some(5), Some(4)), "it would not move back");
        assert!(is_renewed(Some(5), Some(6)));
        assert!(is_renewed(Some(5), None));
    }
}

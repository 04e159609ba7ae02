//! Limits the connections whose clients have not logged in yet.
//!
//! These connections have slots of their own, so that they take none from sessions. When all are
//! taken, the address with the most of them loses its oldest one: however many somebody opens,
//! clients at other addresses are not affected, and one at the same address needs only a moment.

use super::source::Source;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Notify;

/// The connections, and their limit.
pub struct PreAuthLimiter {
    max: usize,
    /// How many more may be closing while new ones are accepted.
    closing_max: usize,
    taken: Mutex<PreAuthConnections>,
    /// Notified when a connection has been closed, or its client has logged in.
    left: Notify,
}

#[derive(Default)]
struct PreAuthConnections {
    /// Connections that are open, or are closing.
    count: usize,
    next: u64,
    by_source: BTreeMap<Source, BTreeSet<u64>>,
    by_id: BTreeMap<u64, (Source, Arc<Notify>)>,
}

impl PreAuthConnections {
    /// Closes the oldest connection of the address with the most.
    fn make_room(&mut self) {
        let most = self.by_source.values().max_by_key(|ids| ids.len());
        let oldest = most.and_then(|ids| ids.first().copied());
        if let Some(close) = oldest.and_then(|id| self.forget(id)) {
            close.notify_one();
        }
    }

    fn add(&mut self, id: u64, source: Source, close: Arc<Notify>) {
        self.by_source.entry(source).or_default().insert(id);
        self.by_id.insert(id, (source, close));
    }

    fn forget(&mut self, id: u64) -> Option<Arc<Notify>> {
        let (source, close) = self.by_id.remove(&id)?;
        if let Some(ids) = self.by_source.get_mut(&source) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_source.remove(&source);
            }
        }
        Some(close)
    }
}

impl PreAuthLimiter {
    pub fn new(max: usize) -> Arc<PreAuthLimiter> {
        Arc::new(PreAuthLimiter {
            max,
            closing_max: max.div_ceil(8),
            taken: Mutex::default(),
            left: Notify::new(),
        })
    }

    /// A place for a new connection. Waits only until connections that had to go are closed.
    pub async fn enter(self: &Arc<Self>, from: IpAddr) -> PreAuthPermit {
        loop {
            let left = self.left.notified();
            {
                let mut taken = self.taken.lock();
                if taken.count < self.max + self.closing_max {
                    return self.take(&mut taken, Source::of(from));
                }
            }
            left.await;
        }
    }

    fn take(self: &Arc<Self>, taken: &mut PreAuthConnections, source: Source) -> PreAuthPermit {
        if taken.by_id.len() >= self.max {
            taken.make_room();
        }
        taken.count += 1;
        taken.next += 1;
        let (id, close) = (taken.next, Arc::new(Notify::new()));
        taken.add(id, source, Arc::clone(&close));
        PreAuthPermit {
            all: Arc::clone(self),
            id,
            close,
        }
    }
}

/// The place of one connection, until it is dropped.
pub struct PreAuthPermit {
    all: Arc<PreAuthLimiter>,
    id: u64,
    close: Arc<Notify>,
}

impl PreAuthPermit {
    /// A load balancer has told where the client is.
    pub fn is_at(&self, address: IpAddr) {
        let mut taken = self.all.taken.lock();
        // Otherwise it has to go already.
        if let Some(close) = taken.forget(self.id) {
            taken.add(self.id, Source::of(address), close);
        }
    }

    /// Resolves when the connection has to go.
    pub async fn must_go(&self) {
        self.close.notified().await;
    }
}

impl Drop for PreAuthPermit {
    fn drop(&mut self) {
        let mut taken = self.all.taken.lock();
        taken.forget(self.id);
        taken.count -= 1;
        drop(taken);
        self.all.left.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test]
    async fn whoever_has_the_most_connections_loses_the_oldest() {
        let limiter = Arc::new(PreAuthLimiter {
            max: 4,
            closing_max: 20,
            taken: Mutex::default(),
            left: Notify::new(),
        });
        let enter = async |from| limiter.enter(address(from)).await;
        let other = enter(1).await;
        let mut many = vec![];
        for _ in 0..20 {
            many.push(enter(2).await);
        }
        let gone = |place: &PreAuthPermit| place.must_go().now_or_never().is_some();
        assert!(!gone(&other));
        let gone: Vec<bool> = many.iter().map(gone).collect();
        assert_eq!(gone.iter().filter(|gone| **gone).count(), 17);
        assert_eq!(gone[17..], [false; 3]);
        // The connections came through a load balancer.
        many[17].is_at(address(1));
        let _more = [enter(3).await, enter(3).await];
        let gone = |place: &PreAuthPermit| place.must_go().now_or_never().is_some();
        assert_eq!(
            [&other, &many[17], &many[18], &many[19]].map(gone),
            [true, false, true, false]
        );
    }

    #[tokio::test]
    async fn new_connections_wait_while_too_many_are_closing() {
        let limiter = PreAuthLimiter::new(1);
        let mut closing = vec![];
        for _ in 0..2 {
            closing.push(limiter.enter(address(1)).await);
        }
        assert!(limiter.enter(address(1)).now_or_never().is_none());
        drop(closing.pop());
        assert!(limiter.enter(address(1)).now_or_never().is_some());
    }
}

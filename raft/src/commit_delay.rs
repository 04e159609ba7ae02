//! Delays committed positions a little, so that followers get them with the next entry.
//!
//! Each append tells the follower the leader's committed position. When there is no entry to send,
//! openraft sends a new position at once, in a request of its own: with one client that writes one
//! row after the other, every entry then costs two requests per follower. So while entries follow
//! each other closely, a position waits a moment for the next entry, which carries both (Raft
//! paper, section 5.3). A reader on another node that needs the position does not wait: see
//! [`CommitDelay::wants`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{Either, select};
use futures::{FutureExt, Stream, StreamExt};
use host::{Clock, Instant};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Notify;

use crate::types::Types;

/// Entries follow each other closely if no more time than this lies between them.
const CLOSE: Duration = Duration::from_millis(2);
/// How long a position is held back at most.
const HELD_MAX: Duration = Duration::from_millis(1);

/// The committed position that readers on other nodes need at once.
#[derive(Debug, Default)]
pub(crate) struct CommitDelay {
    /// Index of the last entry that a reader on another node waits for.
    wanted: AtomicU64,
    raised: Notify,
}

impl CommitDelay {
    /// A reader on another node waits until that node has applied the entry at `index`.
    pub fn wants(&self, index: u64) {
        if self.wanted.fetch_max(index, Ordering::SeqCst) < index {
            self.raised.notify_waiters();
        }
    }

    /// Waits until a reader needs a position above `told`.
    async fn wanted(&self, told: u64) {
        loop {
            // Registered before the check, so that no notification is missed in between.
            let raised = self.raised.notified();
            if self.wanted.load(Ordering::SeqCst) > told {
                return;
            }
            raised.await;
        }
    }
}

/// The append requests to one follower.
struct Requests<S> {
    input: S,
    clock: Arc<dyn Clock>,
    commit_delay: Arc<CommitDelay>,
    /// The last committed index that the follower was told.
    told: u64,
    /// When the last request with entries was sent, and whether it followed the one before it
    /// closely.
    entries: Option<Instant>,
    close: bool,
}

/// Drops requests without entries whose committed position the next request carries as well. The
/// answer to that one also answers the dropped ones.
pub(crate) fn with_entries<S>(
    input: S,
    clock: Arc<dyn Clock>,
    commit_delay: Arc<CommitDelay>,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
{
    let requests = Requests {
        input: input.fuse(),
        clock,
        commit_delay,
        told: 0,
        entries: None,
        close: false,
    };
    futures::stream::unfold(requests, |mut requests| async move {
        let request = requests.next().await?;
        Some((request, requests))
    })
    .boxed()
}

impl<S: Stream<Item = AppendEntriesRequest<Types>> + Unpin> Requests<S> {
    async fn next(&mut self) -> Option<AppendEntriesRequest<Types>> {
        let mut request = self.input.next().await?;
        if request.entries.is_empty() && self.is_busy() {
            request = self.hold(request).await;
        }
        if !request.entries.is_empty() {
            let now = self.clock.now();
            self.close = self.entries.is_some_and(|last| now.since(last) <= CLOSE);
            self.entries = Some(now);
        }
        let committed = request.leader_commit.as_ref().map_or(0, |id| id.index());
        self.told = self.told.max(committed);
        Some(request)
    }

    /// Whether another entry is likely to come soon.
    fn is_busy(&self) -> bool {
        let now = self.clock.now();
        self.close && self.entries.is_some_and(|last| now.since(last) <= CLOSE)
    }

    /// Holds back a request without entries until a newer request replaces it, a reader needs it,
    /// or time is up.
    async fn hold(&mut self, request: AppendEntriesRequest<Types>) -> AppendEntriesRequest<Types> {
        let mut held = request;
        let due = self.clock.sleep(HELD_MAX);
        let wanted = self.commit_delay.wanted(self.told).boxed();
        let mut release = select(due, wanted);
        while held.entries.is_empty() {
            match select(self.input.next(), &mut release).await {
                Either::Left((Some(newer), _)) => held = newer,
                Either::Left((None, _)) | Either::Right(_) => break,
            }
        }
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{log_id, raft_entry};
    use crate::wal::{EntryKind, LogEntry, LogPos};
    use futures::channel::mpsc;
    use host::BoxFuture;
    use openraft::Vote;
    use std::task::Poll;

    /// A clock that the test sets. It wakes nobody, so sleepers have to be polled.
    #[derive(Default)]
    struct HandClock(Arc<AtomicU64>);

    impl HandClock {
        fn pass(&self, time: Duration) {
            self.0.fetch_add(time.as_nanos() as u64, Ordering::Relaxed);
        }
    }

    impl Clock for HandClock {
        fn wall_us(&self) -> u64 {
            self.now().as_nanos() / 1_000
        }

        fn now(&self) -> Instant {
            Instant::from_nanos(self.0.load(Ordering::Relaxed))
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            let (now, due) = (self.0.clone(), self.now() + duration);
            Box::pin(std::future::poll_fn(move |_| {
                if Instant::from_nanos(now.load(Ordering::Relaxed)) >= due {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            }))
        }
    }

    fn pos(index: u64) -> LogPos {
        LogPos { term: 1, index }
    }

    /// A request with the entry `index`, if any, and with `committed` as the committed position.
    fn request(index: Option<u64>, committed: u64) -> AppendEntriesRequest<Types> {
        let entry = |index| LogEntry {
            pos: pos(index),
            kind: EntryKind::Blank,
            payload: bytes::Bytes::new(),
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: index
                .map(|index| raft_entry(entry(index)).unwrap())
                .into_iter()
                .collect(),
            leader_commit: (committed > 0).then(|| log_id(pos(committed))),
        }
    }

    struct Follower {
        leader: mpsc::UnboundedSender<AppendEntriesRequest<Types>>,
        requests: futures::stream::BoxStream<'static, AppendEntriesRequest<Types>>,
        commit_delay: Arc<CommitDelay>,
        clock: Arc<HandClock>,
    }

    impl Follower {
        /// A follower that was just sent two entries.
        fn busy() -> Follower {
            let (leader, input) = mpsc::unbounded();
            let clock = Arc::new(HandClock::default());
            let commit_delay = Arc::new(CommitDelay::default());
            let requests = with_entries(input, clock.clone(), commit_delay.clone()).boxed();
            let mut follower = Follower {
                leader,
                requests,
                commit_delay,
                clock,
            };
            for index in [1, 2] {
                follower.send(Some(index), index - 1);
                assert_eq!(follower.gets(), Some((1, index - 1)));
            }
            follower
        }

        fn send(&self, index: Option<u64>, committed: u64) {
            let request = request(index, committed);
            self.leader.unbounded_send(request).unwrap();
        }

        /// Number of entries and committed position of the next request, if one is ready.
        fn gets(&mut self) -> Option<(usize, u64)> {
            let request = self.requests.next().now_or_never()?.unwrap();
            let committed = request.leader_commit.map_or(0, |id| id.index());
            Some((request.entries.len(), committed))
        }
    }

    #[test]
    fn the_next_entry_takes_the_position_along() {
        let mut follower = Follower::busy();
        follower.send(None, 1);
        assert_eq!(follower.gets(), None);
        follower.send(None, 2);
        assert_eq!(follower.gets(), None);
        follower.send(Some(3), 2);
        assert_eq!(follower.gets(), Some((1, 2)));
        assert_eq!(follower.gets(), None);
    }

    #[test]
    fn a_position_waits_for_a_moment_only() {
        let mut follower = Follower::busy();
        follower.send(None, 2);
        assert_eq!(follower.gets(), None);
        follower.clock.pass(HELD_MAX);
        assert_eq!(follower.gets(), Some((0, 2)));
        // Nothing was written for some time.
        follower.clock.pass(CLOSE);
        follower.send(None, 3);
        assert_eq!(follower.gets(), Some((0, 3)));
        // A position does not wait when entries come one at a time.
        follower.send(Some(3), 3);
        assert_eq!(follower.gets(), Some((1, 3)));
        follower.send(None, 4);
        assert_eq!(follower.gets(), Some((0, 4)));
    }

    #[test]
    fn readers_do_not_wait() {
        let mut follower = Follower::busy();
        follower.send(None, 2);
        assert_eq!(follower.gets(), None);
        follower.commit_delay.wants(1);
        assert_eq!(follower.gets(), None, "it has been told that already");
        follower.commit_delay.wants(2);
        assert_eq!(follower.gets(), Some((0, 2)));
        // The reader may ask before the position is there.
        follower.commit_delay.wants(3);
        follower.send(None, 3);
        assert_eq!(follower.gets(), Some((0, 3)));
    }

    #[test]
    fn the_last_request_of_a_stream_goes_out() {
        let mut follower = Follower::busy();
        follower.send(None, 2);
        assert_eq!(follower.gets(), None);
        follower.leader.close_channel();
        assert_eq!(follower.gets(), Some((0, 2)));
        assert!(follower.requests.next().now_or_never().unwrap().is_none());
    }
}

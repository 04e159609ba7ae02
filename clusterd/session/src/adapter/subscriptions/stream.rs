//! A stream: the changes of one dataflow, which all subscribers of this node share. It survives a
//! change of the CLUSTER's leader, and ends with its last subscriber.

use super::router::{Router, Update, Watcher};
use super::{DataflowPermit, Digest};
use crate::adapter::Adapter;
use crate::adapter::lease::SubscriptionLease;
use crate::statement::subscription::switch::Stage;
use crate::task::OwnedTask;
use batch_executor::KeyRange;
use host::Instant;
use parking_lot::Mutex;
use repr::error::Result;
use repr::{SqlError, SqlState, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// For subscribers that are starting, resuming or busy.
const RETAIN_FOR: Duration = Duration::from_secs(5);
/// Beyond this size, changes are forgotten when the next batch arrives.
const RETAINED_BYTES_MAX: usize = 64 << 20;
/// The router is locked for so many changes at a time.
const CHUNK_UPDATES: usize = 1024;

pub struct Stream {
    router: Arc<Mutex<Router>>,
    progress: watch::Receiver<Progress>,
    _task: OwnedTask<()>,
    _permit: Option<DataflowPermit>,
}

struct Progress {
    /// The router has got all changes before this time.
    upper: Timestamp,
    failure: Option<SqlError>,
}

impl Stream {
    /// The running stream with this key. If there is none, `plan` gives its dataflow, which must
    /// not send initial rows.
    pub fn open(
        adapter: &Arc<Adapter>,
        key: Digest,
        plan: impl FnOnce() -> Result<(Stage, Option<DataflowPermit>)>,
    ) -> Result<Arc<Stream>> {
        let streams = &adapter.subscriptions().streams;
        let is_running = |stream: &Arc<Stream>| stream.progress.borrow().failure.is_none();
        if let Some(stream) = streams.get(&key).filter(is_running) {
            return Ok(stream);
        }
        let (stage, permit) = plan()?;
        Ok(streams.get_or_insert(key, is_running, || Stream::spawn(adapter, stage, permit)))
    }

    fn spawn(adapter: &Arc<Adapter>, stage: Stage, permit: Option<DataflowPermit>) -> Stream {
        let as_of = stage.as_of();
        let router = Arc::new(Mutex::new(Router::new(as_of + 1)));
        let (sender, progress) = watch::channel(Progress {
            upper: 0,
            failure: None,
        });
        let mut receiver = BatchReceiver {
            adapter: Arc::clone(adapter),
            router: Arc::clone(&router),
            progress: sender,
            lease: adapter.leases().subscribe(as_of),
            chunks: VecDeque::new(),
        };
        let work = async move {
            if let Err(error) = receiver.run(stage).await {
                receiver
                    .progress
                    .send_modify(|progress| progress.failure = Some(error));
            }
        };
        Stream {
            router,
            progress,
            _task: OwnedTask::spawn(adapter.host(), "subscription-stream", Box::pin(work)),
            _permit: permit,
        }
    }

    /// The time before which all changes have arrived.
    pub fn upper(&self) -> Timestamp {
        self.progress.borrow().upper
    }

    /// Waits until all changes through `time` have arrived, and returns the upper. Cancel-safe.
    ///
    /// # Errors
    /// The one that has ended the stream before that.
    pub async fn reach(&self, time: Timestamp) -> Result<Timestamp> {
        if let Some(upper) = Some(self.upper()).filter(|upper| *upper > time) {
            return Ok(upper);
        }
        let mut progress = self.progress.clone();
        let reached = progress
            .wait_for(|now| now.upper > time || now.failure.is_some())
            .await;
        let Progress { upper, failure } = &*reached.map_err(|_| SqlError::shutdown())?;
        failure
            .clone()
            .filter(|_| *upper <= time)
            .map_or(Ok(*upper), Err)
    }
}

/// The task of a stream.
struct BatchReceiver {
    adapter: Arc<Adapter>,
    router: Arc<Mutex<Router>>,
    progress: watch::Sender<Progress>,
    /// Keeps the history that the CLUSTER's next leader would need to continue the stream.
    lease: SubscriptionLease,
    /// When the retained changes have arrived, and their numbers.
    chunks: VecDeque<(Instant, usize)>,
}

impl BatchReceiver {
    async fn run(&mut self, stage: Stage) -> Result<()> {
        let mut batches = self
            .adapter
            .clusters()
            .subscribe(stage.cluster, stage.dataflow, stage.catalog_version)
            .await?;
        loop {
            let batch = batches.next().await.ok_or_else(SqlError::shutdown)??;
            let updates = batch.updates?;
            if batch.upper.is_none() && !stage.is_constant {
                return Err(SqlError::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "an input of the subscription has ended",
                ));
            }
            self.route(updates).await;
            self.progress
                .send_modify(|progress| progress.upper = batch.upper.unwrap_or(Timestamp::MAX));
            let Some(upper) = batch.upper else {
                return Ok(());
            };
            self.lease.raise(upper.saturating_sub(1));
        }
    }

    async fn route(&mut self, updates: Vec<Update>) {
        let now = self.adapter.host().clock.now();
        while let Some(&(arrived, count)) = self.chunks.front()
            && (now.since(arrived) > RETAIN_FOR || self.router.lock().bytes() > RETAINED_BYTES_MAX)
        {
            self.chunks.pop_front();
            self.router.lock().evict(count);
            yield_after(count).await;
        }
        let mut updates = updates.into_iter();
        while let count @ 1.. = updates.len().min(CHUNK_UPDATES) {
            self.router.lock().append(updates.by_ref().take(count));
            self.chunks.push_back((now, count));
            yield_after(count).await;
        }
    }
}

async fn yield_after(updates: usize) {
    if updates == CHUNK_UPDATES {
        tokio::task::yield_now().await;
    }
}

/// One subscriber's ranges in one stream.
pub struct Watch {
    stream: Arc<Stream>,
    watcher: Arc<Watcher>,
}

impl Watch {
    /// `wake` is notified of hits at `from` or later.
    pub fn new(
        stream: Arc<Stream>,
        ranges: Arc<[KeyRange]>,
        from: Timestamp,
        wake: Arc<Notify>,
    ) -> Watch {
        let watcher = stream.router.lock().add(ranges, from, wake);
        Watch { stream, watcher }
    }

    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    pub fn ranges(&self) -> &Arc<[KeyRange]> {
        self.watcher.ranges()
    }

    /// The time of the first change within the ranges that the subscriber has not processed.
    pub fn first_hit(&self) -> Option<Timestamp> {
        self.watcher.first_hit()
    }

    /// The hits before `until`, ordered by time. `None` if the stream no longer has them.
    pub fn hits(&self, until: Timestamp) -> Option<Vec<Update>> {
        match self.first_hit().filter(|first| *first < until) {
            Some(first) => self
                .stream
                .router
                .lock()
                .changes(&self.watcher, first..until),
            None => Some(vec![]),
        }
    }

    /// Notes that the hits before `from` are processed, and watches these ranges from then on.
    pub fn advance(&mut self, ranges: &Arc<[KeyRange]>, from: Timestamp) {
        if !Arc::ptr_eq(ranges, self.ranges()) && ranges != self.ranges() {
            self.watcher =
                self.stream
                    .router
                    .lock()
                    .replace(&self.watcher, Arc::clone(ranges), from);
        } else if self.first_hit().is_some_and(|first| first < from) {
            self.stream.router.lock().advance(&self.watcher, from);
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stream.router.lock().remove(&self.watcher);
    }
}

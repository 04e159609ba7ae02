//! Subscriptions of the page.
//!
//! Each is a dataflow on every replica, so equal ones of one role share a single one on each node. Its
//! task broadcasts the replies, and keeps the sum of the changes. A page that comes later, or has
//! fallen behind, gets that sum first.

use crate::job::{Job, JobContext};
use crate::protocol::{KeyedChange, Reply, RequestId, with_id};
use crate::results::{is_long, shorten};
use crate::weak_map::WeakMap;
use parking_lot::Mutex;
use repr::error::Result;
use repr::{RoleId, SqlError, SqlState};
use session::adapter::Adapter;
use session::login::Login;
use std::collections::btree_map::{BTreeMap, Entry};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};
use web::feed::{Change, Event, EventFeed};
use xxhash_rust::xxh3::Xxh3;

/// Several times what the page shows: new rows may come before those that they replace are removed.
const ROWS_MAX: usize = 40_000;
const BYTES_MAX: usize = 64 << 20;
/// On a slow link, the page would take the wait for a large reply for a silent node.
const REPLY_BYTES: usize = 64 << 10;
/// Replies by which a page may fall behind.
const BACKLOG_MAX: usize = 64;
/// Without a change of the catalog, only time or a new key can void a ticket.
const CHECK_TICKET_EVERY: Duration = Duration::from_secs(1);

/// The subscriptions of this node.
#[derive(Default)]
pub struct Feeds(WeakMap<FeedKey, SharedFeed>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FeedKey {
    role: RoleId,
    database: String,
    sql: String,
    /// The catalog decides how names resolve and what the role may read.
    catalog_version: u64,
}

struct SharedFeed {
    state: Arc<Mutex<FeedState>>,
    _job: Job,
}

#[derive(Clone, Copy, Default)]
enum Ending {
    #[default]
    Final,
    /// The columns of an input have changed, so the pages subscribe again.
    OtherColumns,
}

type EncodedReply = Arc<str>;

#[derive(Default)]
struct FeedState {
    start: Option<EncodedReply>,
    /// The count of each row, by its values and key.
    rows: BTreeMap<(Vec<Option<String>>, Option<String>), i64>,
    bytes: usize,
    /// The timestamp of the last change.
    timestamp: String,
    /// The last reply, unless it is `Start` or `Changes`.
    last: Option<EncodedReply>,
    /// `None`: the subscription has ended.
    replies: Option<broadcast::Sender<EncodedReply>>,
    ending: Ending,
}

pub async fn subscribe(job: JobContext, feeds: Arc<Feeds>, id: RequestId, sql: String) {
    loop {
        match follow(&job, &feeds, id, sql.clone()).await {
            Ok(Ending::OtherColumns) => {}
            Ok(Ending::Final) => return,
            Err(error) => return job.send(Reply::error(error).to(id)).await,
        }
    }
}

/// Returns the errors that concern only this client.
async fn follow(job: &JobContext, feeds: &Feeds, id: RequestId, sql: String) -> Result<Ending> {
    let client = &job.client;
    let login = client.login().await?;
    let catalog_version = login.catalog.version;
    let key = FeedKey {
        role: client.role(),
        database: client.database.clone(),
        sql: sql.clone(),
        catalog_version,
    };
    let is_running = |feed: &Arc<SharedFeed>| feed.state.lock().replies.is_some();
    let feed = feeds
        .0
        .get_or_insert(key, is_running, || SharedFeed::spawn(job, login, sql));
    let Adapter { env, host, .. } = &*client.adapter;
    let (mut checked_version, mut checked_at) = (catalog_version, host.clock.now());
    loop {
        let (so_far, replies) = host::block_in_place(|| feed.state.lock().replay());
        for reply in so_far {
            job.send(with_id(&reply, id)).await;
        }
        let Some(mut replies) = replies else {
            return Ok(feed.state.lock().ending);
        };
        loop {
            let received = replies.recv().await;
            let (version, now) = (env.storage().view().catalog().version, host.clock.now());
            if version != checked_version || now.since(checked_at) >= CHECK_TICKET_EVERY {
                client.local_login()?;
                (checked_version, checked_at) = (version, now);
            }
            match received {
                Ok(reply) => job.send(with_id(&reply, id)).await,
                Err(broadcast::error::RecvError::Lagged(_)) => break,
                Err(broadcast::error::RecvError::Closed) => return Ok(feed.state.lock().ending),
            }
        }
    }
}

impl SharedFeed {
    /// Runs in a session of the first page's role, also after that page has left.
    fn spawn(first: &JobContext, login: Login, sql: String) -> SharedFeed {
        let state = Arc::new(Mutex::new(FeedState {
            replies: Some(broadcast::Sender::new(BACKLOG_MAX)),
            ..FeedState::default()
        }));
        let shared = Arc::clone(&state);
        let _job = Job::spawn(&first.client, &first.outbox, |job| async move {
            let ended = run(&job, login, &sql, &shared).await;
            let mut state = shared.lock();
            if let Err(error) = ended {
                state.publish(Reply::error(error));
            }
            state.replies = None;
        });
        SharedFeed { state, _job }
    }
}

async fn run(job: &JobContext, login: Login, sql: &str, state: &Mutex<FeedState>) -> Result<()> {
    let feed = EventFeed::open(job.attach(job.client.session(login)?), sql, None).await?;
    let inputs = feed.inputs().to_vec();
    let has_other_columns = move || {
        let latest = job.client.adapter.env.storage().view();
        inputs.iter().any(|old| {
            latest
                .catalog()
                .item(old.id)
                .is_some_and(|new| new.columns() != old.columns())
        })
    };
    let (sender, mut events) = mpsc::channel(1);
    let publish = async move {
        let mut memory = None;
        while let Some(event) = events.recv().await {
            let mut state = state.lock();
            if has_other_columns() {
                state.ending = Ending::OtherColumns;
                break;
            }
            state.publish(reply(event));
            if state.rows.len() > ROWS_MAX || state.bytes > BYTES_MAX {
                let error = SqlError::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "the result is too large to watch",
                );
                return Err(error.with_hint("Watch a query with WHERE, GROUP BY or LIMIT."));
            }
            job.client.adapter.memory.hold(&mut memory, state.bytes)?;
        }
        Ok(())
    };
    tokio::join!(publish, feed.run(sender)).0
}

impl FeedState {
    fn publish(&mut self, reply: Reply) {
        let encoded = EncodedReply::from(reply.encode());
        if let Some(replies) = &self.replies {
            // Without receivers, the first page is still to ask for its replay.
            let _ = replies.send(Arc::clone(&encoded));
        }
        if let Reply::Changes { changes } = reply {
            changes.into_iter().for_each(|change| self.add(change));
            self.last = None;
        } else if let Reply::Start { .. } = reply {
            self.start = Some(encoded);
        } else {
            self.last = Some(encoded);
        }
    }

    fn add(&mut self, KeyedChange { change, key }: KeyedChange) {
        let Change {
            timestamp,
            diff,
            row,
        } = change;
        let bytes = size_of_val(&row[..]) + row.iter().flatten().map(String::len).sum::<usize>();
        self.timestamp = timestamp;
        match self.rows.entry((row, key)) {
            Entry::Vacant(entry) => {
                entry.insert(diff);
                self.bytes += bytes;
            }
            Entry::Occupied(mut entry) => {
                *entry.get_mut() = entry.get().wrapping_add(diff);
                if *entry.get() == 0 {
                    entry.remove();
                    self.bytes -= bytes;
                }
            }
        }
    }

    /// Replies that amount to all so far, and the receiver of the later ones.
    fn replay(&self) -> (Vec<EncodedReply>, Option<broadcast::Receiver<EncodedReply>>) {
        let mut so_far = Vec::from_iter(self.start.clone());
        let mut changes = self.rows.iter().map(|((row, key), diff)| KeyedChange {
            change: Change {
                timestamp: self.timestamp.clone(),
                diff: *diff,
                row: row.clone(),
            },
            key: key.clone(),
        });
        let rows_per_reply = self.rows.len() / (self.bytes / REPLY_BYTES + 1) + 1;
        while changes.len() > 0 {
            let changes = changes.by_ref().take(rows_per_reply).collect();
            so_far.push(Reply::Changes { changes }.encode().into());
        }
        so_far.extend(self.last.clone());
        (
            so_far,
            self.replies.as_ref().map(broadcast::Sender::subscribe),
        )
    }
}

fn reply(event: Event) -> Reply {
    match event {
        Event::Start {
            columns,
            order,
            resumed: _,
        } => Reply::Start { columns, order },
        Event::Changes(changes) => Reply::Changes {
            changes: changes.into_iter().map(shortened).collect(),
        },
        Event::Progress(token) => Reply::Progress {
            timestamp: token.time.to_string(),
        },
        Event::End => Reply::End,
        Event::Failure(error) => Reply::error(error),
    }
}

fn shortened(mut change: Change) -> KeyedChange {
    let key = change
        .row
        .iter()
        .flatten()
        .any(|value| is_long(value))
        .then(|| {
            let mut hasher = Xxh3::new();
            change.row.hash(&mut hasher);
            format!("{:x}", hasher.digest128())
        });
    shorten(change.row.iter_mut().flatten());
    KeyedChange { change, key }
}

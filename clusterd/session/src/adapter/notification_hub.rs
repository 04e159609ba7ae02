//! Delivers messages from ENV's log to sessions of this node: notifications, and changes of their
//! locks.
//!
//! A session that listens, or has asked for a lock, has an [`Inbox`]. The thread that applies the
//! log puts messages into it and never waits for a session. If a client reads so slowly that its
//! inbox is full, its connection ends: no listener misses a notification without knowing it.

use catalog::session::Gateway;
use parking_lot::Mutex;
use repr::{DatabaseId, SqlError, SqlState};
use state::lock::Notification;
use state::{Changes, Signal};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;

/// Maximum size of the notifications that wait for one session.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Counted for each of them in addition to its texts.
const NOTIFICATION_BYTES: usize = 64;

/// The inboxes of this node's sessions.
#[derive(Debug)]
pub struct NotificationHub {
    gateway: Gateway,
    boxes: Mutex<Inboxes>,
}

#[derive(Debug, Default)]
struct Inboxes {
    /// Present while there are listeners.
    in_use: Option<node::env::InUse>,
    /// By session number.
    sessions: BTreeMap<u64, Arc<Inbox>>,
    /// By database and channel.
    listeners: BTreeMap<DatabaseId, BTreeMap<String, BTreeMap<u64, Arc<Inbox>>>>,
}

/// The pending notifications of one session.
#[derive(Debug, Default)]
pub struct Inbox {
    arrived: Notify,
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    notifications: VecDeque<Arc<Notification>>,
    bytes: usize,
    /// Why the connection has to end.
    lost: Option<InboxFailure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InboxFailure {
    Locks,
    /// The inbox was full.
    Room,
    /// This node has skipped a part of the log.
    Place,
}

impl NotificationHub {
    pub fn new(gateway: Gateway) -> Arc<NotificationHub> {
        Arc::new(NotificationHub {
            gateway,
            boxes: Mutex::default(),
        })
    }

    /// The inbox of a session, which is made if it has none.
    pub fn inbox(&self, session: u64) -> Arc<Inbox> {
        Arc::clone(self.boxes.lock().sessions.entry(session).or_default())
    }

    /// Removes the inbox of a session that has ended.
    pub fn close(&self, session: u64) {
        let mut boxes = self.boxes.lock();
        boxes.sessions.remove(&session);
        boxes.forget(|_, _, listener| listener == session);
    }

    pub fn listen(&self, session: u64, database: DatabaseId, channel: &str) {
        let inbox = self.inbox(session);
        let mut boxes = self.boxes.lock();
        let channels = boxes.listeners.entry(database).or_default();
        let listeners = channels.entry(channel.to_owned()).or_default();
        listeners.insert(session, inbox);
    }

    /// Has this node apply each entry at once, for as long as it has listeners.
    pub fn keep_while_listening(&self, in_use: node::env::InUse) {
        self.boxes.lock().in_use = Some(in_use);
    }

    /// Ends listening to one channel, or to all.
    pub fn unlisten(&self, session: u64, channel: Option<&str>) {
        let mut boxes = self.boxes.lock();
        boxes.forget(|_, name, listener| {
            listener == session && channel.is_none_or(|channel| channel == name)
        });
        if let Some(inbox) = boxes.sessions.get(&session) {
            inbox.forget(channel);
        }
    }

    /// The channels to which a session listens.
    pub fn channels(&self, session: u64) -> Vec<String> {
        let boxes = self.boxes.lock();
        let channels = boxes.listeners.values().flatten();
        let own = channels.filter(|(_, listeners)| listeners.contains_key(&session));
        own.map(|(name, _)| name.clone()).collect()
    }

    /// How full the fullest inbox is, from 0 to 1.
    pub fn usage(&self) -> f64 {
        let boxes = self.boxes.lock();
        let bytes = boxes
            .sessions
            .values()
            .map(|inbox| inbox.content.lock().bytes);
        bytes.max().unwrap_or(0) as f64 / WAITING_BYTES_MAX as f64
    }

    /// Handles the signals of one log entry. `None`: some entries were skipped.
    pub fn deliver(&self, changes: Option<&Changes>) {
        let boxes = self.boxes.lock();
        let Some(changes) = changes else {
            let listeners = boxes.listeners.values().flat_map(BTreeMap::values);
            listeners
                .flat_map(BTreeMap::values)
                .for_each(|inbox| inbox.lose(InboxFailure::Place));
            // Wake all sessions: the requests that they wait for may have been decided.
            boxes
                .sessions
                .values()
                .for_each(|inbox| inbox.arrived.notify_one());
            return;
        };
        let own = |session: &catalog::session::Session| {
            let is_own = session.gateway == self.gateway;
            boxes.sessions.get(&session.number).filter(|_| is_own)
        };
        for signal in &changes.signals {
            match signal {
                Signal::Notified(sent) => {
                    let channels = boxes.listeners.get(&sent.database);
                    let listeners = channels.and_then(|channels| channels.get(&sent.channel));
                    let listeners = listeners.into_iter().flat_map(BTreeMap::values);
                    listeners.for_each(|inbox| inbox.put(sent));
                }
                Signal::Locked(session) => {
                    own(session)
                        .into_iter()
                        .for_each(|inbox| inbox.arrived.notify_one());
                }
                Signal::LocksLost(session) => {
                    own(session)
                        .into_iter()
                        .for_each(|inbox| inbox.lose(InboxFailure::Locks));
                }
            }
        }
    }
}

impl Inboxes {
    fn forget(&mut self, which: impl Fn(DatabaseId, &str, u64) -> bool) {
        self.listeners.retain(|database, channels| {
            channels.retain(|name, listeners| {
                listeners.retain(|listener, _| !which(*database, name, *listener));
                !listeners.is_empty()
            });
            !channels.is_empty()
        });
        self.in_use.take_if(|_| self.listeners.is_empty());
    }
}

impl Inbox {
    fn put(&self, sent: &Arc<Notification>) {
        let mut content = self.content.lock();
        content.bytes += size(sent);
        if content.bytes > WAITING_BYTES_MAX {
            drop(content);
            self.lose(InboxFailure::Room);
        } else {
            content.notifications.push_back(Arc::clone(sent));
            drop(content);
            self.arrived.notify_one();
        }
    }

    /// Removes notifications that the client has not got yet.
    fn forget(&self, channel: Option<&str>) {
        let mut content = self.content.lock();
        let Content {
            notifications,
            bytes,
            ..
        } = &mut *content;
        notifications.retain(|sent| channel.is_some_and(|channel| channel != sent.channel));
        *bytes = notifications.iter().map(|sent| size(sent)).sum();
    }

    fn lose(&self, what: InboxFailure) {
        let mut content = self.content.lock();
        (content.notifications, content.bytes) = (VecDeque::new(), 0);
        content.lost.get_or_insert(what);
        drop(content);
        self.arrived.notify_one();
    }

    /// Takes the notifications that have arrived.
    ///
    /// # Errors
    /// If the connection has to end.
    pub fn take(&self) -> Result<VecDeque<Arc<Notification>>, SqlError> {
        let mut content = self.content.lock();
        if let Some(lost) = content.lost {
            return Err(lost.into());
        }
        content.bytes = 0;
        Ok(std::mem::take(&mut content.notifications))
    }

    /// Resolves when something has happened. It may have been seen already. Only one task may wait.
    pub async fn news(&self) {
        self.arrived.notified().await;
    }
}

fn size(sent: &Notification) -> usize {
    NOTIFICATION_BYTES + sent.channel.len() + sent.payload.len()
}

/// The error for a session that has lost its locks.
pub fn lost_locks() -> SqlError {
    InboxFailure::Locks.into()
}

impl From<InboxFailure> for SqlError {
    fn from(lost: InboxFailure) -> SqlError {
        let (message, detail) = match lost {
            InboxFailure::Locks => (
                "terminating connection because its locks have ended",
                "This node did not answer the others for too long, so they gave the session's locks to others.",
            ),
            InboxFailure::Room => (
                "terminating connection because too many notifications wait for it",
                "The client does not read them fast enough.",
            ),
            InboxFailure::Place => (
                "terminating connection because notifications may be missing",
                "This node was cut off for so long that it has skipped a part of the log.",
            ),
        };
        SqlError::fatal(SqlState::ADMIN_SHUTDOWN, message).with_detail(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use repr::NodeId;

    const GATEWAY: Gateway = Gateway {
        node: NodeId(1),
        incarnation: 2,
    };
    const DATABASE: DatabaseId = DatabaseId(3);

    fn sent(channel: &str, payload: &str) -> Signal {
        Signal::Notified(Arc::new(Notification {
            database: DATABASE,
            channel: channel.to_owned(),
            payload: payload.to_owned(),
            pid: 7,
        }))
    }

    fn deliver(hub: &NotificationHub, signals: Vec<Signal>) {
        hub.deliver(Some(&Changes {
            signals,
            ..Changes::default()
        }));
    }

    #[test]
    fn listeners_get_what_is_sent_to_their_channels() {
        let hub = NotificationHub::new(GATEWAY);
        hub.listen(1, DATABASE, "a");
        hub.listen(1, DATABASE, "b");
        hub.listen(2, DATABASE, "b");
        hub.listen(3, DatabaseId(4), "b");
        assert_eq!(hub.channels(1), ["a", "b"]);
        deliver(&hub, vec![sent("a", "1"), sent("b", "2"), sent("c", "3")]);
        let payloads = |session| {
            let taken = hub.inbox(session).take().unwrap().into_iter();
            taken.map(|sent| sent.payload.clone()).collect::<Vec<_>>()
        };
        assert_eq!(
            (payloads(1), payloads(2)),
            (vec!["1".to_owned(), "2".to_owned()], vec!["2".to_owned()])
        );
        assert!(payloads(1).is_empty() && payloads(3).is_empty());
        hub.unlisten(1, Some("b"));
        hub.close(2);
        deliver(&hub, vec![sent("a", "4"), sent("b", "5")]);
        assert_eq!((payloads(1), payloads(2)), (vec!["4".to_owned()], vec![]));
        hub.unlisten(1, None);
        assert!(hub.channels(1).is_empty());
    }

    #[test]
    fn a_session_that_may_miss_something_has_to_end() {
        let hub = NotificationHub::new(GATEWAY);
        let session = |number| catalog::session::Session {
            gateway: GATEWAY,
            number,
        };
        for number in 1..=4 {
            hub.listen(number, DATABASE, "a");
        }
        hub.unlisten(3, None);
        let long = "x".repeat(WAITING_BYTES_MAX / 2);
        deliver(&hub, vec![sent("a", &long)]);
        assert!(hub.usage() > 0.5);
        assert_eq!(hub.inbox(2).take().unwrap().len(), 1);
        deliver(&hub, vec![sent("a", &long), Signal::LocksLost(session(4))]);
        assert_eq!(hub.inbox(1).take().unwrap_err(), InboxFailure::Room.into());
        assert_eq!(hub.inbox(4).take().unwrap_err(), InboxFailure::Room.into());
        deliver(&hub, vec![Signal::LocksLost(session(3))]);
        assert_eq!(hub.inbox(3).take().unwrap_err(), lost_locks());
        assert!(hub.inbox(2).take().is_ok());
        hub.deliver(None);
        assert_eq!(hub.inbox(2).take().unwrap_err(), InboxFailure::Place.into());
        assert!(hub.inbox(5).take().is_ok(), "it does not listen");
    }

    #[test]
    fn who_looks_too_late_is_woken_all_the_same() {
        let hub = NotificationHub::new(GATEWAY);
        let inbox = hub.inbox(1);
        let of = |gateway| Signal::Locked(catalog::session::Session { gateway, number: 1 });
        let other = Gateway {
            incarnation: 1,
            ..GATEWAY
        };
        deliver(&hub, vec![of(other)]);
        assert!(inbox.news().now_or_never().is_none());
        deliver(&hub, vec![of(GATEWAY)]);
        assert!(inbox.news().now_or_never().is_some());
    }
}

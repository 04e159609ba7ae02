//! The NOTIFY, LISTEN and UNLISTEN actions that a transaction performs at commit.

use repr::error::Result;
use repr::{SqlError, SqlState};
use state::command::CatalogOp;
use state::lock::Notification;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum size of the notifications of one transaction. They are part of its log entry.
const SENT_BYTES_MAX: usize = 1024 * 1024;
/// Counted for each of them in addition to its texts.
const NOTIFICATION_BYTES: usize = 64;

/// The notifications of a transaction: each one once, in their order.
#[derive(Clone, Debug, Default)]
pub struct Notifications {
    sent: Vec<Arc<Notification>>,
    known: BTreeSet<Arc<Notification>>,
    bytes: usize,
}

/// LISTEN or UNLISTEN in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listening {
    To(String),
    /// `None`: all channels.
    NoMore(Option<String>),
}

impl Notifications {
    pub fn add(&mut self, sent: Notification) -> Result<()> {
        if self.known.contains(&sent) {
            return Ok(());
        }
        let bytes = self.bytes + size(&sent);
        if bytes > SENT_BYTES_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many notifications in one transaction",
            )
            .with_detail(format!("Together they may have {SENT_BYTES_MAX} bytes.")));
        }
        self.bytes = bytes;
        let sent = Arc::new(sent);
        self.known.insert(Arc::clone(&sent));
        self.sent.push(sent);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    pub fn count(&self) -> usize {
        self.sent.len()
    }

    /// Forgets those after the first `count`.
    pub fn truncate(&mut self, count: usize) {
        for sent in self.sent.drain(count.min(self.sent.len())..) {
            self.known.remove(&sent);
            self.bytes -= size(&sent);
        }
    }

    pub fn take_ops(&mut self) -> impl Iterator<Item = CatalogOp> + use<> {
        let Notifications { sent, .. } = std::mem::take(self);
        sent.into_iter().map(CatalogOp::Notify)
    }
}

fn size(sent: &Notification) -> usize {
    NOTIFICATION_BYTES + sent.channel.len() + sent.payload.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::DatabaseId;

    #[test]
    fn each_notification_is_sent_once_and_their_size_is_limited() {
        let sent = |payload: &str| Notification {
            database: DatabaseId(1),
            channel: "c".to_owned(),
            payload: payload.to_owned(),
            pid: 1,
        };
        let mut all = Notifications::default();
        for payload in ["1", "2", "1", "3", "2"] {
            all.add(sent(payload)).unwrap();
        }
        all.truncate(2);
        all.add(sent("3")).unwrap();
        let payloads = |all: &Notifications| {
            let sent = all.sent.iter().map(|sent| sent.payload.clone());
            sent.collect::<Vec<_>>()
        };
        assert_eq!(payloads(&all), ["1", "2", "3"]);
        let long = |n: usize| sent(&format!("{n}{}", "x".repeat(7_000)));
        let refused = (0..1_000).find_map(|n| all.add(long(n)).err());
        assert_eq!(refused.unwrap().sqlstate, SqlState::PROGRAM_LIMIT_EXCEEDED);
        assert_eq!(all.count(), 3 + SENT_BYTES_MAX / 7_070);
        assert_eq!(all.take_ops().count(), 151);
        assert!(all.is_empty());
    }
}

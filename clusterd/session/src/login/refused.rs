//! Refused logins in `mz_audit_events`.
//!
//! A refused login causes no write of its own: each node counts them, and reports to ENV at most
//! once a minute.

use crate::adapter::Adapter;
use parking_lot::Mutex;
use state::audit::{AuditEvent, REFUSE};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two reports.
const TELL_EVERY: Duration = Duration::from_secs(60);
/// Maximum number of pairs of role and address that are counted separately.
const KINDS_MAX: usize = 32;
const NAME_CHARS_MAX: usize = 64;

/// Refused logins since the last report.
#[derive(Default)]
pub struct RefusedLogins(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    by_client: BTreeMap<(String, IpAddr), u64>,
    others: u64,
}

impl RefusedLogins {
    pub fn add(&self, from: IpAddr, user: &str) {
        let user: String = user.chars().take(NAME_CHARS_MAX).collect();
        let mut counts = self.0.lock();
        let is_full = counts.by_client.len() >= KINDS_MAX;
        match counts.by_client.get_mut(&(user.clone(), from)) {
            Some(count) => *count += 1,
            None if is_full => counts.others += 1,
            None => {
                counts.by_client.insert((user, from), 1);
            }
        }
    }

    fn take(&self) -> Vec<AuditEvent> {
        let Counts { by_client, others } = std::mem::take(&mut *self.0.lock());
        let event = |role: String, client: String, count: u64| AuditEvent {
            role: role.clone(),
            client,
            action: REFUSE.to_owned(),
            kind: "login".to_owned(),
            object: role,
            details: format!("{count} times"),
        };
        let events = by_client
            .into_iter()
            .map(|((user, from), count)| event(user, from.to_canonical().to_string(), count));
        let others = (others > 0).then(|| event(String::new(), String::new(), others));
        events.chain(others).collect()
    }
}

/// Reports refused logins until the node stops.
pub async fn run_reporter(adapter: Arc<Adapter>) {
    let mut stopping = adapter.stopping().clone();
    loop {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = adapter.host().clock.sleep(TELL_EVERY) => {}
        }
        adapter.note_events(adapter.refused().take()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_counted_in_bounded_memory() {
        let refused = RefusedLogins::default();
        for n in 0..100_u8 {
            refused.add([10, 0, 0, n].into(), "x");
            refused.add([10, 0, 0, 1].into(), &"y".repeat(1000));
        }
        let events = refused.take();
        assert_eq!(events.len(), KINDS_MAX + 1);
        let last = events.last().map(|event| event.details.as_str());
        assert_eq!(last, Some("69 times"));
        assert!(events.iter().any(|event| event.details == "100 times"));
        assert!(refused.take().is_empty());
    }
}

//! Who has changed the catalog, for `mz_audit_events`.

use imbl::{OrdMap, OrdSet};
use repr::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;

/// Older events are forgotten when a new one comes.
pub const AUDIT_KEPT_US: u64 = 90 * 24 * 3_600 * 1_000_000;
/// Maximum number of stored events, however new they are. The role with the most events loses its
/// oldest, so that no role can evict the events of other roles.
pub const AUDIT_EVENTS_MAX: usize = 10_000;
/// Maximum number of events for refused logins, which unauthenticated clients can cause under any
/// name.
pub const REFUSED_LOGINS_MAX: usize = 1_000;
/// The action of a refused login.
pub const REFUSE: &str = "refuse";

/// One change, or one kind of refused login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// The role as which the client had logged in, or wanted to.
    pub role: String,
    /// The client's address; empty if it is unknown.
    pub client: String,
    /// `create`, `alter`, `drop`, `grant`, `revoke`, `comment` or [`REFUSE`].
    pub action: String,
    /// The kind of object that the event concerns.
    pub kind: String,
    pub object: String,
    pub details: String,
}

impl AuditEvent {
    /// The role that caused the event. `None` for a refused login.
    fn by(&self) -> Option<&str> {
        (self.action != REFUSE).then_some(&self.role)
    }
}

/// The latest events with their times.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Audit {
    events: OrdMap<u64, (Timestamp, Arc<AuditEvent>)>,
    /// The numbers of the events by who has caused them.
    by: OrdMap<Option<String>, OrdSet<u64>>,
}

impl Audit {
    /// The events with their numbers and times, oldest first.
    pub fn events(&self) -> impl Iterator<Item = (u64, Timestamp, &AuditEvent)> {
        let events = self.events.iter();
        events.map(|(number, (at, event))| (*number, *at, &**event))
    }

    pub(crate) fn add(&mut self, at: Timestamp, event: AuditEvent) {
        let number = self.events.get_max().map_or(1, |(last, _)| last + 1);
        self.insert(number, at, event);
        while let Some((oldest, (then, _))) = self.events.get_min()
            && at.saturating_sub(*then) > AUDIT_KEPT_US
        {
            self.forget(*oldest);
        }
        let refused = self.by.get(&None);
        if let Some(refused) = refused.filter(|refused| refused.len() > REFUSED_LOGINS_MAX)
            && let Some(oldest) = refused.get_min()
        {
            self.forget(*oldest);
        }
        if self.events.len() > AUDIT_EVENTS_MAX {
            let all = self.by.values();
            let most = all.max_by_key(|numbers| (numbers.len(), Reverse(numbers.get_min())));
            if let Some(oldest) = most.and_then(|numbers| numbers.get_min()) {
                self.forget(*oldest);
            }
        }
    }

    fn insert(&mut self, number: u64, at: Timestamp, event: AuditEvent) {
        let by = event.by().map(str::to_owned);
        self.by.entry(by).or_default().insert(number);
        self.events.insert(number, (at, Arc::new(event)));
    }

    fn forget(&mut self, number: u64) {
        let Some((_, event)) = self.events.remove(&number) else {
            return;
        };
        let by = event.by().map(str::to_owned);
        if let Some(numbers) = self.by.get_mut(&by) {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.by.remove(&by);
            }
        }
    }

    pub(crate) fn restore(&mut self, part: Vec<(u64, Timestamp, AuditEvent)>) {
        for (number, at, event) in part {
            self.insert(number, at, event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(object: usize) -> AuditEvent {
        AuditEvent {
            role: "ann".to_owned(),
            client: String::new(),
            action: "create".to_owned(),
            kind: "table".to_owned(),
            object: object.to_string(),
            details: String::new(),
        }
    }

    #[test]
    fn nobody_pushes_out_what_others_did() {
        let mut audit = Audit::default();
        audit.add(1, event(0));
        for n in 0..AUDIT_EVENTS_MAX {
            let role = "bob".to_owned();
            audit.add(1, AuditEvent { role, ..event(n) });
        }
        for n in 0..2 * REFUSED_LOGINS_MAX {
            let (role, action) = (n.to_string(), REFUSE.to_owned());
            audit.add(
                1,
                AuditEvent {
                    role,
                    action,
                    ..event(n)
                },
            );
        }
        let of = |role: &str| {
            audit
                .events()
                .filter(|(.., event)| event.role == role)
                .count()
        };
        assert_eq!((of("ann"), audit.events().count()), (1, AUDIT_EVENTS_MAX));
        assert_eq!(of("bob"), AUDIT_EVENTS_MAX - REFUSED_LOGINS_MAX - 1);
        let mut restored = Audit::default();
        let events = audit.events();
        restored.restore(events.map(|(n, at, e)| (n, at, e.clone())).collect());
        assert_eq!(restored, audit);
    }

    #[test]
    fn old_events_and_those_beyond_the_limit_are_forgotten() {
        let mut audit = Audit::default();
        for n in 0..AUDIT_EVENTS_MAX + 5 {
            audit.add(1, event(n));
        }
        let first = |audit: &Audit| audit.events().next().map(|(number, ..)| number);
        assert_eq!(audit.events().count(), AUDIT_EVENTS_MAX);
        assert_eq!(first(&audit), Some(6));
        audit.add(2 + AUDIT_KEPT_US, event(0));
        assert_eq!(audit.events().count(), 1);
        assert_eq!(first(&audit), Some(AUDIT_EVENTS_MAX as u64 + 6));
    }
}

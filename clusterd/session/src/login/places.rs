//! The limit on sessions. Some slots are reserved for superusers, so that one can still log in and
//! end other sessions when an application has taken the rest.

use crate::registry::SESSIONS_MAX;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// As `superuser_reserved_connections` of PostgreSQL.
const RESERVED: usize = 3;

pub struct SessionPlaces {
    max: usize,
    common: Arc<Semaphore>,
    reserved: Arc<Semaphore>,
}

impl SessionPlaces {
    pub fn new(max: usize) -> SessionPlaces {
        let reserved = RESERVED.min(max / 2);
        SessionPlaces {
            max,
            common: Arc::new(Semaphore::new(max - reserved)),
            reserved: Arc::new(Semaphore::new(reserved)),
        }
    }

    /// A place for the session of a role, until it is dropped.
    ///
    /// # Errors
    /// If there is none for it.
    pub fn enter(&self, is_superuser: bool) -> Result<OwnedSemaphorePermit> {
        let common = Arc::clone(&self.common).try_acquire_owned();
        common.or_else(|_| {
            if is_superuser {
                let reserved = Arc::clone(&self.reserved).try_acquire_owned();
                reserved.map_err(|_| self.too_many_clients())
            } else {
                Err(self.only_reserved())
            }
        })
    }

    fn only_reserved(&self) -> SqlError {
        match self.reserved.available_permits() {
            0 => self.too_many_clients(),
            _ => SqlError::fatal(
                SqlState::TOO_MANY_CONNECTIONS,
                "remaining connection slots are reserved for non-replication superuser connections",
            ),
        }
    }

    fn too_many_clients(&self) -> SqlError {
        let max = self.max;
        let error = SqlError::fatal(
            SqlState::TOO_MANY_CONNECTIONS,
            "sorry, too many clients already",
        )
        .with_detail(format!("This node accepts at most {max} connections."));
        if max < SESSIONS_MAX {
            error.with_hint("The number depends on how many files the node may open: raise that limit (ulimit -n), and restart the node.")
        } else {
            error
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_places_are_for_superusers() {
        let places = SessionPlaces::new(5);
        let message = |entered: Result<OwnedSemaphorePermit>| entered.unwrap_err().to_string();
        let mut sessions = vec![
            places.enter(false).unwrap(),
            places.enter(false).unwrap(),
            places.enter(false).unwrap(),
        ];
        assert!(message(places.enter(false)).starts_with("remaining connection slots"));
        sessions.extend([places.enter(true).unwrap(), places.enter(true).unwrap()]);
        for is_superuser in [false, true] {
            let message = message(places.enter(is_superuser));
            assert_eq!(message, "sorry, too many clients already");
        }
        sessions.clear();
        assert!(places.enter(false).is_ok());
    }
}

//! The settings of a session that has logged in by JWT. Its user shares a role with strangers, so
//! it can change neither a value that a policy may trust, nor a limit that protects the others.

use super::{Settings, parse_millis};
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::sync::Arc;

/// Both have the claims. PostgREST and Supabase use the second name.
const CLAIMS: [&str; 2] = ["clusterd.claims", "request.jwt.claims"];
/// These apply unless ALTER ROLE or ALTER DATABASE sets others.
const DEFAULT_LIMITS: [(&str, &str); 6] = [
    // The other limits do not apply to a dataflow.
    ("clusterd.dataflows_max", "0"),
    ("clusterd.memory_limit", "128MB"),
    ("clusterd.write_transaction_timeout", "30s"),
    ("idle_in_transaction_session_timeout", "10s"),
    ("statement_timeout", "10s"),
    ("temp_file_limit", "1GB"),
];
/// Besides these, all names with a dot are fixed.
const FIXED: [&str; 4] = [
    "role",
    "session_authorization",
    "cluster",
    "temp_file_limit",
];

impl Settings {
    pub(crate) fn set_jwt_limits(&mut self) {
        self.set_defaults(DEFAULT_LIMITS);
    }

    pub(crate) fn set_claims(&mut self, claims: &str) {
        self.set_defaults(CLAIMS.map(|name| (name, claims)));
    }

    /// Whether the session has logged in by JWT.
    pub fn has_claims(&self) -> bool {
        self.base.contains_key(CLAIMS[0])
    }

    /// # Errors
    /// 42501 if the session has logged in by JWT. `action` completes "cannot ...".
    pub fn check_no_jwt(&self, action: &str) -> Result<()> {
        if self.has_claims() {
            Err(denied(action))
        } else {
            Ok(())
        }
    }

    pub(crate) fn check_jwt_may_set(&self, name: &str, value: &str) -> Result<()> {
        let name = name.to_ascii_lowercase();
        let limit = |text: &str| parse_millis(text).filter(|ms| *ms > 0).unwrap_or(u64::MAX);
        if name.ends_with("_timeout")
            && self
                .base
                .get(name.as_str())
                .is_some_and(|base| limit(value) > limit(base))
        {
            return Err(denied(&format!("raise \"{name}\"")));
        }
        if (name.contains('.') || FIXED.contains(&name.as_str())) && self.get(&name) != Some(value)
        {
            return Err(denied(&format!("change \"{name}\"")));
        }
        Ok(())
    }

    pub(crate) fn set_defaults<'a>(
        &mut self,
        values: impl IntoIterator<Item = (&'static str, &'a str)>,
    ) {
        for (name, value) in values {
            let value = super::Value::from(value.to_owned());
            self.base.insert(name.into(), value.clone());
            Arc::make_mut(&mut self.current).insert(name.into(), value);
        }
        self.changed();
    }
}

fn denied(action: &str) -> SqlError {
    SqlError::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("permission denied: a session with a JWT cannot {action}"),
    )
}

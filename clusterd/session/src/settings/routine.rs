//! The settings that last for one call: those of SET clauses, and the role of SECURITY DEFINER.
//!
//! This module also keeps the settings that concern triggers.
//!
//! The settings of a call are local values, so savepoints keep them like others. As in PostgreSQL, a SET LOCAL of the
//! same setting inside the call ends with the call, and a plain SET outlasts it.

use super::Settings;
use super::value::Value;
use repr::error::Result;
use std::borrow::Cow;
use std::sync::Arc;

/// No statement can name it, because it is neither a built-in nor a custom setting.
pub(super) const DEFINER: &str = "security definer";

pub const REPLICATION_ROLE: &str = "session_replication_role";
/// Accompanies a value of [`REPLICATION_ROLE`], and says whether a superuser has set it.
const HAS_EFFECT: &str = "replication role has effect";

/// The local values that a call has replaced.
#[must_use]
pub struct CallerSettings(Vec<(Cow<'static, str>, Option<Value>)>);

impl Settings {
    /// The owner of the innermost running routine that is SECURITY DEFINER.
    pub fn definer(&self) -> Option<&str> {
        self.local.get(DEFINER).map(Value::as_str)
    }

    /// Whether triggers fire as on a replica.
    pub fn is_replica(&self) -> bool {
        let values = if self.local.contains_key(REPLICATION_ROLE) {
            &self.local
        } else {
            &self.current
        };
        let is = |name, wanted: &str| {
            values
                .get(name)
                .is_some_and(|of| of.as_str().eq_ignore_ascii_case(wanted))
        };
        is(REPLICATION_ROLE, "replica") && is(HAS_EFFECT, "true")
    }

    /// Called after [`REPLICATION_ROLE`] was set.
    pub fn note_replication_role(&mut self, is_superuser: bool, local: bool) {
        let values = if local {
            &mut self.local
        } else {
            &mut self.current
        };
        Arc::make_mut(values).insert(HAS_EFFECT.into(), is_superuser.to_string().into());
        self.changed();
    }

    /// The same for the value with which the session has begun.
    pub(crate) fn begin_replication_role(&mut self, is_superuser: bool) {
        if self.base.contains_key(REPLICATION_ROLE) {
            self.base
                .insert(HAS_EFFECT.into(), is_superuser.to_string().into());
            self.note_replication_role(is_superuser, false);
        }
    }

    pub(super) fn reset_replication_role(&mut self) {
        let has_effect = self
            .base
            .get(HAS_EFFECT)
            .is_some_and(|of| of.as_str() == "true");
        self.note_replication_role(has_effect, false);
    }

    /// Counts a trigger that begins to run, or one that ends.
    pub fn count_trigger(&mut self, begins: bool) {
        self.trigger_depth = if begins {
            self.trigger_depth + 1
        } else {
            self.trigger_depth - 1
        };
    }

    /// Called when a client's statement ends. A cancelled one may not have counted the ends of its triggers.
    pub fn leave_triggers(&mut self) {
        self.trigger_depth = 0;
    }

    /// `is_superuser` tells of the role that will run the routine. Changes nothing if it fails.
    pub fn enter_routine<'a>(
        &mut self,
        definer: Option<&str>,
        is_superuser: bool,
        clauses: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<CallerSettings> {
        let mut values =
            Vec::from_iter(definer.map(|owner| (DEFINER.into(), owner.to_owned().into())));
        for (name, value) in clauses {
            let (name, value) = self.checked(name, value)?;
            let value = Value::charged(&name, value, self.account.as_ref())?;
            if name == REPLICATION_ROLE {
                values.push((HAS_EFFECT.into(), is_superuser.to_string().into()));
            }
            values.push((name, value));
        }
        let local = Arc::make_mut(&mut self.local);
        let replaced =
            (values.into_iter()).map(|(name, value)| (name.clone(), local.insert(name, value)));
        let replaced = replaced.collect();
        self.changed();
        Ok(CallerSettings(replaced))
    }

    pub fn leave_routine(&mut self, CallerSettings(replaced): CallerSettings) {
        let before = Arc::clone(&self.local);
        let local = Arc::make_mut(&mut self.local);
        for (name, value) in replaced.into_iter().rev() {
            if let (Some(_), Some(value)) = (local.remove(&name), value) {
                local.insert(name, value);
            }
        }
        self.keep_custom(&before);
        self.changed();
    }
}

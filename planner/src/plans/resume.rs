//! The place from which a subscriber continues after it was away.

use repr::{SqlError, SqlState, Timestamp};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// Written as `time-fingerprint`, or as the time alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumeToken {
    /// The client has all changes through this time.
    pub time: Timestamp,
    pub fingerprint: Option<Fingerprint>,
}

/// Proves that a role has subscribed to a query, with certain definitions and values, from a time
/// on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    pub since: Timestamp,
    /// An authentication tag over all of that.
    pub tag: u64,
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}{:016x}", self.since, self.tag)
    }
}

impl FromStr for Fingerprint {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Fingerprint, ParseIntError> {
        let both = u128::from_str_radix(text, 16)?;
        Ok(Fingerprint {
            since: (both >> 64) as u64,
            tag: both as u64,
        })
    }
}

impl fmt::Display for ResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.time)?;
        self.fingerprint
            .map_or(Ok(()), |fingerprint| write!(f, "-{fingerprint}"))
    }
}

impl FromStr for ResumeToken {
    type Err = SqlError;

    fn from_str(text: &str) -> Result<ResumeToken, SqlError> {
        let invalid = |_| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid resume token").with_hint(
                "Pass the mz_resume_token of a progress row, or the id of a progress event.",
            )
        };
        let (time, fingerprint) = match text.split_once('-') {
            Some((time, fingerprint)) => (time, Some(fingerprint.parse().map_err(invalid)?)),
            None => (text, None),
        };
        Ok(ResumeToken {
            time: time.parse().map_err(invalid)?,
            fingerprint,
        })
    }
}

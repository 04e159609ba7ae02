//! The place from which a subscriber continues after it was away.

use repr::{SqlError, SqlState, Timestamp};
use std::fmt;
use std::str::FromStr;

/// Written as `time-fingerprint`, or as the time alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumeToken {
    /// The client has all changes through this time.
    pub time: Timestamp,
    /// A hash of the definitions and values that its rows were computed with.
    pub fingerprint: Option<u64>,
}

impl fmt::Display for ResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.time)?;
        self.fingerprint
            .map_or(Ok(()), |hash| write!(f, "-{hash:016x}"))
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
            Some((time, hash)) => (time, Some(u64::from_str_radix(hash, 16).map_err(invalid)?)),
            None => (text, None),
        };
        Ok(ResumeToken {
            time: time.parse().map_err(invalid)?,
            fingerprint,
        })
    }
}

//! Where in an upstream server's history a source is.

use std::fmt;
use std::str::FromStr;

/// A place in the write-ahead log of a PostgreSQL server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xffff_ffff)
    }
}

impl FromStr for Lsn {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Lsn, InvalidPosition> {
        let half = |text: &str| u32::from_str_radix(text, 16).map_err(|_| InvalidPosition);
        let (high, low) = text.split_once('/').ok_or(InvalidPosition)?;
        Ok(Lsn(u64::from(half(high)?) << 32 | u64::from(half(low)?)))
    }
}

/// Up to where a source has taken over the changes of an upstream server: every transaction whose
/// commit record lies before `lsn`, and no other.
///
/// An LSN means nothing on another server, nor on the same one after it was restored or has failed
/// over to a standby that had received less. So a position names the server and the timeline, too.
/// Its text form is for storage: `system:timeline:lsn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// The identifier that `initdb` has given to the server and its standbys.
    pub system: u64,
    /// Which history of that system.
    pub timeline: u32,
    /// The place in it.
    pub lsn: Lsn,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.system, self.timeline, self.lsn)
    }
}

/// A text is not a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a position in a write-ahead log")]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Position, InvalidPosition> {
        let mut parts = text.splitn(3, ':');
        let mut part = || parts.next().ok_or(InvalidPosition);
        Ok(Position {
            system: part()?.parse().map_err(|_| InvalidPosition)?,
            timeline: part()?.parse().map_err(|_| InvalidPosition)?,
            lsn: part()?.parse()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_read_as_they_are_written() {
        let position = Position {
            system: 7_301_234_567_890_123_456,
            timeline: 3,
            lsn: Lsn(0x16_0B37_48FF),
        };
        assert_eq!(position.to_string(), "7301234567890123456:3:16/B3748FF");
        assert_eq!(position.to_string().parse(), Ok(position));
        for wrong in [
            "",
            "1:2",
            "1:2:3",
            "x:1:0/0",
            "1:1:0/1FFFFFFFF",
            "1:1:0/0:1",
        ] {
            assert_eq!(wrong.parse::<Position>(), Err(InvalidPosition), "{wrong}");
        }
    }
}

//! How far a source has come.

use std::fmt;
use std::str::FromStr;

/// A place between two transactions in the log of one server. Its text is stored:
/// `server/created/file:offset`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// `server_uuid` of MySQL, `server_id` of MariaDB.
    pub server: String,
    /// When the file was begun, in seconds since the Unix epoch. After a reset of the log, and on
    /// another server, a file of the same name has another time.
    pub created: u32,
    pub place: BinlogPosition,
}

/// A place in a binary log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinlogPosition {
    pub file: String,
    pub offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a position in a binary log")]
pub struct InvalidPosition;

impl BinlogPosition {
    /// Orders the places of one log.
    pub fn order(&self) -> (u64, u64) {
        (file_number(&self.file), self.offset)
    }
}

/// The number at the end of a file's name. It can get more digits, so names do not sort.
pub(crate) fn file_number(file: &str) -> u64 {
    let number = file
        .rsplit('.')
        .next()
        .and_then(|number| number.parse().ok());
    number.unwrap_or(0)
}

impl fmt::Display for BinlogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BinlogPosition { file, offset } = self;
        write!(f, "{file}:{offset}")
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position {
            server,
            created,
            place,
        } = self;
        write!(f, "{server}/{created}/{place}")
    }
}

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Position, InvalidPosition> {
        let (server, rest) = text.split_once('/').ok_or(InvalidPosition)?;
        let (created, rest) = rest.split_once('/').ok_or(InvalidPosition)?;
        let (file, offset) = rest.rsplit_once(':').ok_or(InvalidPosition)?;
        Ok(Position {
            server: server.to_owned(),
            created: created.parse().map_err(|_| InvalidPosition)?,
            place: BinlogPosition {
                file: file.to_owned(),
                offset: offset.parse().map_err(|_| InvalidPosition)?,
            },
        })
    }
}

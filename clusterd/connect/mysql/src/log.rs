//! The binary log of a server, as a sequence of events.

use std::sync::Arc;

use futures::StreamExt;
use host::Clock;
use mysql_async::binlog::events::Event;
use mysql_async::{BinlogStream, BinlogStreamRequest};

use crate::error::{Error, Unreadable, code};
use crate::server::{SILENCE_MAX, Session, caught, within};
use crate::{BinlogPosition, Position, Server};

/// Codes of the types of events.
pub(crate) mod event {
    pub const QUERY: u8 = 2;
    pub const ROTATE: u8 = 4;
    pub const FORMAT: u8 = 15;
    pub const XID: u8 = 16;
    pub const LOAD_QUERY: u8 = 18;
    pub const TABLE_MAP: u8 = 19;
    pub const INSERT_V1: u8 = 23;
    pub const UPDATE_V1: u8 = 24;
    pub const DELETE_V1: u8 = 25;
    pub const INCIDENT: u8 = 26;
    pub const HEARTBEAT: u8 = 27;
    pub const INSERT: u8 = 30;
    pub const UPDATE: u8 = 31;
    pub const DELETE: u8 = 32;
    pub const GTID: u8 = 33;
    pub const ANONYMOUS_GTID: u8 = 34;
    pub const XA_PREPARE: u8 = 38;
    pub const PARTIAL_UPDATE: u8 = 39;
    pub const COMPRESSED_TRANSACTION: u8 = 40;
    pub const HEARTBEAT_V2: u8 = 41;
    pub const TAGGED_GTID: u8 = 42;
    pub const MARIADB_GTID: u8 = 162;
    pub const COMPRESSED_QUERY: u8 = 165;
    pub const COMPRESSED_ROWS_FIRST: u8 = 166;
    pub const COMPRESSED_ROWS_LAST: u8 = 171;
    /// The end of a server's run; values and files for a statement that follows; the text of
    /// statements whose rows follow; lists of GTIDs; notes of group replication, of crash recovery
    /// and of encryption.
    pub const WITHOUT_EFFECT: [u8; 16] = [
        3, 5, 9, 11, 13, 14, 17, 28, 29, 35, 36, 37, 160, 161, 163, 164,
    ];
}

/// Asks for a heartbeat after a second without events, and on MariaDB for its own events, in place
/// of substitutes.
const SESSION: &str = "set @master_heartbeat_period = 1000000000, @source_heartbeat_period = 1000000000, @mariadb_slave_capability = 4";
/// The server sends the rest of the file to this reader and then stops. It ends no other reader for
/// it.
const NO_SERVER_ID: u32 = 0;

pub(crate) struct Log {
    events: BinlogStream,
    start: BinlogPosition,
}

impl Log {
    /// The events after a position. The server ends an earlier reader with the same id.
    pub(crate) async fn follow(
        session: Session,
        server_id: u32,
        position: &Position,
    ) -> Result<Log, Error> {
        let (log, created) = Log::open(session, server_id.max(1), &position.place).await?;
        check_created(position, created)?;
        Ok(log)
    }

    /// Checks that the server still has its log from a position on.
    pub(crate) async fn check(
        server: &Server,
        position: &Position,
        clock: &Arc<dyn Clock>,
    ) -> Result<(), Error> {
        check_created(
            position,
            Log::created(server, &position.place, clock).await?,
        )
    }

    /// See [`Position::created`]. It disturbs no other reader.
    pub(crate) async fn created(
        server: &Server,
        place: &BinlogPosition,
        clock: &Arc<dyn Clock>,
    ) -> Result<u32, Error> {
        let session = Session::open(server, clock).await?;
        Ok(Log::open(session, NO_SERVER_ID, place).await?.1)
    }

    /// The events after a place, and when its file was created.
    pub(crate) async fn open(
        mut session: Session,
        server_id: u32,
        place: &BinlogPosition,
    ) -> Result<(Log, u32), Error> {
        if u32::try_from(place.offset).is_err() {
            return Err(Error::LogGone {
                place: place.clone(),
                message: "the file has more than 4 GiB".to_owned(),
            });
        }
        session.rows(SESSION).await?;
        let clock = session.clock.clone();
        let request = BinlogStreamRequest::new(server_id)
            .with_filename(place.file.as_bytes())
            .with_pos(place.offset);
        let opened = async {
            let mut log = Log {
                events: session.into_connection().get_binlog_stream(request).await?,
                start: place.clone(),
            };
            // The server repeats the name of the file, and then sends the file's first event,
            // wherever the reader begins.
            loop {
                let header = log.next().await?.header();
                match header.event_type_raw() {
                    event::ROTATE => {}
                    event::FORMAT => return Ok((log, header.timestamp())),
                    _ => {
                        return Err(Error::Unreadable {
                            place: place.clone(),
                            problem: Unreadable::Damaged,
                        });
                    }
                }
            }
        };
        match within(&clock, SILENCE_MAX, opened).await {
            Err(Error::Server {
                code: code::LOGIN_DENIED | code::PRIVILEGE_MISSING,
                message,
            }) => Err(Error::NoReplication(message)),
            other => other,
        }
    }

    /// Nothing is lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> Result<Event, Error> {
        let next = async {
            match self.events.next().await {
                Some(event) => Ok(event?),
                None => Err(Error::Lost("the server has ended the log".to_owned())),
            }
        };
        match caught(next).await {
            Err(Error::Server { message, .. })
                if message.contains("same server_uuid/server_id") =>
            {
                Err(Error::SameServerId)
            }
            Err(Error::Server {
                code: code::LOG_UNREADABLE,
                message,
            }) => Err(Error::LogGone {
                place: self.start.clone(),
                message,
            }),
            other => other,
        }
    }
}

fn check_created(position: &Position, created: u32) -> Result<(), Error> {
    if created == position.created {
        Ok(())
    } else {
        Err(Error::OtherLog {
            file: position.place.file.clone(),
        })
    }
}

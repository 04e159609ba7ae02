//! How far a sink has come. Every later release has to read these texts.
//!
//! | text | the changes before time 5 are delivered, and in flight is |
//! |---|---|
//! | `5` | nothing |
//! | `5/9/2` | body 2 of the changes from 5 up to 9, in bodies of the default size |
//! | `5/9/70/30/0` | a request with 30 of those changes, from number 70 on. Since feature level 4 |
//! | `5/9/70/30/1` | the same, of the difference between the rows before 5 and those before 9 |

use std::fmt;

use connect::sink::{FeedStart, RepeatedWrite};
use repr::Timestamp;

#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub lower: Timestamp,
    pub in_flight: Option<(RepeatedWrite, Request)>,
}

/// The place of a request in its write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Body(usize),
    Changes { first: usize, count: usize },
}

/// The id of the change that is in flight at this position, if it has a request of its own.
pub fn single_change(position: &str) -> Option<String> {
    Position::parse(position)?.single_change()
}

impl Position {
    pub fn parse(text: &str) -> Option<Position> {
        let numbers: Vec<u64> = text
            .split('/')
            .map(|number| number.parse().ok())
            .collect::<Option<_>>()?;
        let write = |upper, is_difference| RepeatedWrite {
            upper,
            is_difference,
        };
        let in_flight = match numbers[..] {
            [_] => None,
            [_, upper, body] => Some((write(upper, false), Request::Body(body.try_into().ok()?))),
            [_, upper, first, count @ 1..=u64::MAX, kind @ (0 | 1)] => {
                let (first, count) = (first.try_into().ok()?, count.try_into().ok()?);
                Some((write(upper, kind == 1), Request::Changes { first, count }))
            }
            _ => return None,
        };
        Some(Position {
            lower: numbers[0],
            in_flight,
        })
    }

    /// Gives up a write whose times are all before `begin`.
    pub fn not_before(self, begin: Timestamp) -> Position {
        match self.in_flight {
            Some((write, _)) if write.upper <= begin => Position {
                lower: begin,
                in_flight: None,
            },
            Some(_) | None => self,
        }
    }

    pub fn feed_start(self) -> FeedStart {
        FeedStart {
            from: self.lower,
            repeated: self.in_flight.map(|(write, _)| write),
            is_mirror: false,
        }
    }

    pub fn single_change(self) -> Option<String> {
        match self.in_flight?.1 {
            Request::Changes { first, count: 1 } => Some(format!("{}_{first}", self.lower)),
            Request::Changes { .. } | Request::Body(_) => None,
        }
    }
}

impl Request {
    /// The value of the header `webhook-id`.
    pub fn id(self, sink: &str, lower: Timestamp) -> String {
        match self {
            Request::Body(number) => format!("msg_{sink}_{lower}_{number}"),
            Request::Changes { first, count } => format!("msg_{sink}_{lower}_{first}_{count}"),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.lower)?;
        match self.in_flight {
            None => Ok(()),
            Some((write, Request::Body(number))) => write!(f, "/{}/{number}", write.upper),
            Some((write, Request::Changes { first, count })) => write!(
                f,
                "/{}/{first}/{count}/{}",
                write.upper,
                u8::from(write.is_difference)
            ),
        }
    }
}

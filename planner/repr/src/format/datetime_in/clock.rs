//! Times with colons.

use super::Problem;
use super::number::{leading_i32, leading_i64, subsecond};

/// A time as given, its parts in their ranges. In intervals the hours have no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::format) struct Clock {
    pub(in crate::format) hour: i64,
    pub(in crate::format) minute: i32,
    pub(in crate::format) second: i32,
    /// At most a whole second.
    pub(in crate::format) micros: i32,
}

/// `hh:mm[:ss[.fraction]]`, or `mm:ss.fraction`; without a fraction, `minute_first` makes it
/// `mm:ss` too. A part without digits is 0.
pub(in crate::format) fn read(text: &str, minute_first: bool) -> Result<Clock, Problem> {
    let (first, rest) = leading_i64(text)?;
    let rest = rest.strip_prefix(':').ok_or(Problem::Syntax)?;
    let (second, rest) = leading_i32(rest)?;
    let clock = match rest.strip_prefix(':') {
        Some(rest) => {
            let (third, rest) = leading_i32(rest)?;
            Clock {
                hour: first,
                minute: second,
                second: third,
                micros: after_second(rest)?,
            }
        }
        None if minute_first || !rest.is_empty() => Clock {
            hour: 0,
            minute: i32::try_from(first).map_err(|_| Problem::FieldRange)?,
            second,
            micros: after_second(rest)?,
        },
        None => Clock {
            hour: first,
            minute: second,
            second: 0,
            micros: 0,
        },
    };
    let in_range =
        clock.hour >= 0 && (0..60).contains(&clock.minute) && (0..=60).contains(&clock.second);
    if in_range {
        Ok(clock)
    } else {
        Err(Problem::FieldRange)
    }
}

fn after_second(rest: &str) -> Result<i32, Problem> {
    match rest {
        "" => Ok(0),
        rest if rest.starts_with('.') => subsecond(rest),
        _ => Err(Problem::Syntax),
    }
}

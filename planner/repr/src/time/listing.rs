//! All time zones and abbreviations as they are at a moment: `pg_timezone_names`,
//! `pg_timezone_abbrevs`.

use super::abbreviation::{ABBREVIATIONS, Abbreviation};
use super::zone::{abbreviation, last_use, naive};
use super::{PgTimestamp, TimeZone};
use chrono::TimeZone as _;
use chrono_tz::{OffsetComponents, TZ_VARIANTS, Tz};

/// A region or an abbreviation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: &'static str,
    /// The abbreviation of its time.
    pub abbreviation: String,
    /// Seconds east of UTC.
    pub offset_secs: i32,
    pub is_dst: bool,
}

fn is_dst(tz: Tz, utc: PgTimestamp) -> bool {
    !tz.offset_from_utc_datetime(&naive(utc))
        .dst_offset()
        .is_zero()
}

/// All regions, in the order of the database.
pub fn regions(utc: PgTimestamp) -> impl Iterator<Item = Listed> {
    TZ_VARIANTS.iter().map(move |tz| Listed {
        name: tz.name(),
        abbreviation: abbreviation(*tz, utc).unwrap_or_default(),
        offset_secs: TimeZone::Region(*tz).offset_at_utc(utc),
        is_dst: is_dst(*tz, utc),
    })
}

/// All abbreviations by name.
pub fn abbreviations(utc: PgTimestamp) -> impl Iterator<Item = Listed> {
    ABBREVIATIONS.iter().map(move |(name, meaning)| {
        let (offset_secs, is_dst) = match meaning {
            Abbreviation::Standard(minutes) => (i32::from(*minutes) * 60, false),
            Abbreviation::Daylight(minutes) => (i32::from(*minutes) * 60, true),
            Abbreviation::Region(tz) | Abbreviation::Named(tz) => {
                let used = last_use(*tz, name, utc);
                (TimeZone::Region(*tz).offset_at_utc(used), is_dst(*tz, used))
            }
        };
        Listed {
            name,
            abbreviation: (*name).to_owned(),
            offset_secs,
            is_dst,
        }
    })
}

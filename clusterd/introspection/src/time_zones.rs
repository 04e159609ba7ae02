//! The time zones that settings and AT TIME ZONE accept, as they are now.

use repr::time::{USECS_PER_SEC, listing};
use repr::{Datum, Interval, PgTimestamp};
use system_catalog::table::Table;

fn offset(secs: i32) -> Datum<'static> {
    let micros = i64::from(secs) * USECS_PER_SEC;
    Datum::Interval(Interval {
        micros,
        ..Interval::ZERO
    })
}

pub(super) fn names(now: PgTimestamp, table: &mut Table) {
    for zone in listing::regions(now) {
        table.add(&[
            ("name", Datum::String(zone.name)),
            ("abbrev", Datum::String(&zone.abbreviation)),
            ("utc_offset", offset(zone.offset_secs)),
            ("is_dst", Datum::Bool(zone.is_dst)),
        ]);
    }
}

pub(super) fn abbreviations(now: PgTimestamp, table: &mut Table) {
    for zone in listing::abbreviations(now) {
        table.add(&[
            ("abbrev", Datum::String(zone.name)),
            ("utc_offset", offset(zone.offset_secs)),
            ("is_dst", Datum::Bool(zone.is_dst)),
        ]);
    }
}

//! The options in the WITH clause of CREATE SINK, and in ALTER SINK ... SET and RESET.

use crate::session::SessionView;
use crate::statement::bytes_of;
use crate::statement::connector::ingest::origin::{number, text, unknown_option};
use crate::statement::ddl::create::interval_us;
use crate::statement::ddl::retain::interval_text;
use catalog::Sink;
use catalog::sink::{SinkKind, SinkOptions};
use repr::{Feature, SqlError, SqlState};
use std::ops::RangeInclusive;
use syntax::ast::WithOption;

/// An hour, which is well below the time for which unsent changes are kept.
const INTERVAL_US_MAX: u64 = 3_600_000_000;
const REQUEST_BYTES: RangeInclusive<u64> = 1 << 10..=16 << 20;
const REQUEST_CHANGES: RangeInclusive<u64> = 1..=100_000;

const KNOWN: &str = "SNAPSHOT, PORTABLE JSON, COMMIT INTERVAL, MAX REQUEST SIZE, MAX REQUEST CHANGES and REQUEST TIMEOUT";

pub(super) fn set_at_creation(
    session: &SessionView<'_>,
    sink: &mut Sink,
    options: &[WithOption],
) -> Result<(), SqlError> {
    for option in options {
        match option.name.as_str() {
            "snapshot" => sink.options.has_snapshot = boolean(option)?,
            "portable json" => {
                check_level(session, "PORTABLE JSON")?;
                if sink.is_mirror() || sink.registry.is_some() {
                    return Err(invalid(option, "needs FORMAT JSON"));
                }
                sink.options.has_portable_json = boolean(option)?;
            }
            _ => set(session, sink, std::slice::from_ref(option))?,
        }
    }
    Ok(())
}

pub(super) fn set(
    session: &SessionView<'_>,
    sink: &mut Sink,
    options: &[WithOption],
) -> Result<(), SqlError> {
    for option in options {
        let field = field_of(sink, option)?;
        check_level(session, &option.name.to_uppercase())?;
        *field = Some(match option.name.as_str() {
            "max request size" => bytes_of(text(option))
                .filter(|bytes| REQUEST_BYTES.contains(bytes))
                .ok_or_else(|| invalid(option, "must be a size from '1kB' to '16MB'"))?,
            "max request changes" => number(
                option,
                |count: &u64| REQUEST_CHANGES.contains(count),
                "a whole number from 1 to 100000",
            )?,
            _ => Some(interval_us(session, option)?)
                .filter(|us| *us <= INTERVAL_US_MAX)
                .ok_or_else(|| invalid(option, "must be at most 1 hour"))?,
        });
    }
    Ok(())
}

pub(super) fn reset(sink: &mut Sink, options: &[WithOption]) -> Result<(), SqlError> {
    for option in options {
        if option.value.is_some() {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "RESET must not include values for options",
            ));
        }
        *field_of(sink, option)? = None;
    }
    Ok(())
}

pub(super) fn check_level(session: &SessionView<'_>, what: &str) -> Result<(), SqlError> {
    if session.catalog.level.has(Feature::SinkOptions) {
        Ok(())
    } else {
        Err(SqlError::needs_upgrade(what))
    }
}

/// The clause as SHOW CREATE SINK has it, after a space. Empty for the defaults.
pub(super) fn with_clause(options: &SinkOptions) -> String {
    let SinkOptions {
        has_snapshot,
        commit_interval_us,
        request_bytes_max,
        request_changes_max,
        request_timeout_us,
        has_portable_json,
        is_paused: _,
        skipped_change: _,
        previous: _,
        is_key_enforced: _,
        first_as_of: _,
    } = options;
    let list = [
        (!has_snapshot).then(|| "SNAPSHOT = false".to_owned()),
        has_portable_json.then(|| "PORTABLE JSON".to_owned()),
        commit_interval_us.map(|us| format!("COMMIT INTERVAL = '{}'", interval_text(us))),
        request_bytes_max.map(|bytes| format!("MAX REQUEST SIZE = {bytes}")),
        request_changes_max.map(|count| format!("MAX REQUEST CHANGES = {count}")),
        request_timeout_us.map(|us| format!("REQUEST TIMEOUT = '{}'", interval_text(us))),
    ];
    let list: Vec<String> = list.into_iter().flatten().collect();
    if list.is_empty() {
        String::new()
    } else {
        format!(" WITH ({})", list.join(", "))
    }
}

/// The field of an option that ALTER SINK can change.
fn field_of<'a>(sink: &'a mut Sink, option: &WithOption) -> Result<&'a mut Option<u64>, SqlError> {
    let is_http = sink.kind() == SinkKind::Http;
    let field = match option.name.as_str() {
        "commit interval" => return Ok(&mut sink.options.commit_interval_us),
        "max request size" => &mut sink.options.request_bytes_max,
        "max request changes" => &mut sink.options.request_changes_max,
        "request timeout" => &mut sink.options.request_timeout_us,
        "snapshot" | "portable json" => {
            return Err(invalid(option, "can be set only by CREATE SINK"));
        }
        _ => return Err(unknown_option("sink", option, KNOWN)),
    };
    if is_http {
        Ok(field)
    } else {
        Err(invalid(option, "is only for sinks to HTTP"))
    }
}

fn boolean(option: &WithOption) -> Result<bool, SqlError> {
    option.as_bool().ok_or_else(|| {
        invalid(option, "requires a Boolean value").with_sqlstate(SqlState::SYNTAX_ERROR)
    })
}

fn invalid(option: &WithOption, problem: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("{} {problem}", option.name.to_uppercase()),
    )
}

//! The statuses of sinks.

use harness::Sql;

use crate::support::wait::soon;

pub fn sink_status(column: &str, name: &str) -> String {
    format!("select {column} from mz_internal.mz_sink_statuses where name = '{name}'")
}

/// Waits until the sink `s` is stalled by an error with these words.
pub async fn soon_stalled(sql: &Sql, words: &str) {
    let shown = format!(
        "case when strpos(error, '{words}') > 0 then status else concat(status, ': ', error) end"
    );
    soon(sql, &sink_status(&shown, "s"), "stalled").await;
}

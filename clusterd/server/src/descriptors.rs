//! Limits connections by the number of file descriptors that this process may open.
//!
//! The log, snapshots and the mesh must always be able to open files, because otherwise the node
//! cannot write. So the number of client connections is limited to fewer than there are
//! descriptors.

use anyhow::{Context, Result, ensure};
use session::registry::SESSIONS_MAX;

/// Enough for all sessions and everything else. A higher limit is not changed.
const WANTED: u64 = 65_536;
/// With fewer descriptors a node could not work.
const LEAST: u64 = 64;
/// Reserved for open parts, temporary files, the log, snapshots, the mesh and the runtime.
const RESERVE: usize = 192;
/// Parts get a third of the reserve, and what clients cannot use, up to this.
const OPEN_PARTS_MAX: usize = 65_536;
/// Connections of the SQL port whose clients have not logged in yet.
const PRE_AUTH_MAX: usize = 1_000;
/// Connections of the HTTP port: probes, metrics, and as many statements as one node runs at a
/// time.
const HTTP_MAX: usize = 256;
/// Sockets and streams of events.
const STREAMS_MAX: usize = 100_000;
/// A node takes one stream for so much of its memory limit, which is about four times what one needs.
const MEMORY_BYTES_PER_STREAM: u64 = 128 << 10;

/// Maximum numbers of client connections, and what they leave for parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DescriptorBudget {
    /// Sessions of the SQL port.
    pub sql: usize,
    /// SQL connections that have no session yet.
    pub pre_auth: usize,
    pub http: usize,
    pub streams: usize,
    pub open_parts: usize,
}

impl DescriptorBudget {
    /// Raises the limit of open files to what this process needs, if the system allows that, and
    /// divides it.
    ///
    /// # Errors
    /// If the limit is too low for a node.
    pub fn take(memory_limit_bytes: Option<u64>) -> Result<DescriptorBudget> {
        let limit =
            host::os::raise_open_files_limit(WANTED).context("reading the limit of open files")?;
        ensure!(
            limit >= LEAST,
            "this process may open only {limit} files, and a node needs {LEAST} at least: raise the limit (ulimit -n)"
        );
        let mut places = DescriptorBudget::within(usize::try_from(limit).unwrap_or(usize::MAX));
        if let Some(bytes) = memory_limit_bytes {
            places.streams = places
                .streams
                .min((bytes / MEMORY_BYTES_PER_STREAM) as usize);
        }
        if places.sql < SESSIONS_MAX {
            tracing::warn!(
                limit,
                sessions = places.sql,
                "the limit of open files (ulimit -n) permits fewer than {SESSIONS_MAX} sessions"
            );
        }
        Ok(places)
    }

    fn within(limit: usize) -> DescriptorBudget {
        let reserve = RESERVE.min(limit / 2);
        let left = limit - reserve;
        let http = HTTP_MAX.min(left / 4);
        let pre_auth = PRE_AUTH_MAX.min(left / 8);
        let sql = SESSIONS_MAX.min(left - http - pre_auth);
        let unused = left - http - pre_auth - sql;
        let spare = STREAMS_MAX.min(unused - unused / 8);
        // Under a low limit, streams take half of the connections of their port.
        let streams = spare.max(http / 2);
        DescriptorBudget {
            sql,
            pre_auth,
            http: http - (streams - spare),
            streams,
            open_parts: OPEN_PARTS_MAX.min(reserve / 3 + unused - spare),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_enough_for_the_node_itself() {
        let within = |limit| {
            let DescriptorBudget {
                sql,
                pre_auth,
                http,
                streams,
                open_parts,
            } = DescriptorBudget::within(limit);
            ((sql, pre_auth, http), streams, open_parts)
        };
        assert_eq!(within(64), ((20, 4, 4), 4, 10));
        assert_eq!(within(1_024), ((520, 104, 104), 104, 64));
        let all = (SESSIONS_MAX, PRE_AUTH_MAX, HTTP_MAX);
        assert_eq!(within(WANTED as usize), (all, 51_702, 7_450));
        assert_eq!(within(usize::MAX), (all, STREAMS_MAX, OPEN_PARTS_MAX));
    }
}

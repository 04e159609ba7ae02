//! The server binary with all connectors, against the servers of other systems.

/// The program under test.
const BINARY: &str = env!("CARGO_BIN_EXE_clusterd-connectors");

mod backup;
mod guides;
mod http_sink;
mod parquet;
mod s3;
mod sink_checks;
mod sources;

/// The helpers of `tests/it`.
#[allow(dead_code, reason = "tests/it uses the rest")]
#[path = "../../it"]
mod it {
    pub mod access {
        pub mod tls {
            pub mod files;
        }
    }
    pub mod support;
}

use it::{access, support};

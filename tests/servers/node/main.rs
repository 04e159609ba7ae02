//! The server binary with all connectors, against the servers of other systems.

/// The program under test.
const BINARY: &str = env!("CARGO_BIN_EXE_clusterd-connectors");

mod backup;
mod guides;
mod s3;
mod sources;

/// The helpers of `tests/it`.
#[allow(dead_code, reason = "tests/it uses the rest")]
#[path = "../../it"]
mod it {
    pub mod command;
    pub mod copy_checks;
    pub mod mesh;
    pub mod node;
    pub mod part_checks;
    pub mod small_disk;
    pub mod source_checks;
    pub mod tls {
        pub mod files;
    }
    pub mod wait;
}

use it::{command, copy_checks, mesh, node, part_checks, small_disk, source_checks, tls, wait};

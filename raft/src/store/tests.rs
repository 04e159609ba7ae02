//! openraft's own test suite for storage.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::Host;
use host::sim::SimDisk;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::machine::{Machine, Shared};
use crate::wal::WalConfig;
use crate::{Committed, ENV_GROUP, GroupClass, GroupConfig, SnapshotWriter, StateMachine};

struct Nothing;

impl SnapshotWriter for Nothing {
    fn write(&self, _out: &mut dyn io::Write) -> io::Result<()> {
        Ok(())
    }
}

impl StateMachine for Nothing {
    type Response = ();

    fn apply(&mut self, run: &[Committed]) -> Vec<()> {
        run.iter().map(|_| ()).collect()
    }

    fn snapshot(&self) -> Box<dyn SnapshotWriter> {
        Box::new(Nothing)
    }

    fn snapshot_bytes(&self) -> u64 {
        0
    }

    fn restore(&mut self, _snapshot: &mut dyn io::Read) -> io::Result<()> {
        Ok(())
    }
}

struct Builder;

impl StoreBuilder<Types, GroupStore, Machine> for Builder {
    async fn build(&self) -> Result<((), GroupStore, Machine), StorageError<Types>> {
        let host = Host {
            disk: Arc::new(SimDisk::new(1)),
            ..Host::real()
        };
        let fatal: crate::FatalHook = Arc::new(|error| panic!("{error}"));
        let wal_config = WalConfig {
            segment_bytes: 64 << 10,
            ..WalConfig::new("/wal")
        };
        let wal = Wal::open(&host, wal_config, fatal.clone()).unwrap();
        let config = GroupConfig::new(ENV_GROUP, 1, GroupClass::Env, PathBuf::from("/snapshots"));
        let shared = Shared::new(config, host, Arc::default(), fatal).unwrap();
        // Makes the suite use the path on which the core task writes.
        shared.alone.store(true, Ordering::Relaxed);
        let shared = Arc::new(shared);
        let store = GroupStore::new(wal, shared.clone());
        let machine = Machine::open(shared, Box::new(Nothing)).unwrap().lenient();
        Ok(((), store, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openraft_storage_suite() {
    Suite::test_all(Builder).await.unwrap();
}

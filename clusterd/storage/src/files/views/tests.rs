//! Checkpoints on a disk that loses power at each of its operations.

use super::*;
use crate::StorageConfig;
use host::Host;
use host::sim::{CrashStyle, Faults, SimDisk};
use parts::{Group, Merge, RunWriter, Scan};

const REPLICA: ReplicaId = ReplicaId(1);

fn open(disk: &SimDisk) -> ViewFiles {
    let host = Host {
        disk: Arc::new(disk.clone()),
        ..Host::real()
    };
    let tables =
        PartFiles::open(&host, "/parts".into(), StorageConfig::for_memory(1 << 30)).unwrap();
    ViewFiles::open(&tables, "/views".into(), NodeId(1), None).unwrap()
}

/// Its only row has its number.
fn write(files: &ViewFiles, checkpoint: u64) -> Option<()> {
    let mut writer = RunWriter::new(&(Arc::new(files.clone()) as _));
    writer
        .push(Group {
            key: &checkpoint.to_le_bytes(),
            value: b"",
            updates: &[(0, 1)],
        })
        .ok()?;
    let manifest = Manifest {
        time: 0,
        origin: String::new(),
        description: vec![],
        runs: vec![writer.finish().ok()?],
    };
    files
        .put_manifest(
            ManifestName {
                replica: REPLICA,
                checkpoint,
            },
            manifest,
        )
        .ok()
}

#[tokio::test]
async fn a_written_checkpoint_outlasts_a_loss_of_power() {
    const CHECKPOINTS: u64 = 3;
    for calls in 0.. {
        let disk = SimDisk::new(calls);
        let (files, mut durable) = (open(&disk), 0);
        disk.set_faults(Faults {
            calls_until_death: Some(calls),
            ..Faults::default()
        });
        while durable < CHECKPOINTS && write(&files, durable + 1).is_some() {
            files.remove_manifest(ManifestName {
                replica: REPLICA,
                checkpoint: durable,
            });
            files.remove_unused();
            durable += 1;
        }
        let has_died = disk.is_dead();
        disk.crash(CrashStyle::PowerReordered);
        let files = open(&disk);
        files.remove_unused();
        let found = files.manifests_of(REPLICA);
        assert!(
            durable == 0 || found.iter().any(|(number, _)| *number == durable),
            "after {calls} calls"
        );
        assert_eq!(
            files.shared.files.names().unwrap().len(),
            2 * found.len(),
            "no other file is left"
        );
        for (number, manifest) in found {
            let mut rows = Merge::new(
                &(Arc::new(files.clone()) as _),
                &manifest.runs,
                &[],
                Scan::all(),
            );
            assert_eq!(
                rows.next_group().unwrap().unwrap().key,
                number.to_le_bytes()
            );
        }
        if !has_died {
            return assert_eq!(durable, CHECKPOINTS);
        }
    }
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_losses_of_checkpoints_are_noticed() {
    let planted = fault_injection::switch();
    for bug in ["h114", "h115"] {
        planted.choose(Some(bug));
        assert!(
            std::panic::catch_unwind(a_written_checkpoint_outlasts_a_loss_of_power).is_err(),
            "{bug}"
        );
    }
}

//! Gauges of the process's resources, updated when metrics are requested.

use host::metrics::{gauge, gauge_vec};
use host::{Disk, Memory};
use std::io;
use std::path::Path;

/// Updates the gauges. Values that the system does not provide are left out.
pub fn report(disk: &dyn Disk, data_dir: &Path) {
    let version = gauge_vec(
        "clusterd_build_info",
        "1; the label is the release that this node runs.",
        &["version"],
    );
    version
        .with_label_values(&[env!("CARGO_PKG_VERSION")])
        .set(1);
    host::measure_cpu_seconds();
    let set = |name, help, bytes: Option<u64>| {
        if let Some(bytes) = bytes.and_then(|bytes| i64::try_from(bytes).ok()) {
            gauge(name, help).set(bytes);
        }
    };
    set(
        "clusterd_resident_memory_bytes",
        "Resident memory of this process.",
        Memory::of_this_machine().resident_bytes(),
    );
    set(
        "clusterd_disk_free_bytes",
        "Free space on the file system of the data directory.",
        disk.free_bytes(data_dir).ok(),
    );
    set(
        "clusterd_snapshot_bytes",
        "Size of the environment's snapshots on this node's disk.",
        files_bytes(disk, &data_dir.join("snapshots/env")).ok(),
    );
}

fn files_bytes(disk: &dyn Disk, dir: &Path) -> io::Result<u64> {
    let open = |name: &String| disk.open(&dir.join(name), host::OpenMode::Read);
    let files = disk.list(dir)?;
    // A snapshot may have been replaced meanwhile.
    let sizes = files.iter().filter_map(|name| open(name).ok()?.len().ok());
    Ok(sizes.sum())
}

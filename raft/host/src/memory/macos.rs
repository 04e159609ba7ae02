//! Memory figures from the Mach kernel, which has no control groups.

use sysinfo::{MemoryRefreshKind, ProcessRefreshKind, ProcessesToUpdate, RefreshKind, System};

/// Reads the kernel's memory figures.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Memory;

impl Memory {
    /// The machine on which this process runs.
    pub fn of_this_machine() -> Memory {
        Memory
    }

    /// The memory of the machine.
    pub fn total_bytes(&self) -> Option<u64> {
        known(machine()?.total_memory())
    }

    /// Bytes that can still be allocated before the kernel swaps.
    pub fn available_bytes(&self) -> Option<u64> {
        known(machine()?.available_memory())
    }

    /// Resident memory of this process.
    pub fn resident_bytes(&self) -> Option<u64> {
        let pid = sysinfo::get_current_pid().ok()?;
        let figures = ProcessRefreshKind::nothing().with_memory();
        let mut system = System::new().ok()?;
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, figures);
        known(system.process(pid)?.memory())
    }
}

fn machine() -> Option<System> {
    let figures = MemoryRefreshKind::nothing().with_ram();
    System::new_with_specifics(RefreshKind::nothing().with_memory(figures)).ok()
}

/// The library reports 0 for a figure that it could not read.
fn known(bytes: u64) -> Option<u64> {
    (bytes > 0).then_some(bytes)
}

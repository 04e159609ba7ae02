//! Processes as `/proc` shows them.

use std::io;

/// Whether all threads stand still.
pub fn is_stopped(pid: u32) -> bool {
    let Ok(tasks) = std::fs::read_dir(format!("/proc/{pid}/task")) else {
        return true;
    };
    let mut stats = tasks.filter_map(|task| {
        let stat = std::fs::read_to_string(task.ok()?.path().join("stat")).ok()?;
        // The name before it is in parentheses and may hold anything.
        stat.rsplit_once(") ").map(|(_, rest)| rest.to_owned())
    });
    stats.all(|stat| stat.starts_with(['T', 't', 'Z', 'X']))
}

pub fn resident_bytes(pid: u32) -> Option<u64> {
    status_bytes(pid, "VmRSS:")
}

pub fn peak_bytes(pid: u32) -> Option<u64> {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, name: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|l| l.starts_with(name))?;
    Some(line.split_whitespace().nth(1)?.parse::<u64>().ok()? * 1024)
}

pub fn limit_files(pid: u32, bytes: u64) -> io::Result<()> {
    let none = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    let limit = libc::rlimit {
        rlim_cur: bytes,
        rlim_max: bytes,
    };
    // The signal would write a core file first, which takes long.
    for (resource, limit) in [(libc::RLIMIT_CORE, none), (libc::RLIMIT_FSIZE, limit)] {
        // SAFETY: prlimit(2) reads `limit`, which lives until it returns, and writes nothing
        // through a null pointer; the pid is that of our own child.
        if unsafe { libc::prlimit(pid.cast_signed(), resource, &limit, std::ptr::null_mut()) } != 0
        {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

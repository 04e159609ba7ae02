//! Processes as `ps` shows them.

use std::io;
use std::process::Command;

/// Whether the process stands still, or has ended.
pub fn is_stopped(pid: u32) -> bool {
    column(pid, "state=").is_some_and(|state| state.is_empty() || state.starts_with(['T', 'Z']))
}

pub fn resident_bytes(pid: u32) -> Option<u64> {
    Some(column(pid, "rss=")?.parse::<u64>().ok()? * 1024)
}

pub fn peak_bytes(_pid: u32) -> Option<u64> {
    None
}

pub fn limit_files(_pid: u32, _bytes: u64) -> io::Result<()> {
    Err(io::Error::other("only Linux can limit another process"))
}

fn column(pid: u32, name: &str) -> Option<String> {
    let arguments = ["-o", name, "-p", &pid.to_string()];
    let output = Command::new("ps").args(arguments).output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

//! Calls that differ between Linux and macOS, apart from those for clocks, files and memory.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::SockRef;
use std::env::consts::ARCH;
use std::fs::File;
use std::io;
use std::time::Duration;

/// The event of poll(2) that reports the end of a stream, also behind unread bytes.
pub const POLL_PEER_CLOSED: libc::c_short = cfg_select! {
    target_os = "linux" => libc::POLLRDHUP,
    _ => libc::POLLHUP,
};

/// The processor and the operating system, such as `x86_64-unknown-linux-gnu`.
pub fn target_triple() -> String {
    let system = cfg_select! {
        target_os = "macos" => "apple-darwin",
        target_env = "musl" => "unknown-linux-musl",
        _ => "unknown-linux-gnu",
    };
    format!("{ARCH}-{system}")
}

/// Opens the program that this process runs. On Linux that succeeds even after an upgrade has
/// replaced the file.
pub fn open_executable() -> io::Result<File> {
    File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))
}

/// Raises the limit of open files towards `wanted`, and returns the limit in effect.
pub fn raise_open_files_limit(wanted: u64) -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` means no limit.
    let now = current.unwrap_or(u64::MAX);
    let wanted = wanted.min(maximum.unwrap_or(u64::MAX));
    // macOS reports no maximum, but may refuse more than OPEN_MAX.
    #[cfg(target_os = "macos")]
    let wanted = wanted.min(10_240);
    if now >= wanted {
        return Ok(now);
    }
    let current = Some(wanted);
    setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
    Ok(wanted)
}

/// Turns transparent huge pages off for this process. Only Linux has them.
pub fn disable_huge_pages() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(true)?;
    Ok(())
}

/// Limits how long sent data may stay unacknowledged. Only Linux has this option; elsewhere the
/// limit on retransmissions ends such a connection.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn set_tcp_user_timeout(socket: &SockRef<'_>, timeout: Option<Duration>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(timeout)?;
    Ok(())
}

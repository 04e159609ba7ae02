//! The processor time of a server, in nanoseconds, and the cores that it runs on.

use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// The threads are idle if they work for less than a tenth of such a period.
const IDLE_PERIOD: Duration = Duration::from_millis(20);
/// Threads that are still busy after so long are measured as they are.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long all threads have run, also those that have ended.
#[cfg(target_os = "linux")]
pub fn process_time(pid: u32) -> Result<Duration> {
    let (pid, mut clock) = (pid.try_into()?, 0);
    let mut time = libc::timespec::default();
    // SAFETY: Each call only writes the variable that it is given.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    ensure!(is_read, "cannot read the processor time of process {pid}");
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

#[cfg(not(target_os = "linux"))]
pub fn process_time(_pid: u32) -> Result<Duration> {
    anyhow::bail!("this benchmark needs Linux, to read the processor time of another process")
}

/// How long the compute threads have run, together.
pub fn compute_time(pid: u32) -> Result<Duration> {
    let (mut threads, mut nanos) = (0, 0);
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let task = task?.path();
        // Other threads may end at any moment.
        let name = std::fs::read_to_string(task.join("comm")).unwrap_or_default();
        if name.starts_with("compute-") {
            let statistics = std::fs::read_to_string(task.join("schedstat"))?;
            let running = statistics.split(' ').next().context("empty schedstat")?;
            nanos += running.parse::<u64>()?;
            threads += 1;
        }
    }
    ensure!(threads > 0, "the server has no compute threads");
    Ok(Duration::from_nanos(nanos))
}

/// Waits for the merges that follow a build, or until a dropped view is freed.
pub async fn wait_until_idle(pid: u32) -> Result<()> {
    let started = Instant::now();
    while started.elapsed() < IDLE_WAIT_MAX {
        let before = compute_time(pid)?;
        tokio::time::sleep(IDLE_PERIOD).await;
        if compute_time(pid)?.saturating_sub(before) < IDLE_PERIOD / 10 {
            break;
        }
    }
    Ok(())
}

/// Confines all threads of a process, also later ones, to some of the cores that this program may
/// use. Those are counted from 0.
pub fn pin(pid: u32, cores: Range<usize>) -> Result<()> {
    set_cores(pid, allowed_cores()?.get(cores).context("too few cores")?)
}

/// Confines this program to some of its cores, until it is dropped.
pub struct OwnPin {
    allowed: Vec<String>,
}

impl OwnPin {
    pub fn new(cores: Range<usize>) -> Result<OwnPin> {
        let allowed = allowed_cores()?;
        pin(std::process::id(), cores)?;
        Ok(OwnPin { allowed })
    }
}

impl Drop for OwnPin {
    fn drop(&mut self) {
        if let Err(error) = set_cores(std::process::id(), &self.allowed) {
            eprintln!("later measurements have too few cores: {error:#}");
        }
    }
}

fn allowed_cores() -> Result<Vec<String>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let list = status
        .lines()
        .find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let mut allowed = Vec::new();
    for range in list.context("no list of cores")?.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        allowed.extend((first.parse::<u32>()?..=last.parse()?).map(|core| core.to_string()));
    }
    Ok(allowed)
}

fn set_cores(pid: u32, cores: &[String]) -> Result<()> {
    let output = Command::new("taskset")
        .args(["-acp", &cores.join(","), &pid.to_string()])
        .output()
        .context("running taskset")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_process_grows_while_it_runs() {
        let time = || process_time(std::process::id()).unwrap();
        let before = time();
        assert!((0..1_000_000).any(|_| time() > before));
    }
}

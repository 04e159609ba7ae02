//! A server under Valgrind's Callgrind, which counts instructions without hardware counters.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Launch, Server, Target};
use tempfile::TempDir;

use crate::processor::wait_until_idle;

/// Callgrind counts `rep movsb` and `rep stosb` as one instruction for each byte.
const COPY_BY_VECTORS: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:\
glibc.cpu.x86_rep_stosb_threshold=0x7fffffff";

pub struct CountedServer {
    server: Server,
    /// The folder in which Callgrind writes a file for each thread.
    profiles: PathBuf,
    _data: TempDir,
}

/// Instructions outside of the kernel.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub server: u64,
    /// Of the compute threads alone.
    pub engine: u64,
}

impl CountedServer {
    /// `profiles` must not exist.
    pub fn start(binary: &Path, profiles: PathBuf) -> Result<CountedServer> {
        std::fs::create_dir(&profiles)
            .with_context(|| format!("creating {}", profiles.display()))?;
        let (data, file) = (
            tempfile::tempdir()?,
            format!("--callgrind-out-file={}/thread", profiles.display()),
        );
        let server = Launch::new(binary, data.path().join("data"))
            .wrapper(&[
                "env",
                COPY_BY_VECTORS,
                "valgrind",
                "--tool=callgrind",
                "--instr-atstart=no",
                "--separate-threads=yes",
                "--fair-sched=yes",
                &file,
            ])
            .alone()
            .args(&["--workers", "1"])
            .start()?;
        Ok(CountedServer {
            server,
            profiles,
            _data: data,
        })
    }

    pub fn target(&self) -> Target {
        self.server.target()
    }

    /// Counts the instructions for the work, and for the merges that follow it.
    pub async fn count(self, work: impl Future<Output = Result<()>>) -> Result<Counts> {
        wait_until_idle(self.server.pid()).await?;
        self.order(&["instrumentation", "on"])?;
        work.await?;
        wait_until_idle(self.server.pid()).await?;
        self.order(&["dump"])?;
        let mut counts = Counts::default();
        for file in std::fs::read_dir(&self.profiles)? {
            let text = std::fs::read_to_string(file?.path())?;
            let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
            let total = total.map_or(Ok(0), str::parse)?;
            counts.server += total;
            if text.contains("ComputeWorker") {
                counts.engine += total;
            }
        }
        Ok(counts)
    }

    fn order(&self, command: &[&str]) -> Result<()> {
        let output = Command::new("vgdb")
            .arg(format!("--pid={}", self.server.pid()))
            .args(command)
            .output()
            .context("running vgdb")?;
        ensure!(
            output.status.success(),
            "vgdb: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}

/// Makes `prctl(PR_GET_AUXV)` fail in this thread and its children, as it does before Linux 6.4.
/// Through that call the crate `rustix` would find the vDSO, which Valgrind has unmapped, and crash.
pub fn disable_auxv_call() -> Result<()> {
    const PR_GET_AUXV: u32 = 0x4155_5856;
    let step = |code: u32, k, jf| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let load = |offset: usize| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0);
    let skip_unless =
        |value, steps| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, steps);
    let mut filter = [
        load(std::mem::offset_of!(libc::seccomp_data, nr)),
        skip_unless(libc::SYS_prctl as u32, 3),
        load(std::mem::offset_of!(libc::seccomp_data, args)),
        skip_unless(PR_GET_AUXV, 1),
        step(
            libc::BPF_RET,
            libc::SECCOMP_RET_ERRNO | libc::EINVAL as u32,
            0,
        ),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    // SAFETY: The kernel copies the program, which outlives the call.
    let is_set = unsafe {
        libc::prctl(
            libc::PR_SET_NO_NEW_PRIVS,
            1_usize,
            0_usize,
            0_usize,
            0_usize,
        ) == 0
            && libc::prctl(
                libc::PR_SET_SECCOMP,
                libc::SECCOMP_MODE_FILTER as usize,
                &program,
            ) == 0
    };
    ensure!(
        is_set,
        "cannot install a seccomp filter: {}",
        std::io::Error::last_os_error()
    );
    Ok(())
}

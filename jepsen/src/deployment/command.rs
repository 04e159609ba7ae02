//! A shell command of the user, with a time limit.
//!
//! The command has a process group of its own: so its children can be killed with it, and Ctrl-C in
//! the terminal does not reach a command that is healing.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

const POLL_EVERY: Duration = Duration::from_millis(10);

/// Kills the command and its children if it fails, takes too long, or the future is dropped. The
/// children of a successful command keep running: it may have started a node.
///
/// `output` is a file because such a process would keep a pipe open.
pub async fn run(
    script: &str,
    variables: &[(&str, String)],
    output: &File,
    limit: Duration,
) -> Result<()> {
    let leader = Command::new("sh")
        .args(["-c", script])
        .envs(variables.iter().cloned())
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?)
        .process_group(0)
        .spawn()
        .context("cannot start sh")?;
    let mut group = ProcessGroup {
        leader,
        has_succeeded: false,
    };
    let begun = Instant::now();
    loop {
        if let Some(status) = group.leader.try_wait()? {
            ensure!(status.success(), "it ended with {status}");
            group.has_succeeded = true;
            return Ok(());
        }
        ensure!(
            begun.elapsed() < limit,
            "it did not end within {limit:?} (--command-timeout) and was killed"
        );
        tokio::time::sleep(POLL_EVERY).await;
    }
}

struct ProcessGroup {
    leader: Child,
    has_succeeded: bool,
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if self.has_succeeded {
            return;
        }
        // SAFETY: killpg takes no pointers.
        unsafe { libc::killpg(self.leader.id().cast_signed(), libc::SIGKILL) };
        // A process of another user cannot be killed, and waiting for it could take for ever.
        if self.leader.kill().is_ok() {
            let _ = self.leader.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn command_that_hangs_or_fails_is_killed_with_its_children() -> Result<()> {
        for (script, limit_ms, why) in [
            ("trap '' TERM; sleep 60 & sleep 60", 200, "did not end"),
            ("sleep 60 & exit 3", 30_000, "exit status: 3"),
        ] {
            let (mut reader, writer) = UnixStream::pair()?;
            let output = File::from(OwnedFd::from(writer));
            let error = run(script, &[], &output, Duration::from_millis(limit_ms))
                .await
                .expect_err(script);
            assert!(error.to_string().contains(why), "{error}");
            drop(output);
            reader.set_read_timeout(Some(Duration::from_secs(20)))?;
            assert_eq!(
                reader
                    .read(&mut [0])
                    .context("a child still has the output open")?,
                0
            );
        }
        Ok(())
    }
}

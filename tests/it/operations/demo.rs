//! `clusterd demo`, as a first-time user sees it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use harness::Target;

use crate::support::node::{binary, run};
use crate::support::wait::{PATIENCE, soon, until};

/// The nodes have 30 seconds to end, then they are killed.
const ENDS_WITHIN: Duration = Duration::from_secs(45);

/// A demo that runs, and what it prints.
struct Demo {
    process: Child,
    lines: Receiver<String>,
    output: String,
}

impl Demo {
    fn start(mut command: Command, errors: File) -> Demo {
        // Ctrl-C is for the group that a process belongs to.
        let command = command
            .stdout(Stdio::piped())
            .stderr(errors)
            .process_group(0);
        let mut process = command.spawn().expect("the demo starts");
        let output = process.stdout.take().expect("its output");
        let (send, lines) = channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.map_while(|line| send.send(line).ok()).for_each(drop);
        });
        Demo {
            process,
            lines,
            output: String::new(),
        }
    }

    /// The first line from here on that holds these words.
    fn says(&mut self, words: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(PATIENCE);
            let line = line.unwrap_or_else(|error| panic!("{words}: {error}\n{}", self.output));
            self.output.push_str(&line);
            self.output.push('\n');
            if line.contains(words) {
                return line;
            }
        }
    }

    /// Ends it as Ctrl-C does. None: it did not end.
    fn interrupt(&mut self) -> Option<ExitStatus> {
        // SAFETY: kill(2) takes plain integers; the pid is that of our own child, which was not
        // waited for.
        unsafe { libc::kill(self.process.id() as libc::pid_t, libc::SIGINT) };
        loop {
            match self.lines.recv_timeout(ENDS_WITHIN) {
                Ok(line) => {
                    self.output.push_str(&line);
                    self.output.push('\n');
                }
                // The end of its output is its own end.
                Err(RecvTimeoutError::Disconnected) => return self.process.wait().ok(),
                Err(RecvTimeoutError::Timeout) => {
                    let _ = self.process.kill();
                    let _ = self.process.wait();
                    return None;
                }
            }
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            // It ends its nodes.
            self.interrupt();
        }
    }
}

/// Ends with the test.
struct Back(Child);

impl Drop for Back {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Whether a process with this id exists.
fn lives(pid: &i32) -> bool {
    // SAFETY: kill(2) takes plain integers, and sends nothing for the signal 0.
    unsafe { libc::kill(*pid, 0) == 0 }
}

/// The word behind another one.
fn behind<'a>(line: &'a str, word: &str) -> &'a str {
    let mut words = line.split(' ').skip_while(|found| *found != word);
    words.nth(1).unwrap_or_else(|| panic!("{word} in {line}"))
}

#[test]
fn the_demo_shows_three_nodes_and_leaves_nothing_behind() {
    run(async {
        let dir = tempfile::tempdir().expect("a directory");
        let errors = tempfile::tempfile().expect("a file");
        // Between the ports of other cases (below 30000) and those of outgoing connections (from
        // 32768 on): the demo takes the next ones, too.
        let first = 30_000 + (std::process::id() % 90) as u16 * 30;
        let ports = [first, first + 10, first + 20];
        let mut command = Command::new(binary());
        command
            .args(["demo", "--nodes", "3"])
            .args(["--sql-port", &ports[0].to_string()])
            .args(["--http-port", &ports[1].to_string()])
            .args(["--mesh-port", &ports[2].to_string()])
            .env("CLUSTERD_MEMORY_LIMIT", "1 GB")
            .env("TMPDIR", dir.path());
        let mut demo = Demo::start(command, errors);
        demo.says("Ctrl-C ends all of them");
        let pids = demo.output.lines().filter_map(|l| l.split("  pid ").nth(1));
        let pids: Vec<i32> = pids.map(|pid| pid.parse().expect("a number")).collect();
        assert_eq!(pids.len(), 3, "{}", demo.output);
        assert!(pids.iter().all(lives), "{}", demo.output);
        let mut shown = demo.output.lines();
        let psql = shown.find(|line| line.contains("psql -h 127.0.0.1"));
        let port: u16 = behind(psql.expect("a line"), "-p").parse().expect("a port");
        assert_eq!(port, ports[0]);
        let sql = Target::clusterd(SocketAddr::from(([127, 0, 0, 1], port)));
        let sql = sql.connect().await.expect("a session");
        soon(&sql, "select count(*) from ticks_by_digit", "10").await;

        // A node that was killed comes back by the line that the demo prints.
        // SAFETY: kill(2) takes plain integers; the demo has not waited for its child yet.
        unsafe { libc::kill(pids[2], libc::SIGKILL) };
        demo.says("To restart it:");
        let line = demo.says("--sql-addr");
        assert_eq!(behind(&line, "--memory-limit"), "1GB");
        let at = behind(&line, "--sql-addr").parse().expect("an address");
        let mut back = Command::new("sh");
        back.args(["-c", &format!("exec {line}")])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let back = Back(back.spawn().expect("the line runs"));
        let at = Target::clusterd(at);
        until("the node is back", async || at.connect().await.is_ok()).await;
        drop(back);

        let status = demo.interrupt();
        let succeeded = status.is_some_and(|status| status.success());
        assert!(succeeded, "{status:?}\n{}", demo.output);
        assert!(!pids.iter().any(lives), "{}", demo.output);
        let left = std::fs::read_dir(dir.path()).expect("the directory");
        assert_eq!(left.count(), 0);
    });
}

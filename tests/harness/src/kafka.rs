//! A private broker that speaks Kafka's protocol: tansu, with its topics in memory.
//!
//! The broker fences producers and gives topics ids. Unlike Kafka it shows aborted messages, is
//! silent about offsets that do not exist, finds no offsets by time, reports the end of a partition
//! as if its last batch had one message, and can neither add partitions nor delete messages.
//!
//! The broker's answer to a fetch from a deleted topic crashes a consumer of librdkafka 2.16,
//! unless it reads through the relay of crate `kafka`.

use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::ports::free_addr;

const INSTALL: &str = "These tests need the broker tansu: run them with tests/servers/run, which installs it, or put it on PATH or name it in TANSU_BIN.";
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// A broker on loopback. It ends when this is dropped.
pub struct Broker {
    process: Child,
    address: SocketAddr,
    folder: TempDir,
}

impl Broker {
    pub fn start() -> Broker {
        Broker::start_with(&[], None)
    }

    /// With further arguments of `tansu broker`. It tells clients to use `advertised`, such as a
    /// proxy in front of it.
    pub fn start_with(arguments: &[&str], advertised: Option<&str>) -> Broker {
        let (address, folder) = (free_addr(), tempfile::tempdir().expect("a folder"));
        let advertised = advertised.map_or(address.to_string(), str::to_owned);
        let log = File::create(folder.path().join("log")).expect("a file");
        let process = Command::new(std::env::var_os("TANSU_BIN").unwrap_or("tansu".into()))
            .args(["broker", "--silent", "--storage-engine", "memory://tansu/"])
            .args(["--listener-url", &format!("tcp://{address}")])
            .args(["--advertised-listener-url", &format!("tcp://{advertised}")])
            .args(arguments)
            // The broker reads settings from environment variables with common names.
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file"))
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("{INSTALL} ({error})"));
        let mut broker = Broker {
            process,
            address,
            folder,
        };
        let deadline = Instant::now() + START_TIME_MAX;
        while TcpStream::connect(address).is_err() {
            let has_ended = !matches!(broker.process.try_wait(), Ok(None));
            let is_late = Instant::now() > deadline;
            assert!(
                !has_ended && !is_late,
                "tansu has not started:\n{}",
                broker.log()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        broker
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// The broker's output so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

//! Runs pool nodes as processes of this machine.
//!
//! A service is a directory. Its process holds the lock of the file `pid` there, which it inherits
//! as its standard input. So any leader can tell whether it runs, and two cannot both start it.
//!
//! The processes outlive the leader that has started them, but not the last core node: each of
//! those holds a shared lock on `cores`, for which [`attach`] waits.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, getpid, kill_process};

use crate::{
    Call, CoreChange, Error, Listing, Orchestrator, Service, ServiceId, ServiceStatus, TokenText,
};

const CORES: &str = "cores";
const PID: &str = "pid";
const TOKEN: &str = "token";
const ZONE: &str = "zone";
const LOG: &str = "log";
const REVISION: &str = "revision";

pub struct ProcessOrchestrator {
    dir: PathBuf,
    program: PathBuf,
    args: Vec<String>,
    revision: String,
    _cores: File,
}

impl ProcessOrchestrator {
    /// `dir` belongs to one environment. All nodes get `args`. Nodes that were started with another
    /// `revision` are outdated.
    pub fn new(dir: &Path, args: Vec<String>, revision: String) -> io::Result<ProcessOrchestrator> {
        create_private_dir(dir)?;
        let cores = open(&dir.join(CORES))?;
        cores.lock_shared()?;
        Ok(ProcessOrchestrator {
            dir: std::path::absolute(dir)?,
            program: std::env::current_exe()?,
            args,
            revision,
            _cores: cores,
        })
    }

    fn listing(&self) -> io::Result<Listing> {
        let mut listing = Listing::default();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            if let Some(id) = entry.file_name().to_str().and_then(ServiceId::parse) {
                listing.services.insert(id, self.status(&entry.path())?);
            }
        }
        Ok(listing)
    }

    fn status(&self, dir: &Path) -> io::Result<ServiceStatus> {
        let (runs, log) = (is_running(dir)?, dir.join(LOG));
        Ok(ServiceStatus {
            is_complete: runs,
            is_outdated: runs && read(&dir.join(REVISION))?.is_some_and(|of| of != self.revision),
            zone: read(&dir.join(ZONE))?,
            token: read(&dir.join(TOKEN))?.map(TokenText),
            problem: (!runs && log.exists())
                .then(|| format!("its process has ended; see {}", log.display())),
        })
    }

    fn start(&self, service: &Service) -> io::Result<()> {
        let dir = self.dir.join(service.id.to_string());
        create_private_dir(&dir)?;
        let token = service.token.as_ref().map(|TokenText(token)| token);
        for (name, text) in [(ZONE, service.zone.as_ref()), (TOKEN, token)] {
            let Some(text) = text else { continue };
            let temporary = dir.join(format!("{name}.tmp"));
            fs::write(&temporary, text)?;
            fs::rename(temporary, dir.join(name))?;
        }
        let Some(lock) = claim(&dir)? else {
            return Ok(());
        };
        fs::write(dir.join(REVISION), &self.revision)?;
        let log = open(&dir.join(LOG))?;
        let mut command = Command::new(&self.program);
        // Do not pass on the `CLUSTERD_` variables: they configure this node.
        let inherited = std::env::vars_os()
            .filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"CLUSTERD_"));
        command.env_clear().envs(inherited);
        for (flag, path) in [
            ("--data-dir", &dir.join("data")),
            ("--join-token-file", &dir.join(TOKEN)),
            ("--service-dir", &dir),
        ] {
            command.arg(flag).arg(path);
        }
        command
            .args([
                "--sql-addr=127.0.0.1:0",
                "--http-addr=127.0.0.1:0",
                "--socket-dir=none",
            ])
            .args(["--join", &service.peers.join(",")])
            .args(&self.args)
            .args(&service.args)
            .args(service.zone.iter().map(|zone| format!("--zone={zone}")))
            .stdin(lock)
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C at one core node must not reach it.
            .process_group(0);
        let mut child = command.spawn()?;
        std::thread::Builder::new()
            .name("reap-pool-node".to_owned())
            .spawn(move || child.wait())
            .map(drop)
    }

    /// A running process is killed, and a later call removes its files.
    fn remove(&self, id: ServiceId) -> io::Result<()> {
        let dir = self.dir.join(id.to_string());
        if is_running(&dir)? {
            if let Some(pid) = read(&dir.join(PID))?
                .and_then(|text| Pid::from_raw(text.parse().ok().filter(|pid| *pid > 0)?))
            {
                kill_process(pid, Signal::KILL)?;
            }
        } else if let Some(_lock) = if_found(claim(&dir))?.flatten() {
            fs::remove_dir_all(&dir)?;
        }
        Ok(())
    }
}

impl Orchestrator for ProcessOrchestrator {
    fn list(&self) -> Call<'_, Listing> {
        blocking(format!("list {}", self.dir.display()), || self.listing())
    }

    fn apply<'a>(&'a self, service: &'a Service) -> Call<'a, ()> {
        blocking(format!("start the process of {}", service.id), || {
            self.start(service)
        })
    }

    fn delete(&self, id: ServiceId) -> Call<'_, ()> {
        blocking(format!("delete {id}"), move || self.remove(id))
    }

    fn change_core<'a>(&'a self, _change: &'a CoreChange) -> Call<'a, ()> {
        blocking("change a core node".to_owned(), || {
            Err(io::ErrorKind::Unsupported.into())
        })
    }
}

/// Called by the process of a service. Records its pid, and ends it when no core node runs.
pub fn attach(service_dir: &Path) -> io::Result<()> {
    let cores = File::open(service_dir.with_file_name(CORES))?;
    fs::write(service_dir.join(PID), std::process::id().to_string())?;
    let watch = move || -> io::Result<()> {
        cores.lock()?;
        tracing::info!("stopping: no core node runs on this machine");
        // There is nobody to hand anything over to, and every start is a recovery.
        Ok(kill_process(getpid(), Signal::KILL)?)
    };
    std::thread::Builder::new()
        .name("watch-cores".to_owned())
        .spawn(watch)
        .map(drop)
}

fn blocking<'a, T>(
    action: String,
    work: impl FnOnce() -> io::Result<T> + Send + 'a,
) -> Call<'a, T> {
    Box::pin(async {
        host::block_in_place(work).map_err(|error| Error {
            action,
            source: error.into(),
        })
    })
}

fn is_running(dir: &Path) -> io::Result<bool> {
    match if_found(File::open(dir.join(PID)))? {
        Some(file) => Ok(!is_acquired(file.try_lock_shared())?),
        None => Ok(false),
    }
}

/// Locks a service that does not run, and clears its pid, which another process may have by now.
fn claim(dir: &Path) -> io::Result<Option<File>> {
    let file = open(&dir.join(PID))?;
    if !is_acquired(file.try_lock())? {
        return Ok(None);
    }
    file.set_len(0)?;
    Ok(Some(file))
}

fn is_acquired(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(path)
}

fn read(path: &Path) -> io::Result<Option<String>> {
    if_found(fs::read_to_string(path))
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

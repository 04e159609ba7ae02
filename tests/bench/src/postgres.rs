//! A private PostgreSQL with its default configuration, but for 200 connections.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::Target;
use harness::mesh::namespaces::Namespaces;

/// The port of a server that has a network namespace.
const PORT: u16 = 5432;

pub struct Postgres {
    bin: PathBuf,
    dir: PathBuf,
    addr: SocketAddr,
    /// The command that runs a program in the server's network namespace, if it has one.
    wrapper: Vec<String>,
}

impl Postgres {
    /// Starts a new server on loopback, with its files below `dir`. Root runs it as the user `postgres`.
    pub fn start(bin: &Path, dir: &Path) -> Result<Postgres> {
        Postgres::start_with(bin, dir, "")
    }

    /// The same with further options of the server.
    pub fn start_with(bin: &Path, dir: &Path, more: &str) -> Result<Postgres> {
        let postgres = Postgres::new(bin, dir, harness::ports::free_addr(), vec![])?;
        postgres.initialize()?;
        postgres.launch(more)?;
        Ok(postgres)
    }

    /// Starts a primary and two standbys, each in a namespace. A commit waits for one standby.
    pub fn start_replicated(
        bin: &Path,
        dir: &Path,
        namespaces: &Namespaces,
    ) -> Result<[Postgres; 3]> {
        let at = |place| {
            let (addr, wrapper) = (namespaces.addr(place, PORT), namespaces.wrapper(place));
            Postgres::new(bin, &dir.join(format!("pg-{place}")), addr, wrapper)
        };
        let servers = [at(0)?, at(1)?, at(2)?];
        let [primary, standbys @ ..] = &servers;
        primary.initialize()?;
        let rules = Path::new(&primary.data()).join("pg_hba.conf");
        let mut rules = std::fs::File::options().append(true).open(rules)?;
        writeln!(rules, "host all,replication all samenet trust")?;
        primary.launch("-c synchronous_standby_names='any 1 (*)'")?;
        let source = format!("host={} port={PORT} user=clusterd", primary.addr.ip());
        for standby in standbys {
            let data = standby.data();
            let copy = ["-d", &source, "-D", &data, "-R", "--checkpoint=fast"];
            standby.tool("pg_basebackup", &copy)?;
            standby.launch("")?;
        }
        Ok(servers)
    }

    pub fn target(&self) -> Target {
        Target {
            dbname: "postgres".to_owned(),
            ..Target::clusterd(self.addr)
        }
    }

    fn new(bin: &Path, dir: &Path, addr: SocketAddr, wrapper: Vec<String>) -> Result<Postgres> {
        std::fs::create_dir_all(dir)?;
        if is_root() {
            run(Command::new("chown").arg("postgres").arg(dir))?;
        }
        Ok(Postgres {
            bin: bin.to_owned(),
            dir: dir.to_owned(),
            addr,
            wrapper,
        })
    }

    fn initialize(&self) -> Result<()> {
        let settings = ["-Atrust", "-Uclusterd", "--locale=C", "--encoding=UTF8"];
        self.tool("initdb", &[&settings[..], &["-D", &self.data()]].concat())
    }

    fn launch(&self, more: &str) -> Result<()> {
        let (host, port, dir) = (self.addr.ip(), self.addr.port(), self.dir.display());
        let options = format!("-h {host} -p {port} -k {dir} -c max_connections=200 {more}");
        let (data, log) = (self.data(), format!("{dir}/log"));
        let start = ["-D", &data, "-w", "-l", &log, "-o", &options, "start"];
        self.tool("pg_ctl", &start)
    }

    fn data(&self) -> String {
        self.dir.join("data").display().to_string()
    }

    fn tool(&self, name: &str, arguments: &[&str]) -> Result<()> {
        let program = self.bin.join(name).display().to_string();
        let mut words = Vec::from_iter(self.wrapper.iter().map(String::as_str));
        if is_root() {
            words.extend("setpriv --reuid=postgres --regid=postgres --clear-groups".split(' '));
        }
        words.push(&program);
        words.extend(arguments);
        run(Command::new(words[0]).args(&words[1..]))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = self.tool("pg_ctl", &["-D", &self.data(), "-m", "fast", "stop"]);
    }
}

fn is_root() -> bool {
    // SAFETY: geteuid takes nothing and cannot fail.
    unsafe { libc::geteuid() == 0 }
}

/// Runs to its end with its output discarded: a daemon that it starts keeps no pipe of ours open.
fn run(command: &mut Command) -> Result<()> {
    let status = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .with_context(|| format!("{command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}

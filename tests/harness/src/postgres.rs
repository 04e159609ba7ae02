//! A private PostgreSQL server, for what works with two databases.

use std::fs::File;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use crate::ports::free_addr;
use crate::process::is_root;

const INSTALL: &str = "These tests need PostgreSQL 15: install it (Debian: apt-get install postgresql-15), or name the folder of its programs in PG_BIN.";

/// A server on loopback. It ends when this is dropped.
pub struct Postgres {
    /// The folder of its programs.
    binaries: PathBuf,
    folder: TempDir,
    pub port: u16,
    options: String,
    /// The uid and gid to run as: PostgreSQL refuses to run as root.
    user: Option<(u32, u32)>,
}

impl Postgres {
    /// Starts a server with these options on top of those that sources need.
    pub fn start(options: &str) -> Postgres {
        assert!(binaries().join("initdb").exists(), "{INSTALL}");
        Postgres::start_from(binaries(), options)
    }

    /// The same with PostgreSQL 18, for what older versions lack.
    pub fn start_18(options: &str) -> Postgres {
        let folder = std::env::var_os("PG18_BIN");
        let folder = folder.expect("PG18_BIN names the folder of the programs of PostgreSQL 18");
        Postgres::start_from(folder.into(), options)
    }

    fn start_from(binaries: PathBuf, options: &str) -> Postgres {
        let folder = tempfile::tempdir().expect("a folder");
        let user = is_root().then(|| ids_of("postgres"));
        if let Some((uid, gid)) = user {
            chown(folder.path(), Some(uid), Some(gid)).expect("a folder of the server's user");
        }
        let mut server = Postgres {
            binaries,
            folder,
            port: free_addr().port(),
            options: options.to_owned(),
            user,
        };
        let data = server.data();
        server.command(
            "initdb",
            &[
                "-A",
                "trust",
                "-U",
                "postgres",
                "--no-sync",
                "--locale=C",
                "--encoding=UTF8",
                "-D",
                &data,
            ],
        );
        server.boot();
        server
    }

    /// Starts the server again after [`Postgres::stop`], on the same port.
    pub fn boot(&mut self) {
        let options = format!(
            "-p {} -c listen_addresses=127.0.0.1 -c unix_socket_directories={} -c fsync=off -c wal_level=logical {}",
            self.port,
            self.folder.path().display(),
            self.options
        );
        let log = self.folder.path().join("log").display().to_string();
        self.command(
            "pg_ctl",
            &[
                "-D",
                &self.data(),
                "-w",
                "-l",
                &log,
                "-o",
                &options,
                "start",
            ],
        );
    }

    /// Ends the server at once, as a crash would.
    pub fn stop(&self) {
        self.command(
            "pg_ctl",
            &["-D", &self.data(), "-m", "immediate", "-w", "stop"],
        );
    }

    pub fn target(&self) -> crate::Target {
        crate::Target {
            host: "127.0.0.1".to_owned(),
            port: self.port,
            user: "postgres".to_owned(),
            dbname: "postgres".to_owned(),
        }
    }

    /// Writes a file of the data directory, such as `pg_hba.conf`.
    pub fn write_file(&self, name: &str, text: &str) {
        let path = self.folder.path().join("data").join(name);
        std::fs::write(&path, text).expect("a file");
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).expect("a mode");
        if let Some((uid, gid)) = self.user {
            chown(&path, Some(uid), Some(gid)).expect("a file of the server's user");
        }
    }

    /// A client of its own, which the product has no part in.
    pub async fn client(&self) -> Client {
        let settings = format!(
            "host=127.0.0.1 port={} user=postgres dbname=postgres",
            self.port
        );
        let (client, connection) = tokio_postgres::connect(&settings, NoTls)
            .await
            .expect("a client");
        drop(tokio::spawn(connection));
        client
    }

    /// Starts PgBouncer in transaction mode, with one session for all its clients. It may not listen
    /// yet when this returns.
    pub fn start_pooler(&self) -> (CompanionProcess, crate::Target) {
        let (port, data) = (free_addr().port(), self.data());
        let settings = [
            "[databases]",
            &format!("postgres = host=127.0.0.1 port={} user=postgres", self.port),
            "[pgbouncer]",
            "listen_addr = 127.0.0.1",
            &format!("listen_port = {port}"),
            "unix_socket_dir =",
            "auth_type = any",
            "pool_mode = transaction",
            "default_pool_size = 1",
        ];
        self.write_file("pooler.ini", &settings.join("\n"));
        let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin";
        let mut command = Command::new("pgbouncer");
        command
            .env("PATH", path)
            .args(["-q", &format!("{data}/pooler.ini")]);
        (
            self.spawn(command),
            crate::Target {
                port,
                ..self.target()
            },
        )
    }

    /// Starts `pg_receivewal`, which confirms the log as a physical standby does.
    pub fn start_standby(&self) -> CompanionProcess {
        let mut command = Command::new(self.binaries.join("pg_receivewal"));
        command
            .args([
                "-h",
                "127.0.0.1",
                "-p",
                &self.port.to_string(),
                "-U",
                "postgres",
            ])
            .args(["--synchronous", "--no-loop", "-D"])
            .arg(self.folder.path());
        self.spawn(command)
    }

    fn spawn(&self, mut command: Command) -> CompanionProcess {
        if let Some((uid, gid)) = self.user {
            command.uid(uid).gid(gid);
        }
        let child = command.current_dir("/").stdout(Stdio::null()).spawn();
        CompanionProcess(child.unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    fn data(&self) -> String {
        self.folder.path().join("data").display().to_string()
    }

    fn command(&self, program: &str, arguments: &[&str]) {
        let path = self.binaries.join(program);
        // Not a pipe: the server would inherit it and keep it open.
        let output = self.folder.path().join(format!("{program}.out"));
        let file = || {
            File::options()
                .create(true)
                .append(true)
                .open(&output)
                .expect("a file")
        };
        let mut command = Command::new(&path);
        command
            .args(arguments)
            .stdout(file())
            .stderr(file())
            .current_dir("/");
        if let Some((uid, gid)) = self.user {
            command.uid(uid).gid(gid);
        }
        let status = command.status();
        let is_done = status.as_ref().is_ok_and(|status| status.success());
        assert!(
            is_done,
            "{} {arguments:?}: {status:?}\n{}\n{}",
            path.display(),
            std::fs::read_to_string(&output).unwrap_or_default(),
            std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default(),
        );
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // The server may be stopped already, and a second panic would hide the first.
        let mut command = Command::new(self.binaries.join("pg_ctl"));
        command
            .args(["-D", &self.data(), "-m", "immediate", "-w", "-s", "stop"])
            .current_dir("/");
        if let Some((uid, gid)) = self.user {
            command.uid(uid).gid(gid);
        }
        let _ = command.output();
    }
}

/// A program that is connected to a server. It ends when this is dropped.
pub struct CompanionProcess(Child);

impl Drop for CompanionProcess {
    fn drop(&mut self) {
        // It may have ended with its server.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn binaries() -> PathBuf {
    let folder = std::env::var_os("PG_BIN");
    folder.map_or_else(|| "/usr/lib/postgresql/15/bin".into(), PathBuf::from)
}

/// User and group of a name.
fn ids_of(name: &str) -> (u32, u32) {
    let users = std::fs::read_to_string("/etc/passwd").expect("the list of users");
    let fields = users
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>());
    let mut named = fields.filter(|fields| fields.first() == Some(&name));
    let number = |text: &str| text.parse().expect("a number");
    let user = named
        .next()
        .unwrap_or_else(|| panic!("root needs a user {name} to run PostgreSQL as: install it"));
    (number(user[2]), number(user[3]))
}

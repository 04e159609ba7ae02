//! A private MariaDB server with a binary log, for what works with two databases.
//!
//! With `MYSQL_BIN`, the folder of MySQL's programs `mysqld` and `mysql`, it is a MySQL server
//! instead.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::ports::free_addr;

const INSTALL: &str = "These tests need MariaDB: install it (Debian: apt-get install mariadb-server-core mariadb-client-core).";
const START_TIME_MAX: Duration = Duration::from_secs(120);

/// A server on loopback. User `root` has no password. It ends when this is dropped.
pub struct MariaDb {
    pub port: u16,
    /// The folder of the programs, if it is a MySQL server.
    mysql: Option<PathBuf>,
    folder: TempDir,
    options: Vec<String>,
    process: Option<Child>,
}

impl MariaDb {
    /// Starts a server with the settings that sources need.
    pub fn start() -> MariaDb {
        MariaDb::start_with(&[])
    }

    /// The same with more options, which win.
    pub fn start_with(options: &[&str]) -> MariaDb {
        MariaDb::start_from(mysql_folder(), options)
    }

    /// The same with MySQL 9.6, for what other servers lack.
    pub fn start_mysql_96(options: &[&str]) -> MariaDb {
        let folder = std::env::var_os("MYSQL96_BIN");
        let folder = folder.expect("MYSQL96_BIN names the folder of the programs of MySQL 9.6");
        MariaDb::start_from(Some(folder.into()), options)
    }

    fn start_from(mysql: Option<PathBuf>, options: &[&str]) -> MariaDb {
        let mut server = MariaDb {
            mysql,
            port: free_addr().port(),
            folder: tempfile::tempdir().expect("a folder"),
            options: options.iter().map(|option| (*option).to_owned()).collect(),
            process: None,
        };
        let mut install = match &server.mysql {
            Some(folder) => server.command(&folder.join("mysqld")),
            None => server.command(Path::new("mariadb-install-db")),
        };
        if server.is_mysql() {
            install.arg("--initialize-insecure")
        } else {
            install.args(["--auth-root-authentication-method=normal", "--skip-test-db"])
        };
        let status = install.status().expect(INSTALL);
        assert!(status.success(), "{INSTALL}\n{}", server.output());
        server.boot();
        server
    }

    /// Whether it is a MySQL server.
    pub fn is_mysql(&self) -> bool {
        self.mysql.is_some()
    }

    /// Starts the server again after [`MariaDb::stop`], on the same port.
    pub fn boot(&mut self) {
        assert!(self.process.is_none(), "the server runs");
        let debian = Path::new("/usr/sbin/mariadbd");
        let mut command = match &self.mysql {
            Some(folder) => self.command(&folder.join("mysqld")),
            None if debian.exists() => self.command(debian),
            None => self.command(Path::new("mariadbd")),
        };
        if self.is_mysql() {
            command.args(["--mysqlx=OFF", "--sync-binlog=0"]);
        }
        command
            .arg(format!("--socket={}", self.path("socket").display()))
            .arg(format!("--port={}", self.port))
            .args(["--bind-address=127.0.0.1", "--server-id=1"])
            .args(["--log-bin=binlog", "--binlog-format=ROW"])
            .args(["--binlog-row-metadata=FULL", "--performance-schema=OFF"])
            .args(["--character-set-server=utf8mb4"])
            .args(["--innodb-flush-log-at-trx-commit=2"])
            .args(&self.options);
        self.process = Some(command.spawn().expect(INSTALL));
        let began = Instant::now();
        while self.try_rows("select 1").is_err() {
            let process = self.process.as_mut().expect("a process");
            let has_ended = process.try_wait().expect("a child").is_some();
            assert!(
                !has_ended && began.elapsed() < START_TIME_MAX,
                "the server does not start:\n{}",
                self.output()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// An option for the next [`MariaDb::boot`], which wins over earlier ones.
    pub fn add_option(&mut self, option: &str) {
        self.options.push(option.to_owned());
    }

    /// Ends the server at once, as a crash would.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            // The process may already have exited.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Runs statements, separated by semicolons, in one session of `root`. Panics if one fails.
    pub fn execute(&self, sql: &str) {
        self.rows(sql);
    }

    /// The same, and returns the rows as text. The text `NULL` cannot be told from a null.
    pub fn rows(&self, sql: &str) -> Vec<Vec<Option<String>>> {
        let rows = self.try_rows(sql);
        rows.unwrap_or_else(|error| panic!("{error}\nin: {sql:.2000}"))
    }

    /// The same, with the client's message if a statement fails.
    pub fn try_rows(&self, sql: &str) -> Result<Vec<Vec<Option<String>>>, String> {
        // Not a pipe: it could fill up while the client waits for its output to be read.
        let mut input = tempfile::tempfile_in(self.folder.path()).expect("a file");
        input.write_all(sql.as_bytes()).expect("room for a file");
        input.rewind().expect("a file");
        let program = self
            .mysql
            .as_ref()
            .map_or_else(|| "mariadb".into(), |at| at.join("mysql"));
        let output = Command::new(program)
            .args(["--no-defaults", "--user=root", "--protocol=socket"])
            .arg(format!("--socket={}", self.path("socket").display()))
            .args(["--batch", "--skip-column-names", "--comments"])
            .arg("--default-character-set=utf8mb4")
            .stdin(input)
            .output()
            .expect(INSTALL);
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let row = |line: &str| line.split('\t').map(value).collect();
        Ok(text.split_terminator('\n').map(row).collect())
    }

    /// A program of the server, with the options that its installation and its runs share.
    fn command(&self, program: &Path) -> Command {
        let output = || {
            let mut file = File::options();
            let file = file.create(true).append(true).open(self.path("output"));
            file.expect("a file")
        };
        let mut command = Command::new(program);
        command
            .arg("--no-defaults")
            .arg(format!("--datadir={}", self.path("data").display()))
            // Servers that share this folder delete each other's temporary tables.
            .arg(format!("--tmpdir={}", self.folder.path().display()))
            .args(["--innodb-buffer-pool-size=64M", "--innodb-use-native-aio=0"])
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output());
        if !self.is_mysql() {
            command.arg("--innodb-log-file-size=16M");
        }
        if crate::process::is_root() {
            command.arg("--user=root");
        }
        command
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn output(&self) -> String {
        std::fs::read_to_string(self.path("output")).unwrap_or_default()
    }
}

impl Drop for MariaDb {
    fn drop(&mut self) {
        self.stop();
    }
}

fn mysql_folder() -> Option<PathBuf> {
    std::env::var_os("MYSQL_BIN").map(PathBuf::from)
}

/// A value as the client has printed it.
fn value(printed: &str) -> Option<String> {
    if printed == "NULL" {
        return None;
    }
    let mut text = String::new();
    let mut characters = printed.chars();
    while let Some(character) = characters.next() {
        text.push(match character {
            '\\' => match characters.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some('0') => '\0',
                other => other.unwrap_or('\\'),
            },
            other => other,
        });
    }
    Some(text)
}

//! A server's required settings, its identity, and the end of its log.

use std::collections::BTreeMap;

use crate::BinlogPosition;
use crate::error::Error;
use crate::server::{Flavor, Session, quote_text};

/// Settings and the values that they need, if the server has them.
const NEEDED: [(&str, &str); 5] = [
    ("binlog_format", "ROW"),
    ("binlog_row_image", "FULL"),
    ("binlog_row_metadata", "FULL"),
    ("binlog_row_value_options", "''"),
    ("log_bin_compress", "OFF"),
];

const OTHERS: [&str; 7] = [
    "log_bin",
    "log_replica_updates",
    "log_slave_updates",
    "lower_case_table_names",
    "server_id",
    "server_uuid",
    "wsrep_on",
];

/// Global variables of a server whose binary log is on.
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(crate) async fn read(session: &mut Session) -> Result<Settings, Error> {
        let names = NEEDED.iter().map(|(name, _)| *name).chain(OTHERS);
        let names: Vec<String> = names.map(quote_text).collect();
        let sql = format!(
            "show global variables where variable_name in ({})",
            names.join(", ")
        );
        let rows = session.rows(&sql).await?;
        let pairs = rows
            .iter()
            .map(|row| (row.text(0).to_owned(), row.text(1).to_owned()));
        let settings = Settings(pairs.collect());
        match settings.get("log_bin") {
            Some("ON") => Ok(settings),
            _ => Err(Error::NoLog),
        }
    }

    /// Refuses settings with which the log lacks something. A session can have others: its events
    /// show that.
    pub(crate) async fn check(&self, session: &mut Session) -> Result<(), Error> {
        for (name, needed) in NEEDED {
            if let Some(found) = self
                .get(name)
                .filter(|found| *found != needed.trim_matches('\''))
            {
                let found = found.to_owned();
                return Err(Error::Setting {
                    name,
                    found,
                    needed,
                });
            }
        }
        let names = ["log_replica_updates", "log_slave_updates"];
        let Some(name) = names.into_iter().find(|name| self.get(name) == Some("OFF")) else {
            return Ok(());
        };
        // MariaDB has it off by default, which matters only on a replica.
        if session.flavor == Flavor::MariaDb && self.get("wsrep_on") != Some("ON") {
            let running = session
                .rows("show global status like 'Slaves_running'")
                .await?;
            if running.iter().all(|row| row.text(1) == "0") {
                return Ok(());
            }
        }
        Err(Error::Setting {
            name,
            found: "OFF".to_owned(),
            needed: "ON",
        })
    }

    /// The server's unique id. MariaDB has only a number, which its administrator chooses.
    pub(crate) fn server(&self) -> &str {
        self.get("server_uuid")
            .or(self.get("server_id"))
            .unwrap_or("0")
    }

    /// Whether names of tables and databases that differ in case are the same.
    pub(crate) fn ignores_case(&self) -> bool {
        self.get("lower_case_table_names")
            .is_some_and(|value| value != "0")
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}

/// The end of the log, and which databases it has.
pub(crate) struct LogStatus {
    pub end: BinlogPosition,
    only: String,
    ignored: String,
}

impl LogStatus {
    pub(crate) async fn read(session: &mut Session) -> Result<LogStatus, Error> {
        let sql = match session.flavor {
            Flavor::MySql if session.version >= (8, 2, 0) => "show binary log status",
            Flavor::MySql | Flavor::MariaDb => "show master status",
        };
        let row = session.rows(sql).await?.pop().ok_or(Error::NoLog)?;
        Ok(LogStatus {
            end: BinlogPosition {
                file: row.text(0).to_owned(),
                offset: row.number(1)?,
            },
            only: row.text(2).to_owned(),
            ignored: row.text(3).to_owned(),
        })
    }

    pub(crate) fn has_schema(&self, schema: &str) -> bool {
        let is_in = |list: &str| list.split(',').any(|name| name == schema);
        if self.only.is_empty() {
            !is_in(&self.ignored)
        } else {
            is_in(&self.only)
        }
    }
}

//! The planner's view of the session that a statement runs in.

use catalog::{Catalog, Cluster, Database, Role, Schema};
use plan::scalar::EvalCtx;
use repr::{SqlError, SqlState};
use std::sync::Arc;

/// The schema of the functions, types and relations that every database has.
pub const PG_CATALOG: &str = "pg_catalog";
pub const INFORMATION_SCHEMA: &str = "information_schema";
/// The schema of this system's own relations.
pub const MZ_CATALOG: &str = "mz_catalog";
pub const MZ_INTERNAL: &str = "mz_internal";
/// The alias of a session's own temporary schema.
pub const PG_TEMP: &str = "pg_temp";

/// The catalog and the session's names and settings at one read point.
///
/// Planning reads nothing else: the same view and the same text give the same plan.
#[derive(Clone, Copy)]
pub struct SessionView<'a> {
    pub catalog: &'a Catalog,
    pub database: &'a str,
    /// As set, `$user` included; `pg_catalog` is searched first unless it is listed.
    pub search_path: &'a [String],
    /// The schema of the session's temporary objects, if it has one.
    pub temporary: Option<&'a Arc<Schema>>,
    pub current_user: &'a str,
    pub session_user: &'a str,
    /// The CLUSTER of dataflows that do not name one.
    pub cluster: &'a str,
    pub backend_pid: i32,
    /// The server's version text, as `version()` returns it.
    pub version: &'a str,
    /// Context for evaluating constants: time zone, styles, the transaction's time.
    pub eval: &'a EvalCtx,
    pub settings: &'a dyn Settings,
}

/// How a setting's name is written in answers and messages.
pub fn display_name(name: &str) -> &str {
    match name {
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        "timezone" => "TimeZone",
        other => other,
    }
}

/// Session settings by name.
pub trait Settings {
    /// The value as SHOW prints it; `None` if there is no such setting.
    fn get(&self, name: &str) -> Option<String>;

    /// # Errors
    /// If the session could not set this value.
    fn check(&self, _name: &str, _value: &str) -> Result<(), SqlError> {
        Ok(())
    }

    /// The setting that a name without one resembles.
    fn similar(&self, _name: &str) -> Option<String> {
        None
    }

    /// Whether there is a session whose settings they are. Without one nobody knows which there
    /// will be.
    fn are_known(&self) -> bool {
        true
    }

    /// Remembers a change that the session makes when its statement has run; whether there is such
    /// a session.
    fn set_later(&self, _name: &str, _value: &str, _local: bool) -> Result<bool, SqlError> {
        Ok(false)
    }
}

/// No settings at all: planning a stored definition.
pub struct NoSettings;

impl Settings for NoSettings {
    fn get(&self, _name: &str) -> Option<String> {
        None
    }

    fn are_known(&self) -> bool {
        false
    }
}

impl<'a> SessionView<'a> {
    pub fn database(&self) -> Result<&'a Arc<Database>, SqlError> {
        self.catalog.database_by_name(self.database).ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{}\" does not exist", self.database),
            )
        })
    }

    /// The session for a text that the catalog keeps. Its names were looked up when it was stored,
    /// so they need no USAGE on their schemas.
    #[must_use]
    pub fn for_stored_text(&self) -> SessionView<'a> {
        SessionView {
            current_user: "",
            ..*self
        }
    }

    pub fn role(&self) -> Result<&'a Arc<Role>, SqlError> {
        self.catalog.role_by_name(self.current_user).ok_or_else(|| {
            SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("role \"{}\" does not exist", self.current_user),
            )
        })
    }

    /// The CLUSTER named, or the session's.
    pub fn cluster(&self, name: Option<&str>) -> Result<&'a Arc<Cluster>, SqlError> {
        let name = name.unwrap_or(self.cluster);
        self.catalog.cluster_by_name(name).ok_or_else(|| {
            SqlError::cluster_not_found(name)
                .with_hint("SHOW CLUSTERS lists the clusters; SET cluster = name chooses one.")
        })
    }
}

impl<'a> SessionView<'a> {
    /// The session in which stored texts are planned. It sees names only with their schema.
    pub(crate) fn of_stored(
        catalog: &'a Catalog,
        database: &'a str,
        eval: &'a EvalCtx,
    ) -> SessionView<'a> {
        SessionView {
            catalog,
            database,
            search_path: &[],
            temporary: None,
            current_user: "",
            session_user: "",
            cluster: "",
            backend_pid: 0,
            version: "",
            eval,
            settings: &NoSettings,
        }
    }
}

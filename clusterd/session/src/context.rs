//! The session state on which plans and results depend: user, database and settings.

mod catalog_reads;

use crate::settings::Settings;
use crate::statement::session_params::SessionParamCache;
use crate::statement::view_plans::ViewMatching;
use catalog::Catalog;
use catalog::session::Session;
use optimizer::optimize::Execution;
use plan::scalar::EvalCtx;
use plan::scalar::catalog_fns::{CatalogFns, has_names};
use planner::SessionView;
use planner::session::PG_TEMP;
use repr::error::Result;
use repr::format::{ByteaOutput, DateOrder, DateStyle, FormatCtx, IntervalStyle};
use repr::{RelationDesc, RoleId, SchemaId, SqlError, SqlState, TimeZone, Timestamp};
use state::State;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};
use system_catalog::functions::CatalogFunctions;

pub use catalog_reads::{CatalogReads, NameLookup};

pub struct Context {
    session: Session,
    pid: i32,
    /// Whether the server has begun the session for work of its own, such as expiry.
    is_of_server: bool,
    /// The role as which the client has logged in.
    pub user: String,
    pub database: String,
    pub settings: Settings,
    /// Derived from `settings`, as of generation `derived_at`.
    pub eval: EvalCtx,
    /// As set, including `$user`.
    search_path: Vec<String>,
    /// A hash of everything here. A plan is valid only for sessions with the same hash.
    pub hash: u64,
    pub derived_at: Option<u64>,
    /// The role that SET ROLE has named last. Another one may get its name.
    acts_as: Option<(String, RoleId)>,
    /// The schema of the session's temporary objects, and when its creation was committed.
    temporary_schema: Option<(SchemaId, Timestamp)>,
    session_params: SessionParamCache,
    catalog_reads: Arc<CatalogReads>,
}

impl Context {
    pub fn new(
        session: Session,
        pid: i32,
        user: String,
        database: String,
        settings: Settings,
    ) -> Context {
        let mut context = Context {
            session,
            pid,
            is_of_server: false,
            user,
            database,
            settings,
            eval: EvalCtx::default(),
            search_path: vec![],
            hash: 0,
            derived_at: None,
            acts_as: None,
            temporary_schema: None,
            session_params: SessionParamCache::default(),
            catalog_reads: Arc::default(),
        };
        context.derive();
        context
    }

    /// Recomputes what is derived from settings, if they have changed.
    pub fn derive(&mut self) {
        if self.derived_at == Some(self.settings.generation()) {
            return;
        }
        self.derived_at = Some(self.settings.generation());
        self.search_path = split_identifiers(self.settings.known("search_path"));
        self.eval = EvalCtx {
            format: format_context(&self.settings),
            ..EvalCtx::default()
        };
        let mut hasher = DefaultHasher::new();
        // The session state that plans depend on.
        (&self.database, &self.user, self.is_of_server).hash(&mut hasher);
        self.settings.hash_values(&mut hasher);
        self.hash = hasher.finish();
    }

    pub(crate) fn set_of_server(&mut self) {
        (self.is_of_server, self.derived_at) = (true, None);
        self.derive();
    }

    pub fn is_of_server(&self) -> bool {
        self.is_of_server
    }

    /// The role whose privileges count: `current_user`.
    pub fn role(&self) -> &str {
        self.settings.role()
    }

    /// Notes which role SET ROLE has named.
    pub fn note_role(&mut self, catalog: &Catalog) {
        let role = catalog.role_by_name(self.settings.session_acts_as());
        self.acts_as = role.map(|role| (role.name.clone(), role.id));
    }

    /// # Errors
    /// If the role of the session has another name now, or its name another role.
    pub fn check_role(&self, catalog: &Catalog) -> Result<()> {
        let Some((name, id)) = self
            .acts_as
            .as_ref()
            .filter(|(name, _)| name == self.role())
        else {
            return Ok(());
        };
        if catalog
            .role_by_name(name)
            .is_some_and(|role| role.id == *id)
        {
            Ok(())
        } else {
            let message = format!("role \"{name}\" was renamed or dropped");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                .with_hint("Use RESET ROLE or SET ROLE."))
        }
    }

    /// `session_user`: the client's, unless a superuser has changed it.
    pub fn session_role(&self) -> &str {
        self.settings.known("session_authorization")
    }

    pub fn session_params(&self) -> &SessionParamCache {
        &self.session_params
    }

    /// How ENV knows the session.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The names of the schemas in which names are looked up, including `$user`.
    pub fn search_path(&self, catalog: &Catalog) -> Vec<String> {
        let mut path = self.search_path.clone();
        if let Some(own) = catalog.temporary_schema(&self.session) {
            match path.iter_mut().find(|name| *name == PG_TEMP) {
                Some(listed) => listed.clone_from(&own.name),
                None => path.insert(0, own.name.clone()),
            }
        }
        path
    }

    /// A hash of everything that a plan depends on besides its text and the catalog. Names mean
    /// something else in a session that has temporary objects.
    pub fn plan_key(&self, catalog: &Catalog) -> u64 {
        match catalog.temporary_schema(&self.session) {
            None => self.hash,
            Some(own) => {
                let mut hasher = DefaultHasher::new();
                (self.hash, own.id).hash(&mut hasher);
                hasher.finish()
            }
        }
    }

    /// Notes the schema that a transaction of the session has created at this time.
    pub fn note_temporary_schema(&mut self, created: SchemaId, at: Timestamp) {
        self.temporary_schema = Some((created, at));
    }

    /// Checks that the session's names mean in this state what they should: without its temporary
    /// tables they would mean others.
    ///
    /// # Errors
    /// If this node has not applied their creation yet. A fatal error, which ends the session, if
    /// ENV has dropped them because this node was silent for long.
    pub fn check_temporary_schema(&self, state: &State) -> Result<()> {
        match self.temporary_schema {
            Some((schema, _)) if state.catalog().schemas.contains_key(&schema) => Ok(()),
            None => Ok(()),
            Some((_, created)) if state.last_ts() < created => Err(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node has not applied the session's last write yet",
            )),
            Some(_) => Err(SqlError::fatal(
                SqlState::ADMIN_SHUTDOWN,
                "terminating connection because its temporary tables were dropped",
            )
            .with_detail("This node had no contact with the others for too long.")),
        }
    }

    pub fn execution(&self) -> Execution {
        match self.settings.known("clusterd.execution") {
            "interpreter" => Execution::Interpreter,
            "dataflow" => Execution::Dataflow,
            _ => Execution::Auto,
        }
    }

    /// The search path as it was set.
    pub fn path_setting(&self) -> &[String] {
        &self.search_path
    }

    pub fn view_matching(&self) -> ViewMatching {
        match self.settings.known("clusterd.view_matching") {
            "off" => ViewMatching::Off,
            "always" => ViewMatching::Always,
            _ => ViewMatching::IfCheaper,
        }
    }

    /// Calls `f` with the session's view of a catalog.
    pub fn with_view<T>(&self, catalog: &Arc<Catalog>, f: impl FnOnce(&SessionView<'_>) -> T) -> T {
        self.watched_view(catalog, |view, _| f(view)).0
    }

    /// As [`Context::with_view`]. Also returns whether a function has read the catalog.
    pub(crate) fn watched_view<T>(
        &self,
        catalog: &Arc<Catalog>,
        f: impl FnOnce(&SessionView<'_>, &CatalogReads) -> T,
    ) -> (T, bool) {
        let watched = Arc::new(CatalogReads::default());
        let eval = EvalCtx {
            // Plans are reused, so they must not depend on the time unnoticed.
            format: FormatCtx {
                now: None,
                ..self.eval.format
            },
            catalog: Some(watched.track(self.catalog_functions(catalog))),
            ..self.eval.clone()
        };
        let view = SessionView {
            catalog,
            database: &self.database,
            search_path: &self.search_path,
            temporary: catalog.temporary_schema(&self.session),
            current_user: self.role(),
            session_user: self.session_role(),
            cluster: self.settings.known("cluster"),
            backend_pid: self.pid,
            version: &VERSION_TEXT,
            eval: &eval,
            settings: &self.settings,
        };
        let done = f(&view, &watched);
        (done, !watched.is_empty())
    }

    pub fn eval_context(&self, catalog: &Arc<Catalog>) -> EvalCtx {
        EvalCtx {
            catalog: Some(self.catalog_functions(catalog)),
            ..self.eval.clone()
        }
    }

    /// The functions that read the catalog, for one statement.
    pub fn catalog_functions(&self, catalog: &Arc<Catalog>) -> Arc<dyn CatalogFns> {
        let settings = Arc::new(self.settings.clone());
        self.catalog_reads.track(CatalogFunctions::with_settings(
            Arc::clone(catalog),
            &self.database,
            &self.search_path,
            self.role(),
            catalog.temporary_schema(&self.session),
            settings,
        ))
    }

    /// The reads of all [`Context::catalog_functions`] since they were last cleared.
    pub fn catalog_reads(&self) -> &CatalogReads {
        &self.catalog_reads
    }

    /// The functions that convert OIDs to names, if the result has a column of a type that is shown
    /// as a name.
    pub fn names_for(
        &self,
        desc: &RelationDesc,
        catalog: &Arc<Catalog>,
    ) -> Option<Arc<dyn CatalogFns>> {
        let named = desc.types.iter().any(|column| has_names(&column.ty));
        named.then(|| self.catalog_functions(catalog))
    }
}

/// The names of a search path: folded to lower case unless quoted.
fn split_identifiers(list: &str) -> Vec<String> {
    let mut names = vec![];
    let mut name = String::new();
    let mut quoted = false;
    for c in list.chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => names.push(std::mem::take(&mut name)),
            c if quoted => name.push(c),
            c if c.is_whitespace() => {}
            c => name.extend(c.to_lowercase()),
        }
    }
    names.push(name);
    names.retain(|n| !n.is_empty());
    names
}

fn format_context(settings: &Settings) -> FormatCtx {
    let (style, order) = settings
        .known("datestyle")
        .split_once(", ")
        .unwrap_or_default();
    FormatCtx {
        // Settings were checked when they were set.
        timezone: TimeZone::parse_setting(settings.known("timezone")).unwrap_or(TimeZone::UTC),
        date_style: match style {
            "SQL" => DateStyle::Sql,
            "Postgres" => DateStyle::Postgres,
            "German" => DateStyle::German,
            _ => DateStyle::Iso,
        },
        date_order: match order {
            "DMY" => DateOrder::Dmy,
            "YMD" => DateOrder::Ymd,
            _ => DateOrder::Mdy,
        },
        interval_style: match settings.known("intervalstyle") {
            "postgres_verbose" => IntervalStyle::PostgresVerbose,
            "sql_standard" => IntervalStyle::SqlStandard,
            "iso_8601" => IntervalStyle::Iso8601,
            _ => IntervalStyle::Postgres,
        },
        extra_float_digits: settings.known("extra_float_digits").parse().unwrap_or(1),
        bytea_output: if settings.known("bytea_output") == "escape" {
            ByteaOutput::Escape
        } else {
            ByteaOutput::Hex
        },
        ..FormatCtx::default()
    }
}

/// The result of `version()`.
static VERSION_TEXT: LazyLock<String> = LazyLock::new(|| {
    let (target, release) = (host::os::target_triple(), env!("CARGO_PKG_VERSION"));
    format!("PostgreSQL 15.0 on {target} (clusterd {release})")
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_path_names_fold_unless_quoted() {
        assert_eq!(
            split_identifiers("\"$user\", Public, \"A b\""),
            ["$user", "public", "A b"]
        );
        assert!(split_identifiers("").is_empty());
    }
}

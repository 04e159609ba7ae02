//! Session settings: names, defaults, checks, and their effect on text formats.

mod jwt;
mod missing;
pub mod routine;
mod value;

use crate::adapter::notification_hub::NotificationHub;
use batch_executor::PathChoice;
use fault_injection::Bug;
use parking_lot::Mutex;
use plan::memory::{Charge, MemoryAccount};
use planner::session::display_name;
use repr::error::Result;
use repr::{Encoding, PgTimestamp, SqlError, SqlState};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use syntax::similar::{closest_of_many, did_you_mean_setting};
use value::Value;

/// Definition of one setting.
pub struct SettingDef {
    pub name: &'static str,
    pub default: &'static str,
    pub help: &'static str,
    kind: Kind,
    /// Reported to the client when it changes (ParameterStatus).
    pub reported: bool,
}

/// As in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

enum Kind {
    Text,
    /// Longer names are cut: clients are told of it when they log in.
    Name,
    ReadOnly,
    Bool,
    /// Milliseconds, with PostgreSQL's units; 0 turns the limit off.
    Millis,
    Integer {
        min: i64,
        max: i64,
    },
    /// Kilobytes, with PostgreSQL's units.
    Memory,
    /// The same, or -1 for no limit.
    SizeLimit,
    /// A time that is shown without a unit, as PostgreSQL does for TCP settings.
    Time {
        unit: Unit,
        max: u64,
    },
    /// One of these words: pairs of an accepted value and its canonical form.
    Words(&'static [(&'static str, &'static str)]),
    /// A number from 0 to 1.
    Fraction,
    SearchConfiguration,
    TimeZone,
    DateStyle,
    Encoding,
}

#[derive(Clone, Copy)]
enum Unit {
    Seconds,
    Millis,
}

impl Unit {
    fn millis(self) -> u64 {
        match self {
            Unit::Seconds => 1_000,
            Unit::Millis => 1,
        }
    }
}

/// Maximum keepalive times and count that Linux accepts.
const KEEPALIVE_S_MAX: u64 = 32_767;
const KEEPALIVES_MAX: i64 = 127;

/// Drivers and connection pools read the level, and some set it again later. So the level shown is
/// one that PostgreSQL has, and setting it selects the same level again. `clusterd.isolation` shows
/// the actual level, and decides what `read committed` and `serializable` mean.
const ISOLATION: &[(&str, &str)] = &[
    ("strict serializable", "repeatable read"),
    (SERIALIZABLE, SERIALIZABLE),
    ("repeatable read", "repeatable read"),
    (READ_COMMITTED, READ_COMMITTED),
    ("read uncommitted", READ_COMMITTED),
];

macro_rules! setting {
    ($name:literal, $default:expr, $kind:expr, $reported:literal, $help:literal) => {
        SettingDef {
            name: $name,
            default: $default,
            help: $help,
            kind: $kind,
            reported: $reported,
        }
    };
}

const STRICT: &str = "strict serializable";
const SERIALIZABLE: &str = "serializable";
const STALE: &str = "stale serializable";
const READ_COMMITTED: &str = "read committed";

/// When a transaction reads this node's state instead of a read point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StaleReads {
    #[default]
    Never,
    /// Only while this node cannot reach a majority, and with a warning.
    WithoutMajority,
    Always,
}

/// PostgreSQL settings that scripts, connection pools and dumps set, and that do not affect
/// results. They are accepted and shown as they were set. Sorted by name.
static ACCEPTED: &[SettingDef] = &[
    switch("autovacuum", "on"),
    accepted("commit_delay", "0"),
    accepted("commit_siblings", "5"),
    accepted("constraint_exclusion", "partition"),
    accepted("cpu_index_tuple_cost", "0.005"),
    accepted("cpu_operator_cost", "0.0025"),
    accepted("cpu_tuple_cost", "0.01"),
    accepted("cursor_tuple_fraction", "0.1"),
    accepted("deadlock_timeout", "1s"),
    accepted("default_statistics_target", "100"),
    accepted("default_tablespace", ""),
    accepted("default_toast_compression", "pglz"),
    switch("default_transaction_deferrable", "off"),
    switch("default_with_oids", "off"),
    accepted("effective_cache_size", "4GB"),
    accepted("effective_io_concurrency", "1"),
    switch("enable_async_append", "on"),
    switch("enable_bitmapscan", "on"),
    switch("enable_gathermerge", "on"),
    switch("enable_hashagg", "on"),
    switch("enable_hashjoin", "on"),
    switch("enable_incremental_sort", "on"),
    switch("enable_indexonlyscan", "on"),
    switch("enable_material", "on"),
    switch("enable_memoize", "on"),
    switch("enable_mergejoin", "on"),
    switch("enable_nestloop", "on"),
    switch("enable_parallel_append", "on"),
    switch("enable_parallel_hash", "on"),
    switch("enable_partition_pruning", "on"),
    switch("enable_partitionwise_aggregate", "off"),
    switch("enable_partitionwise_join", "off"),
    switch("enable_sort", "on"),
    switch("enable_tidscan", "on"),
    switch("escape_string_warning", "on"),
    accepted("from_collapse_limit", "8"),
    switch("geqo", "on"),
    accepted("geqo_threshold", "12"),
    accepted("hash_mem_multiplier", "2"),
    switch("jit", "on"),
    accepted("jit_above_cost", "100000"),
    accepted("join_collapse_limit", "8"),
    accepted("lc_messages", "C"),
    accepted("lc_monetary", "C"),
    accepted("lc_numeric", "C"),
    accepted("lc_time", "C"),
    switch("log_duration", "off"),
    accepted("log_error_verbosity", "default"),
    switch("log_lock_waits", "off"),
    accepted("log_min_duration_statement", "-1"),
    accepted("log_min_error_statement", "error"),
    accepted("log_min_messages", "warning"),
    accepted("log_statement", "none"),
    accepted("log_temp_files", "-1"),
    memory("logical_decoding_work_mem", "64MB"),
    memory("maintenance_work_mem", "64MB"),
    accepted("max_parallel_maintenance_workers", "2"),
    accepted("max_parallel_workers", "8"),
    accepted("max_parallel_workers_per_gather", "2"),
    memory("max_stack_depth", "2MB"),
    switch("parallel_leader_participation", "on"),
    accepted("parallel_setup_cost", "1000"),
    accepted("parallel_tuple_cost", "0.1"),
    accepted("password_encryption", "scram-sha-256"),
    accepted("plan_cache_mode", "auto"),
    switch("quote_all_identifiers", "off"),
    accepted("random_page_cost", "4"),
    accepted("recursive_worktable_factor", "10"),
    accepted("seq_page_cost", "1"),
    SettingDef {
        help: "With `replica`, ordinary triggers do not fire. Only a superuser's value has an effect.",
        ..accepted("session_replication_role", "origin")
    },
    accepted("synchronous_commit", "on"),
    accepted("temp_buffers", "8MB"),
    accepted("temp_tablespaces", ""),
    switch("track_activities", "on"),
    switch("track_counts", "on"),
    accepted("track_functions", "none"),
    switch("track_io_timing", "off"),
    accepted("vacuum_cost_delay", "0"),
    accepted("vacuum_cost_limit", "200"),
    accepted("wal_compression", "off"),
    memory("work_mem", "4MB"),
    accepted("xmlbinary", "base64"),
    accepted("xmloption", "content"),
];

const fn accepted(name: &'static str, default: &'static str) -> SettingDef {
    accepted_as(Kind::Text, name, default)
}

const fn switch(name: &'static str, default: &'static str) -> SettingDef {
    accepted_as(Kind::Bool, name, default)
}

const fn memory(name: &'static str, default: &'static str) -> SettingDef {
    accepted_as(Kind::Memory, name, default)
}

const fn accepted_as(kind: Kind, name: &'static str, default: &'static str) -> SettingDef {
    SettingDef {
        name,
        default,
        help: "Accepted for compatibility.",
        kind,
        reported: false,
    }
}

/// All other settings, sorted by lower-case name.
static SETTINGS: &[SettingDef] = &[
    setting!(
        "application_name",
        "",
        Kind::Name,
        true,
        "Sets the application name to be reported in statistics and logs."
    ),
    setting!(
        "auto_route_catalog_queries",
        "on",
        Kind::Bool,
        false,
        "Has no effect. Tools for Materialize set it."
    ),
    setting!(
        "backslash_quote",
        "safe_encoding",
        Kind::Text,
        false,
        "Accepted for compatibility."
    ),
    setting!(
        "bytea_output",
        "hex",
        Kind::Words(&[("hex", "hex"), ("escape", "escape")]),
        false,
        "Sets the output format for bytea."
    ),
    setting!(
        "check_function_bodies",
        "on",
        Kind::Bool,
        false,
        "Whether CREATE FUNCTION checks a body that is a string."
    ),
    setting!(
        "client_encoding",
        "UTF8",
        Kind::Encoding,
        true,
        "Sets the client's character set encoding."
    ),
    setting!(
        "client_min_messages",
        "notice",
        Kind::Words(&[
            ("debug5", "debug5"),
            ("debug4", "debug4"),
            ("debug3", "debug3"),
            ("debug2", "debug2"),
            ("debug1", "debug1"),
            ("debug", "debug2"),
            ("log", "log"),
            ("notice", "notice"),
            ("info", "info"),
            ("warning", "warning"),
            ("error", "error")
        ]),
        false,
        "Sets the message levels that are sent to the client."
    ),
    setting!(
        "cluster",
        "quickstart",
        Kind::Text,
        false,
        "CLUSTER that runs new dataflows and queries of the session."
    ),
    setting!(
        "clusterd.claims",
        "",
        Kind::ReadOnly,
        false,
        "The claims of the JWT with which the session has logged in, as JSON."
    ),
    setting!(
        "clusterd.dataflows_max",
        "-1",
        Kind::Integer {
            min: -1,
            max: 1_000_000
        },
        false,
        "Dataflows that the subscriptions of the role may have for their own queries, on each node; -1 sets no limit."
    ),
    setting!(
        "clusterd.execution",
        "auto",
        Kind::Words(&[
            ("auto", "auto"),
            ("interpreter", "interpreter"),
            ("dataflow", "dataflow")
        ]),
        false,
        "How queries run: interpreter forces the reference interpreter, dataflow a CLUSTER."
    ),
    setting!(
        "clusterd.isolation",
        STRICT,
        Kind::Words(&[
            (STRICT, STRICT),
            (SERIALIZABLE, SERIALIZABLE),
            (STALE, STALE),
            (READ_COMMITTED, READ_COMMITTED)
        ]),
        false,
        "The isolation of transactions that ask for no level, or for READ COMMITTED; stale serializable also applies to SERIALIZABLE. Shows the actual level."
    ),
    SettingDef {
        name: "clusterd.memory_limit",
        default: "0",
        help: "Memory that the session's queries may hold together on its node; 0 sets no limit.",
        kind: Kind::Memory,
        reported: false,
    },
    setting!(
        "clusterd.stale_read_fallback",
        "on",
        Kind::Bool,
        false,
        "Whether a SERIALIZABLE transaction on a node without a majority reads that node's state, with a warning, instead of failing."
    ),
    setting!(
        "clusterd.view_matching",
        "on",
        Kind::Words(&[
            ("on", "on"),
            ("true", "on"),
            ("off", "off"),
            ("false", "off"),
            ("always", "always")
        ]),
        false,
        "Whether views answer queries that do not name them; always waits for a view, whatever the tables would cost."
    ),
    setting!(
        "clusterd.write_transaction_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a session whose transaction lasts this long after its first write or lock."
    ),
    setting!(
        "current_object_missing_warnings",
        "on",
        Kind::Bool,
        false,
        "Has no effect. Tools for Materialize set it."
    ),
    setting!(
        "datestyle",
        "ISO, MDY",
        Kind::DateStyle,
        true,
        "Sets the display format for date and time values."
    ),
    setting!(
        "default_table_access_method",
        "heap",
        Kind::Text,
        false,
        "Accepted for compatibility."
    ),
    setting!(
        "default_text_search_config",
        "pg_catalog.english",
        Kind::SearchConfiguration,
        false,
        "Sets the configuration of text search functions that are called without one."
    ),
    setting!(
        "default_transaction_isolation",
        READ_COMMITTED,
        Kind::Words(ISOLATION),
        false,
        "Isolation level of new transactions."
    ),
    setting!(
        "default_transaction_read_only",
        "off",
        Kind::Bool,
        true,
        "Sets the default read-only status of new transactions."
    ),
    setting!(
        "enable_indexscan",
        "on",
        Kind::Bool,
        false,
        "If off, queries scan a relation in place of searching its indexes."
    ),
    setting!(
        "enable_seqscan",
        "on",
        Kind::Bool,
        false,
        "If off, queries search an index wherever one applies, whatever it costs."
    ),
    setting!(
        "extra_float_digits",
        "1",
        Kind::Integer { min: -15, max: 3 },
        false,
        "Sets the number of digits displayed for floating-point values."
    ),
    setting!(
        "idle_in_transaction_session_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a session that idles in a transaction for this long."
    ),
    setting!(
        "idle_session_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a session that idles outside of a transaction for this long."
    ),
    setting!("in_hot_standby", "off", Kind::ReadOnly, true, "Always off."),
    setting!(
        "integer_datetimes",
        "on",
        Kind::ReadOnly,
        true,
        "Always on."
    ),
    setting!(
        "intervalstyle",
        "postgres",
        Kind::Words(&[
            ("postgres", "postgres"),
            ("postgres_verbose", "postgres_verbose"),
            ("sql_standard", "sql_standard"),
            ("iso_8601", "iso_8601"),
        ]),
        true,
        "Sets the display format for interval values."
    ),
    setting!(
        "is_superuser",
        "on",
        Kind::ReadOnly,
        true,
        "Whether the session's role is a superuser."
    ),
    setting!(
        "lc_collate",
        "C",
        Kind::ReadOnly,
        false,
        "The collation of the database."
    ),
    setting!(
        "lc_ctype",
        "C",
        Kind::ReadOnly,
        false,
        "Character classes of the C locale."
    ),
    setting!(
        "lock_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a statement that waits for a lock for this long."
    ),
    setting!(
        "max_identifier_length",
        "63",
        Kind::ReadOnly,
        false,
        "Longest identifier, in bytes."
    ),
    setting!(
        "max_index_keys",
        "32",
        Kind::ReadOnly,
        false,
        "Most columns that drivers expect an index to have."
    ),
    setting!(
        "mz_version",
        "v0.68.0 (clusterd)",
        Kind::ReadOnly,
        true,
        "For tools for Materialize: the oldest version that dbt-materialize accepts."
    ),
    setting!(
        "pg_trgm.similarity_threshold",
        "0.3",
        Kind::Fraction,
        false,
        "Sets the least similarity for the operator `%`."
    ),
    setting!(
        "pg_trgm.strict_word_similarity_threshold",
        "0.5",
        Kind::Fraction,
        false,
        "Sets the least similarity for the operators `<<%` and `%>>`."
    ),
    setting!(
        "pg_trgm.word_similarity_threshold",
        "0.6",
        Kind::Fraction,
        false,
        "Sets the least similarity for the operators `<%` and `%>`."
    ),
    setting!(
        "real_time_recency",
        "off",
        Kind::Bool,
        false,
        "Statements wait until their sources have all that was committed upstream."
    ),
    setting!(
        "real_time_recency_timeout",
        "10s",
        Kind::Millis,
        false,
        "Ends a statement that waits for its sources for this long."
    ),
    setting!(
        "role",
        "none",
        Kind::Text,
        false,
        "The role whose privileges the session has; none: its own."
    ),
    setting!(
        "row_security",
        "on",
        Kind::Bool,
        false,
        "Off: a statement fails if policies would apply to it."
    ),
    setting!(
        "search_path",
        "\"$user\", public",
        Kind::Text,
        false,
        "Sets the schema search order for names that are not schema-qualified."
    ),
    setting!(
        "server_encoding",
        "UTF8",
        Kind::ReadOnly,
        true,
        "Always UTF8."
    ),
    setting!(
        "server_version",
        "15.0",
        Kind::ReadOnly,
        true,
        "The PostgreSQL version whose behaviour clients may expect."
    ),
    setting!(
        "server_version_num",
        "150000",
        Kind::ReadOnly,
        false,
        "The server version as an integer."
    ),
    setting!(
        "session_authorization",
        "",
        Kind::Text,
        true,
        "The session's role."
    ),
    setting!(
        "ssl",
        "on",
        Kind::ReadOnly,
        false,
        "Whether SQL connections may use TLS."
    ),
    setting!(
        "standard_conforming_strings",
        "on",
        Kind::Words(&[("on", "on")]),
        true,
        "Backslashes in ordinary strings are literal."
    ),
    setting!(
        "statement_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a statement that runs for this long."
    ),
    setting!(
        "synchronize_seqscans",
        "on",
        Kind::Bool,
        false,
        "Accepted for compatibility."
    ),
    setting!(
        "tcp_keepalives_count",
        "0",
        Kind::Integer {
            min: 0,
            max: KEEPALIVES_MAX
        },
        false,
        "Number of unanswered keepalives after which the connection is closed; 0 for the system's default."
    ),
    setting!(
        "tcp_keepalives_idle",
        "0",
        Kind::Time {
            unit: Unit::Seconds,
            max: KEEPALIVE_S_MAX
        },
        false,
        "Seconds of inactivity after which a keepalive is sent to the client; 0 for the system's default."
    ),
    setting!(
        "tcp_keepalives_interval",
        "0",
        Kind::Time {
            unit: Unit::Seconds,
            max: KEEPALIVE_S_MAX
        },
        false,
        "Seconds between two unanswered keepalives; 0 for the system's default."
    ),
    setting!(
        "tcp_user_timeout",
        "0",
        Kind::Time {
            unit: Unit::Millis,
            max: i32::MAX as u64
        },
        false,
        "Milliseconds that sent data may stay unacknowledged before the connection is closed; 0 for the system's default."
    ),
    setting!(
        "temp_file_limit",
        "-1",
        Kind::SizeLimit,
        false,
        "Size that the session's temporary files may have together; -1 sets no limit."
    ),
    setting!(
        "timezone",
        "UTC",
        Kind::TimeZone,
        true,
        "Sets the time zone for displaying and interpreting time stamps."
    ),
    setting!(
        "track_activity_query_size",
        "1kB",
        Kind::ReadOnly,
        false,
        "How much of a statement pg_stat_activity shows."
    ),
    setting!(
        "transaction_deferrable",
        "off",
        Kind::Bool,
        false,
        "Accepted for compatibility."
    ),
    setting!(
        "transaction_isolation",
        READ_COMMITTED,
        Kind::Words(ISOLATION),
        false,
        "Isolation level of the current transaction."
    ),
    setting!(
        "transaction_read_only",
        "off",
        Kind::Bool,
        false,
        "Read-only status of the current transaction."
    ),
    setting!(
        "transaction_timeout",
        "0",
        Kind::Millis,
        false,
        "Ends a session whose transaction lasts this long."
    ),
    setting!(
        "transform_null_equals",
        "off",
        Kind::Words(&[("off", "off")]),
        false,
        "Always off: expr = NULL is NULL."
    ),
    setting!(
        "welcome_message",
        "off",
        Kind::Bool,
        false,
        "Has no effect. Tools for Materialize set it."
    ),
];

/// Values by name, including custom settings, whose names contain a dot.
type Values = BTreeMap<Cow<'static, str>, Value>;

/// The settings of a session, including the values that RESET and ROLLBACK restore.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Values that differ from the built-in default, set when connecting. RESET restores them.
    base: Values,
    current: Arc<Values>,
    /// `SET LOCAL` values, until the end of the transaction.
    local: Arc<Values>,
    /// `current` as it was when the transaction began.
    saved: Option<Arc<Values>>,
    /// Incremented by each change, to invalidate caches.
    generation: u64,
    /// The result of `pg_trigger_depth()`.
    trigger_depth: u32,
    /// The port to which the client has connected.
    port: Option<u16>,
    /// The result of `pg_postmaster_start_time()`.
    pub node_started_at: PgTimestamp,
    /// The operating system's defaults, for the settings where 0 selects them.
    system: BTreeMap<&'static str, String>,
    /// Parsed values that every statement needs. Updated by each change.
    hot: CachedSettings,
    /// Which channels the session listens to is told like a setting.
    notification_hub: Option<(Arc<NotificationHub>, u64)>,
    /// Changes that `set_config` has asked for in rows of the running query. Copies of the settings
    /// share them.
    asked: Arc<Mutex<Vec<ChargedChange>>>,
    /// Counts the memory of values.
    account: Option<Arc<MemoryAccount>>,
}

/// A change with the memory that it takes.
type ChargedChange = (SettingChange, Option<Charge>);

/// A change of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    pub name: String,
    pub value: String,
    pub local: bool,
}

/// The settings at a savepoint.
#[derive(Clone, Debug)]
pub struct SavedSettings {
    current: Arc<Values>,
    local: Arc<Values>,
}

impl SavedSettings {
    /// The memory that these take beside `earlier`. The first change after a savepoint copies the
    /// names; values are shared.
    pub fn bytes_beside(&self, earlier: &SavedSettings) -> usize {
        let pairs = [
            (&self.current, &earlier.current),
            (&self.local, &earlier.local),
        ];
        let copies = pairs
            .into_iter()
            .filter(|(own, other)| !Arc::ptr_eq(own, other));
        let names = copies.flat_map(|(own, _)| own.keys());
        names.map(|name| value::ENTRY_BYTES + name.len()).sum()
    }
}

/// When a TCP connection to an unresponsive client is closed. 0: the operating system's default, or
/// no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpSettings {
    pub idle_s: u64,
    pub interval_s: u64,
    pub count: u64,
    pub user_timeout_ms: u64,
}

#[derive(Clone, Debug, Default)]
struct CachedSettings {
    role: Arc<str>,
    reported: Arc<[(&'static str, String)]>,
    lock_timeout: Option<Duration>,
    real_time_recency: bool,
    statement_timeout: Option<Duration>,
    idle_in_transaction_timeout: Option<Duration>,
    idle_timeout: Option<Duration>,
    transaction_timeout: Option<Duration>,
    write_transaction_timeout: Option<Duration>,
    read_only_by_default: bool,
    stale_reads: StaleReads,
    read_committed: bool,
    client_encoding: Encoding,
    memory_bytes_max: Option<usize>,
    temp_file_kilobytes_max: Option<u64>,
    path_choice: PathChoice,
}

/// Whether no statement can change the setting.
pub fn is_fixed(name: &str) -> bool {
    let mut all = SETTINGS.iter().chain(ACCEPTED);
    all.any(|def| def.name == name && matches!(def.kind, Kind::ReadOnly))
}

impl Settings {
    /// Sets the port to which the client has connected, and the operating system's TCP defaults.
    pub fn with_connection(self, port: Option<u16>, tcp: TcpSettings) -> Self {
        let system = [
            ("tcp_keepalives_count", tcp.count),
            ("tcp_keepalives_idle", tcp.idle_s),
            ("tcp_keepalives_interval", tcp.interval_s),
        ];
        let system = system.map(|(name, value)| (name, value.to_string()));
        Settings {
            port,
            system: system.into(),
            ..self
        }
    }

    /// Called when the session has a number.
    pub fn set_notification_hub(&mut self, notification_hub: Arc<NotificationHub>, session: u64) {
        self.notification_hub = Some((notification_hub, session));
    }

    /// The TCP settings for the session's connection.
    pub fn tcp(&self) -> TcpSettings {
        let number = |name| self.known(name).parse().unwrap_or(0);
        TcpSettings {
            idle_s: number("tcp_keepalives_idle"),
            interval_s: number("tcp_keepalives_interval"),
            count: number("tcp_keepalives_count"),
            user_timeout_ms: number("tcp_user_timeout"),
        }
    }

    /// The default settings for a session of this role.
    pub fn new(role: &str) -> Self {
        let base = Values::from([("session_authorization".into(), role.to_owned().into())]);
        let mut settings = Settings {
            current: Arc::new(base.clone()),
            base,
            local: Arc::default(),
            saved: None,
            generation: 0,
            trigger_depth: 0,
            port: None,
            node_started_at: PgTimestamp(0),
            notification_hub: None,
            system: BTreeMap::new(),
            hot: CachedSettings::default(),
            asked: Arc::default(),
            account: None,
        };
        settings.changed();
        settings
    }

    /// From now on, values count towards the session's memory.
    pub fn charge_to(&mut self, account: Arc<MemoryAccount>) {
        self.account = Some(account);
    }

    fn changed(&mut self) {
        self.generation += 1;
        let reported = SETTINGS.iter().filter(|def| def.reported);
        self.hot = CachedSettings {
            role: self.definer().unwrap_or(self.session_acts_as()).into(),
            reported: reported
                .map(|def| (display_name(def.name), self.value(def).to_owned()))
                .collect(),
            lock_timeout: self.millis("lock_timeout"),
            real_time_recency: self.known("real_time_recency") == "on",
            statement_timeout: self.millis("statement_timeout"),
            idle_in_transaction_timeout: self.millis("idle_in_transaction_session_timeout"),
            idle_timeout: self.millis("idle_session_timeout"),
            transaction_timeout: self.millis("transaction_timeout"),
            write_transaction_timeout: self.millis("clusterd.write_transaction_timeout"),
            read_only_by_default: self.known("default_transaction_read_only") == "on",
            stale_reads: self.derive_stale_reads(),
            read_committed: self.known("transaction_isolation") == READ_COMMITTED,
            client_encoding: Encoding::by_name(self.known("client_encoding"))
                .and_then(std::result::Result::ok)
                .unwrap_or_default(),
            path_choice: match (self.known("enable_seqscan"), self.known("enable_indexscan")) {
                ("off", "on") => PathChoice::Indexes,
                ("on", "off") => PathChoice::Scans,
                _ => PathChoice::Cheapest,
            },
            temp_file_kilobytes_max: match self.known("temp_file_limit") {
                "-1" => None,
                limit => parse_kilobytes(limit),
            },
            memory_bytes_max: parse_kilobytes(self.known("clusterd.memory_limit"))
                .filter(|kilobytes| *kilobytes > 0)
                .map(|kilobytes| {
                    usize::try_from(kilobytes.saturating_mul(1024)).unwrap_or(usize::MAX)
                }),
        };
    }

    fn derive_stale_reads(&self) -> StaleReads {
        match self.known("clusterd.isolation") {
            STALE => StaleReads::Always,
            SERIALIZABLE if self.known("clusterd.stale_read_fallback") == "on" => {
                StaleReads::WithoutMajority
            }
            _ => StaleReads::Never,
        }
    }

    /// Sets a value from the startup packet or its `options`. It becomes the session's default.
    pub fn set_base(&mut self, name: &str, value: &str) -> Result<()> {
        let (name, value) = self.checked(name, value)?;
        let value = Value::from(value);
        self.base.insert(name.clone(), value.clone());
        Arc::make_mut(&mut self.current).insert(name, value);
        self.changed();
        Ok(())
    }

    pub fn set(&mut self, name: &str, value: &str, local: bool) -> Result<()> {
        let (name, value) = self.checked(name, value)?;
        let value = Value::charged(&name, value, self.account.as_ref())?;
        if name == routine::REPLICATION_ROLE {
            self.note_replication_role(false, local);
        }
        if local {
            Arc::make_mut(&mut self.local).insert(name, value);
        } else {
            self.forget_local(&name);
            Arc::make_mut(&mut self.current).insert(name, value);
        }
        self.changed();
        Ok(())
    }

    /// Notes whether the session's role is a superuser. `local`: as long as the role was set for.
    pub fn set_superuser(&mut self, is: bool, local: bool) {
        let value = if is { "on" } else { "off" }.to_owned();
        let values = if local {
            &mut self.local
        } else {
            &mut self.current
        };
        Arc::make_mut(values).insert("is_superuser".into(), value.into());
        self.changed();
    }

    pub fn reset(&mut self, name: &str) -> Result<()> {
        let name = match custom_name(name)? {
            Some(name) => Cow::Owned(name),
            None => {
                let def = find(name)?;
                match def.kind {
                    Kind::ReadOnly => return Err(def.read_only()),
                    _ => Cow::Borrowed(def.name),
                }
            }
        };
        self.forget_local(&name);
        if name == routine::REPLICATION_ROLE {
            self.reset_replication_role();
        }
        let was_custom = is_custom(&name) && self.current.contains_key(&name);
        let default = self.base.get(&name).cloned();
        let current = Arc::make_mut(&mut self.current);
        match default.or_else(|| was_custom.then(Value::default)) {
            Some(value) => current.insert(name, value),
            None => current.remove(&name),
        };
        self.changed();
        Ok(())
    }

    /// SET LOCAL ... TO DEFAULT. The session's value returns after the transaction.
    pub fn reset_local(&mut self, name: &str) -> Result<()> {
        let default = match custom_name(name)? {
            Some(name) => self
                .base
                .get(name.as_str())
                .map_or("", Value::as_str)
                .to_owned(),
            None => {
                let def = find(name)?;
                let base = self.base.get(def.name);
                base.map_or(def.default, Value::as_str).to_owned()
            }
        };
        self.set(name, &default, true)
    }

    /// The default for new transactions, if the setting is a transaction mode.
    pub fn default_of_mode(&self, name: &str) -> Option<String> {
        let def = find(name).ok()?;
        default_of_mode(def.name).map(|default| self.known(default).to_owned())
    }

    pub fn reset_all(&mut self) {
        // The current transaction keeps its modes, as in PostgreSQL.
        Arc::make_mut(&mut self.local)
            .retain(|name, _| is_transaction_mode(name) || name == routine::DEFINER);
        let before = std::mem::replace(&mut self.current, Arc::new(self.base.clone()));
        self.keep_custom(&before);
        self.changed();
    }

    /// The value of a known setting; `None` if the name is unknown.
    pub fn get(&self, name: &str) -> Option<&str> {
        if let Some(name) = custom_name(name).ok()? {
            let value = self
                .local
                .get(name.as_str())
                .or_else(|| self.current.get(name.as_str()));
            return value.map(Value::as_str);
        }
        let def = find(name).ok()?;
        Some(self.value(def))
    }

    /// The value of a built-in setting, by its name in lower case.
    pub fn known(&self, name: &'static str) -> &str {
        builtin(name).map_or("", |def| self.value(def))
    }

    fn value(&self, def: &'static SettingDef) -> &str {
        match (def.name, self.as_set(def)) {
            ("clusterd.isolation", set) => match self.known("transaction_isolation") {
                SERIALIZABLE if set == STALE => STALE,
                level @ (SERIALIZABLE | READ_COMMITTED) => level,
                _ => STRICT,
            },
            ("transaction_isolation" | "default_transaction_isolation", level) => {
                self.granted_level(level)
            }
            (_, "0") => self.system.get(def.name).map_or("0", String::as_str),
            (_, value) => value,
        }
    }

    /// The isolation level that a transaction gets when it asks for this one.
    pub fn granted_level<'a>(&self, level: &'a str) -> &'a str {
        if level != READ_COMMITTED {
            return level;
        }
        match self.known_as_set("clusterd.isolation") {
            READ_COMMITTED => READ_COMMITTED,
            SERIALIZABLE | STALE => SERIALIZABLE,
            _ => "repeatable read",
        }
    }

    pub fn read_committed(&self) -> bool {
        self.hot.read_committed
    }

    fn known_as_set(&self, name: &'static str) -> &str {
        builtin(name).map_or("", |def| self.as_set(def))
    }

    fn as_set(&self, def: &'static SettingDef) -> &str {
        if let Some(value) = self.local.get(def.name) {
            return value;
        }
        // A transaction mode applies to one transaction; the next one has the default.
        match default_of_mode(def.name) {
            Some(default) => self.known_as_set(default),
            None => self
                .current
                .get(def.name)
                .map_or(def.default, Value::as_str),
        }
    }

    /// Whether a value would be accepted.
    pub fn check(&self, name: &str, value: &str) -> Result<String> {
        self.checked(name, value).map(|(_, value)| value)
    }

    /// The name of a setting, and the canonical form of a new value.
    fn checked(&self, name: &str, value: &str) -> Result<(Cow<'static, str>, String)> {
        if self.has_claims() && !Bug::SessionChangesClaims.is_active() {
            self.check_jwt_may_set(name, value)?;
        }
        if let Some(name) = custom_name(name)? {
            return Ok((name.into(), value.to_owned()));
        }
        let def = find(name)?;
        Ok((def.name.into(), def.check(value, self.value(def))?))
    }

    /// (display name, value, help) of all settings, for SHOW ALL and pg_settings.
    pub fn all(&self) -> Vec<(&'static str, String, &'static str)> {
        let mut all: Vec<&'static SettingDef> = SETTINGS.iter().chain(ACCEPTED).collect();
        all.sort_unstable_by_key(|def| def.name);
        all.into_iter()
            .map(|def| (display_name(def.name), self.value(def).to_owned(), def.help))
            .collect()
    }

    /// Hashes the settings that plans may depend on. Plans do not depend on transaction modes, nor
    /// on settings that are only accepted for compatibility. Custom settings and claims are
    /// parameters of plans.
    pub fn hash_values(&self, hasher: &mut impl Hasher) {
        let kept = SETTINGS.iter().filter(|def| {
            !def.name.starts_with("transaction_")
                && !["clusterd.isolation", "clusterd.claims"].contains(&def.name)
        });
        kept.for_each(|def| self.value(def).hash(hasher));
        (self.definer(), self.is_replica()).hash(hasher);
    }

    /// (name, value) of the settings that clients are told about.
    pub fn reported(&self) -> Arc<[(&'static str, String)]> {
        Arc::clone(&self.hot.reported)
    }

    /// The role that SET ROLE has named, or else that of the session.
    pub fn session_acts_as(&self) -> &str {
        match self.known("role") {
            "none" => self.known("session_authorization"),
            role => role,
        }
    }

    /// The same, unless a routine is running as its owner.
    pub fn role(&self) -> &str {
        &self.hot.role
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    fn forget_local(&mut self, name: &str) {
        if self.local.contains_key(name) {
            Arc::make_mut(&mut self.local).remove(name);
        }
    }

    pub fn begin_transaction(&mut self) {
        self.saved = Some(Arc::clone(&self.current));
    }

    /// Keeps the modes that a transaction begins with: if a default is changed in it, that applies
    /// to the next one.
    pub fn keep_modes(&mut self) {
        for mode in ["transaction_isolation", "transaction_read_only"] {
            let value = self.known_as_set(mode).to_owned();
            Arc::make_mut(&mut self.local).insert(mode.into(), value.into());
        }
    }

    /// The values that a rollback to this point restores.
    pub fn save(&self) -> SavedSettings {
        SavedSettings {
            current: Arc::clone(&self.current),
            local: Arc::clone(&self.local),
        }
    }

    /// Whether something was set since. If not, there is nothing to restore.
    pub fn differ_from(&self, saved: &SavedSettings) -> bool {
        let SavedSettings { current, local } = saved;
        !Arc::ptr_eq(&self.current, current) || !Arc::ptr_eq(&self.local, local)
    }

    pub fn restore(&mut self, saved: SavedSettings) {
        let SavedSettings { current, local } = saved;
        let gone = [
            std::mem::replace(&mut self.current, current),
            std::mem::replace(&mut self.local, local),
        ];
        gone.iter().for_each(|gone| self.keep_custom(gone));
        self.changed();
    }

    /// Custom settings that no longer have a value remain defined, as empty strings. PostgreSQL
    /// does the same.
    fn keep_custom(&mut self, gone: &Values) {
        for name in gone.keys().filter(|name| is_custom(name)) {
            if !self.current.contains_key(name) {
                Arc::make_mut(&mut self.current).insert(name.clone(), Value::default());
            }
        }
    }

    /// Removes SET LOCAL values. A rollback also reverts SET.
    pub fn end_transaction(&mut self, committed: bool) {
        let local = std::mem::take(&mut self.local);
        let saved = self.saved.take();
        let saved = saved.filter(|saved| !committed && !Arc::ptr_eq(saved, &self.current));
        let mut changed = saved.is_some();
        if let Some(saved) = saved {
            let gone = std::mem::replace(&mut self.current, saved);
            self.keep_custom(&gone);
        }
        self.keep_custom(&local);
        // Mostly there are only the modes that the transaction began with.
        let mut values = local.iter();
        changed |= values.any(|(name, value)| {
            builtin(name).is_none_or(|def| self.as_set(def) != value.as_str())
        });
        if changed {
            self.changed();
        }
    }

    /// The changes that rows of a query have asked for.
    pub fn take_asked(&self) -> Vec<SettingChange> {
        let all = std::mem::take(&mut *self.asked.lock());
        all.into_iter().map(|(asked, _)| asked).collect()
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        self.hot.statement_timeout
    }

    /// The memory limit for all queries of the session together, if it has its own.
    pub fn memory_bytes_max(&self) -> Option<usize> {
        self.hot.memory_bytes_max
    }

    pub fn temp_file_kilobytes_max(&self) -> Option<u64> {
        self.hot.temp_file_kilobytes_max
    }

    pub fn path_choice(&self) -> PathChoice {
        self.hot.path_choice
    }

    /// The character set of text on the wire.
    pub fn client_encoding(&self) -> Encoding {
        self.hot.client_encoding
    }

    pub fn idle_in_transaction_timeout(&self) -> Option<Duration> {
        self.hot.idle_in_transaction_timeout
    }

    /// How long a session may idle outside of a transaction.
    pub fn idle_timeout(&self) -> Option<Duration> {
        self.hot.idle_timeout
    }

    pub fn transaction_timeout(&self) -> Option<Duration> {
        self.hot.transaction_timeout
    }

    pub fn write_transaction_timeout(&self) -> Option<Duration> {
        self.hot.write_transaction_timeout
    }

    /// Whether new transactions are read-only by default.
    pub fn read_only_by_default(&self) -> bool {
        self.hot.read_only_by_default
    }

    pub fn real_time_recency(&self) -> bool {
        self.hot.real_time_recency
    }

    pub fn real_time_recency_timeout(&self) -> Option<Duration> {
        self.millis("real_time_recency_timeout")
    }

    /// Whether the transaction's level is SERIALIZABLE by name, and not only in effect.
    pub fn asks_for_serializable(&self) -> bool {
        self.known("transaction_isolation") == "serializable"
    }

    /// How long a statement may wait for a lock.
    pub fn lock_timeout(&self) -> Option<Duration> {
        self.hot.lock_timeout
    }

    fn millis(&self, name: &'static str) -> Option<Duration> {
        match parse_millis(self.known(name)) {
            Some(0) | None => None,
            Some(ms) => Some(Duration::from_millis(ms)),
        }
    }

    pub fn stale_reads(&self) -> StaleReads {
        self.hot.stale_reads
    }

    /// Whether reads have to work on a node without a majority. They then do not depend on a
    /// CLUSTER's leader either, which changes no answer.
    pub fn relaxed_reads(&self) -> bool {
        self.hot.stale_reads != StaleReads::Never
    }
}

impl planner::Settings for Settings {
    fn get(&self, name: &str) -> Option<String> {
        match name {
            "pg_trigger_depth" => Some(self.trigger_depth.to_string()),
            "port" => self.port.map(|port| port.to_string()),
            "pg_postmaster_start_time" => Some(self.node_started_at.0.to_string()),
            "pg_listening_channels" => {
                let (notification_hub, session) = self.notification_hub.as_ref()?;
                Some(array_of(&notification_hub.channels(*session)))
            }
            "pg_notification_queue_usage" => {
                let (notification_hub, _) = self.notification_hub.as_ref()?;
                Some(notification_hub.usage().to_string())
            }
            _ => Settings::get(self, name).map(str::to_owned),
        }
    }

    fn check(&self, name: &str, value: &str) -> Result<()> {
        Settings::check(self, name, value).map(drop)
    }

    fn similar(&self, name: &str) -> Option<String> {
        similar(name).map(str::to_owned)
    }

    fn set_later(&self, name: &str, value: &str, local: bool) -> Result<bool, SqlError> {
        let asked = SettingChange {
            name: name.to_owned(),
            value: value.to_owned(),
            local,
        };
        let mut all = self.asked.lock();
        // Rows may be evaluated more than once.
        if !all.iter().any(|(known, _)| *known == asked) {
            let bytes = size_of::<SettingChange>() + name.len() + value.len();
            let charge = self.account.as_ref().map(|account| account.charge(bytes));
            all.push((asked, charge.transpose()?));
        }
        Ok(true)
    }
}

/// The text of an array of these names.
fn array_of(names: &[String]) -> String {
    let quoted = names.iter().map(|name| {
        let name = name.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{name}\"")
    });
    format!("{{{}}}", quoted.collect::<Vec<_>>().join(","))
}

/// Settings that are modes of the current transaction.
pub fn is_transaction_mode(name: &str) -> bool {
    [
        "transaction_isolation",
        "transaction_read_only",
        "transaction_deferrable",
    ]
    .iter()
    .any(|mode| name.eq_ignore_ascii_case(mode))
}

/// The setting with the default of a transaction mode.
fn default_of_mode(name: &str) -> Option<&'static str> {
    match name {
        "transaction_isolation" => Some("default_transaction_isolation"),
        "transaction_read_only" => Some("default_transaction_read_only"),
        _ => None,
    }
}

fn find(name: &str) -> Result<&'static SettingDef> {
    let lower = name.to_ascii_lowercase();
    let lower = match lower.as_str() {
        "time zone" => "timezone",
        "transaction isolation level" => "transaction_isolation",
        other => other,
    };
    builtin(lower).ok_or_else(|| unknown(name))
}

fn builtin(lower: &str) -> Option<&'static SettingDef> {
    [SETTINGS, ACCEPTED].into_iter().find_map(|settings| {
        let at = settings.binary_search_by(|def| def.name.cmp(lower));
        at.ok().map(|at| &settings[at])
    })
}

/// The error of a setting that does not exist.
pub fn unknown(name: &str) -> SqlError {
    if let Some(refusal) = missing::refusal(name) {
        return refusal;
    }
    let message = format!("unrecognized configuration parameter \"{name}\"");
    let error = SqlError::new(SqlState::UNDEFINED_OBJECT, message);
    match similar(name) {
        Some(similar) => error.with_hint(did_you_mean_setting(similar)),
        None => error,
    }
}

/// Whether only PostgreSQL has this setting.
pub fn is_missing(name: &str) -> bool {
    missing::refusal(name).is_some()
}

fn similar(name: &str) -> Option<&'static str> {
    let known = SETTINGS.iter().chain(ACCEPTED);
    closest_of_many(&name.to_lowercase(), known.map(|def| def.name)).map(display_name)
}

/// Whether this is the name of a custom setting, such as `myapp.user_id`.
fn is_custom(name: &str) -> bool {
    name.contains('.') && !name.starts_with("clusterd.") && builtin(name).is_none()
}

/// The name of a custom setting in lower case; `None` for a built-in setting.
fn custom_name(name: &str) -> Result<Option<String>> {
    let lower = name.to_ascii_lowercase();
    if !is_custom(&lower) {
        return Ok(None);
    }
    let is_word = |word: &str| {
        let mut bytes = word.bytes();
        let first = bytes
            .next()
            .is_some_and(|b| b.is_ascii_alphabetic() || b == b'_' || b >= 0x80);
        first && bytes.all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'$' || b >= 0x80)
    };
    if lower.split('.').all(is_word) {
        Ok(Some(lower))
    } else {
        Err(SqlError::new(
            SqlState::INVALID_NAME,
            format!("invalid configuration parameter name \"{name}\""),
        )
        .with_detail(
            "Custom parameter names must be two or more simple identifiers separated by dots.",
        ))
    }
}

impl SettingDef {
    pub fn display_name(&self) -> &'static str {
        display_name(self.name)
    }

    fn read_only(&self) -> SqlError {
        SqlError::new(
            SqlState::CANT_CHANGE_RUNTIME_PARAM,
            format!("parameter \"{}\" cannot be changed", self.display_name()),
        )
    }

    fn invalid(&self, value: &str) -> SqlError {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!(
                "invalid value for parameter \"{}\": \"{value}\"",
                self.display_name()
            ),
        )
    }

    /// The canonical form of a new value. Unspecified parts are taken from `current`.
    fn check(&self, value: &str, current: &str) -> Result<String> {
        match &self.kind {
            Kind::Text => Ok(value.to_owned()),
            Kind::Name => Ok(value[..value.floor_char_boundary(NAME_BYTES_MAX)].to_owned()),
            Kind::ReadOnly if value == current => Ok(value.to_owned()),
            Kind::ReadOnly => Err(self.read_only()),
            Kind::Bool => parse_bool(value).map(|b| if b { "on" } else { "off" }.to_owned()).ok_or_else(|| {
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("parameter \"{}\" requires a Boolean value", self.display_name()))
            }),
            Kind::Millis => parse_millis(value).map(show_millis).ok_or_else(|| {
                self.invalid(value).with_hint("Valid units for this parameter are \"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\".")
            }),
            Kind::SizeLimit if value.trim() == "-1" => Ok("-1".to_owned()),
            Kind::Memory | Kind::SizeLimit => parse_kilobytes(value).map(show_kilobytes).ok_or_else(|| {
                self.invalid(value).with_hint("Valid units for this parameter are \"B\", \"kB\", \"MB\", \"GB\", and \"TB\".")
            }),
            Kind::Integer { min, max } => match value.trim().parse::<i64>() {
                Ok(n) if (*min..=*max).contains(&n) => Ok(n.to_string()),
                Ok(n) => Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("{n} is outside the valid range for parameter \"{}\" ({min} .. {max})", self.display_name()),
                )),
                Err(_) => Err(self.invalid(value)),
            },
            Kind::Time { unit, max } => {
                let text = value.trim();
                let number = match text.parse::<u64>() {
                    Ok(number) => number,
                    Err(_) => parse_millis(text).ok_or_else(|| self.invalid(value))? / unit.millis(),
                };
                if number <= *max {
                    Ok(number.to_string())
                } else {
                    Err(SqlError::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("{number} is outside the valid range for parameter \"{}\" (0 .. {max})", self.display_name()),
                    ))
                }
            }
            Kind::Words(words) => {
                let lower = value.trim().to_ascii_lowercase();
                words.iter().find(|(word, _)| *word == lower).map(|(_, canonical)| (*canonical).to_owned()).ok_or_else(|| {
                    let names: Vec<_> = words.iter().map(|(w, _)| *w).collect();
                    let error = match (self.name, lower.as_str()) {
                        ("standard_conforming_strings", "off" | "false") => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, self.invalid(value).message.clone()),
                        _ => self.invalid(value),
                    };
                    error.with_hint(format!("Available values: {}.", names.join(", ")))
                })
            }
            Kind::Fraction => {
                let number = value.trim().parse::<f64>().ok().filter(|n| (0.0..=1.0).contains(n));
                number.map(|n| n.to_string()).ok_or_else(|| self.invalid(value).with_hint("Give a number from 0 to 1."))
            }
            Kind::SearchConfiguration => match plan::scalar::func::configuration_named(value) {
                Ok(configuration) => Ok(format!("pg_catalog.{}", configuration.name())),
                // Earlier releases accept every name. As in PostgreSQL, the first use of an unknown one fails.
                Err(_) => Ok(value.to_owned()),
            },
            Kind::TimeZone => check_time_zone(value).ok_or_else(|| self.invalid(value)),
            Kind::DateStyle => check_date_style(value, current).map_err(|why| self.invalid(value).with_detail(why)),
            Kind::Encoding => match Encoding::by_name(value) {
                Some(Ok(encoding)) => Ok(encoding.name().to_owned()),
                Some(Err(name)) => {
                    let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, self.invalid(value).message.clone());
                    Err(error.with_detail(format!(
                        "Conversion between {name} and UTF8 is not supported."
                    )))
                }
                None => Err(self.invalid(value)),
            },
        }
    }
}

fn parse_bool(value: &str) -> Option<bool> {
    match value.trim().to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" | "t" | "y" => Some(true),
        "off" | "false" | "no" | "0" | "f" | "n" => Some(false),
        _ => None,
    }
}

/// A number in a setting's own unit, from a number with one of PostgreSQL's units (section 20.1.1).
fn parse_quantity(value: &str, factor: impl FnOnce(&str) -> Option<f64>) -> Option<u64> {
    let value = value.trim();
    let digits = value
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(value.len());
    let number: f64 = value[..digits].parse().ok()?;
    let quantity = (number * factor(value[digits..].trim())?).round();
    (quantity <= f64::from(i32::MAX)).then_some(quantity as u64)
}

fn parse_millis(value: &str) -> Option<u64> {
    let factor = |unit: &str| {
        Some(match unit {
            "us" => 0.001,
            "" | "ms" => 1.0,
            "s" => 1_000.0,
            "min" => 60_000.0,
            "h" => 3_600_000.0,
            "d" => 86_400_000.0,
            _ => return None,
        })
    };
    parse_quantity(value, factor)
}

/// The largest unit that shows the value exactly, as SHOW does.
fn show_millis(ms: u64) -> String {
    for (factor, unit) in [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1_000, "s"),
    ] {
        if ms > 0 && ms.is_multiple_of(factor) {
            return format!("{}{unit}", ms / factor);
        }
    }
    if ms == 0 {
        "0".to_owned()
    } else {
        format!("{ms}ms")
    }
}

fn parse_kilobytes(value: &str) -> Option<u64> {
    let factor = |unit: &str| {
        Some(match unit {
            "B" => 1.0 / 1024.0,
            "" | "kB" => 1.0,
            "MB" => 1024.0,
            "GB" => 1024.0 * 1024.0,
            "TB" => 1024.0 * 1024.0 * 1024.0,
            _ => return None,
        })
    };
    parse_quantity(value, factor)
}

/// The largest unit that shows the value exactly, as SHOW does.
fn show_kilobytes(kilobytes: u64) -> String {
    for (factor, unit) in [(1 << 30, "TB"), (1 << 20, "GB"), (1 << 10, "MB")] {
        if kilobytes > 0 && kilobytes.is_multiple_of(factor) {
            return format!("{}{unit}", kilobytes / factor);
        }
    }
    match kilobytes {
        0 => "0".to_owned(),
        _ => format!("{kilobytes}kB"),
    }
}

fn check_time_zone(value: &str) -> Option<String> {
    repr::TimeZone::shown_setting(value).ok()
}

/// `ISO, MDY` and its variants. A style or an order that is not given is the current one; German
/// dates begin with the day.
///
/// # Errors
/// What is wrong with the value.
fn check_date_style(value: &str, current: &str) -> std::result::Result<String, String> {
    let (mut style, mut order) = (None, None);
    let words = value.split([',', ' ']).filter(|word| !word.is_empty());
    for word in words {
        let lower = word.to_ascii_lowercase();
        let (place, meaning) = match lower.as_str() {
            "iso" => (&mut style, "ISO"),
            "sql" => (&mut style, "SQL"),
            "german" => (&mut style, "German"),
            word if word.starts_with("postgres") => (&mut style, "Postgres"),
            "ymd" => (&mut order, "YMD"),
            "dmy" => (&mut order, "DMY"),
            word if word.starts_with("euro") => (&mut order, "DMY"),
            "mdy" | "us" => (&mut order, "MDY"),
            word if word.starts_with("noneuro") => (&mut order, "MDY"),
            _ => return Err(format!("Unrecognized key word: \"{word}\".")),
        };
        if place
            .replace(meaning)
            .is_some_and(|before| before != meaning)
        {
            return Err("Conflicting \"datestyle\" specifications.".to_owned());
        }
    }
    if style == Some("German") {
        order.get_or_insert("DMY");
    }
    let (current_style, current_order) = current.split_once(", ").unwrap_or(("ISO", "MDY"));
    Ok(format!(
        "{}, {}",
        style.unwrap_or(current_style),
        order.unwrap_or(current_order)
    ))
}

/// The values of a SET statement as one text.
pub fn setting_text(name: &str, values: &[String]) -> String {
    if name.eq_ignore_ascii_case("search_path") {
        let quoted: Vec<String> = values.iter().map(|v| syntax::name::quote(v)).collect();
        quoted.join(", ")
    } else {
        values.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_sorted_for_the_search() {
        for settings in [SETTINGS, ACCEPTED] {
            assert!(settings.windows(2).all(|w| w[0].name < w[1].name));
        }
    }

    #[test]
    fn values_read_by_every_statement_follow_each_change() {
        let hot = |s: &Settings| {
            (
                s.statement_timeout(),
                s.idle_in_transaction_timeout(),
                s.read_only_by_default(),
                s.relaxed_reads(),
            )
        };
        let ms = |n| Some(Duration::from_millis(n));
        let mut s = Settings::new("me");
        s.set_base("statement_timeout", "7").unwrap();
        assert_eq!(hot(&s), (ms(7), None, false, false));
        s.begin_transaction();
        s.set("default_transaction_read_only", "on", false).unwrap();
        s.set("transaction_isolation", "serializable", true)
            .unwrap();
        s.set("idle_in_transaction_session_timeout", "9", true)
            .unwrap();
        assert_eq!(hot(&s), (ms(7), ms(9), true, true));
        s.end_transaction(false);
        assert_eq!(hot(&s), (ms(7), None, false, false));
        s.set("statement_timeout", "8", false).unwrap();
        s.reset("statement_timeout").unwrap();
        assert_eq!(s.statement_timeout(), ms(7));
        s.set("statement_timeout", "0", false).unwrap();
        s.reset_all();
        assert_eq!(s.statement_timeout(), ms(7));
    }

    #[test]
    fn rollback_takes_set_back_and_commit_keeps_it() {
        let mut s = Settings::new("me");
        s.begin_transaction();
        s.set("statement_timeout", "5000", false).unwrap();
        s.set("application_name", "x", true).unwrap();
        assert_eq!(
            (s.known("statement_timeout"), s.known("application_name")),
            ("5s", "x")
        );
        s.end_transaction(false);
        assert_eq!(
            (s.known("statement_timeout"), s.known("application_name")),
            ("0", "")
        );
        s.begin_transaction();
        s.set("statement_timeout", "2min", false).unwrap();
        s.end_transaction(true);
        assert_eq!(s.statement_timeout(), Some(Duration::from_secs(120)));
    }

    #[test]
    fn the_name_of_an_application_is_cut_between_characters() {
        let mut s = Settings::new("me");
        s.set("application_name", &"ü".repeat(20_000), false)
            .unwrap();
        assert_eq!(s.known("application_name"), "ü".repeat(31));
    }

    #[test]
    fn a_savepoint_restores_both_kinds_of_set_and_keeps_custom_names() {
        let mut s = Settings::new("me");
        s.begin_transaction();
        s.set("statement_timeout", "1s", false).unwrap();
        s.set("application_name", "x", true).unwrap();
        let saved = s.save();
        assert!(!s.differ_from(&saved));
        s.set("statement_timeout", "2s", true).unwrap();
        s.set("application_name", "y", false).unwrap();
        s.set("myapp.user", "7", false).unwrap();
        assert!(s.differ_from(&saved));
        s.restore(saved.clone());
        let both = (s.known("statement_timeout"), s.known("application_name"));
        assert_eq!(both, ("1s", "x"));
        assert_eq!(s.statement_timeout(), Some(Duration::from_secs(1)));
        assert_eq!(s.get("myapp.user"), Some(""));
        s.end_transaction(true);
        let both = (s.known("statement_timeout"), s.known("application_name"));
        assert_eq!(both, ("1s", ""));
    }

    #[test]
    fn settings_of_the_connection_are_numbers_and_0_is_what_the_system_does() {
        let system = TcpSettings {
            idle_s: 7200,
            interval_s: 75,
            count: 9,
            user_timeout_ms: 0,
        };
        let mut s = Settings::new("me").with_connection(None, system);
        assert_eq!(s.tcp(), system);
        for (name, value, shown) in [
            ("tcp_keepalives_idle", "10", "10"),
            ("tcp_keepalives_idle", "2min", "120"),
            ("tcp_keepalives_interval", "0", "75"),
            ("tcp_user_timeout", "3s", "3000"),
            ("tcp_keepalives_count", "3", "3"),
        ] {
            s.set(name, value, false).unwrap();
            assert_eq!(s.known(name), shown, "{name}");
        }
        let wanted = TcpSettings {
            idle_s: 120,
            interval_s: 75,
            count: 3,
            user_timeout_ms: 3000,
        };
        assert_eq!(s.tcp(), wanted);
        for (name, value) in [
            ("tcp_keepalives_idle", "40000"),
            ("tcp_keepalives_idle", "-1"),
            ("tcp_keepalives_count", "128"),
            ("tcp_user_timeout", "soon"),
        ] {
            let error = s.set(name, value, false).err().unwrap();
            assert_eq!(error.sqlstate, SqlState::INVALID_PARAMETER_VALUE, "{name}");
        }
        s.reset_all();
        assert_eq!(s.tcp(), system);
    }

    #[test]
    fn time_zones_are_shown_as_postgres_shows_them() {
        let mut s = Settings::new("me");
        for (value, shown) in [
            ("cet", "CET"),
            ("pst", "PST"),
            ("us/pacific", "US/Pacific"),
            ("+05:30", "+05:30"),
            ("utc-3", "UTC-3"),
            ("+05", "<+05>-05"),
            ("-7.5", "<-07:30>+07:30"),
            ("<+05:30>-05:30", "<+05:30>-05:30"),
        ] {
            s.set("timezone", value, false).unwrap();
            assert_eq!(s.known("timezone"), shown, "{value}");
        }
        for unknown in ["", " utc", "nowhere"] {
            let error = s.set("timezone", unknown, false).err().unwrap();
            assert_eq!(
                error.sqlstate,
                SqlState::INVALID_PARAMETER_VALUE,
                "{unknown}"
            );
        }
    }

    #[test]
    fn users_have_settings_of_their_own() {
        let mut s = Settings::new("me");
        assert_eq!(s.get("myapp.user_id"), None);
        s.set("MyApp.user_id", "7", false).unwrap();
        s.begin_transaction();
        s.set("myapp.user_id", "8", true).unwrap();
        s.set("myapp.tenant", "a", true).unwrap();
        let both = |s: &Settings| {
            [
                s.get("myapp.user_id").map(str::to_owned),
                s.get("myapp.tenant").map(str::to_owned),
            ]
        };
        assert_eq!(both(&s), [Some("8".into()), Some("a".into())]);
        s.end_transaction(true);
        assert_eq!(both(&s), [Some("7".into()), Some(String::new())]);
        s.reset("myapp.user_id").unwrap();
        assert_eq!(s.get("myapp.user_id"), Some(""));
        for (name, sqlstate) in [
            ("myapp.1a", SqlState::INVALID_NAME),
            ("clusterd.nosuch", SqlState::UNDEFINED_OBJECT),
        ] {
            let error = s.set(name, "1", false).err().unwrap();
            assert_eq!(error.sqlstate, sqlstate, "{name}");
        }
    }

    #[test]
    fn the_isolation_level_is_one_that_postgres_has() {
        let mut s = Settings::new("me");
        let shown = |s: &Settings| {
            (
                s.known("transaction_isolation").to_owned(),
                s.known("clusterd.isolation").to_owned(),
            )
        };
        for (said, level, means) in [
            ("read committed", "repeatable read", STRICT),
            ("repeatable read", "repeatable read", STRICT),
            ("strict serializable", "repeatable read", STRICT),
            ("serializable", "serializable", "serializable"),
        ] {
            s.set("default_transaction_isolation", said, false).unwrap();
            assert_eq!(shown(&s), (level.into(), means.into()), "{said}");
        }
    }

    #[test]
    fn only_serializable_transactions_read_stale_data() {
        use StaleReads::{Always, Never, WithoutMajority};
        for (isolation, asked, fallback, means, stale_reads) in [
            (STRICT, SERIALIZABLE, "on", SERIALIZABLE, WithoutMajority),
            (STRICT, SERIALIZABLE, "off", SERIALIZABLE, Never),
            (
                READ_COMMITTED,
                SERIALIZABLE,
                "on",
                SERIALIZABLE,
                WithoutMajority,
            ),
            (
                SERIALIZABLE,
                READ_COMMITTED,
                "on",
                SERIALIZABLE,
                WithoutMajority,
            ),
            (STALE, READ_COMMITTED, "off", STALE, Always),
            (STALE, SERIALIZABLE, "on", STALE, Always),
            (STALE, "repeatable read", "on", STRICT, Never),
        ] {
            let mut s = Settings::new("me");
            s.set("clusterd.isolation", isolation, false).unwrap();
            s.set("clusterd.stale_read_fallback", fallback, false)
                .unwrap();
            s.set("default_transaction_isolation", asked, false)
                .unwrap();
            // Setting what is shown selects the same level again.
            for name in ["default_transaction_isolation", "clusterd.isolation"] {
                let shown = s.known(name).to_owned();
                s.set(name, &shown, false).unwrap();
                let got = (s.known("clusterd.isolation"), s.stale_reads());
                assert_eq!(got, (means, stale_reads), "{isolation}, {asked}, {name}");
            }
        }
    }

    #[test]
    fn bad_values_are_named() {
        let mut s = Settings::new("me");
        assert_eq!(
            s.set("nosuch", "1", false).err().unwrap().sqlstate,
            SqlState::UNDEFINED_OBJECT
        );
        assert_eq!(
            s.set("WAL_Buffers", "1", false).err().unwrap().sqlstate,
            SqlState::FEATURE_NOT_SUPPORTED
        );
        assert_eq!(
            s.set("statement_timeout", "5 parsecs", false)
                .err()
                .unwrap()
                .sqlstate,
            SqlState::INVALID_PARAMETER_VALUE
        );
        assert_eq!(
            s.set("server_version", "9", false).err().unwrap().sqlstate,
            SqlState::CANT_CHANGE_RUNTIME_PARAM
        );
        assert_eq!(
            s.set("datestyle", "klingon", false).err().unwrap().sqlstate,
            SqlState::INVALID_PARAMETER_VALUE
        );
    }
}

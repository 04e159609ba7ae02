//! Facts by which a source follows the migrations of its upstream. From feature level 4 on.

use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The options of a source that outlast its statement, and the upstream objects that it has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSettings {
    /// AUTO ADD COLUMNS.
    pub adds_columns: bool,
    /// AUTO ADD TABLES.
    pub adds_tables: bool,
    /// KEEP SCHEMAS.
    pub keeps_schemas: bool,
    /// The upstream schemas of FOR SCHEMAS. Empty: all.
    pub schemas: Vec<String>,
    /// The schemas and names of upstream tables that AUTO ADD TABLES passes over: those that were
    /// excluded, that were there before the option, or that were added once.
    pub seen: BTreeSet<(String, String)>,
    pub enums: Vec<FollowedEnum>,
    /// The OIDs of the PostgreSQL tables in `seen` that are not followed. They stay out under any name.
    pub skipped: BTreeSet<u32>,
    /// KEEP COLLATIONS.
    pub keeps_collations: bool,
}

/// An enum type here that stands for one of PostgreSQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowedEnum {
    pub ty: GlobalId,
    /// The upstream OID, schema and name.
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// For each label here, its upstream OID.
    pub labels: Vec<u32>,
}

/// The state of a PostgreSQL table's catalog entries, as of the last comparison that found a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostgresTracking {
    /// The table's `relfilenode`. Every rewrite changes it.
    pub file: u32,
    /// The transaction that has set the options of the publication.
    pub publication_altered_by: u32,
    pub partitions: Vec<PostgresPartition>,
    /// One for each column here.
    pub columns: Vec<TrackedColumn>,
    /// The numbers and names of published columns that the table here lacks.
    pub ignored: Vec<(i16, String)>,
    /// Names that dropped and ignored columns have had since the last copy.
    pub retired: BTreeSet<String>,
    /// Since the last copy, the stream has stopped at each column that it did not know. So no value
    /// of a new column has been passed over.
    pub stops_at_new_columns: bool,
    /// Nobody has asked for the copy, so it must not keep upstream statements waiting.
    pub copy_gives_way: bool,
    /// The number of upstream columns, including dropped and unpublished ones.
    pub column_count: i16,
    /// The schemas and names that the table has been renamed to. Another table may take any of them.
    pub later_names: BTreeSet<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PostgresPartition {
    pub oid: u32,
    pub file: u32,
    /// The transaction that has made it a partition.
    pub attached_by: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrackedColumn {
    /// The column is in TEXT COLUMNS.
    pub is_text: bool,
    /// The transaction that has last written the column's row of `pg_attribute`.
    pub altered_by: u32,
    /// The OID of the expression of a generated column.
    pub expression: Option<u32>,
    /// The OIDs and names of the labels of an enum.
    pub labels: Vec<(u32, String)>,
    /// The other names and types that the column has had since the last copy. The stream may still
    /// have rows with them.
    pub earlier: BTreeSet<(String, (u32, i32))>,
    /// For a column that was added since the last copy: its value in rows from before.
    pub initial: Option<InitialValue>,
}

/// A value in PostgreSQL's text format, or NULL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialValue(pub Option<String>);

/// The choices about a MySQL table's columns that its types do not show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MySqlTracking {
    /// The names of upstream columns that the table here lacks.
    pub ignored: Vec<String>,
    /// See [`PostgresTracking::copy_gives_way`].
    pub copy_gives_way: bool,
}

//! The columns of the rows in which a source or sink keeps its progress.
//!
//! This is a stored format. Columns keep their places.

use crate::Column;
use repr::SqlType;
use std::sync::LazyLock;

pub const COLUMNS: [(&str, SqlType); 13] = [
    ("table_oid", SqlType::Oid),
    ("copy", SqlType::Int64),
    ("status", SqlType::Text),
    ("error", SqlType::Text),
    ("hint", SqlType::Text),
    ("position", SqlType::Text),
    ("runner", SqlType::Text),
    ("rows", SqlType::Int64),
    ("bytes", SqlType::Int64),
    ("rows_per_second", SqlType::Int64),
    ("bytes_per_second", SqlType::Int64),
    ("lag_bytes", SqlType::Int64),
    ("behind_since", SqlType::TimestampTz(None)),
];

pub fn columns() -> &'static [Column] {
    static ALL: LazyLock<[Column; COLUMNS.len()]> = LazyLock::new(|| {
        COLUMNS.map(|(name, ty)| Column {
            name: name.to_owned(),
            ty,
            nullable: true,
        })
    });
    &*ALL
}

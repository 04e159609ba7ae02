//! Names of files and folders that other programs keep beside their data.

/// Hadoop, Spark and Hive write `_SUCCESS`, `_temporary/` and `.part-0.crc`. But `_day=1` is a
/// partition, and `_draft.csv` a file like others.
pub fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains(['=', '.']))
}

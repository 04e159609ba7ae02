//! The manifest of an export, and the names of its files.

use serde::{Deserialize, Serialize};

/// Spark, Athena and Arrow do not take a name with an underscore at its start for data.
pub(super) const NAME: &str = "_clusterd_manifest.json";
pub(super) const VERSION: u32 = 1;
const FILE_PREFIX: &str = "clusterd-";

/// The format details that a reader of the files needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// As in the option FORMAT.
    pub format: String,
    /// Whether each file begins with a line of column names.
    pub header: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub version: u32,
    #[serde(flatten)]
    pub layout: Layout,
    pub rows: u64,
    pub files: Vec<File>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct File {
    /// Beside the manifest.
    pub name: String,
    pub bytes: u64,
}

pub(super) fn file_name(export: u128, number: usize, layout: &Layout) -> String {
    let extension = match layout.format.as_str() {
        "text" => "txt",
        "json" => "jsonl",
        format => format,
    };
    format!("{FILE_PREFIX}{export:032x}-{number:05}.{extension}")
}

/// Whether [`file_name`] has made this name.
pub(super) fn is_file_name(name: &str) -> bool {
    let parts = name.strip_prefix(FILE_PREFIX).and_then(|rest| {
        let (export, rest) = rest.split_once('-')?;
        Some((export, rest.split_once('.')?.0))
    });
    parts.is_some_and(|(export, number)| {
        export.len() == 32
            && export.bytes().all(|b| b.is_ascii_hexdigit())
            && number.parse::<usize>().is_ok()
    })
}

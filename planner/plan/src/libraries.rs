//! The libraries whose results can change while a plan stays the same.
//!
//! A corrected function gets a new name, so a plan normally computes the same bytes in every release. Stored
//! results of a plan that uses one of these libraries are valid only under the same version of it.

use crate::lir::{Dataflow, ExportKind, Node, dataflow_exprs_mut};
use crate::{ScalarExpr, TableFunc};
use repr::SqlType;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use xxhash_rust::xxh3::Xxh3;

/// Enough to notice a library that rounds one result in a thousand differently.
const MATH_SAMPLES: u32 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Library {
    Math,
    TimeZones,
    Unicode,
    Stemmers,
    Collations,
}

impl Library {
    /// Names the library, and its version in this process.
    pub fn version(self) -> &'static str {
        static MATH: LazyLock<String> =
            LazyLock::new(|| format!("math library {:016x}", math_fingerprint()));
        static ZONES: LazyLock<String> =
            LazyLock::new(|| format!("time zone rules {}", repr::time::IANA_TZDB_VERSION));
        static UNICODE: LazyLock<String> = LazyLock::new(unicode_versions);
        match self {
            Library::Math => &MATH,
            Library::TimeZones => &ZONES,
            Library::Unicode => &UNICODE,
            Library::Collations => collation::LIBRARY_VERSION,
            Library::Stemmers => text_search::LIBRARY_VERSIONS,
        }
    }
}

pub fn used_by(dataflow: &Dataflow) -> BTreeSet<Library> {
    let mut used = UsedLibraries::default();
    let tables = dataflow.sources.values().flat_map(|source| &source.types);
    let indexes = dataflow.indexes.values().flat_map(|index| &index.types);
    tables
        .chain(indexes)
        .for_each(|column| used.add_type(&column.ty));
    dataflow_exprs_mut(&mut dataflow.clone(), &mut |expr| used.add_expression(expr));
    for export in &dataflow.exports {
        if let ExportKind::Index { key, types } = &export.kind {
            key.iter().for_each(|expr| used.add_expression(expr));
            types.iter().for_each(|column| used.add_type(&column.ty));
        }
    }
    let mut nodes: Vec<&Node> = dataflow.objects.iter().map(|(_, node)| node).collect();
    while let Some(node) = nodes.pop() {
        if let Node::FlatMap { func, .. } = node {
            used.add_table_function(func);
        }
        nodes.extend(node.children());
    }
    used.0
}

#[derive(Default)]
struct UsedLibraries(BTreeSet<Library>);

impl UsedLibraries {
    /// `citext` is sorted by its lower case.
    fn add_type(&mut self, ty: &SqlType) {
        self.0.extend(
            ty.contains(&|ty| *ty == SqlType::Citext)
                .then_some(Library::Unicode),
        );
    }

    fn add_expression(&mut self, expr: &ScalarExpr) {
        expr.visit(&mut |expr| {
            if let ScalarExpr::Call { func, ty, .. } = expr {
                self.add_type(ty);
                self.0
                    .extend(func.uses_math_library().then_some(Library::Math));
                self.0
                    .extend(func.uses_time_zones(ty).then_some(Library::TimeZones));
                self.0
                    .extend(func.uses_unicode_tables().then_some(Library::Unicode));
                self.0
                    .extend(func.stems_words().then_some(Library::Stemmers));
                self.0.extend(
                    func.name()
                        .starts_with("collation_")
                        .then_some(Library::Collations),
                );
            }
        });
    }

    fn add_table_function(&mut self, func: &TableFunc) {
        match func {
            TableFunc::GenerateSeriesTimestampTz => self.0.extend([Library::TimeZones]),
            TableFunc::RegexpMatches | TableFunc::RegexGroups => self.0.extend([Library::Unicode]),
            TableFunc::Json(_) => self.0.extend([Library::TimeZones, Library::Unicode]),
            TableFunc::Search(_) => self.0.extend([Library::Unicode, Library::Stemmers]),
            TableFunc::InStep { calls, .. } => calls
                .iter()
                .for_each(|call| self.add_table_function(&call.func)),
            TableFunc::Record { of } => self.add_table_function(of),
            TableFunc::GenerateSeriesInt32
            | TableFunc::GenerateSeriesInt64
            | TableFunc::GenerateSeriesTimestamp
            | TableFunc::GenerateSeriesNumeric
            | TableFunc::GenerateSubscripts
            | TableFunc::Unnest { .. }
            | TableFunc::Repeat
            | TableFunc::Once { .. }
            | TableFunc::ExpandArray { .. }
            | TableFunc::OptionsToTable
            | TableFunc::AclExplode
            | TableFunc::Periods => {}
        }
    }
}

/// Three crates have their own tables. That of regular expressions tells its version only by the ages of
/// characters that it knows.
fn unicode_versions() -> String {
    let is_known = |age: &u8| regex::Regex::new(&format!(r"\p{{Age={age}.0}}")).is_ok();
    let of_regex = (15..u8::MAX).take_while(is_known).last().unwrap_or(0);
    let [of_std, of_forms] = [
        char::UNICODE_VERSION,
        unicode_normalization::UNICODE_VERSION,
    ]
    .map(|(major, minor, _)| format!("{major}.{minor}"));
    format!("Unicode tables {of_std}/{of_forms}/{of_regex}")
}

/// The results of the system's library may differ between its versions, and between processors.
fn math_fingerprint() -> u64 {
    let mut hasher = Xxh3::new();
    let functions = [
        f64::exp,
        f64::ln,
        f64::log10,
        f64::cbrt,
        f64::sin,
        f64::cos,
        f64::tan,
        f64::asin,
        f64::acos,
        f64::atan,
        f64::sinh,
        f64::cosh,
        f64::tanh,
        f64::ln_1p,
        |x: f64| x.atan2(0.7),
        |x: f64| x.powf(x),
    ];
    for sample in 1..=MATH_SAMPLES {
        let argument = std::hint::black_box(f64::from(sample) / 1000.0);
        for function in functions {
            hasher.update(&function(argument).to_le_bytes());
        }
    }
    hasher.digest()
}

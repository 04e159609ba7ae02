//! The text of docs/reference/functions.md, made from the tables of functions.

use super::table::{AGGREGATES, FUNCTIONS, GRAMMAR, OF_THE_PLANNER, WINDOWS};
use super::{Signature, parse_line, range};
use repr::{RangeKind, SqlType};

const HEAD: &str = "# Functions
All functions that clusterd has. They mean the same as in PostgreSQL 15, unless [sql.md](sql.md) names a difference. Types have their short names: `int4` is integer, `float8` double precision, and
`bpchar` character(n). `...` means that the last argument may repeat.

This page is generated from `planner/src/func/table.rs`. Change that file, then run `UPDATE_GOLDENFILES=1 cargo test --workspace --test it -- functions`.
";

/// All functions with their signatures and descriptions, in Markdown.
///
/// # Panics
/// If a signature has no description.
pub fn reference() -> String {
    let mut page = HEAD.to_owned();
    for table in [GRAMMAR, FUNCTIONS, OF_THE_PLANNER, AGGREGATES, WINDOWS] {
        let mut group: Vec<String> = vec![];
        for line in table.lines().filter(|line| !line.is_empty()) {
            if let Some(title) = line.strip_prefix("# ") {
                assert!(group.is_empty(), "no description of {group:?}");
                page += &format!("\n## {title}\n| function | description |\n|---|---|\n");
            } else if let Some(description) = line.strip_prefix(": ") {
                page += &format!("| {} | {description} |\n", group.join("<br>"));
                group.clear();
            } else {
                group.push(shown(
                    &parse_line(line, RangeKind::Int32),
                    range::is_generic(line),
                ));
            }
        }
        assert!(group.is_empty(), "no description of {group:?}");
    }
    page
}

fn shown(signature: &Signature, is_generic: bool) -> String {
    let short_name = |ty: &SqlType| match ty {
        SqlType::Range(_) if is_generic => "anyrange".to_owned(),
        SqlType::Multirange(_) if is_generic => "anymultirange".to_owned(),
        SqlType::Int32 if is_generic => "anyelement".to_owned(),
        other => short_name(other),
    };
    let args: Vec<String> = signature.args.iter().map(short_name).collect();
    let more = if signature.variadic { " ..." } else { "" };
    let (name, ret) = (signature.name, short_name(&signature.ret));
    format!("`{name}({}{more})` → {ret}", args.join(", "))
}

fn short_name(ty: &SqlType) -> String {
    match ty {
        SqlType::Array(element) => format!("{}[]", element.typname()),
        other => other.typname(),
    }
}

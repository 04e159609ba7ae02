//! The built-in functions as `pg_proc` lists them, with their OIDs.

use crate::builtin::types::io_functions;
use crate::func;
use plan::Func;
use repr::{Level, SqlType};
use std::collections::BTreeSet;
use std::sync::OnceLock;
use syntax::similar::closest_of_many;

/// A function of pg_catalog.
#[derive(Debug)]
pub struct Function {
    pub oid: u32,
    pub name: &'static str,
    pub args: Vec<SqlType>,
    pub variadic: bool,
    pub ret: SqlType,
    /// `pg_proc.prokind`: `f` for a function, `a` for an aggregate, `w` for a window function.
    pub kind: &'static str,
    /// `pg_proc.prosrc`.
    pub source: &'static str,
}

/// Functions get their OIDs in the order of their names, from here on.
const FIRST_OID: u32 = 13_000;

/// All functions, by OID.
pub fn functions() -> &'static [Function] {
    static FUNCTIONS: OnceLock<Vec<Function>> = OnceLock::new();
    FUNCTIONS.get_or_init(|| {
        let mut signatures: Vec<(&func::Signature, &'static str)> = func::all_functions()
            .into_iter()
            .map(|s| (s, "f"))
            .collect();
        let aggregates: &'static [func::Signature] = aggregates();
        signatures.extend(aggregates.iter().map(|s| (s, "a")));
        static OTHERS: OnceLock<Vec<func::Signature>> = OnceLock::new();
        let others = OTHERS.get_or_init(|| func::parse_signatures(func::table::OF_THE_PLANNER));
        signatures.extend(others.iter().map(|s| (s, "f")));
        static WINDOWS: OnceLock<Vec<func::Signature>> = OnceLock::new();
        let windows = WINDOWS.get_or_init(|| func::parse_signatures(func::table::WINDOWS));
        signatures.extend(windows.iter().map(|s| (s, "w")));
        signatures.sort_by_key(|(s, _)| (s.name, postgres_name(s.func)));
        let numbered = signatures
            .into_iter()
            .zip(FIRST_OID..)
            .map(|((signature, kind), oid)| Function {
                oid,
                name: signature.name,
                args: signature.args.clone(),
                variadic: signature.variadic,
                ret: signature.ret.clone(),
                kind,
                source: postgres_name(signature.func),
            });
        let mut all: Vec<Function> = numbered.collect();
        let distinct: BTreeSet<(u32, &str)> =
            io_functions().map(|(name, oid)| (oid, name)).collect();
        all.extend(distinct.into_iter().map(|(oid, name)| Function {
            oid,
            name,
            args: vec![],
            variadic: false,
            ret: SqlType::Void,
            kind: "f",
            source: name,
        }));
        all.sort_by_key(|f| f.oid);
        all
    })
}

/// PostgreSQL's name of a function: the first one that plans had for it, without later corrections.
fn postgres_name(name: &'static str) -> &'static str {
    let first = Func::by_name(name).and_then(|func| func.at_level(Level(0)));
    first.map_or(name, Func::name)
}

fn aggregates() -> &'static [func::Signature] {
    static AGGREGATE_SIGNATURES: OnceLock<Vec<func::Signature>> = OnceLock::new();
    AGGREGATE_SIGNATURES.get_or_init(|| func::parse_signatures(func::table::AGGREGATES))
}

pub fn by_name(name: &str) -> impl Iterator<Item = &'static Function> {
    functions().iter().filter(move |f| f.name == name)
}

/// The function that a name without one resembles.
pub(crate) fn similar_function(name: &str) -> Option<&'static str> {
    match by_name(name).next() {
        Some(_) => None,
        None => closest_of_many(name, functions().iter().map(|f| f.name)),
    }
}

impl Function {
    /// Whether it reads or writes the values of a type.
    pub fn is_for_values(&self) -> bool {
        self.oid < FIRST_OID
    }

    /// `text, VARIADIC integer`, as `\df` prints it.
    pub fn arguments(&self) -> String {
        let last = self.args.len().saturating_sub(1);
        let name = |(i, ty): (usize, &SqlType)| {
            if self.variadic && i == last {
                format!("VARIADIC {}", ty.base_name())
            } else {
                ty.base_name()
            }
        };
        let names: Vec<String> = self.args.iter().enumerate().map(name).collect();
        names.join(", ")
    }

    /// The function's unique name in information_schema.
    pub fn specific_name(&self) -> String {
        format!("{}_{}", self.name, self.oid)
    }

    /// `lower(text)`: how `regprocedure` is written.
    pub fn signature(&self) -> String {
        let types: Vec<String> = self.args.iter().map(SqlType::base_name).collect();
        format!("{}({})", self.name, types.join(","))
    }
}

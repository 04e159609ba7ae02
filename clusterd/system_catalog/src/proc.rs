//! Functions as objects: pg_proc, and looking functions up by name or OID.

use super::object::SYSTEM_OWNER;
use super::table::{Table, vector};
use planner::builtin::functions::{Function, functions};
use planner::builtin::schema_oid;
use planner::query::function::table_function::is_table_function;
use planner::session::PG_CATALOG;
use repr::{Datum, RowArena, SqlType};

pub(super) fn by_oid(oid: u32) -> Option<&'static Function> {
    let all = functions();
    all.binary_search_by_key(&oid, |f| f.oid)
        .ok()
        .map(|i| &all[i])
}

pub(super) const INTERNAL_LANGUAGE: u32 = 12;

pub(super) fn pg_proc(table: &mut Table) {
    let arena = RowArena::new();
    for function in functions() {
        let variadic = if function.variadic {
            function.args.last().map_or(0, SqlType::oid)
        } else {
            0
        };
        table.add(&[
            ("oid", Datum::Oid(function.oid)),
            ("proname", Datum::String(function.name)),
            (
                "pronamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("proowner", Datum::Oid(SYSTEM_OWNER)),
            ("prolang", Datum::Oid(INTERNAL_LANGUAGE)),
            ("procost", Datum::Float32(1.0)),
            ("provariadic", Datum::Oid(variadic)),
            ("prokind", Datum::String(function.kind)),
            ("proisstrict", Datum::TRUE),
            ("proretset", Datum::from(is_table_function(function.name))),
            ("provolatile", Datum::String("i")),
            ("proparallel", Datum::String("s")),
            (
                "pronargs",
                Datum::Int16(i16::try_from(function.args.len()).unwrap_or(i16::MAX)),
            ),
            ("prorettype", Datum::Oid(function.ret.oid())),
            (
                "proargtypes",
                vector(function.args.iter().map(|t| Datum::Oid(t.oid())), &arena),
            ),
            ("prosrc", Datum::String(function.source)),
        ]);
    }
}

/// Built-in aggregates are not made of other functions here, so only their kinds are known.
pub(super) fn pg_aggregate(table: &mut Table) {
    for function in functions().iter().filter(|f| f.kind == "a") {
        let (kind, direct_args) = match function.name {
            "mode" => ("o", 0),
            "percentile_cont" | "percentile_disc" => ("o", 1),
            "rank" | "dense_rank" | "percent_rank" | "cume_dist" => ("h", 1),
            _ => ("n", 0),
        };
        table.add(&[
            ("aggfnoid", Datum::Oid(function.oid)),
            ("aggkind", Datum::String(kind)),
            ("aggnumdirectargs", Datum::Int16(direct_args)),
            ("aggfinalmodify", Datum::String("r")),
            ("aggmfinalmodify", Datum::String("r")),
            ("aggtranstype", Datum::Oid(function.ret.oid())),
        ]);
    }
}

//! `rank(...) WITHIN GROUP` and its like: where a row would stand among the rows of a group, which
//! are collected first.

use super::ordered::{compare, sorted};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // hypothetical(array of records, record, order, function)
    FuncDef::null_aware("hypothetical", hypothetical)
        .nullable()
        .since(Level(1)),
];

fn hypothetical<'a>(_: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let (order, function) = (a[2].unwrap_str(), a[3].unwrap_str());
    let row: Vec<Datum<'_>> = match a[1] {
        Datum::Record(record) => record.iter().collect(),
        _ => return Ok(Datum::Null),
    };
    let rows = sorted(a[0], order);
    let before = rows.partition_point(|other| compare(other, &row, order).is_lt());
    let peers = rows.partition_point(|other| compare(other, &row, order).is_le());
    let number = |n: usize| n as f64;
    Ok(Datum::Float64(match function {
        "rank" => number(before + 1),
        "dense_rank" => {
            let mut others = rows[..before].to_vec();
            others.dedup_by(|l, r| compare(l, r, order).is_eq());
            number(others.len() + 1)
        }
        "percent_rank" if rows.is_empty() => 0.0,
        "percent_rank" => number(before) / number(rows.len()),
        _ => number(peers + 1) / number(rows.len() + 1),
    }))
}

//! The columns of TPC-H's tables, and tpchgen's rows as ours.

use repr::Datum::{Int32, Int64, String as Text};
use repr::time::UNIX_TO_PG_EPOCH_DAYS;
use repr::{Date, Datum, Numeric, NumericTypmod, Row, SqlType};
use tpchgen::dates::TPCHDate;
use tpchgen::decimal::TPCHDecimal;
use tpchgen::generators::{Customer, LineItem, Nation, Order, Part, PartSupp, Region, Supplier};

use crate::Definition;
use crate::generator::define;

pub(crate) fn tables() -> Vec<Definition> {
    use SqlType::{Date, Int32, Int64, Text};
    const DECIMAL: SqlType = SqlType::Numeric(Some(NumericTypmod {
        precision: 15,
        scale: 2,
    }));
    vec![
        define(
            "region",
            &[0],
            &[
                ("r_regionkey", Int64),
                ("r_name", Text),
                ("r_comment", Text),
            ],
        ),
        define(
            "nation",
            &[0],
            &[
                ("n_nationkey", Int64),
                ("n_name", Text),
                ("n_regionkey", Int64),
                ("n_comment", Text),
            ],
        ),
        define(
            "part",
            &[0],
            &[
                ("p_partkey", Int64),
                ("p_name", Text),
                ("p_mfgr", Text),
                ("p_brand", Text),
                ("p_type", Text),
                ("p_size", Int32),
                ("p_container", Text),
                ("p_retailprice", DECIMAL),
                ("p_comment", Text),
            ],
        ),
        define(
            "supplier",
            &[0],
            &[
                ("s_suppkey", Int64),
                ("s_name", Text),
                ("s_address", Text),
                ("s_nationkey", Int64),
                ("s_phone", Text),
                ("s_acctbal", DECIMAL),
                ("s_comment", Text),
            ],
        ),
        define(
            "partsupp",
            &[0, 1],
            &[
                ("ps_partkey", Int64),
                ("ps_suppkey", Int64),
                ("ps_availqty", Int32),
                ("ps_supplycost", DECIMAL),
                ("ps_comment", Text),
            ],
        ),
        define(
            "customer",
            &[0],
            &[
                ("c_custkey", Int64),
                ("c_name", Text),
                ("c_address", Text),
                ("c_nationkey", Int64),
                ("c_phone", Text),
                ("c_acctbal", DECIMAL),
                ("c_mktsegment", Text),
                ("c_comment", Text),
            ],
        ),
        define(
            "orders",
            &[0],
            &[
                ("o_orderkey", Int64),
                ("o_custkey", Int64),
                ("o_orderstatus", Text),
                ("o_totalprice", DECIMAL),
                ("o_orderdate", Date),
                ("o_orderpriority", Text),
                ("o_clerk", Text),
                ("o_shippriority", Int32),
                ("o_comment", Text),
            ],
        ),
        define(
            "lineitem",
            &[0, 3],
            &[
                ("l_orderkey", Int64),
                ("l_partkey", Int64),
                ("l_suppkey", Int64),
                ("l_linenumber", Int32),
                ("l_quantity", DECIMAL),
                ("l_extendedprice", DECIMAL),
                ("l_discount", DECIMAL),
                ("l_tax", DECIMAL),
                ("l_returnflag", Text),
                ("l_linestatus", Text),
                ("l_shipdate", Date),
                ("l_commitdate", Date),
                ("l_receiptdate", Date),
                ("l_shipinstruct", Text),
                ("l_shipmode", Text),
                ("l_comment", Text),
            ],
        ),
    ]
}

pub(super) fn region(row: Region<'_>) -> Row {
    Row::pack([
        Int64(row.r_regionkey),
        Text(row.r_name),
        Text(row.r_comment),
    ])
}

pub(super) fn nation(row: Nation<'_>) -> Row {
    Row::pack([
        Int64(row.n_nationkey),
        Text(row.n_name),
        Int64(row.n_regionkey),
        Text(row.n_comment),
    ])
}

pub(super) fn part(row: Part<'_>) -> Row {
    Row::pack([
        Int64(row.p_partkey),
        Text(&row.p_name.to_string()),
        Text(&row.p_mfgr.to_string()),
        Text(&row.p_brand.to_string()),
        Text(row.p_type),
        Int32(row.p_size),
        Text(row.p_container),
        decimal(row.p_retailprice),
        Text(row.p_comment),
    ])
}

pub(super) fn supplier(row: Supplier) -> Row {
    Row::pack([
        Int64(row.s_suppkey),
        Text(&row.s_name.to_string()),
        Text(&row.s_address.to_string()),
        Int64(row.s_nationkey),
        Text(&row.s_phone.to_string()),
        decimal(row.s_acctbal),
        Text(&row.s_comment),
    ])
}

pub(super) fn part_supplier(row: PartSupp<'_>) -> Row {
    Row::pack([
        Int64(row.ps_partkey),
        Int64(row.ps_suppkey),
        Int32(row.ps_availqty),
        decimal(row.ps_supplycost),
        Text(row.ps_comment),
    ])
}

pub(super) fn customer(row: Customer<'_>) -> Row {
    Row::pack([
        Int64(row.c_custkey),
        Text(&row.c_name.to_string()),
        Text(&row.c_address.to_string()),
        Int64(row.c_nationkey),
        Text(&row.c_phone.to_string()),
        decimal(row.c_acctbal),
        Text(row.c_mktsegment),
        Text(row.c_comment),
    ])
}

pub(super) fn order(key: i64, row: &Order<'_>) -> Row {
    Row::pack([
        Int64(key),
        Int64(row.o_custkey),
        Text(row.o_orderstatus.as_str()),
        decimal(row.o_totalprice),
        date(row.o_orderdate),
        Text(row.o_orderpriority),
        Text(&row.o_clerk.to_string()),
        Int32(row.o_shippriority),
        Text(row.o_comment),
    ])
}

pub(super) fn line_item(order_key: i64, row: &LineItem<'_>) -> Row {
    Row::pack([
        Int64(order_key),
        Int64(row.l_partkey),
        Int64(row.l_suppkey),
        Int32(row.l_linenumber),
        decimal(TPCHDecimal(row.l_quantity * 100)),
        decimal(row.l_extendedprice),
        decimal(row.l_discount),
        decimal(row.l_tax),
        Text(row.l_returnflag),
        Text(row.l_linestatus),
        date(row.l_shipdate),
        date(row.l_commitdate),
        date(row.l_receiptdate),
        Text(row.l_shipinstruct),
        Text(row.l_shipmode),
        Text(row.l_comment),
    ])
}

fn decimal(hundredths: TPCHDecimal) -> Datum<'static> {
    Datum::Numeric(Numeric::from_parts(hundredths.0.into(), 2).expect("19 digits fit"))
}

fn date(date: TPCHDate) -> Datum<'static> {
    Datum::Date(Date(date.to_unix_epoch() - UNIX_TO_PG_EPOCH_DAYS))
}

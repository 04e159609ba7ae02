//! The rewrites for maintained plans against the interpreter, on random SQL: they look for the
//! plans that lowering makes of outer joins and subqueries.

use super::{CLUSTER, Runner, Sql, maintained_steps, plan_definition};
use crate::lower_lir::Lowered;
use crate::lower_lir::reference::rows_of;
use crate::optimize::{CatalogOracle, ExportSpec, optimize_dataflow};
use crate::transform::random::{Dice, Relation, Relations};
use catalog::{Column, ItemKind, KeyConstraint, KeyConstraintKind, Table};
use plan::explain::{NoNames, explain_dataflow, explain_mir};
use repr::{FormatCtx, GlobalId, Level, ShardId, TimeZone};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Name, type, ordinary values, and values at the ends of the type.
const COLUMNS: &[(&str, &str, &str, &str)] = &[
    ("k", "int", "0;1;2", "3"),
    ("i", "int", "-7;-5;-1;0;1;4;5;9", "2147483647;-2147483648"),
    (
        "l",
        "bigint",
        "-6;-2;0;3;5",
        "9223372036854775807;9223372036854775806;-9223372036854775808",
    ),
    (
        "n",
        "numeric",
        "-2.5;-0.5;0;1;1.0;1.00;2.49;2.5",
        "NaN;Infinity;-Infinity;1e60;-1e60;1e-50",
    ),
    ("m", "numeric(10,2)", "-1.5;0;1;2.25", "NaN"),
    ("f", "float8", "0;-0;1.5", "NaN"),
    ("t", "text", "a;b;ab", ""),
    (
        "d",
        "date",
        "2024-01-31;2024-02-29;2024-03-01;2024-03-31;2024-03-30",
        "infinity;-infinity;5874897-12-31",
    ),
    (
        "ts",
        "timestamp",
        "2024-01-31;2024-02-29;2024-02-29 00:00:10;2024-02-28 23:59:51;2024-03-31",
        "infinity;-infinity;294276-12-31 23:59:59;4714-11-24 BC",
    ),
    (
        "tz",
        "timestamptz",
        "2024-03-30 12:00Z;2024-03-31 11:00Z;2024-03-31 12:00Z;2024-03-30 23:00Z",
        "infinity;-infinity",
    ),
    (
        "ints",
        "int[]",
        "{};{1};{1,0,1};{4,NULL,4,5}",
        "{{1,4},{4,0}};[3:4]={5,5};{NULL}",
    ),
    ("nums", "numeric[]", "{1.0,2.5,1.00};{0}", "{NaN,NaN}"),
];

const KEYS: &[&str] = &[
    "a.i = b.i",
    "a.t = b.t",
    "a.n = b.m",
    "a.k = b.l",
    "b.i = any (a.ints)",
    "a.l = any (b.ints)",
    "b.n = any (a.nums)",
    "a.i is not distinct from b.i",
    "a.n is not distinct from b.m",
    "a.f is not distinct from b.f",
    "a.id is not distinct from b.k",
    "(a.t, a.k) is not distinct from (b.t, b.k)",
];

const BANDS: &[&str] = &[
    "b.i between a.i - 4 and a.i + 1",
    "b.i > a.i - 5 and b.i < a.i + 5",
    "b.i between a.i + 2 and a.i - 2",
    "b.i between a.i and a.i",
    "b.i + 1 between a.l + 3 and a.l + 6",
    "b.l between a.l - 1 and a.l",
    "b.l between a.l::numeric - 0.5 and a.l::numeric + 1",
    "abs(a.i - b.i) <= 4",
    "b.n between a.n - 1.5 and a.n + 0.01",
    "b.n between a.m + 1 and a.m + 1.5",
    "b.n - a.n between -1 and 2",
    "b.n - a.n >= 0 and b.n <= a.n + 1 and a.k = b.k and b.k between a.i - 1 and a.i + 5",
    "b.d between a.d - 1 and a.d + 30",
    "b.d - a.d between 1 and 31",
    "b.d between a.d + interval '1 month' and a.d + interval '1 month'",
    "b.ts between a.ts - interval '10 s' and a.ts",
    "b.ts between a.ts - interval '1 month' and a.ts - interval '1 month -10 s'",
    "b.ts between a.d and a.d + 1",
    "b.ts >= a.ts and b.ts - a.ts <= interval '1 month 1 day'",
    "extract(epoch from b.ts - a.ts) between -9 and 10",
    "b.tz between a.tz + interval '1 day' and a.tz + interval '1 day 10 s'",
    "b.tz between a.d - interval '1 h' and a.d + interval '1 h'",
    "b.d between a.tz - interval '1 s' and a.tz + interval '1 s'",
];

const RANGES: &[&str] = &[
    "a.i < b.i",
    "a.f >= b.f",
    "a.t <= b.t",
    "a.n > b.m",
    "a.d < b.ts",
    "b.i between a.k and a.l",
    "b.f between a.f - 1 and a.f + 1",
    "b.n not between a.m and a.n",
    "a.i < b.l and b.i < a.l",
    "a.i <= b.i and a.t > b.t and a.n < b.n",
    "a.k <= b.i and (a.l is null or b.i < a.l)",
    "(a.i is null or a.i <= b.id) and (b.id < a.l or a.l is null)",
    "(a.l is null or b.i < a.l)",
    "(a.l is null or b.l is null or a.l < b.l)",
    "a.i::int8 - b.i < 2",
    "b.l - a.l >= -3",
    "a.d - b.d > 1",
    "a.ts - b.ts >= interval '10 s'",
    "a.tz - b.tz < interval '1 day'",
    "(a.k, a.i) < (b.k, b.i)",
    "(a.t, a.n, a.id) >= (b.t, b.m, b.l)",
    "a.i = b.i and 10 / a.k < b.l",
    "a.t < b.t and 10 / a.k < 10 / b.k",
];

/// A right value, and a left one to compare it with.
const ORDERED: &[(&str, &str)] = &[
    ("b.i", "a.i"),
    ("b.k", "a.l"),
    ("b.n", "a.m"),
    ("b.f", "a.f"),
    ("b.t", "a.t"),
    ("b.ts", "a.ts - interval '5 s'"),
    ("b.d", "a.ts"),
    ("b.d", "a.tz"),
    ("b.l", "a.f"),
    ("b.ts + interval '1 month'", "a.ts"),
    ("10 / b.k", "a.i"),
];

/// Conditions that fail for some rows.
const FALLIBLE: &[&str] = &[
    "b.i between 10 / a.k and 10 / a.k + 1",
    "10 / a.k is not distinct from b.i",
    "a.t = b.t or 10 / a.k = b.i",
    "b.i = any (array[10 / a.k, a.i])",
    "a.i = b.i or 10 / a.k > 1",
    "b.i between a.i and a.i + 5",
];

const FILTERS: &[&str] = &["a.k = b.k", "a.k < b.k", "a.t is null", "b.k > 0"];

const AGGREGATES: &[&str] = &[
    "count(*)",
    "count(a.i)",
    "count(b.t)",
    "sum(a.i)",
    "sum(a.l)",
    "sum(a.n)",
    "sum(b.n)",
    "sum(b.i)",
    "avg(a.m)",
    "min(a.n)",
    "max(a.t)",
    "max(b.ts)",
    "bool_and(a.i > 0)",
    "bool_or(a.t is null)",
    "sum(a.m * b.m)",
    "avg(a.m * (1 - b.m) * a.k)",
    "sum(a.k * b.k)",
    "sum(a.n * b.n)",
    "sum(coalesce(a.m, 7))",
    "sum(a.m) filter (where b.k = 1)",
    "sum(a.m * b.m) filter (where a.k = 1)",
    "sum(case when b.t = 'a' then a.m else 0 end)",
    "sum(10 / a.k)",
    "sum(a.i - a.k), max(a.i + 1)",
    "sum(a.i * b.i)",
    "avg(a.i - b.k)",
    "sum(a.l * b.k + b.i)",
    "sum(a.i::int8 * b.i)",
    "sum(a.i + b.k - a.k)",
    "sum(b.n - a.n)",
    "avg((a.m - b.m) * a.i)",
    "count(a.k * b.i * a.i)",
    "sum(case when b.k = 1 then 10 / a.k else a.i * 2 end)",
    "count(distinct a.i)",
    "sum(a.f), avg(a.f)",
    "sum(b.f)",
    "sum(coalesce(b.f, 1))",
    "stddev(a.f) filter (where b.k = 1)",
    "var_pop(a.n), stddev(a.m)",
    "stddev(a.m * b.m)",
    "sum(case when a.k > 0 then interval '1 month 1 s' end)",
];

fn condition(dice: &mut Dice) -> String {
    let main = match dice.roll(6) {
        0 => dice.pick(KEYS).to_owned(),
        1 => format!("{} or {}", dice.pick(KEYS), dice.pick(KEYS)),
        2 => {
            let (first, last) = (dice.pick(KEYS), dice.pick(KEYS));
            let middle = dice.pick(&["a.i is null and b.i is null", "a.k = b.k and a.i < b.i"]);
            format!("{first} or {middle} or {last}")
        }
        _ => dice.pick(BANDS).to_owned(),
    };
    if dice.chance(25) {
        format!("({main}) and {}", dice.pick(FILTERS))
    } else {
        main
    }
}

fn join(dice: &mut Dice) -> String {
    let on = condition(dice);
    let (a, b) = (dice.pick(&["p", "q"]), dice.pick(&["p", "q", "r"]));
    match dice.roll(7) {
        0 => format!("select a.id, b.id from {a} a left join {b} b on {on}"),
        1 => format!("select a.id from {a} a where exists (select from {b} b where {on})"),
        2 => format!("select a.id from {a} a where not exists (select from {b} b where {on})"),
        3 => format!(
            "select case when a.k > 0 then (select count(*) from {b} b where {on}) end from {a} a"
        ),
        4 => format!("select a.t, b.n, c.id from r c, {a} a, {b} b where ({on}) and c.k = b.k"),
        _ => format!("select a.id, a.n, b.id, b.t from {a} a join {b} b on {on}"),
    }
}

fn constant_join(dice: &mut Dice) -> String {
    let constant = dice.pick(&[
        "(values (0, 'a'), (0, 'a'), (4, null), (null, 'b')) c (i, t)",
        "(select i, 'a' as t from generate_series(-1, 3) i) c",
        "(values (1, 'a', array[1]), (2, 'b', array[2, 3])) c (i, t, ints)",
    ]);
    let on = dice.pick(&["true", "a.i > c.i", "a.t <> c.t or a.k = c.i", "a.k = c.i"]);
    match dice.roll(5) {
        0 => format!("select a.id, c from q a left join {constant} on {on}"),
        1 => format!("select a.k + c.i, count(*) from q a, {constant} where {on} group by 1"),
        2 => format!("select b.t, c.t, a.id from p a, {constant}, q b where a.k = b.k and ({on})"),
        3 => {
            format!("select c.i, g, a.id from {constant}, generate_series(1, 2) g, q a where {on}")
        }
        _ => format!("select c.*, a.id from {constant} join q a on {on}"),
    }
}

fn hopping_window(dice: &mut Dice) -> String {
    let hops = "(values (0), (1), (1), (3)) c (i)";
    let from = dice
        .pick(&[format!("q a, {hops}").as_str(), &format!("{hops}, p a")])
        .to_owned();
    let key = dice.pick(&[
        "date_trunc('month', a.ts) - c.i * interval '1 day'",
        "a.i / 4 - c.i",
        "a.n * 2 + c.i",
        "case when c.i = 2 then 1 / a.k end",
        "c.i",
    ]);
    let aggregates = dice.pick(&[
        "count(*), count(a.i), sum(a.f), stddev(a.n)",
        "sum(a.i), sum(a.l), sum(a.n), avg(a.m)",
        "min(a.n), max(a.t), bool_or(a.k > 1)",
        "sum(a.k + c.i), count(distinct a.k)",
    ]);
    format!("select a.t, {key}, {aggregates} from {from} group by 1, 2")
}

fn range_join(dice: &mut Dice) -> String {
    let key = dice.pick(&[
        "",
        "",
        "a.k = b.k and ",
        "a.n = b.m and ",
        "a.k = b.id and ",
    ]);
    let on = format!("{key}{}", dice.pick(RANGES));
    let (a, b) = (dice.pick(&["p", "q"]), dice.pick(&["q", "r"]));
    let above = format!("a.i > (select avg(i) from {b} where k = a.k)");
    let before = format!("a.l <= (select max(l) - 1 from {b})");
    match dice.roll(7) {
        0 => format!("select a.id, b.id from {a} a full join {b} b on {on}"),
        1 => format!("select a.id from {a} a where not exists (select from {b} b where {on})"),
        2 => format!("select a.t, b.n, c.id from r c, {a} a, {b} b where {on} and c.k = b.k"),
        3 => format!("select a.id, c.id from {b} b, p c, {a} a where {on} and c.i + a.k > b.k"),
        4 => format!("select a.id from {a} a, {b} b where {on} and {above} and {before}"),
        _ => format!("select a.id, a.n, b.id, b.t from {a} a join {b} b on {on}"),
    }
}

fn asof_join(dice: &mut Dice) -> String {
    let (right, left) = dice.pick(ORDERED);
    let (sign, far, direction, extreme) = match dice.roll(2) {
        0 => (dice.pick(&["<", "<="]), ">", "desc", "max"),
        _ => (dice.pick(&[">", ">="]), "<", "asc", "min"),
    };
    let key = dice.pick(&["", "", "b.k = a.k and ", "b.n = a.n and "]);
    let nearest = format!("{key}{right} {sign} {left}");
    let on = match dice.roll(8) {
        0 if right == "b.i" => format!("{nearest} and b.i {far} a.l"),
        1 => format!("{nearest} and b.id <> a.id"),
        2 => format!("{nearest} and b.id > 0"),
        _ => nearest.clone(),
    };
    let direction = if dice.chance(10) { "" } else { direction };
    let order = format!(
        "{right} {direction}{}",
        dice.pick(&["", "", ", b.l desc", ", a.i, b.id"])
    );
    let limit = dice.pick(&["1", "1", "2", "2 offset 1"]);
    let items = dice.pick(&["b.t, b.id", "b.n", "b.m, a.k, b.k", "b.id - a.id"]);
    let (a, b) = (dice.pick(&["p", "q"]), dice.pick(&["q", "r"]));
    let kind = dice.pick(&["", "left"]);
    let rows = format!("from {b} b where {on}");
    match dice.roll(8) {
        0 => format!("select a.id, (select b.id {rows} order by {order} limit 1) from {a} a"),
        1 => format!("select a.id, (select {extreme}({right}) {rows}) from {a} a"),
        2 => format!("select a.id from {a} a where exists (select {rows})"),
        3 => format!(
            "select distinct on (a.k) a.id, {items} from {a} a join {b} b on {on} \
             order by a.k, {order}"
        ),
        4 => format!("select a.id, b.id, b.n from {a} a asof {kind} join {b} b on {nearest}"),
        _ => format!(
            "select a.id, s.* from {a} a {kind} join lateral \
             (select {items} {rows} order by {order} limit {limit}) s on true"
        ),
    }
}

/// Aggregates that choose a value of the nearest rows.
fn nearest_value(dice: &mut Dice) -> String {
    let (right, left) = dice.pick(ORDERED);
    let sign = dice.pick(&["<", "<=", ">", ">="]);
    // Some take the farthest rows.
    let (extreme, direction) = match sign.starts_with('<') == dice.chance(90) {
        true => ("max", "desc"),
        false => ("min", "asc"),
    };
    let aggregate = |_| match dice.roll(6) {
        0 => format!("{extreme}({right})"),
        1 => format!("(array_agg(b.n order by {right} {direction}, b.l))[2]"),
        2 => format!("{extreme}_by(b.id, {})", dice.pick(&[right, "a.i", "b.l"])),
        3 => format!("{extreme}_by(b.t, {right}) filter (where b.k > 0)"),
        _ => format!(
            "{extreme}_by({}, {right})",
            dice.pick(&["b.n", "b.id - a.id"])
        ),
    };
    let aggregates = [(); 2].map(aggregate)[..dice.pick(&[1, 1, 2])].join(", ");
    let key = dice.pick(&["", "b.k = a.k and "]);
    format!(
        "select a.id, s.* from p a, lateral \
         (select {aggregates}, 1 + a.id from q b where {key}{right} {sign} {left}) s (x)"
    )
}

/// As-of joins whose bound is not the sorted value itself.
fn shifted_asof_join(dice: &mut Dice) -> String {
    let (on, order) = dice.pick(&[
        ("b.i + 2 ? a.i", "b.i !"),
        ("b.i - a.i ? 2", "b.i !"),
        ("2 ? a.l - b.l", "b.l !, b.id"),
        ("1 ? a.d - b.d", "b.d !"),
        ("b.ts + interval '10 s' ? a.ts", "b.ts !"),
        ("b.ts + interval '1 month' ? a.ts", "b.ts !"),
        ("interval '9 s' ? a.ts - b.ts", "b.ts !"),
        ("b.tz + interval '1 day' ? a.tz", "b.tz !"),
        ("b.ts ? a.tz", "b.ts !"),
        ("(b.k, b.id) ? (a.k, a.id)", "b.k !, b.id !"),
        ("(b.k, b.i) ? (a.k, a.i)", "b.k !, b.i !"),
        ("(b.k, b.i) ? (a.k, a.i)", "b.k !, b.i ! nulls last"),
        ("(b.k, b.id) ? (a.k, a.i)", "b.k !, b.id"),
        ("(b.k, b.id) ? (a.k, a.i)", "b.k !"),
        (
            "(b.k, b.n, b.id) ? (a.k, a.m, a.id)",
            "b.k !, b.n !, b.id !",
        ),
    ]);
    let (sign, direction) = dice.pick(&[("<", "desc"), ("<=", "desc"), (">", ""), (">=", "")]);
    let (on, order) = (on.replace('?', sign), order.replace('!', direction));
    let (key, items) = (
        dice.pick(&["", "b.t = a.t and "]),
        dice.pick(&["b.t, b.id", "b.id - a.id"]),
    );
    format!(
        "select a.id, s.* from p a, lateral \
             (select {items} from q b where {key}{on} order by {order} limit {}) s",
        1 + dice.roll(2)
    )
}

fn join_on_subquery(dice: &mut Dice) -> String {
    let on = dice.pick(&[
        "b.id = (select max(id) from q where k = a.k)",
        "b.n = (select n from r where i = a.i)",
        "b.n = a.m and b.i = (select max(i) from q where k = a.k and i <= a.i)",
        "b.k = a.k and b.i = (select min(i / a.k) from q where t = a.t)",
        "b.i <= a.i and a.id = (select id from p where k = b.k order by l, id limit 1)",
        "b.id in (select id from q where k = a.k order by i, id limit 2)",
        "b.n in (select max(m) from q where k = a.k)",
    ]);
    let kind = dice.pick(&["", "left", "right"]);
    format!("select a.id, b.id, b.t from p a {kind} join q b on {on}")
}

fn window(dice: &mut Dice) -> String {
    let partition = dice.pick(&[
        "",
        "partition by k",
        "partition by n",
        "partition by id % 2",
    ]);
    format!(
        "{partition} order by {}",
        dice.pick(&["t", "i desc", "m + 1, id"])
    )
}

fn ranking(dice: &mut Dice) -> String {
    let rank = dice.pick(&["row_number", "rank", "dense_rank"]);
    let other = dice.pick(&["lag(l)", "sum(k)", "rank()", "first_value(l)"]);
    let mut items = [
        format!("{rank}() over ({}) r", window(dice)),
        format!("{other} over ({}) o", window(dice)),
    ];
    items.rotate_left(dice.roll(2));
    let reader = dice.pick(&[
        "select * from w where r = 1",
        "select id, o from w where r in (1, 3)",
        "select id, o from w where r > 1",
        "select id, r = 2, r < 2, o from w",
        "select id, case when r <= 2 then r end from w",
        "select k, max(case when r = 2 then id end), count(*) filter (where r <> 1) from w group by k",
        "select a.r, b.id, b.o from w a left join w b on a.k = b.k and b.r = 2 where a.r = 1",
        "select a.id, b.r from w a left join w b on a.k = b.k and b.r = 2 and a.r = 1",
        "select id from w where r = 1 union all select r from w",
    ]);
    format!(
        "with w as (select id, k, {} from q) {reader}",
        items.join(", ")
    )
}

fn whole_partitions(dice: &mut Dice) -> String {
    let item = |_| {
        let function = dice.pick(&[
            "first_value(n)",
            "last_value(i)",
            "max(l)",
            "min(n)",
            "avg(n)",
            "count(i)",
            "sum(f)",
            "stddev(m)",
            "lag(i)",
        ]);
        let frame = dice.pick(&[
            "",
            "rows between unbounded preceding and unbounded following",
        ]);
        format!("{function} over ({} {frame})", window(dice))
    };
    let items = [(); 3].map(item).join(", ");
    let reader = dice.pick(&[
        "* from w",
        "distinct k, x, z from w",
        "id, y from w where i >= x",
        "k, x, count(*) from w group by 1, 2",
    ]);
    format!("with w (id, k, i, x, y, z) as (select id, k, i, {items} from q) select {reader}")
}

fn star(dice: &mut Dice) -> String {
    let third = dice.pick(&[
        "p c on c.id = a.i",
        "r c on c.id = a.id",
        "r c on c.id = b.k",
        "p c on c.t = b.t",
    ]);
    let filter = dice.pick(&["true", "true", "b.t <> 'a'", "c.k < 2", "a.i <> b.i"]);
    let (keys, aggregates) = (
        dice.pick(&["b.t, c.t", "b.id, b.n, c.k", "b.m, a.t"]),
        [(); 2].map(|()| dice.pick(AGGREGATES)).join(", "),
    );
    let sets = dice.pick(&["", "", "rollup", "cube"]);
    format!(
        "select {keys}, {aggregates} from q a join r b on b.id = a.k join {third} \
             where {filter} group by {sets} ({keys})"
    )
}

fn first_children(dice: &mut Dice) -> String {
    let parent = dice.pick(&["p", "p", "q", "(select * from p where k > 0)"]);
    let on = dice.pick(&[
        "a.id = b.k",
        "a.id = b.k",
        "a.id = b.l",
        "a.k = b.k",
        "a.id = b.k and a.i <= b.i",
        "a.id = b.k and a.t <> b.t",
        "a.id = b.k join r c on c.id = b.id",
    ]);
    let group = dice.pick(&["a.id", "a.id", "b.k", "a.id, b.t", "a.id, a.t", "a.k"]);
    let order = dice.pick(&["b.i", "b.id desc", "a.t, b.f"]);
    let rows = format!(
        "select a.t, b.id, a.ints, a.n, b.i, \
         row_number() over (partition by {group} order by {order}) r \
         from {parent} a join q b on {on}"
    );
    let reader = dice.pick(&["r = 1", "r <= 2", "r = 2", "r = 1 and 1 / n > 0"]);
    let outputs = dice.pick(&["*", "t, id, ints", "id, ints"]);
    format!("select {outputs} from ({rows}) w where {reader}")
}

fn guarded_join(dice: &mut Dice) -> String {
    let on = dice.pick(FALLIBLE);
    format!("select a.id, b.id from p a join q b on a.l = b.l and ({on})")
}

fn equality(dice: &mut Dice, left: &str, right: &str) -> String {
    let pairs = [("k", "id"), ("k", "k"), ("t", "t"), ("m", "m"), ("n", "n")];
    let (l, r) = dice.pick(&pairs);
    match dice.roll(8) {
        0 => format!("{left}.{l} = {right}.{r} and {left}.i = {right}.i"),
        1 => format!("{left}.{l} = {right}.{r} and {right}.i > 0"),
        _ => format!("{left}.{l} = {right}.{r}"),
    }
}

fn from(dice: &mut Dice, aliases: &[&str], kinds: &[&str]) -> String {
    let mut from = format!("{} a", dice.pick(&["p", "q"]));
    for (i, alias) in aliases.iter().enumerate().skip(1) {
        let (kind, table) = (dice.pick(kinds), dice.pick(&["p", "q", "r", "r"]));
        let earlier = dice.pick(&aliases[..i]);
        let on = equality(dice, earlier, alias);
        from += &format!(" {kind} join {table} {alias} on {on}");
    }
    let filters = ["", "", "", " where a.k > 0", " where b.t is null"];
    from + dice.pick(&filters)
}

fn aggregation(dice: &mut Dice) -> String {
    let aliases = &["a", "b", "c"][..dice.pick(&[2, 2, 3])];
    let from = from(dice, aliases, &["inner", "inner", "left", "right", "full"]);
    let aggregates: Vec<&str> = (0..=dice.roll(3)).map(|_| dice.pick(AGGREGATES)).collect();
    let aggregates = aggregates.join(", ");
    match dice.pick(&[
        "", "b.t", "b.t, a.t", "b.id", "a.n, b.k", "a.i % 2", "6 / a.k",
    ]) {
        "" => format!("select {aggregates} from {from}"),
        keys => format!("select {keys}, {aggregates} from {from} group by {keys}"),
    }
}

/// The aggregated rows are not those of a table.
fn aggregation_of_subquery(dice: &mut Dice) -> String {
    let source = dice.pick(&[
        "select * from q union all select * from p where i > 0",
        "select * from q where i > 0 union all select * from q where k = 1",
        "select distinct on (l, t) * from q order by l, t, id",
        "select q.*, lag(i) over (order by id) from q",
        "select q.*, e from q, unnest(ints) e",
        "select * from q except all select * from p",
    ]);
    let aggregates = [(); 2].map(|()| dice.pick(AGGREGATES)).join(", ");
    let (kind, on) = (dice.pick(&["", "", "left"]), equality(dice, "a", "b"));
    format!("select b.t, {aggregates} from ({source}) a {kind} join r b on {on} group by 1")
}

/// Filters above semijoins, and above the outer joins that have one.
fn filtered_semijoin(dice: &mut Dice) -> String {
    let filter = dice.pick(&[
        "a.k = o.k",
        "a.i is null or a.i < o.i",
        "a.n::text = o.n::text",
        "a.f::text like '-%'",
        "10 / a.k > o.k",
    ]);
    let on = dice.pick(&["b.id = a.id and b.k = o.k", "b.i < a.i", "b.n = o.n"]);
    match dice.roll(4) {
        0 => format!(
            "select o.id, a.id, b.id from p o cross join q a left join r b on {on} where {filter}"
        ),
        1 => format!(
            "select o.id, a.id from p o, q a where (a.k, a.n, a.f) in (select k, m, f from r) and ({filter})"
        ),
        _ => format!(
            "select o.id, (select count(b.id) from q a left join r b on {on} where {filter}) from p o"
        ),
    }
}

fn chain(dice: &mut Dice) -> String {
    let from = from(dice, &["a", "b", "c", "d"], &["left"]);
    format!("select a.id, a.k, b.t, c.k, d.n from {from}")
}

fn snowflake(dice: &mut Dice) -> String {
    let mut from = format!("{} a", dice.pick(&["p", "q"]));
    let aliases = ["a", "b", "c", "d"];
    for (i, alias) in aliases.iter().enumerate().skip(1) {
        let earlier = aliases[if dice.chance(70) { i - 1 } else { 0 }];
        let key = dice.pick(&["k", "k", "i", "id"]);
        let key = match dice.roll(8) {
            0 => format!("coalesce({earlier}.{key}, 1)"),
            _ => format!("{earlier}.{key}"),
        };
        from += &format!(" left join r {alias} on {alias}.id = {key}");
    }
    format!("select a.id, d.n, b.t, c.k, c.id from {from}")
}

/// Tables of [`COLUMNS`] after an `id`, which is a key of all but `q`. That one has duplicates.
fn tables(dice: &mut Dice, runner: &mut Runner) -> Relations {
    let mut relations = Relations(BTreeMap::new());
    let edges = dice.pick(&[0, 0, 25]);
    for name in ["p", "q", "r"] {
        let value = |dice: &mut Dice, (_, ty, ordinary, edge): (&str, &str, &str, &str)| {
            let values = if dice.chance(edges) { edge } else { ordinary };
            let value = dice.pick(&values.split(';').collect::<Vec<_>>());
            if dice.chance(15) {
                format!("null::{ty}")
            } else {
                format!("'{value}'::{ty}")
            }
        };
        let mut rows = vec![];
        for id in 0..2 + dice.roll(6) {
            let values: Vec<String> = COLUMNS.iter().map(|c| value(dice, *c)).collect();
            let copies = if name == "q" { 1 + dice.roll(2) } else { 1 };
            rows.extend(vec![format!("({id}, {})", values.join(", ")); copies]);
        }
        let sql = format!("values {}", rows.join(", "));
        let (mir, _) = plan_definition(&runner.catalog, &sql).unwrap();
        let mut types = mir.types();
        for (c, ty) in types.iter_mut().enumerate() {
            ty.nullable = c > 0;
        }
        let names = ["id"].into_iter().chain(COLUMNS.iter().map(|c| c.0));
        let columns = names.zip(&types).map(|(name, ty)| Column {
            name: name.to_owned(),
            ty: ty.ty.clone(),
            nullable: ty.nullable,
        });
        let keys = if name == "q" { vec![] } else { vec![vec![0]] };
        let constraints = keys.iter().map(|columns| KeyConstraint {
            name: format!("{name}_key"),
            id: GlobalId(0),
            kind: KeyConstraintKind::Primary,
            columns: columns.clone(),
        });
        let table = Table {
            shard: ShardId(runner.catalog.next_id),
            columns: columns.collect(),
            defaults: vec![],
            keys: constraints.collect(),
        };
        let id = runner.add(name, BTreeSet::new(), ItemKind::Table(table));
        runner.rows.insert(
            id,
            dice.pick(if name == "r" {
                &[10, 10, 100]
            } else {
                &[100, 100_000, 1_000_000]
            }),
        );
        let rows = Arc::new(relations.eval(&mir).unwrap());
        relations.0.insert(id, Relation { types, keys, rows });
    }
    relations
}

/// Compares the plan after each rewrite, and the dataflow, with the query, wherever that has an
/// answer. Each of `rules` must change many queries that return rows.
fn check(seeds: u64, query: fn(&mut Dice) -> String, rules: &[&str]) {
    let mut fired: BTreeMap<&str, usize> = BTreeMap::new();
    // Berlin's clocks change on one of the days above.
    let berlin = FormatCtx {
        timezone: TimeZone::parse("Europe/Berlin").unwrap(),
        ..FormatCtx::default()
    };
    for seed in 0..seeds {
        let mut dice = Dice::new(seed);
        let mut runner = Runner::new();
        runner.catalog.level = Level::NEWEST;
        let relations = tables(&mut dice, &mut runner);
        for _ in 0..5 {
            let sql = query(&mut dice);
            let (mut mir, _) = plan_definition(&runner.catalog, &sql).expect(&sql);
            if dice.chance(40) {
                planner::mir::bind_settings(&mut mir, &berlin);
            }
            let Ok(expected) = relations.eval(&mir) else {
                // The arguments of aggregates are evaluated for exactly the rows of the join.
                if rules.contains(&"eager_aggregation") {
                    for (rule, after) in maintained_steps(mir, &runner.rows) {
                        assert!(
                            relations.eval(&after).is_err(),
                            "{rule} loses an error, seed {seed}: {sql}"
                        );
                    }
                }
                continue;
            };
            for (rule, after) in maintained_steps(mir.clone(), &runner.rows) {
                *fired.entry(rule).or_default() += usize::from(!expected.is_empty());
                let text = explain_mir(&after, &NoNames);
                let rows = relations.eval(&after);
                assert_eq!(rows.as_ref(), Ok(&expected), "seed {seed}: {sql}\n{text}");
            }
            let spec = ExportSpec::MaterializedView {
                id: GlobalId(u64::MAX),
                types: mir.types(),
                preferred_key: None,
            };
            let mut oracle = CatalogOracle::new(&runner.catalog, &Sql);
            let shard_rows = |shard: ShardId| runner.rows[&GlobalId(shard.0)];
            oracle.shard_rows = &shard_rows;
            let exec = optimize_dataflow("v", mir, &spec, &oracle, CLUSTER).expect(&sql);
            let mut dataflow = exec.dataflow;
            let has_range = explain_dataflow(&dataflow, &NoNames).contains("RangeJoin");
            *fired.entry("range_joins").or_default() +=
                usize::from(has_range && !expected.is_empty());
            let lowered = Lowered {
                node: dataflow.objects.remove(0).1,
                sources: dataflow.sources,
                indexes: dataflow.indexes,
                late: vec![],
            };
            let rows = rows_of(&lowered, &relations).ok();
            assert_eq!(rows, Some(expected), "dataflow, seed {seed}: {sql}");
        }
    }
    let is_tried = |rule: &&str| fired.get(rule).is_some_and(|n| *n >= 20);
    assert!(rules.iter().all(is_tried), "{fired:?}");
}

#[test]
#[ignore = "slow"]
fn joins_with_new_keys_have_the_same_rows() {
    let rules = ["or_joins", "null_safe_joins", "array_joins", "band_joins"];
    check(100, join, &rules);
}

#[test]
fn joins_with_constants_have_the_same_rows() {
    check(30, constant_join, &["constant_joins"]);
}

#[test]
fn panes_have_the_same_aggregates() {
    check(30, hopping_window, &["panes"]);
}

#[test]
fn range_joins_have_the_same_rows() {
    check(30, range_join, &["range_joins"]);
}

#[test]
fn asof_joins_choose_the_same_rows() {
    check(30, asof_join, &["asof_joins", "range_joins"]);
}

#[test]
fn rows_without_a_partner_raise_no_new_errors() {
    check(20, guarded_join, &[]);
}

#[test]
#[ignore = "slow"]
fn eager_aggregates_are_identical() {
    check(90, aggregation, &["eager_aggregation"]);
}

#[test]
fn chains_of_dimensions_have_the_same_rows() {
    check(20, snowflake, &["left_join_chains"]);
}

#[test]
fn chains_of_left_joins_have_the_same_rows() {
    check(30, chain, &["left_join_chains"]);
}

#[test]
fn shifted_asof_joins_choose_the_same_rows() {
    check(20, shifted_asof_join, &["asof_joins"]);
}

#[test]
fn joins_on_subqueries_have_the_same_rows() {
    check(15, join_on_subquery, &["subquery_keys"]);
}

#[test]
fn limited_ranks_give_the_same_rows() {
    check(20, ranking, &["rank_demand"]);
}

#[test]
fn summaries_of_partitions_give_the_same_rows() {
    check(15, whole_partitions, &["partition_summaries"]);
}

#[test]
fn stars_have_the_same_aggregates() {
    check(
        30,
        star,
        &["late_dimensions", "grouping_sets", "eager_aggregation"],
    );
}

#[test]
fn first_children_have_the_same_parents() {
    check(30, first_children, &["late_columns"]);
}

#[test]
fn aggregates_of_the_nearest_rows_are_identical() {
    check(40, nearest_value, &["asof_joins"]);
}

#[test]
fn eager_aggregates_of_subqueries_are_identical() {
    check(30, aggregation_of_subquery, &["eager_aggregation"]);
}

#[test]
fn filtered_semijoins_have_the_same_rows() {
    check(20, filtered_semijoin, &[]);
}

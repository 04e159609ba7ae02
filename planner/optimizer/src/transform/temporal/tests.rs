//! At every time, the dataflow of a view has the rows of its query at that time.

use crate::optimize::script::without_tables;
use crate::transform::random::Relations;
use plan::eval::{Env, Limits, eval};
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use planner::mir::time::replace_now;
use repr::time::{UNIX_TO_PG_EPOCH_USECS, USECS_PER_DAY, USECS_PER_HOUR};
use repr::{Datum, Diff, Level, PgTimestamp, Row, SqlError, SqlState, SqlType, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// 2023-02-27 in days since 1970.
const FIRST_DAY: i64 = 19_415;

/// Ends of months and extremes, with a duplicate. `n` and `span` are operands that differ by row.
const ROWS: &str = "(select ts, ts::timestamptz as tz, ts::date as d, n, span from (values
    (timestamp '2023-01-31 12:00', 28, interval '1 month'),
    ('2023-02-27 00:00', 1, '1 day'),
    ('2023-02-28 00:00', 0, '1 month 12 hours'),
    ('2023-02-28 12:00', 30, '1 month'),
    ('2023-02-28 12:00', 30, '1 month'),
    ('2023-02-28 12:00:00.000001', null, '29 days'),
    ('2023-03-01 00:00', 29, '1 month -1 day'),
    ('2023-03-27 12:00', 2, null),
    ('2023-03-28 23:59:59.999999', -1, '-1 day'),
    ('2023-03-29 12:00', 1, '0'),
    ('2023-03-31 00:00', -2, '-1 month'),
    ('2023-04-30 12:00', -30, '-1 month'),
    ('1969-12-31 23:59:59', 1, '1 day'),
    ('1901-01-01', null, '100 years'),
    ('4714-11-24 BC', 1, '1 month'),
    ('294276-12-31 23:59:59.999999', null, '1 month'),
    ('infinity', 1, '1 day'),
    ('-infinity', 1, '1 day'),
    (null, 1, '1 day')) v (ts, n, span)) t";

/// Midnight and noon around the ends of February and March, and the microseconds next to them.
fn times() -> impl Iterator<Item = Timestamp> {
    let days = (0..4).chain(28..35).map(|day| FIRST_DAY + day);
    let hours = days.flat_map(|day| [0, 12].map(|h| day * USECS_PER_DAY + h * USECS_PER_HOUR));
    hours.flat_map(|time| [-1, 0, 1].map(|micros| (time + micros) as Timestamp))
}

fn query_at(mut mir: Mir, time: Timestamp) -> Result<Vec<(Row, Diff)>, SqlError> {
    let now = Datum::TimestampTz(PgTimestamp(time as i64 - UNIX_TO_PG_EPOCH_USECS));
    let now = ScalarExpr::literal(now, SqlType::TimestampTz(None));
    replace_now(&mut mir, &|| Some(now.clone()));
    let env = Env {
        collections: &Relations(BTreeMap::new()),
        ctx: &EvalCtx::default(),
        limits: Limits::NONE,
        time: Some(time),
    };
    eval(&mir, &env)
}

fn check(condition: &str) -> bool {
    check_query(&format!("select * from {ROWS} where {condition}"))
}

/// Compares view and query at all times. Returns whether the rows change.
fn check_query(sql: &str) -> bool {
    check_at_level(sql, Level::NEWEST)
}

fn check_at_level(sql: &str, level: Level) -> bool {
    let (mir, dataflow) = without_tables(sql, level).unwrap_or_else(|e| panic!("{sql}: {e}"));
    let mut answers = BTreeSet::new();
    for time in times() {
        let rows = lir_interpreter::content(&dataflow, &BTreeMap::new(), time);
        let rows = rows.unwrap_or_else(|e| panic!("{sql} at {time}: {e}"));
        assert_eq!(
            Ok(&rows),
            query_at(mir.clone(), time).as_ref(),
            "{sql} at {time}"
        );
        answers.insert(rows);
    }
    answers.len() > 1
}

fn check_clocks(clocks: &[&str]) {
    let operators = ["<", "<=", "=", ">=", ">", "<>"];
    for (i, clock) in clocks.iter().enumerate() {
        let mut changes = false;
        for (j, op) in operators.iter().enumerate() {
            let column = ["ts", "tz", "d"][(i + j) % 3];
            changes |= check(&format!("{column} {op} {clock}"));
        }
        changes |= check(&format!("{clock} >= ts"));
        assert!(changes, "{clock} crosses no row");
    }
}

#[test]
fn monotone_clocks_are_solved_for_the_time() {
    check_clocks(&[
        "now()",
        "localtimestamp + interval '12 hours'",
        "current_timestamp - interval '1 day'",
        "interval '1 day -12 hours' + mz_now()",
        "(now() at time zone 'UTC') - interval '30 days'",
        "current_date",
        "current_date - n",
        "now()::date + 1 + time '12:00'",
    ]);
}

#[test]
fn truncated_clocks_cross_at_whole_units() {
    check_clocks(&[
        "date_trunc('hour', now())",
        "date_trunc('week', now() + interval '12 hours')",
        "date_trunc('month', current_date)",
        "date_trunc('quarter', localtimestamp) - interval '2 days'",
        "date_bin('36 hours', now(), timestamptz '2023-01-01 12:00')",
    ]);
}

#[test]
fn months_are_exact_at_the_ends_of_months() {
    check_clocks(&[
        "now() - interval '1 month'",
        "mz_now() + interval '1 month'",
        "now() - interval '1 month 12 hours'",
        "current_date - interval '1 month'",
        "now() - span",
    ]);
    assert!(check(
        "ts > now() + interval '1 month' - interval '2 months'"
    ));
}

#[test]
fn conditions_may_hold_in_several_periods() {
    for condition in [
        "ts between now() - interval '1 day' and now() + interval '12 hours'",
        "ts not between current_date - 1 and now()",
        "now() between symmetric ts and timestamp '2023-03-29'",
        "n is null or ts > now() - interval '36500 days' and ts < now()",
        "ts > now() or ts > now() - interval '1 day' or d = current_date - 30",
        "d in (current_date, current_date - 1)",
        "ts is distinct from now()",
        "(ts > now()) = (n > 0)",
        "(ts > now() - span) is not true",
        "coalesce(tz, now()) >= timestamptz '2023-03-29'",
        "least(tz, now()) = tz",
        "now() between timestamp '2023-02-28' and coalesce(tz, now())",
        "current_date < coalesce(d, current_date + 1)",
        "n > 1 and coalesce(nullif(tz, '2023-03-01'), now()) - tz > interval '1 day'",
        "n > 1 and least(tz + interval '2 days', now()) - tz >= interval '1 day'",
        "case when n = 0 or ts > now() then false else date '2023-03-28' + 30 / n > current_date end",
        "ts > case when n > 1 then now() - span else current_date end",
        "case when ts > now() then n > 0 else n < 0 end",
        "n = 0 or date '2023-03-28' + 30 / n > current_date",
        "case when n <> 0 then date '2023-03-28' + 30 / n > current_date end",
        "case when n = 1 then exists (select where ts > now() - interval '30 days') end",
        "n > 1 and (mz_now() < ts or mz_now() > ts + interval '1 day' or n = 29)",
        "n > 1 and mz_now() <> ts",
        "n > 1 and now() < ts::mz_timestamp::timestamptz",
        "n > 1 and mz_now() <= ts + span and ts < now()",
        "n > 1 and now() - ts < interval '1 month'",
        "n > 1 and ts - localtimestamp >= interval '-12 hours'",
        "n > 1 and current_date - d <= n",
        "n > 1 and d - current_date = -1",
    ] {
        assert!(check(condition), "{condition} never changes");
    }
}

#[test]
fn differences_are_compared_with_any_amount() {
    let days = "(values (date '2023-02-28', 1), ('2023-02-28', -1), ('2023-02-28', null),
        ('2023-02-28', 2147483647), ('2023-02-28', -2147483648), ('2023-02-28', 200000000),
        ('2023-02-28', -3000000), ('4714-11-24 BC', -1), ('5874897-12-31', 1), (null, 1),
        (date '2023-03-01' + 2000000000, -2000000000),
        (date '2023-03-01' + 2000000000, 2000000000)) t (d, n)";
    for difference in ["current_date - d", "d - current_date"] {
        for op in ["<=", ">", "<>"] {
            let sql = format!("select * from {days} where {difference} {op} n");
            assert!(check_query(&sql), "{sql} never changes");
        }
    }
    let times = "(values (timestamp '2023-02-28'), ('4714-11-24 BC'), ('290000-01-01'), (null),
        (timestamp '2023-03-01' + interval '3600000 days')) t (ts)";
    for difference in ["now() - ts", "ts - localtimestamp"] {
        let mut changes = false;
        for years in [10_000, -10_000, 290_000, -290_000] {
            let condition = format!("{difference} < interval '{years} years'");
            changes |= check_query(&format!("select * from {times} where {condition}"));
        }
        assert!(changes, "{difference} crosses no row");
    }
}

/// Each number is compared with values at and around those that it has at one of the times.
#[test]
fn seconds_since_1970_are_solved_for_the_time() {
    let rows = "(values (1677585600, 0), (1677585600, -1), (1677585599.5, 0.5), (1677585600.000001, 0),
        (1677585599.9999995, 0), (0, 1677585600), (0, 1677585600.5), (-1, 1677585600.5), (1, 1677585599.5),
        (1e30, 0), (-1e30, 0), (null, 0), (0, null), ('NaN', 0), ('Infinity', 0), ('-Infinity', 0)) t (x, n)";
    let numbers = [
        ("@ - n", "x"),
        ("n - @", "-x"),
        ("floor(@ - n)", "x"),
        ("ceil(@ - n)", "x"),
        ("round(@ - n)", "x"),
        ("trunc(@ - n)", "x"),
        ("-floor(n - @)", "x"),
        ("(@ * 1000)::bigint", "(x + n) * 1000"),
        ("@::int - 60", "x + n - 60"),
        ("floor((@ - n) / 60)", "floor(x / 60)"),
        ("(@ - n)::bigint / 60", "trunc(x / 60)"),
        ("(@ - n) / 3600.0", "0"),
        ("(@ - n) / 20", "0.025"),
    ];
    for (number, value) in numbers {
        let number = number.replace('@', "extract(epoch from now())");
        for op in ["<", "<=", "=", ">=", ">", "<>"] {
            let sql = format!("select * from {rows} where {number} {op} {value}");
            assert!(check_query(&sql), "{sql} never changes");
        }
    }
    let special = "(values (numeric 'NaN'), ('Infinity'), ('-Infinity'), (1677585600))";
    for condition in ["@ - n < x", "n - @ >= x", "@ + n = x"] {
        let condition = condition.replace('@', "extract(epoch from now())");
        check_query(&format!(
            "select * from {special} a (x), {special} b (n) where {condition}"
        ));
    }
    for condition in [
        "extract(epoch from ts) > extract(epoch from now()) - 86400",
        "extract(epoch from current_date) = extract(epoch from d)",
        "n > 1 and extract(epoch from now() - tz) / 3600 < n",
        "n > 1 and extract(epoch from ts - localtimestamp) >= -43200",
        "n > 1 and extract(epoch from now() - interval '1 month')::bigint > extract(epoch from ts)",
        "n = 1 or extract(epoch from now())::int <= 2147483647 and ts < now()",
    ] {
        assert!(check(condition), "{condition} never changes");
    }
}

#[test]
fn conditions_may_be_in_on_and_having() {
    let join = |kind: &str, condition: &str| {
        format!("select k, ts from (values (0), (1), (30), (7)) l (k) {kind} {ROWS} on {condition}")
    };
    let having = |condition: &str| format!("select n from {ROWS} group by n having {condition}");
    for sql in [
        join("join", "k = n and ts > now() - interval '1 day'"),
        join("join", "k = n and d > current_date - k"),
        join("left join", "k = n and ts > now() - interval '1 month'"),
        join("left join", "k = n and (k = 1 or d > current_date - k)"),
        having("max(ts) > now() - interval '1 day'"),
        having("count(*) > 2 or min(d) = current_date"),
    ] {
        assert!(check_query(&sql), "{sql} never changes");
    }
}

#[test]
fn any_expression_may_compare_the_time() {
    for query in [
        "select n, ts > now(), case when d = current_date then 'today' end from t",
        "select count(*) filter (where ts > now() - interval '7 days'), count(*) from t",
        "select n > 0, sum(case when ts >= current_date - 7 then n else 0 end) from t group by 1",
        "select ts < now() - interval '1 month', count(distinct n) from t group by 1",
        "select n, count(*) filter (where ts < now()) over (order by n) from t",
        "select n from t order by ts < now(), n limit 3",
        "select generate_series(0, (ts < now())::int), n from t",
        "select n, max(ts) < now() from t group by n",
        "select n from t where ts > now() or (select 1 / m from (values (1)) v (m) where m = n) = 1",
        "select n from t where (ts > now()) in (select n > 29 from t where n = 30)",
        "select n, x from t join (values (0), (1)) v (x) on x = (ts < now())::int",
    ] {
        assert!(
            check_query(&format!("with t as (select * from {ROWS}) {query}")),
            "{query} never changes"
        );
    }
}

#[test]
fn errors_last_as_long_as_their_periods() {
    let sql = format!("select case when d = current_date then 1 / n end from {ROWS}");
    let (mir, dataflow) = without_tables(&sql, Level::NEWEST).unwrap();
    let fails = times().map(|time| {
        let rows = lir_interpreter::content(&dataflow, &BTreeMap::new(), time);
        assert_eq!(rows, query_at(mir.clone(), time), "at {time}");
        rows.is_err()
    });
    assert_eq!(BTreeSet::from_iter(fails).len(), 2);
}

#[test]
fn the_time_may_come_from_another_query() {
    let with = format!(
        "with t as (select * from {ROWS}), \
         c as (select now() - interval '1 day' as since, current_date as today, 1 as one)"
    );
    for query in [
        "select n from t, c where ts > since",
        "select n from t join c on d = today",
        "select n from t where ts > (select since from c)",
        "select n from t where d in (select today from c)",
        "select n, one from t left join c on ts > since",
        "select count(*) filter (where d < today) from c, t group by since",
        "select one, n from c left join t on ts > since",
        "select (select count(*) from t where ts > since) from c",
        "select x, n from (select n, now() - ts as age from t where n > 1) a \
         join (values (1), (2)) v (x) on age < interval '1 day' or x = 1",
    ] {
        assert!(
            check_query(&format!("{with} {query}")),
            "{query} never changes"
        );
    }
}

#[test]
fn calls_that_only_compare_are_maintained() {
    for condition in [
        "d = any (array[current_date, current_date - n])",
        "n > 1 and current_date - d = any (array[1, 7, null])",
        "current_date <> all ('{2023-02-28, 2023-03-02}'::date[])",
        "n > 1 and now() > any (array[d, d + 1])",
        "now() > all (array[tz, timestamptz '2023-03-01'])",
        "(tz, timestamptz '2023-03-01') overlaps (now() - interval '1 day', now())",
        "not (now(), tz) overlaps (timestamptz '2023-02-28 12:00', interval '1 day')",
    ] {
        assert!(check(condition), "{condition}");
    }
}

#[test]
fn other_conditions_are_refused() {
    let refusal = |condition: &str, level| {
        let sql = format!("select * from {ROWS} where {condition}");
        let error = without_tables(&sql, level).expect_err(condition);
        assert_eq!(error.sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
        assert!(error.hint.is_some(), "{condition}");
    };
    for condition in [
        "extract(hour from now()) = n",
        "date_part('epoch', now()) < n",
        "extract(epoch from now()) * 3 < n",
        "extract(epoch from case when ts < now() then now() else tz end) < n",
        "extract(epoch from now()) / 60 < extract(epoch from ts) / 60",
        "ts::time < localtime",
        "now() = any (array[array[tz]])",
        "ts + (now() - tz) > now()",
        "d = (now() at time zone 'Europe/Paris')::date",
        "now() - ts < span",
        "now() < ts::mz_timestamp",
        "ts > now() - span - span - span",
        "now() < coalesce(tz, current_date + time '12:00')",
    ] {
        refusal(condition, Level::NEWEST);
    }
    refusal("extract(epoch from now()) < n", Level(3));
    refusal("now() <= coalesce(tz, now())", Level(2));
    refusal("case when ts > now() then 1 / n > 0 end", Level(2));
    refusal("mz_now() < ts or n = 1", Level(1));
    refusal("mz_now() - interval '1 day' < ts", Level(1));
}

#[test]
fn level_2_has_periods_without_their_function() {
    for condition in [
        "ts > now() - interval '1 month'",
        "now() < ts or now() - interval '1 day' >= tz or n = 1",
    ] {
        let sql = format!("select * from {ROWS} where {condition}");
        assert!(check_at_level(&sql, Level(2)));
        let has_function =
            |level| format!("{:?}", without_tables(&sql, level).unwrap().1).contains("Periods");
        assert_eq!([Level(2), Level(3)].map(has_function), [false, true]);
    }
}

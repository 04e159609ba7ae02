//! Compares this crate with the results of a PostgreSQL 15 server, kept in `golden/` (made by
//! `golden/generate.py`).

use bytes::BytesMut;
use repr::format::{
    ByteaOutput, DateOrder, DateStyle, FormatCtx, IntervalStyle, parse_binary, parse_datum,
    to_text, write_binary,
};
use repr::numeric::{NumericBinaryError, Precision};
use repr::{
    Date, Datum, Decimal, Interval, Numeric, NumericError, NumericTypmod, PgTimestamp, RowArena,
    SqlError, SqlType, Time, TimeZone,
};

/// Collects differences, so that one run shows them all.
#[derive(Default)]
struct Report {
    checked: usize,
    differences: Vec<String>,
}

impl Report {
    fn check(&mut self, line: &str, expected: &str, actual: &str) {
        self.checked += 1;
        if expected != actual {
            self.differences
                .push(format!("{line}\n    got      {actual}"));
        }
    }

    fn finish(self, at_least: usize) {
        assert!(
            self.differences.is_empty(),
            "{} of {} differ:\n{}",
            self.differences.len(),
            self.checked,
            self.differences.join("\n")
        );
        assert!(self.checked >= at_least, "only {} cases", self.checked);
    }
}

/// Lines of a golden file as (line, fields before the result, result).
fn cases(
    file: &'static str,
) -> impl Iterator<Item = (&'static str, Vec<&'static str>, &'static str)> {
    file.lines().map(|line| {
        let mut fields: Vec<&str> = line.split('\t').collect();
        let result = fields.pop().expect("a result");
        (line, fields, result)
    })
}

fn show_error(error: SqlError) -> String {
    format!("!{} {}", error.sqlstate, error.message)
}

fn show<T: ToString, E: Into<SqlError>>(result: Result<T, E>) -> String {
    match result {
        Ok(value) => value.to_string(),
        Err(error) => show_error(error.into()),
    }
}

/// Whether two results are the same number, one shown with fewer digits because it would need more
/// than 38, or one refused for that reason.
fn same_up_to_precision(expected: &str, actual: &str) -> bool {
    let digits = expected.bytes().filter(u8::is_ascii_digit).count();
    let leading = expected
        .bytes()
        .filter(|b| b.is_ascii_digit())
        .take_while(|b| *b == b'0')
        .count();
    if digits - leading <= 38 {
        return false;
    }
    if actual == "!22003 value overflows numeric format" {
        return true;
    }
    // The shown digits agree, but for rounding of the last.
    let shown = actual.len().saturating_sub(1);
    shown > 20 && expected.len() > shown && expected[..shown] == actual[..shown]
}

/// What the compact form calculates; `None` if it has no such operation, or cannot hold an operand.
fn compact_result(op: &str, a: &str, b: &str) -> Option<String> {
    let num = |text: &str| Numeric::parse(text).ok();
    let int = |text: &str| text.parse::<i32>().expect("an integer");
    let x = match op {
        "from_float8" => return Some(show(Numeric::from_f64(a.parse().expect("a float")))),
        "from_float4" => return Some(show(Numeric::from_f32(a.parse().expect("a float")))),
        "factorial" => return None,
        _ => num(a)?,
    };
    let large =
        |result: Result<Decimal, NumericError>| show(result.and_then(Decimal::into_compact));
    Some(match op {
        "add" => show(x.checked_add(num(b)?)),
        "sub" => show(x.checked_sub(num(b)?)),
        "mul" => show(x.checked_mul(num(b)?)),
        "div" => show(x.checked_div(num(b)?)),
        "rem" => show(x.checked_rem(num(b)?)),
        "div_trunc" => show(x.checked_div_trunc(num(b)?)),
        "cmp" => (x.cmp(&num(b)?) as i32).to_string(),
        "round" => show(x.round(int(b))),
        "trunc" => show(x.trunc(int(b))),
        "ceil" => show(x.ceil()),
        "floor" => show(x.floor()),
        "abs" => x.abs().to_string(),
        "sign" => x.signum().to_string(),
        "trim_scale" => x.trim_scale().to_string(),
        "exp" => large(Decimal::from(x).exp(Precision::Compact)),
        // Its zero has the scale of the exponent, where PostgreSQL's has 16.
        "power" if x.is_zero() && b.len() > 16 => return None,
        "power" => large(Decimal::from(x).power(&num(b)?.into(), Precision::Compact)),
        "int2" => show(x.to_i16()),
        "int4" => show(x.to_i32()),
        "int8" => show(x.to_i64()),
        "typmod" => match show(x.apply_typmod(typmod(b))).as_str() {
            // A larger form may hold it.
            "!22003 numeric field overflow" => return None,
            fitted => fitted.to_owned(),
        },
        "binary" => {
            let mut out = BytesMut::new();
            x.write_binary(&mut out);
            match Numeric::parse_binary(&out).map(|n| n.to_string()) {
                Ok(again) => assert_eq!(again, x.to_string()),
                // The last group of digits may be cut off, but does not fit before.
                Err(error) => assert_eq!(error, NumericBinaryError::Overflow),
            }
            hex(&out)
        }
        _ => return None,
    })
}

fn numeric_result(op: &str, a: &str, b: &str) -> String {
    let num = |text: &str| Decimal::parse(text).unwrap_or_else(|e| panic!("{text}: {e:?}"));
    let int = |text: &str| text.parse::<i32>().expect("an integer");
    let x = match op {
        "from_float8" => return Decimal::from_f64(a.parse().expect("a float")).to_string(),
        "from_float4" => return Decimal::from_f32(a.parse().expect("a float")).to_string(),
        "factorial" => match Decimal::factorial(a.parse().expect("an integer")) {
            Some(product) => return show(product),
            None => return "!22003 factorial of a negative number is undefined".to_owned(),
        },
        _ => num(a),
    };
    let float = |ty: SqlType, datum: Result<Datum<'_>, NumericError>| {
        show(datum.map(|datum| text_of(&ty, datum)))
    };
    match op {
        "add" => show(x.checked_add(&num(b))),
        "sub" => show(x.checked_sub(&num(b))),
        "mul" => show(x.checked_mul(&num(b))),
        "div" => show(x.checked_div(&num(b))),
        "rem" => show(x.checked_rem(&num(b))),
        "div_trunc" => show(x.checked_div_trunc(&num(b))),
        "gcd" => show(x.gcd(&num(b), |_| Ok::<_, NumericError>(()))),
        "lcm" => show(x.lcm(&num(b), |_| Ok::<_, NumericError>(()))),
        "cmp" => (x.cmp(&num(b)) as i32).to_string(),
        "round" => show(x.round(int(b))),
        "trunc" => show(x.trunc(int(b))),
        "ceil" => show(x.ceil()),
        "floor" => show(x.floor()),
        "abs" => x.abs().to_string(),
        "sign" => match (x.is_nan(), x.is_zero(), x.is_negative()) {
            (true, _, _) => "NaN",
            (_, true, _) => "0",
            (_, _, true) => "-1",
            (_, _, false) => "1",
        }
        .to_owned(),
        "sqrt" => show(x.sqrt()),
        "trim_scale" => x.trim_scale().to_string(),
        "exp" => show(x.exp(Precision::Full)),
        "ln" => show(x.ln()),
        "log10" => show(x.log10()),
        "log" => show(num(b).log(&x)),
        "power" => show(x.power(&num(b), Precision::Full)),
        "int2" => show(x.to_whole().to_i16()),
        "int4" => show(x.to_whole().to_i32()),
        "int8" => show(x.to_whole().to_i64()),
        "float4" => float(SqlType::Float32, x.to_f32().map(Datum::Float32)),
        "float8" => float(SqlType::Float64, x.to_f64().map(Datum::Float64)),
        "typmod" => show(x.apply_typmod(typmod(b))),
        "binary" => {
            let mut out = BytesMut::new();
            x.write_binary(&mut out);
            let again = Decimal::parse_binary(&out).map(|n| n.to_string());
            assert_eq!(again, Ok(x.to_string()));
            hex(&out)
        }
        other => panic!("unknown operation {other}"),
    }
}

fn typmod(text: &str) -> NumericTypmod {
    let (precision, scale) = text.split_once(',').expect("a typmod");
    NumericTypmod {
        precision: precision.parse().expect("a precision"),
        scale: scale.parse().expect("a scale"),
    }
}

/// Long results are kept as their length and ends.
fn shortened(text: String) -> String {
    match text.len() {
        0..=250 => text,
        length => format!("#{length} {} {}", &text[..60], &text[length - 60..]),
    }
}

fn text_of(ty: &SqlType, datum: Datum<'_>) -> String {
    to_text(ty, datum, &FormatCtx::default())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn compare_numerics(golden: &'static str, at_least: usize) {
    let mut report = Report::default();
    for (line, fields, expected) in cases(golden) {
        let [op, a, b] = fields[..] else {
            panic!("malformed line {line}");
        };
        if let Some(compact) = compact_result(op, a, b)
            && !expected.starts_with('#')
            && !same_up_to_precision(expected, &compact)
        {
            report.check(&format!("{line} (compact)"), expected, &compact);
        }
        let actual = shortened(numeric_result(op, a, b));
        report.check(line, expected, &actual);
    }
    report.finish(at_least);
}

#[test]
fn numerics() {
    compare_numerics(include_str!("golden/numeric.txt"), 9000);
}

#[test]
fn large_numerics() {
    compare_numerics(include_str!("golden/numeric_large.txt"), 3000);
}

fn context(settings: &str) -> FormatCtx {
    let mut ctx = FormatCtx::default();
    for setting in settings.split(';') {
        let (name, value) = setting.split_once('=').expect("name=value");
        match name {
            "timezone" => ctx.timezone = TimeZone::parse(value).expect("a zone"),
            "datestyle" => {
                let (style, order) = value.split_once(", ").expect("a style and an order");
                ctx.date_style = match style {
                    "ISO" => DateStyle::Iso,
                    "SQL" => DateStyle::Sql,
                    "Postgres" => DateStyle::Postgres,
                    "German" => DateStyle::German,
                    other => panic!("unknown style {other}"),
                };
                ctx.date_order = match order {
                    "MDY" => DateOrder::Mdy,
                    "DMY" => DateOrder::Dmy,
                    "YMD" => DateOrder::Ymd,
                    other => panic!("unknown order {other}"),
                };
            }
            "intervalstyle" => {
                ctx.interval_style = match value {
                    "postgres_verbose" => IntervalStyle::PostgresVerbose,
                    "iso_8601" => IntervalStyle::Iso8601,
                    "sql_standard" => IntervalStyle::SqlStandard,
                    other => panic!("unknown style {other}"),
                }
            }
            "extra_float_digits" => ctx.extra_float_digits = value.parse().expect("a number"),
            "bytea_output" => ctx.bytea_output = ByteaOutput::Escape,
            other => panic!("unknown setting {other}"),
        }
    }
    ctx
}

/// Undoes the escapes of the golden files.
fn unescape(text: &str) -> String {
    text.replace("\\\\", "\u{1}")
        .replace("\\t", "\t")
        .replace("\\n", "\n")
        .replace('\u{1}', "\\")
}

fn type_named(name: &str) -> SqlType {
    match name.strip_suffix("[]") {
        Some(element) => type_named(element).array_of(),
        None => SqlType::from_typname(name.trim_matches('"')).expect("a type"),
    }
}

#[test]
fn casts_from_text_and_back() {
    check_casts(include_str!("golden/casts.txt")).finish(1000);
}

#[test]
fn odd_spellings_of_dates_times_and_intervals() {
    check_casts(include_str!("golden/spellings.txt")).finish(4000);
}

fn check_casts(golden: &'static str) -> Report {
    let mut report = Report::default();
    let mut ctx = FormatCtx::default();
    let mut settings = "";
    for (line, fields, result) in cases(golden) {
        let [name, ..] = fields[..] else {
            panic!("malformed line {line}");
        };
        if name == "set" {
            ctx = context(result);
            settings = result;
            continue;
        }
        let text = unescape(fields[1]);
        let ty = type_named(name);
        let arena = RowArena::new();
        let actual = match parse_datum(&ty, &text, &ctx, &arena) {
            // The cast to text of a boolean is not its output.
            Ok(Datum::Bool(v)) => v.to_string(),
            Ok(datum) => {
                let shown = to_text(&ty, datum, &ctx);
                let again = parse_datum(&ty, &shown, &ctx, &arena);
                let lossy = ctx.extra_float_digits < 1 || ctx.date_style != DateStyle::Iso;
                assert!(
                    lossy || again == Ok(datum),
                    "{line}: {shown} reads as {again:?}"
                );
                shown
            }
            Err(error) => show_error(error),
        };
        report.check(
            &format!("{line}   [{settings}]"),
            &unescape(result),
            &actual,
        );
    }
    report
}

#[test]
fn float_output() {
    let mut report = Report::default();
    let arena = RowArena::new();
    for (line, fields, expected) in cases(include_str!("golden/floats.txt")) {
        let ty = type_named(fields[0]);
        let datum = parse_datum(&ty, fields[1], &FormatCtx::default(), &arena).expect("a float");
        report.check(line, expected, &text_of(&ty, datum));
    }
    report.finish(2000);
}

#[test]
fn binary_forms() {
    let mut report = Report::default();
    for (line, fields, expected) in cases(include_str!("golden/binary.txt")) {
        let ty = type_named(fields[0]);
        let arena = RowArena::new();
        let ctx = FormatCtx::default();
        let text = unescape(fields[1]);
        let datum =
            parse_datum(&ty, &text, &ctx, &arena).unwrap_or_else(|error| panic!("{line}: {error}"));
        let mut out = BytesMut::new();
        write_binary(&ty, datum, &mut out);
        report.check(line, expected, &hex(&out));
        let again = parse_binary(&ty, &out, &arena);
        assert_eq!(again, Ok(datum), "{line}");
        for cut in 0..out.len() {
            // A shorter value is an error or another value, never a panic.
            let _ = parse_binary(&ty, &out[..cut], &arena);
        }
    }
    report.finish(200);
}

struct Times {
    ctx: FormatCtx,
}

impl Times {
    fn parse<T>(&self, ty: &SqlType, text: &str, get: impl Fn(Datum<'_>) -> T) -> T {
        let arena = RowArena::new();
        let datum = parse_datum(ty, text, &self.ctx, &arena);
        get(datum.unwrap_or_else(|error| panic!("{text}: {error}")))
    }

    fn stamp(&self, text: &str) -> PgTimestamp {
        self.parse(&SqlType::Timestamp(None), text, |d| d.unwrap_timestamp())
    }

    fn utc(&self, text: &str) -> PgTimestamp {
        let text = format!("{text} UTC");
        self.parse(&SqlType::TimestampTz(None), &text, |d| {
            d.unwrap_timestamptz()
        })
    }

    fn date(&self, text: &str) -> Date {
        self.parse(&SqlType::Date, text, |d| d.unwrap_date())
    }

    fn time(&self, text: &str) -> Time {
        self.parse(&SqlType::Time, text, |d| d.unwrap_time())
    }

    fn span(&self, text: &str) -> Interval {
        self.parse(&SqlType::Interval, text, |d| d.unwrap_interval())
    }

    fn show<'a, E: Into<SqlError>>(&self, ty: SqlType, datum: Result<Datum<'a>, E>) -> String {
        show(datum.map(|datum| to_text(&ty, datum, &self.ctx)))
    }

    fn show_stamp<E: Into<SqlError>>(&self, ts: Result<PgTimestamp, E>) -> String {
        self.show(SqlType::Timestamp(None), ts.map(Datum::Timestamp))
    }

    fn show_tz<E: Into<SqlError>>(&self, ts: Result<PgTimestamp, E>) -> String {
        self.show(SqlType::TimestampTz(None), ts.map(Datum::TimestampTz))
    }

    fn result(&self, op: &str, a: &str, b: &str) -> String {
        let zone = &self.ctx.timezone;
        let nullable = |number: Option<Numeric>| match number {
            Some(number) => number.to_string(),
            None => "NULL".to_owned(),
        };
        let factor = |text: &str| text.parse::<f64>().expect("a float");
        match op {
            "extract_ts" => show(self.stamp(b).extract(a).map(nullable)),
            "extract_tz" => show(self.utc(b).extract_in(a, zone).map(nullable)),
            "extract_date" => show(self.date(b).extract(a).map(nullable)),
            "extract_time" => show(self.time(b).extract(a)),
            "extract_interval" => show(self.span(b).extract(a)),
            "trunc_ts" => self.show_stamp(self.stamp(b).trunc(a)),
            "trunc_tz" => self.show_tz(self.utc(b).trunc_in(a, zone)),
            "trunc_interval" => show(self.span(b).trunc(a)),
            "add_ts" => self.show_stamp(self.stamp(a).checked_add_interval(self.span(b))),
            "add_tz" => {
                let sum = self.utc(a).checked_add_interval_in(self.span(b), zone);
                self.show_tz(sum)
            }
            "add_time" => {
                let sum = self.time(a).wrapping_add_interval(self.span(b));
                text_of(&SqlType::Time, Datum::Time(sum))
            }
            "sub_ts" => show(self.stamp(a).checked_sub(self.stamp(b))),
            "age" => show(self.stamp(a).age(self.stamp(b))),
            "mul" => show(self.span(a).checked_mul(factor(b))),
            "div" => show(self.span(a).checked_div(factor(b))),
            "add_interval" => show(self.span(a).checked_add(self.span(b))),
            "cmp_interval" => (self.span(a).cmp(&self.span(b)) as i32).to_string(),
            "justify_days" => show(self.span(a).justify_days()),
            "justify_hours" => show(self.span(a).justify_hours()),
            "justify_interval" => show(self.span(a).justify()),
            other => panic!("unknown operation {other}"),
        }
    }
}

#[test]
fn dates_and_times() {
    let mut report = Report::default();
    let times = Times {
        ctx: FormatCtx {
            timezone: TimeZone::parse("America/New_York").expect("a zone"),
            ..FormatCtx::default()
        },
    };
    for (line, fields, expected) in cases(include_str!("golden/times.txt")) {
        let [op, a, b] = fields[..] else {
            panic!("malformed line {line}");
        };
        report.check(line, expected, &times.result(op, a, b));
    }
    report.finish(8000);
}

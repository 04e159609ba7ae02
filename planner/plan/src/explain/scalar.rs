//! Scalar expressions and aggregates as text, near to SQL.

use super::{Columns, column};
use crate::agg::ExactFloat;
use crate::agg::Statistic;
use crate::agg::{AggregateExpr, AggregateFunc};
use crate::scalar::{Func, ScalarExpr, Unmaterializable};
use repr::format::{FormatCtx, to_text};
use repr::{ColumnType, Datum, Row, SqlError, SqlType};

/// Several expressions, separated by commas.
pub(super) fn scalars_text(exprs: &[ScalarExpr], columns: &Columns) -> String {
    let texts: Vec<String> = exprs.iter().map(|e| scalar_text(e, columns)).collect();
    texts.join(", ")
}

/// The expression over columns of these names.
pub(super) fn scalar_text(e: &ScalarExpr, columns: &Columns) -> String {
    match e {
        ScalarExpr::Column(index) => column(*index, columns),
        ScalarExpr::Literal(value, ty) => literal_text(value, ty),
        ScalarExpr::Param(n, _) => format!("${}", n + 1),
        ScalarExpr::Unmaterializable(value) => unmaterializable_text(value),
        ScalarExpr::Call { func, args, ty } => {
            let args: Vec<String> = args.iter().map(|e| scalar_text(e, columns)).collect();
            call_text(*func, &args, ty)
        }
        ScalarExpr::If { cond, then, els } => format!(
            "case when {} then {} else {} end",
            scalar_text(cond, columns),
            scalar_text(then, columns),
            scalar_text(els, columns)
        ),
    }
}

/// A constant, or the error that stands for it.
pub fn literal_text(value: &Result<Row, SqlError>, ty: &ColumnType) -> String {
    match value {
        Ok(row) => datum_text(row.iter().next().unwrap_or(Datum::Null), &ty.ty),
        Err(error) => format!("error({:?})", error.message),
    }
}

pub(super) fn datum_text(datum: Datum<'_>, ty: &SqlType) -> String {
    let text = || to_text(ty, datum, &FormatCtx::default());
    match datum {
        Datum::Null => "null".to_owned(),
        Datum::Bool(value) => value.to_string(),
        Datum::Int16(_)
        | Datum::Int32(_)
        | Datum::Int64(_)
        | Datum::Float32(_)
        | Datum::Float64(_)
        | Datum::Numeric(_)
        | Datum::Decimal(_)
        | Datum::Oid(_)
        | Datum::MzTimestamp(_) => text(),
        Datum::String(_)
        | Datum::Bytes(_)
        | Datum::Date(_)
        | Datum::Time(_)
        | Datum::Timestamp(_)
        | Datum::TimestampTz(_)
        | Datum::Interval(_)
        | Datum::Uuid(_)
        | Datum::Inet(_)
        | Datum::TimeTz(_)
        | Datum::Citext(_)
        | Datum::TsVector(_)
        | Datum::TsQuery(_)
        | Datum::Range(_)
        | Datum::Multirange(_)
        | Datum::Array(_)
        | Datum::Record(_)
        | Datum::Jsonb(_)
        | Datum::Enum(_) => format!("'{}'", text().replace('\'', "''")),
    }
}

/// The call that a value of the statement or the session comes from.
pub fn unmaterializable_text(value: &Unmaterializable) -> String {
    match value {
        Unmaterializable::MzNow => "mz_now()".to_owned(),
        Unmaterializable::Now => "now()".to_owned(),
        Unmaterializable::Clock => "clock_timestamp()".to_owned(),
        Unmaterializable::CurrentDatabase => "current_database()".to_owned(),
        Unmaterializable::CurrentUser => "current_user".to_owned(),
        Unmaterializable::SessionUser => "session_user".to_owned(),
        Unmaterializable::CurrentSchema => "current_schema()".to_owned(),
        Unmaterializable::CurrentSchemas { include_implicit } => {
            format!("current_schemas({include_implicit})")
        }
        Unmaterializable::Version => "version()".to_owned(),
        Unmaterializable::BackendPid => "pg_backend_pid()".to_owned(),
        Unmaterializable::Random { call } => format!("drawn({call})"),
        Unmaterializable::Setting(name) => format!("current_setting('{name}')"),
        Unmaterializable::SequenceNumber { sequence: None } => "lastval()".to_owned(),
        Unmaterializable::SequenceNumber {
            sequence: Some(oid),
        } => format!("currval({oid})"),
    }
}

/// The SQL operator of a function with two arguments.
fn infix(func: Func) -> Option<&'static str> {
    Some(match func.name() {
        "eq" | "bpchareq" => "=",
        "ne" | "bpcharne" => "!=",
        "lt" | "bpcharlt" => "<",
        "le" | "bpcharle" => "<=",
        "gt" | "bpchargt" => ">",
        "ge" | "bpcharge" => ">=",
        "is_distinct_from" => "is distinct from",
        "is_not_distinct_from" => "is not distinct from",
        "int2pl"
        | "int4pl"
        | "int8pl"
        | "float4pl"
        | "float8pl"
        | "numeric_add"
        | "decimal_add"
        | "interval_pl"
        | "date_pli"
        | "date_pl_interval"
        | "time_pl_interval"
        | "timestamp_pl_interval"
        | "timestamptz_pl_interval"
        | "datetime_timestamp" => "+",
        "int2mi"
        | "int4mi"
        | "int8mi"
        | "float4mi"
        | "float8mi"
        | "numeric_sub"
        | "decimal_sub"
        | "interval_mi"
        | "date_mii"
        | "date_mi"
        | "date_mi_interval"
        | "time_mi_interval"
        | "time_mi_time"
        | "timestamp_mi"
        | "timestamptz_mi"
        | "timestamp_mi_interval"
        | "timestamptz_mi_interval" => "-",
        "int2mul" | "int4mul" | "int8mul" | "float4mul" | "float8mul" | "numeric_mul"
        | "decimal_mul" | "interval_mul" | "mul_d_interval" => "*",
        "int2div" | "int4div" | "int8div" | "float4div" | "float8div" | "numeric_div"
        | "decimal_div" | "interval_div" => "/",
        "int2mod" | "int4mod" | "int8mod" | "numeric_mod" | "decimal_mod" => "%",
        "textcat" | "byteacat" | "array_cat" => "||",
        "textlike" => "like",
        "textnlike" => "not like",
        "texticlike" => "ilike",
        "texticnlike" => "not ilike",
        "textregexeq" | "regex_match" => "~",
        "textregexne" | "regex_no_match" => "!~",
        "texticregexeq" | "regex_match_any_case" => "~*",
        "texticregexne" | "regex_no_match_any_case" => "!~*",
        "arraycontains" => "@>",
        "arraycontained" => "<@",
        "arrayoverlap" => "&&",
        "json_object_field"
        | "json_array_element"
        | "jsonb_object_field"
        | "jsonb_array_element" => "->",
        "json_object_field_text"
        | "json_array_element_text"
        | "jsonb_object_field_text"
        | "jsonb_array_element_text" => "->>",
        "jsonb_contains" => "@>",
        "jsonb_contained" => "<@",
        "jsonb_exists" => "?",
        "jsonb_concat" => "||",
        "jsonb_path_exists_opr" => "@?",
        "jsonb_path_match_opr" | "ts_match_vq" | "ts_match_qv" => "@@",
        _ => return None,
    })
}

/// A call with its arguments as text.
pub fn call_text(func: Func, args: &[String], ty: &SqlType) -> String {
    let name = func.name();
    match (name, args) {
        ("and" | "or", _) => format!("({})", args.join(&format!(" {name} "))),
        ("not", [x]) => format!("not({x})"),
        (
            "is_null" | "is_not_null" | "is_true" | "is_not_true" | "is_false" | "is_not_false",
            [x],
        ) => {
            format!("({x}) {}", name.replace('_', " "))
        }
        (
            "int2um" | "int4um" | "int8um" | "float4um" | "float8um" | "numeric_uminus"
            | "interval_um",
            [x],
        ) => {
            format!("-({x})")
        }
        (
            "text_to_value"
            | "cast_from_text"
            | "relabel"
            | "fit_typmod"
            | "fit_typmod_assign"
            | "apply_typmod"
            | "apply_typmod_assign",
            [x],
        ) => {
            format!("{}::{ty}", operand(x))
        }
        (_, [x]) if name.starts_with("cast_") => {
            format!("{}::{}", operand(x), ty.without_typmod())
        }
        (_, [x, y]) => match infix(func) {
            Some(operator) => format!("({x} {operator} {y})"),
            None => format!("{name}({x}, {y})"),
        },
        _ => format!("{name}({})", args.join(", ")),
    }
}

/// The text, in parentheses unless it is one word.
fn operand(text: &str) -> String {
    let closed = text.starts_with('(') || !text.contains(' ') || text.starts_with('\'');
    if closed {
        text.to_owned()
    } else {
        format!("({text})")
    }
}

pub(super) fn aggregates_text(aggregates: &[AggregateExpr], columns: &Columns) -> String {
    let texts: Vec<String> = aggregates
        .iter()
        .map(|a| aggregate_text(a, columns))
        .collect();
    texts.join(", ")
}

fn aggregate_text(aggregate: &AggregateExpr, columns: &Columns) -> String {
    let argument = scalar_text(&aggregate.expr, columns);
    aggregate_call_text(&aggregate.func, aggregate.distinct, &argument)
}

/// An aggregate with its argument as text; what is counted for every row is `true`.
pub fn aggregate_call_text(func: &AggregateFunc, distinct: bool, argument: &str) -> String {
    let name = match func {
        AggregateFunc::Count => "count",
        AggregateFunc::SumInt
        | AggregateFunc::SumInt8
        | AggregateFunc::SumNumeric { .. }
        | AggregateFunc::SumDecimal { .. }
        | AggregateFunc::SumFloat32
        | AggregateFunc::SumFloat64
        | AggregateFunc::ExactFloat(ExactFloat::Sum32 | ExactFloat::Sum64)
        | AggregateFunc::SumInterval => "sum",
        AggregateFunc::Min(_) => "min",
        AggregateFunc::Max(_) => "max",
        AggregateFunc::BoolAnd => "bool_and",
        AggregateFunc::BoolOr => "bool_or",
        AggregateFunc::ArrayAgg { .. } => "array_agg",
        AggregateFunc::StringAgg => "string_agg",
        AggregateFunc::Spread { measure, .. }
        | AggregateFunc::SpreadDecimal { measure, .. }
        | AggregateFunc::ExactFloat(ExactFloat::Spread(measure))
        | AggregateFunc::SpreadFloat(measure) => measure.name(),
        AggregateFunc::BitAnd(_) => "bit_and",
        AggregateFunc::BitOr(_) => "bit_or",
        AggregateFunc::BitXor(_) => "bit_xor",
        AggregateFunc::OrderStatistic(statistic, _) => &statistic_name(statistic),
        AggregateFunc::Partial(of) => {
            return format!(
                "partial_{}",
                aggregate_call_text(&of.whole(), distinct, argument)
            );
        }
        AggregateFunc::Merged(of) => {
            return format!(
                "merged_{}",
                aggregate_call_text(&of.whole(), distinct, argument)
            );
        }
    };
    let distinct = if distinct { "distinct " } else { "" };
    let argument = match (func, argument) {
        (AggregateFunc::Count, "true") => "*",
        (_, argument) => argument,
    };
    format!("{name}({distinct}{argument})")
}

fn statistic_name(statistic: &Statistic) -> String {
    let direction = |backwards: bool| if backwards { "desc" } else { "asc" };
    match statistic {
        Statistic::Percentile(percentile) => format!(
            "percentile_{}[{}, {}]",
            if percentile.continuous {
                "cont"
            } else {
                "disc"
            },
            f64::from_bits(percentile.fraction),
            direction(percentile.backwards)
        ),
        Statistic::Mode { backwards } => format!("mode[{}]", direction(*backwards)),
        Statistic::Nth { order, index } => format!("nth[{}, {order}]", u64::from(*index) + 1),
    }
}

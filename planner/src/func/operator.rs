//! Operators.

use super::as_padded_array;
use super::unpadded;
use super::{Choice, Index, Signature, build, citext, exact, parse_table, select};
use crate::hir::HirScalar;
use crate::types::cast::{self, CastContext, is_oid_like, is_string};
use crate::types::coerce::{Coercer, Typed};
use crate::types::common_type;
use crate::types::equality::{check_equality, is_comparable};
use plan::{Func, KnownFunc};
use repr::{SqlError, SqlState, SqlType};
use std::sync::OnceLock;
use syntax::error::unsupported_feature;

/// Operators that are neither comparisons nor arithmetic on numbers. `name(left, right)`, or
/// `name(right)` for prefix operators.
const OPERATORS: &str = "
+(date,int4) date date_pli
+(date,interval) timestamp date_pl_interval
+(date,time) timestamp datetime_timestamp
+(timestamp,interval) timestamp timestamp_pl_interval
+(timestamptz,interval) timestamptz timestamptz_pl_interval
+(time,interval) time time_pl_interval
+(interval,interval) interval interval_pl
-(date,int4) date date_mii
-(date,date) int4 date_mi
-(date,interval) timestamp date_mi_interval
-(timestamp,interval) timestamp timestamp_mi_interval
-(timestamp,timestamp) interval timestamp_mi
-(timestamptz,interval) timestamptz timestamptz_mi_interval
-(timestamptz,timestamptz) interval timestamptz_mi
-(time,time) interval time_mi_time
-(time,interval) time time_mi_interval
-(interval,interval) interval interval_mi
-(interval) interval interval_um
*(interval,float8) interval interval_mul
*(float8,interval) interval mul_d_interval
/(interval,float8) interval interval_div
^(float8,float8) float8 dpow
^(numeric,numeric) numeric decimal_power
|/(float8) float8 dsqrt
||/(float8) float8 dcbrt
@(int2) int2 int2abs
@(int4) int4 int4abs
@(int8) int8 int8abs
@(float4) float4 float4abs
@(float8) float8 float8abs
@(numeric) numeric numeric_abs
~(text,text) bool regex_match
~(name,text) bool regex_match
~(bpchar,text) bool regex_match
!~(text,text) bool regex_no_match
!~(name,text) bool regex_no_match
!~(bpchar,text) bool regex_no_match
~*(text,text) bool regex_match_any_case
~*(name,text) bool regex_match_any_case
~*(bpchar,text) bool regex_match_any_case
!~*(text,text) bool regex_no_match_any_case
!~*(name,text) bool regex_no_match_any_case
!~*(bpchar,text) bool regex_no_match_any_case
~~(text,text) bool textlike
~~(name,text) bool textlike
~~(bpchar,text) bool textlike
~~(bytea,bytea) bool bytealike
!~~(text,text) bool textnlike
!~~(name,text) bool textnlike
!~~(bpchar,text) bool textnlike
!~~(bytea,bytea) bool byteanlike
~~*(text,text) bool texticlike
~~*(name,text) bool texticlike
~~*(bpchar,text) bool texticlike
!~~*(text,text) bool texticnlike
!~~*(name,text) bool texticnlike
!~~*(bpchar,text) bool texticnlike
^@(text,text) bool text_starts_with
||(text,text) text textcat
||(bytea,bytea) bytea byteacat
@>(anyarray,anyarray) bool arraycontains
<@(anyarray,anyarray) bool arraycontained
&&(anyarray,anyarray) bool arrayoverlap
&(int2,int2) int2 int2and
&(int4,int4) int4 int4and
&(int8,int8) int8 int8and
|(int2,int2) int2 int2or
|(int4,int4) int4 int4or
|(int8,int8) int8 int8or
#(int2,int2) int2 int2xor
#(int4,int4) int4 int4xor
#(int8,int8) int8 int8xor
<<(int2,int4) int2 int2shl
<<(int4,int4) int4 int4shl
<<(int8,int4) int8 int8shl
>>(int2,int4) int2 int2shr
>>(int4,int4) int4 int4shr
>>(int8,int4) int8 int8shr
~(int2) int2 int2not
~(int4) int4 int4not
~(int8) int8 int8not
->(json,text) json json_object_field
->(json,int4) json json_array_element
->(jsonb,text) jsonb jsonb_object_field
->(jsonb,int4) jsonb jsonb_array_element
->>(json,text) text json_object_field_text
->>(json,int4) text json_array_element_text
->>(jsonb,text) text jsonb_object_field_text
->>(jsonb,int4) text jsonb_array_element_text
#>(json,_text) json json_extract_path
#>(jsonb,_text) jsonb jsonb_extract_path
#>>(json,_text) text json_extract_path_text
#>>(jsonb,_text) text jsonb_extract_path_text
@>(jsonb,jsonb) bool jsonb_contains
<@(jsonb,jsonb) bool jsonb_contained
?(jsonb,text) bool jsonb_exists
?|(jsonb,_text) bool jsonb_exists_any
?&(jsonb,_text) bool jsonb_exists_all
||(jsonb,jsonb) jsonb jsonb_concat
-(jsonb,text) jsonb jsonb_delete
-(jsonb,int4) jsonb jsonb_delete_idx
-(jsonb,_text) jsonb jsonb_delete_array
#-(jsonb,_text) jsonb jsonb_delete_path
@?(jsonb,jsonpath) bool jsonb_path_exists_opr
@@(jsonb,jsonpath) bool jsonb_path_match_opr
<<(inet,inet) bool network_sub
<<=(inet,inet) bool network_subeq
>>(inet,inet) bool network_sup
>>=(inet,inet) bool network_supeq
&&(inet,inet) bool network_overlap
~(inet) inet inetnot
&(inet,inet) inet inetand
|(inet,inet) inet inetor
+(inet,int8) inet inetpl
-(inet,int8) inet inetmi_int8
-(inet,inet) int8 inetmi
+(date,timetz) timestamptz datetimetz_timestamptz
+(timetz,interval) timetz timetz_pl_interval
-(timetz,interval) timetz timetz_mi_interval
&(bit,bit) bit bits_and
|(bit,bit) bit bits_or
#(bit,bit) bit bits_xor
~(bit) bit bits_not
<<(bit,int4) bit bits_shifted_left
>>(bit,int4) bit bits_shifted_right
||(varbit,varbit) varbit textcat
@@(tsvector,tsquery) bool ts_match_vq
@@(tsquery,tsvector) bool ts_match_qv
@@(text,tsquery) bool ts_match_vq
@@(text,text) bool ts_match_vq
||(tsvector,tsvector) tsvector tsvector_concat
&&(tsquery,tsquery) tsquery tsquery_and
||(tsquery,tsquery) tsquery tsquery_or
<->(tsquery,tsquery) tsquery tsquery_phrase
!!(tsquery) tsquery tsquery_not
@>(tsquery,tsquery) bool tsquery_contains
<@(tsquery,tsquery) bool tsquery_contained
%(text,text) bool trigram_similar
<%(text,text) bool trigram_word_similar
%>(text,text) bool trigram_word_similar
<<%(text,text) bool trigram_strict_similar
%>>(text,text) bool trigram_strict_similar
<->(text,text) float4 trigram_distance
<<->(text,text) float4 trigram_word_distance
<->>(text,text) float4 trigram_word_distance
<<<->(text,text) float4 trigram_strict_distance
<->>>(text,text) float4 trigram_strict_distance
@>(anyrange,anyelement) bool range_contains_elem
<@(anyelement,anyrange) bool elem_contained_by_range
@>(anymultirange,anyelement) bool range_contains_elem
<@(anyelement,anymultirange) bool elem_contained_by_range
@>(anyrange,anyrange) bool range_contains
@>(anyrange,anymultirange) bool range_contains
@>(anymultirange,anyrange) bool range_contains
@>(anymultirange,anymultirange) bool range_contains
<@(anyrange,anyrange) bool range_contained_by
<@(anyrange,anymultirange) bool range_contained_by
<@(anymultirange,anyrange) bool range_contained_by
<@(anymultirange,anymultirange) bool range_contained_by
&&(anyrange,anyrange) bool range_overlaps
&&(anyrange,anymultirange) bool range_overlaps
&&(anymultirange,anyrange) bool range_overlaps
&&(anymultirange,anymultirange) bool range_overlaps
<<(anyrange,anyrange) bool range_before
<<(anyrange,anymultirange) bool range_before
<<(anymultirange,anyrange) bool range_before
<<(anymultirange,anymultirange) bool range_before
>>(anyrange,anyrange) bool range_after
>>(anyrange,anymultirange) bool range_after
>>(anymultirange,anyrange) bool range_after
>>(anymultirange,anymultirange) bool range_after
&<(anyrange,anyrange) bool range_overleft
&<(anyrange,anymultirange) bool range_overleft
&<(anymultirange,anyrange) bool range_overleft
&<(anymultirange,anymultirange) bool range_overleft
&>(anyrange,anyrange) bool range_overright
&>(anyrange,anymultirange) bool range_overright
&>(anymultirange,anyrange) bool range_overright
&>(anymultirange,anymultirange) bool range_overright
-|-(anyrange,anyrange) bool range_adjacent
-|-(anyrange,anymultirange) bool range_adjacent
-|-(anymultirange,anyrange) bool range_adjacent
-|-(anymultirange,anymultirange) bool range_adjacent
+(anyrange,anyrange) anyrange range_union
+(anymultirange,anymultirange) anymultirange range_union
*(anyrange,anyrange) anyrange range_intersect
*(anymultirange,anymultirange) anymultirange range_intersect
-(anyrange,anyrange) anyrange range_minus
-(anymultirange,anymultirange) anymultirange range_minus
";

pub(super) fn all() -> &'static Index {
    static INDEX: OnceLock<Index> = OnceLock::new();
    INDEX.get_or_init(|| parse_table(OPERATORS))
}

fn overloads(op: &str) -> &'static [Signature] {
    all().get(op).map_or(&[], Vec::as_slice)
}

/// An operator and what it is for.
#[derive(Clone, Debug)]
pub struct OperatorTypes {
    pub name: &'static str,
    /// `None`: it stands before its operand.
    pub left: Option<SqlType>,
    pub right: SqlType,
    pub result: SqlType,
}

/// All operators with the types that they are made for; operands of others are converted to these.
pub fn operator_types() -> Vec<OperatorTypes> {
    let of = |name, left: Option<&SqlType>, right: &SqlType, result: &SqlType| OperatorTypes {
        name,
        left: left.cloned(),
        right: right.clone(),
        result: result.clone(),
    };
    let mut found = vec![];
    for signature in all().values().flatten() {
        let (right, left) = signature.args.split_last().expect("an operand");
        found.push(of(signature.name, left.first(), right, &signature.ret));
    }
    for ty in SqlType::all().filter(|ty| compares_as_itself(ty)) {
        let names = ["=", "<>", "<", "<=", ">", ">="];
        found.extend(names.map(|name| of(name, Some(ty), ty, &SqlType::Bool)));
    }
    for ty in SqlType::all().filter(|ty| is_number(ty)) {
        let names = ["+", "-", "*", "/", "%"].into_iter();
        let names = names.filter(|name| arithmetic_func(name, ty).is_some());
        found.extend(names.map(|name| of(name, Some(ty), ty, ty)));
        found.extend(["+", "-"].map(|name| of(name, None, ty, ty)));
    }
    let (array, element) = (&SqlType::AnyArray, &SqlType::AnyElement);
    for (left, right) in [(array, array), (array, element), (element, array)] {
        found.push(of("||", Some(left), right, array));
    }
    found
}

fn compares_as_itself(ty: &SqlType) -> bool {
    let pseudo = matches!(
        ty,
        SqlType::Unknown | SqlType::Any | SqlType::AnyElement | SqlType::Void
    );
    let other =
        matches!(ty, SqlType::Varchar(_) | SqlType::Cidr) || is_oid_like(ty) && *ty != SqlType::Oid;
    !pseudo && !other && is_comparable(ty)
}

/// `left op right`.
pub fn binary(
    coercer: &Coercer<'_>,
    op: &str,
    left: Typed,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    let is_textual = |ty: &SqlType| match ty.fields() {
        Some(fields) => fields.iter().all(is_string),
        None => is_string(ty),
    };
    let collation = coercer
        .session
        .collations()
        .of_all([&left, &right])
        .map_err(|error| error.at(position))?;
    let result = match op {
        "=" => comparison(coercer, "eq", op, left, right, position),
        "<>" | "!=" => comparison(coercer, "ne", "<>", left, right, position),
        "<" => comparison(coercer, "lt", op, left, right, position),
        "<=" => comparison(coercer, "le", op, left, right, position),
        ">" => comparison(coercer, "gt", op, left, right, position),
        ">=" => comparison(coercer, "ge", op, left, right, position),
        // The pattern operators compare bytes.
        "~<~" | "~<=~" | "~>~" | "~>=~" if [&left.ty, &right.ty].into_iter().all(is_textual) => {
            let [left, right] = [left, right]
                .map(|side| side.collated(crate::types::collation::Collation::explicit("C")));
            binary(coercer, op.trim_matches('~'), left, right, position)
        }
        "+" | "-" | "*" | "/" | "%" => arithmetic(coercer, op, left, right, position),
        "||" => concatenation(coercer, left, right, position),
        _ => general(
            coercer,
            citext::operator(op, &left.ty, &right.ty),
            left,
            right,
            position,
        ),
    };
    result.map(|t| t.collated(collation).at(position))
}

/// `op right`.
pub fn unary(
    coercer: &Coercer<'_>,
    op: &str,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    if matches!(op, "+" | "-") && !right.is_unknown() && is_number(&right.ty) {
        let ty = right.ty.without_typmod();
        if op == "+" {
            return Ok(right);
        }
        let func = match &ty {
            SqlType::Int16 => "int2um",
            SqlType::Int32 => "int4um",
            SqlType::Int64 => "int8um",
            SqlType::Float32 => "float4um",
            SqlType::Float64 => "float8um",
            _ => "numeric_uminus",
        };
        let literal = matches!(right.expr, HirScalar::Literal(..));
        let negated = exact(func, vec![right.expr], ty)?;
        return Ok(if literal {
            Typed::new(coercer.fold(negated.expr)?, negated.ty)
        } else {
            negated
        });
    }
    let right = match op {
        // PostgreSQL refuses `-'5'`; release 0.1.0 did not.
        "+" | "-" if right.is_unknown() => {
            let expr = coercer.coerce(right, &SqlType::Float64, CastContext::Implicit)?;
            return unary(coercer, op, Typed::new(expr, SqlType::Float64), position);
        }
        _ => right,
    };
    let signatures: Vec<Signature> = overloads(op)
        .iter()
        .filter(|s| s.args.len() == 1)
        .cloned()
        .collect();
    match select(&signatures, std::slice::from_ref(&right.ty)) {
        Choice::One(candidate) => build(coercer, candidate, vec![right]),
        Choice::None => {
            let message = format!("operator does not exist: {op} {}", right.ty.base_name());
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
                .at(position)
                .with_hint(NO_PREFIX_OPERATOR))
        }
        Choice::Ambiguous => {
            let message = format!("operator is not unique: {op} {}", right.ty.base_name());
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
                .at(position)
                .with_hint(AMBIGUOUS))
        }
    }
}

const NO_OPERATOR: &str = "No operator matches the given name and argument types. You might need to add explicit type casts.";
const NO_PREFIX_OPERATOR: &str = "No operator matches the given name and argument type. You might need to add an explicit type cast.";
const AMBIGUOUS: &str =
    "Could not choose a best candidate operator. You might need to add explicit type casts.";

fn no_operator(op: &str, left: &SqlType, right: &SqlType, position: usize) -> SqlError {
    let message = format!(
        "operator does not exist: {} {op} {}",
        left.base_name(),
        right.base_name()
    );
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        .at(position)
        .with_hint(NO_OPERATOR)
}

fn is_number(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Float32
            | SqlType::Float64
            | SqlType::Numeric(_)
    )
}

/// Comparisons exist for every type with itself; different types are compared as the one that both
/// convert to.
fn comparison(
    coercer: &Coercer<'_>,
    func: &str,
    op: &str,
    left: Typed,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    if !coercer.stored {
        check_rows(&left, &right, position)?;
    }
    let Some(ty) = comparison_type(&left.ty, &right.ty) else {
        return Err(no_operator(op, &left.ty, &right.ty, position));
    };
    if !is_comparable(&ty) {
        // Arrays and rows have the operators, but their elements do not.
        check_equality(ty.element().as_ref().unwrap_or(&ty), position).map_err(
            |error| match ty {
                SqlType::Array(_) | SqlType::Record(_) | SqlType::Composite(_) => error,
                _ => no_operator(op, &left.ty, &right.ty, position),
            },
        )?;
    }
    if !matches!(func, "eq" | "ne") {
        let order = coercer.session.collations().order([&left, &right], &ty);
        if let Some(order) = order.map_err(|error| error.at(position))? {
            let key = |side| {
                Ok::<_, SqlError>(
                    order
                        .key(Typed::new(operand(coercer, side, &ty)?, ty.clone()))
                        .expr,
                )
            };
            return exact(func, vec![key(left)?, key(right)?], SqlType::Bool);
        }
    }
    let (left, right) = (narrow(left, &right), narrow(right, &left_type(&ty)));
    let ty = match (left.ty.same_base(&right.ty), left.is_unknown()) {
        (true, false) => left.ty.clone(),
        _ => ty,
    };
    let (left, right, ty) = match &ty {
        // Ignore the padding of `char` elements, also in an untyped constant.
        SqlType::Array(element) if matches!(**element, SqlType::Char(_)) => (
            as_padded_array(coercer, left)?,
            as_padded_array(coercer, right)?,
            SqlType::Text.array_of(),
        ),
        _ => (left, right, ty),
    };
    let left = operand(coercer, left, &ty)?;
    let right = operand(coercer, right, &ty)?;
    if let SqlType::Char(_) = ty {
        return exact(&format!("bpchar{func}"), vec![left, right], SqlType::Bool);
    }
    if matches!(ty, SqlType::Composite(_)) && !ty.has_uneven_padding() {
        return exact(func, vec![left, right], SqlType::Bool);
    }
    exact(
        func,
        vec![unpadded(left, &ty)?, unpadded(right, &ty)?],
        SqlType::Bool,
    )
}

/// Two rows that are written out must have as many fields, and some.
fn check_rows(left: &Typed, right: &Typed, position: usize) -> Result<(), SqlError> {
    let fields = |side: &Typed| match (&side.ty, &side.expr) {
        (SqlType::Record(fields), HirScalar::Call { func, .. })
            if func.is(KnownFunc::MakeRecord) =>
        {
            Some(fields.len())
        }
        (_, _) => None,
    };
    let problem = match (fields(left), fields(right)) {
        (Some(0), Some(0)) => SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot compare rows of zero length",
        ),
        (Some(l), Some(r)) if l != r => SqlError::new(
            SqlState::SYNTAX_ERROR,
            "unequal number of entries in row expressions",
        ),
        (_, _) => return Ok(()),
    };
    Err(problem.at(position))
}

/// Stands for "no column" where only a type is of interest.
fn left_type(ty: &SqlType) -> Typed {
    Typed::new(HirScalar::null(ty.clone()), ty.clone())
}

/// A literal next to a narrower integer takes its type if it fits, so that the other side stays a
/// plain column.
fn narrow(side: Typed, other: &Typed) -> Typed {
    if matches!(other.expr, HirScalar::Literal(..)) {
        return side;
    }
    let width = |ty: &SqlType| match ty {
        SqlType::Int16 => 2,
        SqlType::Int32 => 4,
        SqlType::Int64 => 8,
        _ => 0,
    };
    if width(&other.ty) == 0 || width(&side.ty) <= width(&other.ty) {
        return side;
    }
    match cast::narrow_integer(&side.expr, &other.ty) {
        Some(expr) => Typed::new(expr, other.ty.clone()).at(side.position),
        None => side,
    }
}

/// An operand of a comparison. Strings and OIDs of different names compare as they are.
fn operand(coercer: &Coercer<'_>, side: Typed, ty: &SqlType) -> Result<HirScalar, SqlError> {
    let as_they_are = |t: &SqlType| {
        matches!(t, SqlType::Text | SqlType::Varchar(_) | SqlType::Name)
            && !matches!(ty, SqlType::Char(_))
            || is_held_as_oid(t)
    };
    let same_kind =
        (is_string(ty) && is_string(&side.ty)) || (is_held_as_oid(ty) && is_held_as_oid(&side.ty));
    if !side.is_unknown() && as_they_are(&side.ty) && same_kind {
        return Ok(side.expr);
    }
    let among = match (&side.ty, ty) {
        (SqlType::Date, SqlType::Timestamp(_)) => Some("date_among_timestamps"),
        (SqlType::Date, SqlType::TimestampTz(_)) => Some("date_among_instants"),
        _ => None,
    };
    if let Some(func) = among {
        return coercer.fold(cast::call(func, vec![side.expr], ty.without_typmod())?);
    }
    coercer.coerce(side, &ty.without_typmod(), CastContext::Implicit)
}

/// The type as which two types are compared.
pub fn comparison_type(left: &SqlType, right: &SqlType) -> Option<SqlType> {
    let bare = |t: &SqlType| t.without_typmod();
    match (left, right) {
        (SqlType::Unknown, SqlType::Unknown) => Some(SqlType::Text),
        // A cidr has no comparisons of its own.
        (SqlType::Unknown, SqlType::Cidr) | (SqlType::Cidr, SqlType::Unknown) => {
            Some(SqlType::Inet)
        }
        (SqlType::Unknown, ty) | (ty, SqlType::Unknown) => Some(bare(ty)),
        (SqlType::Record(a), SqlType::Record(b)) if a.len() == b.len() => Some(left.clone()),
        (SqlType::Composite(_), SqlType::Record(_)) => Some(left.clone()),
        (SqlType::Record(_), SqlType::Composite(_)) => Some(right.clone()),
        // Values of different types are compared as rows.
        (SqlType::Composite(a), SqlType::Composite(b)) if a != b && a.types == b.types => {
            Some(SqlType::Record(a.types.clone()))
        }
        (SqlType::Record(_), _) | (_, SqlType::Record(_)) => None,
        (l, r) if l.same_base(r) => Some(bare(l)),
        // Binary-compatible types are compared as the string type of the other, text before the
        // others.
        (SqlType::Char(_), SqlType::Varchar(_)) | (SqlType::Varchar(_), SqlType::Char(_)) => {
            Some(SqlType::Char(None))
        }
        (SqlType::Citext, ty) | (ty, SqlType::Citext) if is_string(ty) => Some(SqlType::Text),
        (l, r) if is_string(l) && is_string(r) => Some(SqlType::Text),
        (l, r) if is_oid_like(l) && (is_oid_like(r) || is_integer(r)) => Some(SqlType::Oid),
        (l, r) if is_oid_like(r) && is_integer(l) => Some(SqlType::Oid),
        (SqlType::Xid, r) if is_integer(r) => Some(SqlType::Oid),
        // A real is compared with another kind of number as double precision: 0.1::real is not 0.1.
        (SqlType::Float32, r) if is_number(r) => Some(SqlType::Float64),
        (l, SqlType::Float32) if is_number(l) => Some(SqlType::Float64),
        (l, r) => common_type(&[bare(l), bare(r)]),
    }
}

fn is_held_as_oid(ty: &SqlType) -> bool {
    is_oid_like(ty) || *ty == SqlType::Xid
}

fn is_integer(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64)
}

fn arithmetic(
    coercer: &Coercer<'_>,
    op: &str,
    left: Typed,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    let ty = match (&left.ty, &right.ty) {
        (l, r) if is_number(l) && is_number(r) => arithmetic_type(l, r),
        (SqlType::Unknown, t) | (t, SqlType::Unknown) if is_number(t) => t.without_typmod(),
        _ => return general(coercer, op, left, right, position),
    };
    let Some(func) = arithmetic_func(op, &ty) else {
        return Err(no_operator(op, &left.ty, &right.ty, position));
    };
    let left = coercer.coerce(left, &ty, CastContext::Implicit)?;
    let right = coercer.coerce(right, &ty, CastContext::Implicit)?;
    exact(func, vec![left, right], ty)
}

/// The wider integer; numeric over integers; double precision when any float meets another type.
fn arithmetic_type(left: &SqlType, right: &SqlType) -> SqlType {
    let rank = |t: &SqlType| match t {
        SqlType::Int16 => 0,
        SqlType::Int32 => 1,
        SqlType::Int64 => 2,
        SqlType::Numeric(_) => 3,
        SqlType::Float32 => 4,
        _ => 5,
    };
    let (low, high) = if rank(left) <= rank(right) {
        (left, right)
    } else {
        (right, left)
    };
    match (low, high) {
        (SqlType::Float32, SqlType::Float32) => SqlType::Float32,
        (_, SqlType::Float32) => SqlType::Float64,
        (_, high) => high.without_typmod(),
    }
}

fn arithmetic_func(op: &str, ty: &SqlType) -> Option<&'static str> {
    let row: [&'static str; 5] = match ty {
        SqlType::Int16 => ["int2pl", "int2mi", "int2mul", "int2div", "int2mod"],
        SqlType::Int32 => ["int4pl", "int4mi", "int4mul", "int4div", "int4mod"],
        SqlType::Int64 => ["int8pl", "int8mi", "int8mul", "int8div", "int8mod"],
        SqlType::Float32 => ["float4pl", "float4mi", "float4mul", "float4div", ""],
        SqlType::Float64 => ["float8pl", "float8mi", "float8mul", "float8div", ""],
        _ => [
            "decimal_add",
            "decimal_sub",
            "decimal_mul",
            "decimal_div",
            "decimal_mod",
        ],
    };
    let column = ["+", "-", "*", "/", "%"].iter().position(|o| *o == op)?;
    Some(row[column]).filter(|f| !f.is_empty())
}

fn concatenation(
    coercer: &Coercer<'_>,
    left: Typed,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    let array = |t: &SqlType| matches!(t, SqlType::Array(_));
    let (l, r) = (array(&left.ty), array(&right.ty));
    if l || r {
        let func = match (l, r) {
            (true, true) => "array_cat",
            // A constant of unknown type next to an array is an array.
            (true, false) if right.is_unknown() => "array_cat",
            (false, true) if left.is_unknown() => "array_cat",
            (true, false) => "array_append",
            (false, _) => "array_prepend",
        };
        let types = [left.ty.clone(), right.ty.clone()];
        return super::call(coercer, func, vec![left, right], position).map_err(|e| {
            match e.sqlstate {
                SqlState::UNDEFINED_FUNCTION => no_operator("||", &types[0], &types[1], position),
                _ => e.at(position),
            }
        });
    }
    let text = |t: &Typed| is_string(&t.ty) && !t.is_unknown() || t.ty == SqlType::Citext;
    let has_operator = |ty: &SqlType| {
        matches!(
            ty,
            SqlType::Bytea | SqlType::Jsonb | SqlType::TsVector | SqlType::TsQuery
        )
    };
    let is_own = match (&left.ty, &right.ty) {
        (SqlType::Unknown, ty) | (ty, SqlType::Unknown) => has_operator(ty) || ty.is_bit_string(),
        (l, r) => l == r && has_operator(l) || l.is_bit_string() && r.is_bit_string(),
    };
    if is_own {
        return general(coercer, "||", left, right, position);
    }
    let any_text = text(&left) || text(&right) || left.is_unknown() || right.is_unknown();
    if !any_text {
        return Err(no_operator("||", &left.ty, &right.ty, position));
    }
    // `anything || text`: the other side in its text form.
    let left = coercer.coerce(left, &SqlType::Text, CastContext::Assignment)?;
    let right = coercer.coerce(right, &SqlType::Text, CastContext::Assignment)?;
    exact("textcat", vec![left, right], SqlType::Text)
}

fn general(
    coercer: &Coercer<'_>,
    op: &str,
    left: Typed,
    right: Typed,
    position: usize,
) -> Result<Typed, SqlError> {
    let types = [left.ty.clone(), right.ty.clone()];
    let mut signatures = with_commuted(op);
    // Two constants keep the meaning that they have in earlier releases: `'{a}' && '{b}'` is an overlap of arrays.
    if types.iter().all(|ty| *ty == SqlType::Unknown) {
        signatures.retain(|s| match op {
            "&&" => s.args[0] == SqlType::AnyArray,
            "@@" => s.args[0] == SqlType::Jsonb,
            "@>" | "<@" => s.args[0] != SqlType::TsQuery,
            _ => true,
        });
    }
    let same_type = match (&types[0], &types[1]) {
        (SqlType::Unknown, SqlType::Unknown) => None,
        (SqlType::Unknown, t) | (t, SqlType::Unknown) => Some([t.clone(), t.clone()]),
        _ => None,
    };
    // An unknown operand is first taken to be of the other's type.
    let exactly = same_type.as_ref().and_then(|same| {
        let fits = |s: &&Signature| {
            s.args.len() == 2 && s.args.iter().zip(same).all(|(a, t)| a.same_base(t))
        };
        signatures.iter().find(fits)
    });
    let choice = match (exactly, &same_type) {
        (Some(signature), Some(same)) => select(std::slice::from_ref(signature), same),
        _ => select(&signatures, &types),
    };
    match choice {
        Choice::One(candidate) => {
            let args = match candidate.signature.func.strip_prefix("commuted:") {
                Some(_) => vec![right, left],
                None => vec![left, right],
            };
            build_operator(coercer, candidate, args)
        }
        Choice::None => Err(no_operator(op, &types[0], &types[1], position)),
        Choice::Ambiguous => {
            let message = format!(
                "operator is not unique: {} {op} {}",
                types[0].base_name(),
                types[1].base_name()
            );
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
                .at(position)
                .with_hint(AMBIGUOUS))
        }
    }
}

fn build_operator(
    coercer: &Coercer<'_>,
    candidate: super::Candidate<'_>,
    args: Vec<Typed>,
) -> Result<Typed, SqlError> {
    let Some(func) = candidate.signature.func.strip_prefix("commuted:") else {
        // LIKE and regular expressions on character(n) see the padding.
        let keep_padding = candidate.signature.args.first() == Some(&SqlType::Char(None));
        if keep_padding {
            let [left, right]: [Typed; 2] =
                args.try_into().expect("binary operators have two operands");
            let right = coercer.coerce(right, &SqlType::Text, CastContext::Implicit)?;
            return exact(
                candidate.signature.func,
                vec![left.expr, right],
                SqlType::Bool,
            );
        }
        return build(coercer, candidate, args);
    };
    let mut types = candidate.args.clone();
    types.reverse();
    let mut coerced = vec![];
    for (arg, ty) in args.into_iter().zip(&types) {
        coerced.push(coercer.coerce(arg, ty, CastContext::Implicit)?);
    }
    let func =
        Func::by_name(func).ok_or_else(|| unsupported_feature(format!("the function {func}")))?;
    Ok(Typed::new(
        HirScalar::Call {
            func,
            args: coerced,
            ty: candidate.ret.clone(),
        },
        candidate.ret,
    ))
}

/// The overloads of a binary operator; `+` between different types also works the other way round.
fn with_commuted(op: &str) -> Vec<Signature> {
    let mut signatures: Vec<Signature> = overloads(op)
        .iter()
        .filter(|s| s.args.len() == 2)
        .cloned()
        .collect();
    if op == "+" {
        let commuted: Vec<Signature> = signatures
            .iter()
            .filter(|s| s.args[0] != s.args[1])
            .map(|s| Signature {
                args: s.args.iter().rev().cloned().collect(),
                func: commuted_name(s.func),
                ..s.clone()
            })
            .collect();
        signatures.extend(commuted);
    }
    signatures
}

fn commuted_name(func: &'static str) -> &'static str {
    match func {
        "date_pli" => "commuted:date_pli",
        "date_pl_interval" => "commuted:date_pl_interval",
        "datetime_timestamp" => "commuted:datetime_timestamp",
        "timestamp_pl_interval" => "commuted:timestamp_pl_interval",
        "timestamptz_pl_interval" => "commuted:timestamptz_pl_interval",
        "time_pl_interval" => "commuted:time_pl_interval",
        "datetimetz_timestamptz" => "commuted:datetimetz_timestamptz",
        "timetz_pl_interval" => "commuted:timetz_pl_interval",
        "inetpl" => "commuted:inetpl",
        other => other,
    }
}

//! Functions and operators of `inet` and `cidr`.

use super::{EvalFn, EvalResult, FuncDef};
use repr::{Datum, Inet, Level, SqlError, SqlState};

const fn strict(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::strict(name, f).since(Level(1))
}

const fn fallible(name: &'static str, f: EvalFn) -> FuncDef {
    FuncDef::fallible(name, f).since(Level(1))
}

pub(super) static TABLE: &[FuncDef] = &[
    strict("cast_cidr_to_inet", |_, _, a, _| {
        Ok(Datum::Inet(a[0].unwrap_inet().as_inet()))
    }),
    strict("network_network", |_, _, a, _| {
        Ok(Datum::Inet(a[0].unwrap_inet().network()))
    }),
    // The cast to text, which has the prefix also where the text format leaves it out.
    strict("network_show", |_, _, a, arena| {
        let value = a[0].unwrap_inet();
        let text = format!("{}/{}", value.host(), value.prefix_bits());
        Ok(Datum::String(arena.push_string(text)))
    }),
    strict("network_host", |_, _, a, arena| {
        Ok(Datum::String(arena.push_string(a[0].unwrap_inet().host())))
    }),
    strict("network_masklen", |_, _, a, _| {
        Ok(Datum::Int32(a[0].unwrap_inet().prefix_bits().into()))
    }),
    strict("network_family", |_, _, a, _| {
        Ok(Datum::Int32(if a[0].unwrap_inet().is_v6() { 6 } else { 4 }))
    }),
    strict("network_broadcast", |_, _, a, _| {
        let value = a[0].unwrap_inet();
        let last = value.address() | value.host_mask();
        Ok(like(value, last, value.prefix_bits()))
    }),
    strict("network_netmask", |_, _, a, _| {
        let value = a[0].unwrap_inet();
        Ok(like(value, !value.host_mask(), value.width()))
    }),
    strict("network_hostmask", |_, _, a, _| {
        let value = a[0].unwrap_inet();
        Ok(like(value, value.host_mask(), value.width()))
    }),
    fallible("inet_set_masklen", |_, _, a, _| {
        with_prefix(a).map(Datum::Inet)
    }),
    fallible("cidr_set_masklen", |_, _, a, _| {
        Ok(Datum::Inet(with_prefix(a)?.network()))
    }),
    strict("inet_same_family", |_, _, a, _| {
        test(a, |l, r| l.is_v6() == r.is_v6())
    }),
    strict("network_sub", |_, _, a, _| {
        test(a, |l, r| r.covers(l) && !l.covers(r))
    }),
    strict("network_subeq", |_, _, a, _| test(a, |l, r| r.covers(l))),
    strict("network_sup", |_, _, a, _| {
        test(a, |l, r| l.covers(r) && !r.covers(l))
    }),
    strict("network_supeq", |_, _, a, _| test(a, Inet::covers)),
    strict("network_overlap", |_, _, a, _| {
        test(a, |l, r| l.covers(r) || r.covers(l))
    }),
    strict("inetnot", |_, _, a, _| {
        let value = a[0].unwrap_inet();
        Ok(like(value, !value.address(), value.prefix_bits()))
    }),
    fallible("inetand", |_, _, a, _| bitwise(a, "AND", |l, r| l & r)),
    fallible("inetor", |_, _, a, _| bitwise(a, "OR", |l, r| l | r)),
    fallible("inetpl", |_, _, a, _| {
        moved(a[0].unwrap_inet(), a[1].unwrap_int64().into())
    }),
    fallible("inetmi_int8", |_, _, a, _| {
        moved(a[0].unwrap_inet(), -i128::from(a[1].unwrap_int64()))
    }),
    fallible("inetmi", |_, _, a, _| {
        let (left, right) = of_one_family(a, "subtract")?;
        let distance = left.address().checked_signed_diff(right.address());
        let distance = distance.and_then(|distance| i64::try_from(distance).ok());
        distance.map(Datum::Int64).ok_or_else(out_of_range)
    }),
];

/// An `inet` of the same family, with as many bits of `address` as that has.
fn like(value: Inet, address: u128, prefix_bits: u8) -> Datum<'static> {
    let value = Inet::new(value.is_v6(), address & value.all_bits(), prefix_bits);
    Datum::Inet(value.expect("the prefix is one of this family"))
}

fn test<'a>(a: &[Datum<'a>], holds: fn(Inet, Inet) -> bool) -> EvalResult<'a> {
    Ok(Datum::Bool(holds(a[0].unwrap_inet(), a[1].unwrap_inet())))
}

/// -1 stands for the whole address.
fn with_prefix(a: &[Datum<'_>]) -> Result<Inet, SqlError> {
    let (value, wanted) = (a[0].unwrap_inet(), a[1].unwrap_int32());
    let bits = match wanted {
        -1 => Some(value.width()),
        bits => u8::try_from(bits).ok(),
    };
    bits.and_then(|bits| Inet::new(value.is_v6(), value.address(), bits))
        .ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid mask length: {wanted}"),
            )
        })
}

fn of_one_family(a: &[Datum<'_>], verb: &str) -> Result<(Inet, Inet), SqlError> {
    let (left, right) = (a[0].unwrap_inet(), a[1].unwrap_inet());
    if left.is_v6() != right.is_v6() {
        let message = format!("cannot {verb} inet values of different sizes");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok((left, right))
}

fn bitwise<'a>(a: &[Datum<'a>], verb: &str, combine: fn(u128, u128) -> u128) -> EvalResult<'a> {
    let (left, right) = of_one_family(a, verb)?;
    let address = combine(left.address(), right.address());
    let prefix_bits = left.prefix_bits().max(right.prefix_bits());
    Ok(like(left, address, prefix_bits))
}

fn moved(value: Inet, distance: i128) -> EvalResult<'static> {
    let address = value.address().checked_add_signed(distance);
    let moved = address.and_then(|address| Inet::new(value.is_v6(), address, value.prefix_bits()));
    moved.map(Datum::Inet).ok_or_else(out_of_range)
}

fn out_of_range() -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "result is out of range",
    )
}

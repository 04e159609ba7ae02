//! Which types of the server can hold the values of a sink's column.

use repr::SqlType;

/// The OIDs of types that users and extensions make begin here.
const FIRST_USER_OID: u32 = 16384;
/// The digits after the second in a time without a modifier.
const SECOND_DIGITS: u8 = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TypeFit {
    /// The column stores every value unchanged.
    Wide,
    /// The column stores a value unchanged or refuses it. This includes `varchar(n)`, although it
    /// cuts trailing spaces beyond its length.
    Narrow,
    /// The column could change a value without an error.
    Lossy,
}

impl TypeFit {
    /// How a column with this type and modifier takes values of type `ty`.
    pub fn of(oid: u32, typmod: i32, ty: &SqlType) -> TypeFit {
        let is_same = |ty: &SqlType| oid == ty.oid() && [-1, ty.typmod()].contains(&typmod);
        let sent = portable(ty);
        if oid >= FIRST_USER_OID {
            // An enum, for example, reads its own text.
            wide_or_lossy(sent.element().unwrap_or(sent) == SqlType::Text)
        } else if is_same(ty) || is_same(&sent) {
            TypeFit::Wide
        } else {
            SqlType::from_oid(oid, typmod)
                .map_or(TypeFit::Lossy, |column| conversion(&sent, &column))
        }
    }
}

fn conversion(sent: &SqlType, column: &SqlType) -> TypeFit {
    use SqlType::{
        Array, Bit, Char, Cidr, Date, Float32, Float64, Inet, Int16, Int32, Int64, Numeric, Text,
        Time, TimeDigits, TimeTz, Timestamp, TimestampTz, VarBit, Varchar,
    };
    let wide_or_narrow = |is_wide| {
        if is_wide {
            TypeFit::Wide
        } else {
            TypeFit::Narrow
        }
    };
    match (sent, column) {
        (Array(sent), Array(column)) => conversion(sent, column),
        (Int16 | Int32 | Int64, Numeric(None))
        | (Int16, Float32)
        | (Int16 | Int32 | Float32, Float64)
        | (Text | Varchar(_) | Char(_), Text | Varchar(None))
        | (Bit(_), VarBit(None))
        | (Date, Timestamp(_))
        | (Cidr, Inet) => TypeFit::Wide,
        (Text, Varchar(_)) => TypeFit::Narrow,
        (Varchar(length) | Char(length), Varchar(Some(limit)))
        | (Char(length), Char(Some(limit)))
        | (Bit(length) | VarBit(length), VarBit(Some(limit))) => {
            wide_or_narrow(length.is_some_and(|length| length <= *limit))
        }
        (Timestamp(sent), Timestamp(Some(kept)))
        | (TimestampTz(sent), TimestampTz(Some(kept)))
        | (TimeTz(sent), TimeTz(Some(kept))) => {
            wide_or_lossy(sent.unwrap_or(SECOND_DIGITS) <= *kept)
        }
        (TimeDigits(sent), TimeDigits(kept)) => wide_or_lossy(sent <= kept),
        (Time, TimeDigits(kept)) => wide_or_lossy(SECOND_DIGITS <= *kept),
        (_, _) => match digits(sent).zip(digits(column)) {
            Some(((whole, scale), (whole_max, scale_max))) if scale <= scale_max => {
                // An integer type lacks some numbers with as many digits as its largest one.
                wide_or_narrow(
                    whole < whole_max || whole == whole_max && matches!(column, Numeric(_)),
                )
            }
            Some(_) | None => TypeFit::Lossy,
        },
    }
}

fn wide_or_lossy(is_wide: bool) -> TypeFit {
    if is_wide {
        TypeFit::Wide
    } else {
        TypeFit::Lossy
    }
}

/// The most digits before and after the point, for exact numbers that have such limits.
fn digits(ty: &SqlType) -> Option<(i32, i16)> {
    match ty {
        SqlType::Int16 => Some((5, 0)),
        SqlType::Int32 => Some((10, 0)),
        SqlType::Int64 => Some((19, 0)),
        SqlType::Numeric(Some(limit)) => Some((
            i32::from(limit.precision) - i32::from(limit.scale),
            limit.scale,
        )),
        _ => None,
    }
}

/// A type of every PostgreSQL server that reads the text of these values.
pub(super) fn portable(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(element) => portable(element).array_of(),
        SqlType::MzTimestamp => SqlType::Numeric(None),
        SqlType::Citext | SqlType::Unknown => SqlType::Text,
        SqlType::Char(None) => SqlType::Text,
        SqlType::Bit(None) => SqlType::VarBit(None),
        _ if ty.is_declared() || ty.category() == 'P' => SqlType::Text,
        _ if ty.typname().starts_with("reg") => SqlType::Oid,
        _ => ty.clone(),
    }
}

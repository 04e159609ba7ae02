//! SQL types: their names, OIDs and modifiers, as Postgres has them.

mod composite;
mod enumeration;
mod interval;
mod range;

pub use composite::CompositeType;
pub use enumeration::{EnumLabel, EnumType};
pub use interval::{IntervalFields, IntervalTypmod};
pub use range::RangeKind;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::level::Level;

/// The declared precision and scale of a numeric: `numeric(precision, scale)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NumericTypmod {
    /// The number of digits, 1 to 1000.
    pub precision: u16,
    /// The number of digits after the point, -1000 to 1000; negative: rounded before the point.
    pub scale: i16,
}

/// An SQL type with its modifier. Serialized: append variants, never reorder them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SqlType {
    /// `boolean`
    Bool,
    /// `smallint`
    Int16,
    /// `integer`
    Int32,
    /// `bigint`
    Int64,
    /// `real`
    Float32,
    /// `double precision`
    Float64,
    /// `numeric`
    Numeric(Option<NumericTypmod>),
    /// `text`
    Text,
    /// `character varying`, with the most characters allowed
    Varchar(Option<u32>),
    /// `character` (`bpchar`), with the number of characters
    Char(Option<u32>),
    /// `"char"`: one byte
    PgChar,
    /// `name`: at most 63 bytes
    Name,
    /// `bytea`
    Bytea,
    /// `date`
    Date,
    /// `time without time zone`
    Time,
    /// `timestamp without time zone`, with the digits after the second
    Timestamp(Option<u8>),
    /// `timestamp with time zone`, with the digits after the second
    TimestampTz(Option<u8>),
    /// `interval`
    Interval,
    /// `uuid`
    Uuid,
    /// `oid`
    Oid,
    /// `regclass`
    RegClass,
    /// `regtype`
    RegType,
    /// `regproc`
    RegProc,
    /// `regnamespace`
    RegNamespace,
    /// `regrole`
    RegRole,
    /// `int2vector`
    Int2Vector,
    /// `oidvector`
    OidVector,
    /// An array of the element type. Elements are not arrays.
    Array(Box<SqlType>),
    /// `mz_timestamp`
    MzTimestamp,
    /// `unknown`: a string literal that has not found its type
    Unknown,
    /// An anonymous record of these field types
    Record(Vec<SqlType>),
    /// `void`
    Void,
    /// `anyarray`
    AnyArray,
    /// `anyelement`
    AnyElement,
    /// `"any"`
    Any,
    /// `xid`, held as an OID
    Xid,
    /// `regprocedure`
    RegProcedure,
    /// `regoper`
    RegOper,
    /// `regoperator`
    RegOperator,
    /// `regcollation`
    RegCollation,
    /// `cid`, held as an OID
    Cid,
    /// `time` with the digits after the second
    TimeDigits(u8),
    /// `interval` with the fields that are kept
    IntervalOf(IntervalTypmod),
    /// `json`: its text
    Json,
    /// `jsonb`
    Jsonb,
    /// `jsonpath`: its text in the form in which it is shown
    JsonPath,
    /// A type that a user has made by CREATE TYPE ... AS ENUM
    Enum(Arc<EnumType>),
    /// A type that a user has made by CREATE TYPE ... AS. Its values are records.
    Composite(Arc<CompositeType>),
    /// `inet`
    Inet,
    /// `cidr`
    Cidr,
    /// `bit`, with the number of bits. Held as a text of zeros and ones.
    Bit(Option<u32>),
    /// `bit varying`, with the most bits allowed. Held like `bit`.
    VarBit(Option<u32>),
    /// `time with time zone`, with the digits after the second
    TimeTz(Option<u8>),
    /// `citext`: text that is compared without regard to case
    Citext,
    /// `tsvector`
    TsVector,
    /// `tsquery`
    TsQuery,
    /// `regconfig`
    RegConfig,
    /// `regdictionary`
    RegDictionary,
    /// A range, such as `int4range`
    Range(RangeKind),
    /// A multirange, such as `int4multirange`
    Multirange(RangeKind),
}

/// One row of the table of types.
struct TypeInfo {
    ty: SqlType,
    oid: u32,
    array_oid: u32,
    typname: &'static str,
    pg_name: &'static str,
    typlen: i16,
    category: char,
    preferred: bool,
}

macro_rules! types {
    ($($ty:expr, $oid:literal, $array:literal, $typname:literal, $pg_name:literal, $len:literal, $cat:literal $(, $preferred:ident)?;)*) => {
        &[$(TypeInfo {
            ty: $ty,
            oid: $oid,
            array_oid: $array,
            typname: $typname,
            pg_name: $pg_name,
            typlen: $len,
            category: $cat,
            preferred: types!(@ $($preferred)?),
        }),*]
    };
    (@ preferred) => { true };
    (@) => { false };
}

/// Every type that is not an array or a record, without modifier.
static TYPES: &[TypeInfo] = types! {
    SqlType::Bool, 16, 1000, "bool", "boolean", 1, 'B', preferred;
    SqlType::Bytea, 17, 1001, "bytea", "bytea", -1, 'U';
    SqlType::PgChar, 18, 1002, "char", "\"char\"", 1, 'Z';
    SqlType::Name, 19, 1003, "name", "name", 64, 'S';
    SqlType::Int64, 20, 1016, "int8", "bigint", 8, 'N';
    SqlType::Int16, 21, 1005, "int2", "smallint", 2, 'N';
    SqlType::Int2Vector, 22, 1006, "int2vector", "int2vector", -1, 'A';
    SqlType::Int32, 23, 1007, "int4", "integer", 4, 'N';
    SqlType::RegProc, 24, 1008, "regproc", "regproc", 4, 'N';
    SqlType::Text, 25, 1009, "text", "text", -1, 'S', preferred;
    SqlType::Oid, 26, 1028, "oid", "oid", 4, 'N', preferred;
    SqlType::Xid, 28, 1011, "xid", "xid", 4, 'U';
    SqlType::Cid, 29, 1012, "cid", "cid", 4, 'U';
    SqlType::OidVector, 30, 1013, "oidvector", "oidvector", -1, 'A';
    SqlType::Json, 114, 199, "json", "json", -1, 'U';
    SqlType::Cidr, 650, 651, "cidr", "cidr", -1, 'I';
    SqlType::Float32, 700, 1021, "float4", "real", 4, 'N';
    SqlType::Float64, 701, 1022, "float8", "double precision", 8, 'N', preferred;
    SqlType::Unknown, 705, 0, "unknown", "unknown", -2, 'X';
    SqlType::Inet, 869, 1041, "inet", "inet", -1, 'I', preferred;
    SqlType::Char(None), 1042, 1014, "bpchar", "character", -1, 'S';
    SqlType::Varchar(None), 1043, 1015, "varchar", "character varying", -1, 'S';
    SqlType::Date, 1082, 1182, "date", "date", 4, 'D';
    SqlType::Time, 1083, 1183, "time", "time without time zone", 8, 'D';
    SqlType::Timestamp(None), 1114, 1115, "timestamp", "timestamp without time zone", 8, 'D';
    SqlType::TimestampTz(None), 1184, 1185, "timestamptz", "timestamp with time zone", 8, 'D', preferred;
    SqlType::Interval, 1186, 1187, "interval", "interval", 16, 'T', preferred;
    SqlType::TimeTz(None), 1266, 1270, "timetz", "time with time zone", 12, 'D';
    SqlType::Bit(None), 1560, 1561, "bit", "bit", -1, 'V';
    SqlType::VarBit(None), 1562, 1563, "varbit", "bit varying", -1, 'V', preferred;
    SqlType::Numeric(None), 1700, 1231, "numeric", "numeric", -1, 'N';
    SqlType::RegProcedure, 2202, 2207, "regprocedure", "regprocedure", 4, 'N';
    SqlType::RegOper, 2203, 2208, "regoper", "regoper", 4, 'N';
    SqlType::RegOperator, 2204, 2209, "regoperator", "regoperator", 4, 'N';
    SqlType::RegClass, 2205, 2210, "regclass", "regclass", 4, 'N';
    SqlType::RegType, 2206, 2211, "regtype", "regtype", 4, 'N';
    SqlType::Any, 2276, 0, "any", "\"any\"", 4, 'P';
    SqlType::AnyArray, 2277, 0, "anyarray", "anyarray", -1, 'P';
    SqlType::Void, 2278, 0, "void", "void", 4, 'P';
    SqlType::AnyElement, 2283, 0, "anyelement", "anyelement", 4, 'P';
    SqlType::Uuid, 2950, 2951, "uuid", "uuid", 16, 'U';
    SqlType::TsVector, 3614, 3643, "tsvector", "tsvector", -1, 'U';
    SqlType::TsQuery, 3615, 3645, "tsquery", "tsquery", -1, 'U';
    SqlType::RegConfig, 3734, 3735, "regconfig", "regconfig", 4, 'N';
    SqlType::RegDictionary, 3769, 3770, "regdictionary", "regdictionary", 4, 'N';
    SqlType::Jsonb, 3802, 3807, "jsonb", "jsonb", -1, 'U';
    SqlType::Range(RangeKind::Int32), 3904, 3905, "int4range", "int4range", -1, 'R';
    SqlType::Range(RangeKind::Numeric), 3906, 3907, "numrange", "numrange", -1, 'R';
    SqlType::Range(RangeKind::Timestamp), 3908, 3909, "tsrange", "tsrange", -1, 'R';
    SqlType::Range(RangeKind::TimestampTz), 3910, 3911, "tstzrange", "tstzrange", -1, 'R';
    SqlType::Range(RangeKind::Date), 3912, 3913, "daterange", "daterange", -1, 'R';
    SqlType::Range(RangeKind::Int64), 3926, 3927, "int8range", "int8range", -1, 'R';
    SqlType::JsonPath, 4072, 4073, "jsonpath", "jsonpath", -1, 'U';
    SqlType::RegNamespace, 4089, 4090, "regnamespace", "regnamespace", 4, 'N';
    SqlType::RegRole, 4096, 4097, "regrole", "regrole", 4, 'N';
    SqlType::RegCollation, 4191, 4192, "regcollation", "regcollation", 4, 'N';
    SqlType::Multirange(RangeKind::Int32), 4451, 6150, "int4multirange", "int4multirange", -1, 'R';
    SqlType::Multirange(RangeKind::Numeric), 4532, 6151, "nummultirange", "nummultirange", -1, 'R';
    SqlType::Multirange(RangeKind::Timestamp), 4533, 6152, "tsmultirange", "tsmultirange", -1, 'R';
    SqlType::Multirange(RangeKind::TimestampTz), 4534, 6153, "tstzmultirange", "tstzmultirange", -1, 'R';
    SqlType::Multirange(RangeKind::Date), 4535, 6155, "datemultirange", "datemultirange", -1, 'R';
    SqlType::Multirange(RangeKind::Int64), 4536, 6157, "int8multirange", "int8multirange", -1, 'R';
    SqlType::MzTimestamp, 16300, 16301, "mz_timestamp", "mz_timestamp", 8, 'U';
    SqlType::Citext, 16302, 16303, "citext", "citext", -1, 'S';
};

/// The OID of `record`.
const RECORD_OID: u32 = 2249;
/// The OID of `record[]`.
const RECORD_ARRAY_OID: u32 = 2287;

impl SqlType {
    /// Every type that is not an array or a record, without modifier: what `pg_type` lists.
    pub fn all() -> impl Iterator<Item = &'static SqlType> {
        TYPES.iter().map(|info| &info.ty)
    }

    /// The same type without its modifier.
    pub fn without_typmod(&self) -> SqlType {
        match self {
            SqlType::Numeric(_) => SqlType::Numeric(None),
            SqlType::Varchar(_) => SqlType::Varchar(None),
            SqlType::Char(_) => SqlType::Char(None),
            SqlType::Bit(_) => SqlType::Bit(None),
            SqlType::VarBit(_) => SqlType::VarBit(None),
            SqlType::TimeTz(_) => SqlType::TimeTz(None),
            SqlType::Timestamp(_) => SqlType::Timestamp(None),
            SqlType::TimestampTz(_) => SqlType::TimestampTz(None),
            SqlType::TimeDigits(_) => SqlType::Time,
            SqlType::IntervalOf(_) => SqlType::Interval,
            SqlType::Array(element) => SqlType::Array(Box::new(element.without_typmod())),
            other => other.clone(),
        }
    }

    /// Whether every value of this type is one of `new`, and is stored in the same way.
    pub fn widens_to(&self, new: &SqlType) -> bool {
        fn no_shorter<T: PartialOrd + Copy>(old: &Option<T>, new: &Option<T>) -> bool {
            match (old, new) {
                (_, None) => true,
                (None, Some(_)) => false,
                (Some(old), Some(new)) => old <= new,
            }
        }
        match (self, new) {
            (SqlType::Varchar(_) | SqlType::Text, SqlType::Text) => true,
            (SqlType::Text, SqlType::Varchar(new)) => new.is_none(),
            (SqlType::Varchar(old), SqlType::Varchar(new)) => no_shorter(old, new),
            (SqlType::Numeric(_), SqlType::Numeric(None)) => true,
            (SqlType::Numeric(Some(old)), SqlType::Numeric(Some(new))) => {
                old.scale == new.scale && old.precision <= new.precision
            }
            (SqlType::Timestamp(old), SqlType::Timestamp(new))
            | (SqlType::TimestampTz(old), SqlType::TimestampTz(new)) => no_shorter(old, new),
            (old, new) => old == new,
        }
    }

    /// Whether the two are the same type up to the modifier.
    pub fn same_base(&self, other: &SqlType) -> bool {
        match (self, other) {
            (SqlType::Array(a), SqlType::Array(b)) => a.same_base(b),
            (SqlType::Record(a), SqlType::Record(b)) => a == b,
            (SqlType::Enum(a), SqlType::Enum(b)) => a == b,
            (SqlType::Range(a), SqlType::Range(b))
            | (SqlType::Multirange(a), SqlType::Multirange(b)) => a == b,
            (SqlType::Composite(a), SqlType::Composite(b)) => a == b,
            (SqlType::TimeDigits(_), other) | (other, SqlType::TimeDigits(_)) => {
                matches!(other, SqlType::Time | SqlType::TimeDigits(_))
            }
            (SqlType::IntervalOf(_), other) | (other, SqlType::IntervalOf(_)) => {
                matches!(other, SqlType::Interval | SqlType::IntervalOf(_))
            }
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        }
    }

    fn info(&self) -> Option<&'static TypeInfo> {
        let base = match self {
            SqlType::TimeDigits(_) => &SqlType::Time,
            SqlType::IntervalOf(_) => &SqlType::Interval,
            other => other,
        };
        // Every row description asks for this, and variants are quick to compare.
        let variant = std::mem::discriminant(base);
        TYPES
            .iter()
            .find(|info| std::mem::discriminant(&info.ty) == variant && info.ty.same_base(base))
    }

    fn listed(&self) -> &'static TypeInfo {
        self.info()
            .unwrap_or_else(|| panic!("type {self:?} is missing from the table"))
    }

    /// An array of this type.
    pub fn array_of(self) -> SqlType {
        SqlType::Array(Box::new(self))
    }

    /// The element type of an array, `int2vector` or `oidvector`.
    pub fn element(&self) -> Option<SqlType> {
        match self {
            SqlType::Array(element) => Some((**element).clone()),
            SqlType::Int2Vector => Some(SqlType::Int16),
            SqlType::OidVector => Some(SqlType::Oid),
            _ => None,
        }
    }

    /// The type's OID.
    pub fn oid(&self) -> u32 {
        match self {
            SqlType::Array(element) => element.array_oid(),
            SqlType::Record(_) => RECORD_OID,
            SqlType::Enum(ty) => ty.oid,
            SqlType::Composite(ty) => ty.oid,
            other => other.listed().oid,
        }
    }

    /// The OID of arrays of this type; 0 if there are none.
    pub fn array_oid(&self) -> u32 {
        match self {
            SqlType::Array(_) => 0,
            SqlType::Record(_) => RECORD_ARRAY_OID,
            SqlType::Enum(ty) => ty.array_oid,
            SqlType::Composite(ty) => ty.array_oid,
            other => other.listed().array_oid,
        }
    }

    /// The type with this OID and modifier (-1: none).
    pub fn from_oid(oid: u32, typmod: i32) -> Option<SqlType> {
        match oid {
            RECORD_OID => return Some(SqlType::Record(Vec::new())),
            RECORD_ARRAY_OID => return Some(SqlType::Record(Vec::new()).array_of()),
            0 => return None,
            _ => {}
        }
        TYPES.iter().find_map(|info| {
            if info.oid == oid {
                Some(info.ty.with_typmod(typmod))
            } else if info.array_oid == oid {
                Some(info.ty.with_typmod(typmod).array_of())
            } else {
                None
            }
        })
    }

    /// The type with this `typname` (`int4`, `_int4`, `timestamptz`).
    pub fn from_typname(typname: &str) -> Option<SqlType> {
        let by_name = |name: &str| TYPES.iter().find(|info| info.typname == name);
        if let Some(info) = by_name(typname) {
            return Some(info.ty.clone());
        }
        match typname {
            "record" => Some(SqlType::Record(Vec::new())),
            "_record" => Some(SqlType::Record(Vec::new()).array_of()),
            _ => {
                let element = by_name(typname.strip_prefix('_')?)?;
                (element.array_oid != 0).then(|| element.ty.clone().array_of())
            }
        }
    }

    /// This type with Postgres's `atttypmod`; types without modifiers ignore it.
    pub fn with_typmod(&self, typmod: i32) -> SqlType {
        let length = u32::try_from(typmod.saturating_sub(VARHDRSZ))
            .ok()
            .filter(|n| *n > 0);
        let bits = u32::try_from(typmod).ok().filter(|n| *n > 0);
        let subsecond = u8::try_from(typmod).ok();
        match self {
            SqlType::Varchar(_) => SqlType::Varchar(length),
            SqlType::Char(_) => SqlType::Char(length),
            SqlType::Bit(_) => SqlType::Bit(bits),
            SqlType::VarBit(_) => SqlType::VarBit(bits),
            SqlType::TimeTz(_) => SqlType::TimeTz(subsecond.map(|p| p.min(6))),
            SqlType::Timestamp(_) => SqlType::Timestamp(subsecond),
            SqlType::TimestampTz(_) => SqlType::TimestampTz(subsecond),
            SqlType::Time | SqlType::TimeDigits(_) => {
                subsecond.map_or(SqlType::Time, |p| SqlType::TimeDigits(p.min(6)))
            }
            SqlType::Interval | SqlType::IntervalOf(_) => {
                IntervalTypmod::from_typmod(typmod).map_or(SqlType::Interval, SqlType::IntervalOf)
            }
            SqlType::Numeric(_) => SqlType::Numeric((typmod >= VARHDRSZ).then(|| {
                let packed = typmod - VARHDRSZ;
                // The scale is an 11-bit two's complement number.
                let scale = ((packed & 0x7ff) ^ 1024) - 1024;
                NumericTypmod {
                    precision: (packed >> 16) as u16,
                    scale: scale as i16,
                }
            })),
            SqlType::Array(element) => element.with_typmod(typmod).array_of(),
            other => other.clone(),
        }
    }

    /// Postgres's `atttypmod`: -1 without modifier.
    pub fn typmod(&self) -> i32 {
        match self {
            SqlType::Varchar(Some(n)) | SqlType::Char(Some(n)) => {
                i32::try_from(*n).map_or(-1, |n| n.saturating_add(VARHDRSZ))
            }
            SqlType::Timestamp(Some(p))
            | SqlType::TimestampTz(Some(p))
            | SqlType::TimeTz(Some(p))
            | SqlType::TimeDigits(p) => i32::from(*p),
            SqlType::Bit(Some(n)) | SqlType::VarBit(Some(n)) => i32::try_from(*n).unwrap_or(-1),
            SqlType::IntervalOf(typmod) => typmod.typmod(),
            SqlType::Numeric(Some(NumericTypmod { precision, scale })) => {
                ((i32::from(*precision) << 16) | (i32::from(*scale) & 0x7ff)) + VARHDRSZ
            }
            SqlType::Array(element) => element.typmod(),
            _ => -1,
        }
    }

    /// `pg_type.typname`: `int4`, `_int4`.
    pub fn typname(&self) -> String {
        match self {
            SqlType::Array(element) => format!("_{}", element.typname()),
            SqlType::Record(_) => "record".to_owned(),
            SqlType::Enum(ty) => ty.name.clone(),
            SqlType::Composite(ty) => ty.name.clone(),
            other => other.listed().typname.to_owned(),
        }
    }

    /// The name as `format_type` prints it: `numeric(10,2)`, `timestamp(3) with time zone`,
    /// `integer[]`.
    pub fn pg_name(&self) -> String {
        match self {
            SqlType::Array(element) => format!("{}[]", element.pg_name()),
            SqlType::Record(_) => "record".to_owned(),
            SqlType::Varchar(Some(n)) => format!("character varying({n})"),
            SqlType::Char(Some(n)) => format!("character({n})"),
            SqlType::Char(None) => "bpchar".to_owned(),
            SqlType::Bit(Some(n)) => format!("bit({n})"),
            // Without quotes it means bit(1).
            SqlType::Bit(None) => "\"bit\"".to_owned(),
            SqlType::VarBit(Some(n)) => format!("bit varying({n})"),
            SqlType::TimeTz(Some(p)) => format!("time({p}) with time zone"),
            SqlType::Numeric(Some(NumericTypmod { precision, scale })) => {
                format!("numeric({precision},{scale})")
            }
            SqlType::Timestamp(Some(p)) => format!("timestamp({p}) without time zone"),
            SqlType::TimestampTz(Some(p)) => format!("timestamp({p}) with time zone"),
            SqlType::TimeDigits(p) => format!("time({p}) without time zone"),
            SqlType::IntervalOf(typmod) => format!("interval{}", typmod.words()),
            SqlType::Enum(ty) => ty.quoted_name(),
            SqlType::Composite(ty) => ty.quoted_name(),
            other => other.listed().pg_name.to_owned(),
        }
    }

    /// The name without modifier, as error messages print it: `integer`, `character varying`.
    pub fn base_name(&self) -> String {
        match self {
            SqlType::Array(element) => format!("{}[]", element.base_name()),
            SqlType::Record(_) => "record".to_owned(),
            SqlType::Enum(ty) => ty.quoted_name(),
            SqlType::Composite(ty) => ty.quoted_name(),
            other => other.listed().pg_name.to_owned(),
        }
    }

    /// `pg_type.typlen`: bytes, -1 variable, -2 null-terminated.
    pub fn typlen(&self) -> i16 {
        match self {
            SqlType::Array(_) | SqlType::Record(_) | SqlType::Composite(_) => -1,
            SqlType::Enum(_) => 4,
            other => other.listed().typlen,
        }
    }

    /// `pg_type.typcategory`: 'N' numeric, 'S' string, 'D' date and time, ...
    pub fn category(&self) -> char {
        match self {
            SqlType::Array(_) => 'A',
            SqlType::Record(_) => 'P',
            SqlType::Enum(_) => 'E',
            SqlType::Composite(_) => 'C',
            other => other.listed().category,
        }
    }

    /// Whether this is `bit` or `bit varying`.
    pub fn is_bit_string(&self) -> bool {
        matches!(self, SqlType::Bit(_) | SqlType::VarBit(_))
    }

    /// Whether implicit conversion within the category prefers this type.
    pub fn is_preferred(&self) -> bool {
        self.info().is_some_and(|info| info.preferred)
    }

    /// The types of a record's fields; `None` if values are no records.
    pub fn fields(&self) -> Option<&[SqlType]> {
        match self {
            SqlType::Record(types) => Some(types),
            SqlType::Composite(ty) => Some(&ty.types),
            _ => None,
        }
    }

    /// The first enum type that values of this type are, or are made of.
    pub fn as_enum(&self) -> Option<&Arc<EnumType>> {
        match self {
            SqlType::Enum(ty) => Some(ty),
            SqlType::Array(element) => element.as_enum(),
            other => other.fields()?.iter().find_map(SqlType::as_enum),
        }
    }

    /// All enum types that values of this type are made of.
    pub fn enums(&self) -> Vec<&Arc<EnumType>> {
        match self {
            SqlType::Enum(ty) => vec![ty],
            SqlType::Array(element) => element.enums(),
            other => {
                let fields = other.fields().unwrap_or_default().iter();
                fields.flat_map(SqlType::enums).collect()
            }
        }
    }

    /// Whether a user has made the type, or that of its elements.
    pub fn is_declared(&self) -> bool {
        match self {
            SqlType::Array(element) => element.is_declared(),
            SqlType::Enum(_) | SqlType::Composite(_) => true,
            _ => false,
        }
    }

    /// Whether fields of composite values have domains.
    pub fn has_domain(&self) -> bool {
        match self {
            SqlType::Array(element) => element.has_domain(),
            SqlType::Composite(ty) if ty.domains.iter().any(|oid| *oid != 0) => true,
            other => other
                .fields()
                .unwrap_or_default()
                .iter()
                .any(SqlType::has_domain),
        }
    }

    /// Whether the test holds for this type, or for that of any element or field within it.
    pub fn contains(&self, test: &dyn Fn(&SqlType) -> bool) -> bool {
        let mut fields = self.fields().unwrap_or_default().iter();
        test(self)
            || self.element().is_some_and(|element| element.contains(test))
            || fields.any(|field| field.contains(test))
    }

    /// Whether values are of the user's type with this OID, or are made of such.
    pub fn mentions(&self, oid: u32) -> bool {
        match self {
            SqlType::Enum(ty) => ty.oid == oid,
            SqlType::Array(element) => element.mentions(oid),
            SqlType::Composite(ty) if ty.oid == oid || ty.domains.contains(&oid) => true,
            other => {
                let mut fields = other.fields().unwrap_or_default().iter();
                fields.any(|field| field.mentions(oid))
            }
        }
    }

    /// The same type with a newer definition of an enum or a composite type.
    pub fn with_definition(&self, newer: &SqlType) -> SqlType {
        let renew = |types: &[SqlType]| types.iter().map(|ty| ty.with_definition(newer)).collect();
        match self {
            SqlType::Enum(_) | SqlType::Composite(_) if self == newer => newer.clone(),
            SqlType::Array(element) => element.with_definition(newer).array_of(),
            SqlType::Record(fields) => SqlType::Record(renew(fields)),
            SqlType::Composite(ty) if self.mentions(newer.oid()) => {
                SqlType::Composite(Arc::new(CompositeType {
                    types: renew(&ty.types),
                    ..CompositeType::clone(ty)
                }))
            }
            other => other.clone(),
        }
    }

    /// Whether settings decide what the text of a value looks like, or what value a text means.
    pub fn text_depends_on_settings(&self) -> bool {
        match self {
            SqlType::Float32
            | SqlType::Float64
            | SqlType::Bytea
            | SqlType::Date
            | SqlType::Time
            | SqlType::TimeDigits(_)
            | SqlType::TimeTz(_)
            | SqlType::Timestamp(_)
            | SqlType::TimestampTz(_)
            | SqlType::Interval
            | SqlType::IntervalOf(_)
            | SqlType::Any
            | SqlType::AnyArray
            | SqlType::AnyElement => true,
            SqlType::Array(element) => element.text_depends_on_settings(),
            SqlType::Range(kind) | SqlType::Multirange(kind) => {
                kind.subtype().text_depends_on_settings()
            }
            SqlType::Record(fields) => fields.iter().any(SqlType::text_depends_on_settings),
            SqlType::Composite(ty) => ty.types.iter().any(SqlType::text_depends_on_settings),
            SqlType::Bool
            | SqlType::Numeric(_)
            | SqlType::Char(_)
            | SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::PgChar
            | SqlType::Name
            | SqlType::Uuid
            | SqlType::Oid
            | SqlType::RegClass
            | SqlType::RegType
            | SqlType::RegProc
            | SqlType::RegNamespace
            | SqlType::RegRole
            | SqlType::Int2Vector
            | SqlType::OidVector
            | SqlType::MzTimestamp
            | SqlType::Unknown
            | SqlType::Void
            | SqlType::Xid
            | SqlType::RegProcedure
            | SqlType::RegOper
            | SqlType::RegOperator
            | SqlType::RegCollation
            | SqlType::RegConfig
            | SqlType::RegDictionary
            | SqlType::TsVector
            | SqlType::TsQuery
            | SqlType::Cid
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::JsonPath
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::Bit(_)
            | SqlType::VarBit(_)
            | SqlType::Citext
            | SqlType::Enum(_) => false,
        }
    }

    /// For `character(n)`, and for arrays and records that contain it: the type whose canonical
    /// form has no padding. Datums do not know their type, so they compare correctly only in that
    /// form.
    pub fn without_padding(&self) -> Option<SqlType> {
        match self {
            SqlType::Char(_) => Some(SqlType::Char(None)),
            SqlType::Array(element) => Some(element.without_padding()?.array_of()),
            other => {
                let fields = other.fields()?;
                let unpadded: Vec<_> = fields.iter().map(SqlType::without_padding).collect();
                unpadded.iter().any(Option::is_some).then(|| {
                    let pairs = unpadded.into_iter().zip(fields);
                    SqlType::Record(
                        pairs
                            .map(|(new, old)| new.unwrap_or_else(|| old.without_typmod()))
                            .collect(),
                    )
                })
            }
        }
    }

    /// Whether two values of this type may differ in the padding of a `character` value.
    pub fn has_uneven_padding(&self) -> bool {
        match self {
            SqlType::Char(length) => length.is_none(),
            SqlType::Array(element) => element.has_uneven_padding(),
            other => other
                .fields()
                .into_iter()
                .flatten()
                .any(SqlType::has_uneven_padding),
        }
    }

    /// Whether values can be SQL-equal without being identical, so that keys need
    /// [`crate::Datum::key_canonical`].
    pub fn needs_key_canonical(&self) -> bool {
        match self {
            // With a typmod the scale is fixed, and so is the length with its padding.
            SqlType::Numeric(typmod) => typmod.is_none(),
            SqlType::Char(length) => length.is_none(),
            SqlType::Float32 | SqlType::Float64 | SqlType::Interval | SqlType::IntervalOf(_) => {
                true
            }
            SqlType::Array(element) => element.needs_key_canonical(),
            SqlType::Range(kind) | SqlType::Multirange(kind) => {
                kind.subtype().needs_key_canonical()
            }
            SqlType::Record(fields) => {
                fields.is_empty() || fields.iter().any(SqlType::needs_key_canonical)
            }
            SqlType::Composite(ty) => ty.types.iter().any(SqlType::needs_key_canonical),
            SqlType::Any
            | SqlType::AnyArray
            | SqlType::AnyElement
            | SqlType::Jsonb
            | SqlType::Citext => true,
            SqlType::Bool
            | SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::PgChar
            | SqlType::Name
            | SqlType::Bytea
            | SqlType::Date
            | SqlType::Time
            | SqlType::TimeDigits(_)
            | SqlType::TimeTz(_)
            | SqlType::Timestamp(_)
            | SqlType::TimestampTz(_)
            | SqlType::Uuid
            | SqlType::Oid
            | SqlType::RegClass
            | SqlType::RegType
            | SqlType::RegProc
            | SqlType::RegNamespace
            | SqlType::RegRole
            | SqlType::Int2Vector
            | SqlType::OidVector
            | SqlType::MzTimestamp
            | SqlType::Unknown
            | SqlType::Void
            | SqlType::Xid
            | SqlType::RegProcedure
            | SqlType::RegOper
            | SqlType::RegOperator
            | SqlType::RegCollation
            | SqlType::RegConfig
            | SqlType::RegDictionary
            | SqlType::TsVector
            | SqlType::TsQuery
            | SqlType::Cid
            | SqlType::Json
            | SqlType::JsonPath
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::Bit(_)
            | SqlType::VarBit(_)
            | SqlType::Enum(_) => false,
        }
    }

    /// The first level at which every node knows the type.
    pub fn level(&self) -> Level {
        match self {
            SqlType::Json
            | SqlType::Jsonb
            | SqlType::JsonPath
            | SqlType::Inet
            | SqlType::Cidr
            | SqlType::Enum(_) => Level(1),
            SqlType::Composite(ty) => ty
                .types
                .iter()
                .map(SqlType::level)
                .fold(Level(1), Level::max),
            SqlType::Bit(_) | SqlType::VarBit(_) | SqlType::TimeTz(_) | SqlType::Citext => Level(2),
            SqlType::TsVector
            | SqlType::TsQuery
            | SqlType::RegConfig
            | SqlType::RegDictionary
            | SqlType::Range(_)
            | SqlType::Multirange(_) => Level(4),
            SqlType::Array(element) => element.level(),
            SqlType::Record(fields) => fields.iter().map(SqlType::level).max().unwrap_or_default(),
            _ => Level(0),
        }
    }
}

/// A name as SQL writes it, quoted where it has to be.
fn quoted(name: &str) -> String {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    if name.chars().all(plain) && !name.starts_with(|c: char| c.is_ascii_digit()) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// Postgres stores some modifiers plus the length of a varlena header.
const VARHDRSZ: i32 = 4;

impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pg_name())
    }
}

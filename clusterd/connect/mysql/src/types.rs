//! Types of upstream columns, and their equals here.

use repr::{NumericTypmod, SqlType};

use crate::charset::Charset;

/// Stands between a type and its character set in [`crate::Column::upstream_type`].
pub(crate) const CHARACTER_SET: &str = " character set ";

/// A type, with all that decides how its values are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Integer { bytes: u8, is_unsigned: bool },
    Decimal { precision: u8, scale: u8 },
    Float,
    Double,
    Bit { bits: u8 },
    Year,
    Date,
    Time { digits: u8 },
    DateTime { digits: u8 },
    Timestamp { digits: u8 },
    Char(Charset),
    Text(Charset),
    Binary { bytes: u8 },
    Blob,
    Enum(Charset),
    Set(Charset),
    Json,
    Uuid,
    Geometry,
}

impl Kind {
    /// Reads a type as the server shows it, such as `int(10) unsigned` or
    /// `varchar(20) character set latin1`. `None`: its values cannot be read.
    pub(crate) fn parse(upstream_type: &str) -> Option<Kind> {
        let (ty, charset) = upstream_type
            .rsplit_once(CHARACTER_SET)
            .unwrap_or((upstream_type, ""));
        let charset = || Charset::by_name(charset);
        let (name, rest) = ty.split_at(ty.find(['(', ' ']).unwrap_or(ty.len()));
        let (arguments, rest) = rest.rsplit_once(')').unwrap_or(("", rest));
        // MariaDB marks compressed columns and old formats of times with a comment.
        if rest.contains("/*") {
            return None;
        }
        let number = |at: usize| -> Option<u8> {
            arguments
                .strip_prefix('(')?
                .split(',')
                .nth(at)?
                .parse()
                .ok()
        };
        let is_unsigned = rest.contains("unsigned");
        let integer = |bytes| Kind::Integer { bytes, is_unsigned };
        let digits = number(0).unwrap_or(0).min(6);
        Some(match name {
            "tinyint" => integer(1),
            "smallint" => integer(2),
            "mediumint" => integer(3),
            "int" => integer(4),
            "bigint" => integer(8),
            "decimal" => Kind::Decimal {
                precision: number(0)?,
                scale: number(1)?,
            },
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bit" => Kind::Bit { bits: number(0)? },
            "year" if number(0) != Some(2) => Kind::Year,
            "date" => Kind::Date,
            "time" => Kind::Time { digits },
            "datetime" => Kind::DateTime { digits },
            "timestamp" => Kind::Timestamp { digits },
            "char" => Kind::Char(charset()?),
            "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Kind::Text(charset()?),
            "binary" => Kind::Binary { bytes: number(0)? },
            "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Kind::Blob,
            "enum" => Kind::Enum(charset()?),
            "set" => Kind::Set(charset()?),
            "json" => Kind::Json,
            "uuid" => Kind::Uuid,
            "geometry" | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring"
            | "multipolygon" | "geometrycollection" | "geomcollection" => Kind::Geometry,
            _ => return None,
        })
    }

    /// The type here that has all its values. `None`: it can only be read as text.
    pub(crate) fn equal(self) -> Option<SqlType> {
        let numeric = |precision: u8, scale: u8| {
            SqlType::Numeric(Some(NumericTypmod {
                precision: precision.into(),
                scale: scale.into(),
            }))
        };
        Some(match self {
            Kind::Integer { bytes, is_unsigned } => match bytes + u8::from(is_unsigned) {
                ..=2 => SqlType::Int16,
                3..=4 => SqlType::Int32,
                5..=8 => SqlType::Int64,
                _ => numeric(20, 0),
            },
            Kind::Decimal { precision, scale } => numeric(precision, scale),
            Kind::Float => SqlType::Float32,
            Kind::Double => SqlType::Float64,
            Kind::Bit { bits: ..64 } => SqlType::Int64,
            Kind::Bit { .. } => numeric(20, 0),
            Kind::Year => SqlType::Int16,
            Kind::Date => SqlType::Date,
            // MySQL's TIME ranges from -838 to 838 hours.
            Kind::Time { .. } => SqlType::Interval,
            Kind::DateTime { digits } => SqlType::Timestamp(Some(digits)),
            Kind::Timestamp { digits } => SqlType::TimestampTz(Some(digits)),
            Kind::Char(_) | Kind::Text(_) | Kind::Enum(_) | Kind::Set(_) => SqlType::Text,
            Kind::Binary { .. } | Kind::Blob => SqlType::Bytea,
            Kind::Json => SqlType::Jsonb,
            Kind::Uuid => SqlType::Uuid,
            Kind::Geometry => return None,
        })
    }
}

//! The options of a sequence, checked in PostgreSQL's order and words.

use crate::types::resolve_type;
use catalog::Sequence;
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::SequenceOption;
use syntax::ast::sql::ObjectName;

/// The given options, each at most once. `Some(None)` stands for NO MINVALUE and the like.
#[derive(Default)]
pub(crate) struct Options {
    ty: Option<SqlType>,
    increment: Option<i64>,
    min: Option<Option<i64>>,
    max: Option<Option<i64>>,
    start: Option<i64>,
    pub restart: Option<Option<i64>>,
    cache: Option<i64>,
    cycle: Option<bool>,
    pub owned_by: Option<Option<ObjectName>>,
    /// Only for the sequence of an identity column.
    pub name: Option<ObjectName>,
}

impl Options {
    pub fn new(given: &[SequenceOption]) -> Result<Options, SqlError> {
        let mut options = Options::default();
        let optional = |text: &Option<String>| text.as_deref().map(number).transpose();
        for option in given {
            match option {
                SequenceOption::As(ty) => once(&mut options.ty, resolve_type(ty)?)?,
                SequenceOption::Increment(by) => once(&mut options.increment, number(by)?)?,
                SequenceOption::MinValue(min) => once(&mut options.min, optional(min)?)?,
                SequenceOption::MaxValue(max) => once(&mut options.max, optional(max)?)?,
                SequenceOption::Start(start) => once(&mut options.start, number(start)?)?,
                SequenceOption::Restart(at) => once(&mut options.restart, optional(at)?)?,
                SequenceOption::Cache(cache) => once(&mut options.cache, number(cache)?)?,
                SequenceOption::Cycle(cycle) => once(&mut options.cycle, *cycle)?,
                SequenceOption::OwnedBy(name) => once(&mut options.owned_by, name.clone())?,
                SequenceOption::Name(name) => once(&mut options.name, name.clone())?,
            }
        }
        Ok(options)
    }

    /// The same for a statement that names the sequence itself.
    pub fn without_name(given: &[SequenceOption]) -> Result<Options, SqlError> {
        let options = Options::new(given)?;
        match options.name {
            Some(_) => Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "invalid sequence option SEQUENCE NAME",
            )),
            None => Ok(options),
        }
    }

    /// For a column of this type.
    pub fn of_type(self, ty: SqlType) -> Options {
        Options {
            ty: Some(ty),
            ..self
        }
    }

    /// Whether there is more than OWNED BY: something that numbers depend on.
    pub fn redefine(&self) -> bool {
        let Options {
            ty,
            increment,
            min,
            max,
            start,
            restart,
            cache,
            cycle,
            owned_by: _,
            name: _,
        } = self;
        ty.is_some()
            || increment.is_some()
            || min.is_some()
            || max.is_some()
            || start.is_some()
            || restart.is_some()
            || cache.is_some()
            || cycle.is_some()
    }

    /// The definition of a new sequence, or of one that is changed. The owner stays.
    pub fn define(&self, old: Option<&Sequence>) -> Result<Sequence, SqlError> {
        let invalid =
            |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        let ty = match (&self.ty, old) {
            (Some(ty), _) => ty.clone(),
            (None, Some(old)) => old.ty.clone(),
            (None, None) => SqlType::Int64,
        };
        let Some((least, greatest)) = range(&ty) else {
            return invalid("sequence type must be smallint, integer, or bigint".to_owned());
        };
        // With another type, limits that were those of the old one move along.
        let retyped = self.ty.as_ref().and(old);
        let was_least = |old: &Sequence| range(&old.ty).is_some_and(|(least, _)| old.min == least);
        let was_greatest = |old: &Sequence| range(&old.ty).is_some_and(|(_, most)| old.max == most);
        let (reset_min, reset_max) = (
            retyped.is_some_and(was_least),
            retyped.is_some_and(was_greatest),
        );
        let increment = self.increment.or(old.map(|old| old.increment)).unwrap_or(1);
        if increment == 0 {
            return invalid("INCREMENT must not be zero".to_owned());
        }
        let max = match (self.max, old) {
            (Some(Some(max)), _) => max,
            (None, Some(old)) if !reset_max => old.max,
            (_, _) if increment > 0 || reset_max => greatest,
            (_, _) => -1,
        };
        let name = ty.base_name();
        if !(least..=greatest).contains(&max) {
            return invalid(format!(
                "MAXVALUE ({max}) is out of range for sequence data type {name}"
            ));
        }
        let min = match (self.min, old) {
            (Some(Some(min)), _) => min,
            (None, Some(old)) if !reset_min => old.min,
            (_, _) if increment < 0 || reset_min => least,
            (_, _) => 1,
        };
        if !(least..=greatest).contains(&min) {
            return invalid(format!(
                "MINVALUE ({min}) is out of range for sequence data type {name}"
            ));
        }
        if min >= max {
            return invalid(format!(
                "MINVALUE ({min}) must be less than MAXVALUE ({max})"
            ));
        }
        let first = if increment > 0 { min } else { max };
        let start = self.start.or(old.map(|old| old.start)).unwrap_or(first);
        check_within("START", start, min, max)?;
        let cache = self.cache.or(old.map(|old| old.cache)).unwrap_or(1);
        if cache <= 0 {
            return invalid(format!("CACHE ({cache}) must be greater than zero"));
        }
        Ok(Sequence {
            ty,
            start,
            increment,
            min,
            max,
            cache,
            cycle: self.cycle.or(old.map(|old| old.cycle)).unwrap_or(false),
            owner: old.and_then(|old| old.owner),
        })
    }
}

/// 22023 if a sequence cannot continue from this value.
pub fn check_restart(sequence: &Sequence, value: i64) -> Result<(), SqlError> {
    check_within("RESTART", value, sequence.min, sequence.max)
}

fn check_within(what: &str, value: i64, min: i64, max: i64) -> Result<(), SqlError> {
    let message = if value < min {
        format!("{what} value ({value}) cannot be less than MINVALUE ({min})")
    } else if value > max {
        format!("{what} value ({value}) cannot be greater than MAXVALUE ({max})")
    } else {
        return Ok(());
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

/// The values of an integer type.
pub(crate) fn range(ty: &SqlType) -> Option<(i64, i64)> {
    match ty {
        SqlType::Int16 => Some((i16::MIN.into(), i16::MAX.into())),
        SqlType::Int32 => Some((i32::MIN.into(), i32::MAX.into())),
        SqlType::Int64 => Some((i64::MIN, i64::MAX)),
        _ => None,
    }
}

fn once<T>(slot: &mut Option<T>, value: T) -> Result<(), SqlError> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "conflicting or redundant options",
        )),
    }
}

fn number(text: &str) -> Result<i64, SqlError> {
    let is_integer = !text
        .trim_start_matches('-')
        .contains(|c: char| !c.is_ascii_digit());
    text.parse().map_err(|_| {
        if is_integer {
            SqlError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("value \"{text}\" is out of range for type bigint"),
            )
        } else {
            SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid input syntax for type bigint: \"{text}\""),
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn define(old: Option<&Sequence>, options: &[SequenceOption]) -> Result<Sequence, String> {
        let options = Options::new(options).map_err(|e| e.message.clone())?;
        options.define(old).map_err(|e| e.message.clone())
    }

    /// PostgreSQL 15, `init_params` in `commands/sequence.c`.
    #[test]
    fn limits_follow_type_and_direction() {
        let number = |n: i64| n.to_string();
        let of = |ty: &str| {
            SequenceOption::As(syntax::ast::sql::DataType::Custom(
                syntax::ast::sql::ObjectName::from(vec![syntax::ast::sql::Ident::new(ty)]),
                vec![],
            ))
        };
        let plain = define(None, &[]).unwrap();
        assert_eq!((plain.start, plain.min, plain.max), (1, 1, i64::MAX));
        let down = [of("int2"), SequenceOption::Increment(number(-1))];
        let down = define(None, &down).unwrap();
        assert_eq!((down.start, down.min, down.max), (-1, -32768, -1));
        // The greatest number moves with the type, one that was chosen stays.
        let small = define(Some(&plain), &[of("int4")]).unwrap();
        assert_eq!((small.min, small.max), (1, i32::MAX.into()));
        let chosen = define(None, &[SequenceOption::MaxValue(Some(number(40_000)))]).unwrap();
        let refused = define(Some(&chosen), &[of("int2")]).unwrap_err();
        assert_eq!(
            refused,
            "MAXVALUE (40000) is out of range for sequence data type smallint"
        );
    }
}

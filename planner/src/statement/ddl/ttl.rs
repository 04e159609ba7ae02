//! The options TTL and TTL_COLUMN, with which rows expire. `server::expiry` deletes them.

use super::retain::{DAY_US, interval_text};
use crate::session::SessionView;
use crate::statement::connector::ingest::origin::text;
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule, Ttl};
use catalog::{Catalog, Column, Item};
use repr::{Datum, Feature, FormatCtx, Notice, RowArena, SqlError, SqlState, SqlType};
use syntax::ast::WithOption;

/// About 1,000 years.
const TTL_US_MAX: i128 = 366_000 * DAY_US as i128;

pub(super) fn is_ttl_option(option: &WithOption) -> bool {
    matches!(option.name.as_str(), "ttl" | "ttl_column")
}

/// The options of one statement. ALTER keeps the value of one that is missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TtlOptions {
    /// Months and microseconds.
    age: Option<(u32, u64)>,
    /// The age as it was written, if its unit is easily mistaken.
    unclear_age: Option<String>,
    column: Option<String>,
}

impl TtlOptions {
    /// `None` if the options say nothing about a TTL.
    pub(super) fn among(
        session: &SessionView<'_>,
        options: &[WithOption],
    ) -> Result<Option<TtlOptions>, SqlError> {
        let value = |name| options.iter().rfind(|option| option.name == name).map(text);
        let given = TtlOptions {
            age: value("ttl").map(parse_age).transpose()?,
            unclear_age: value("ttl")
                .filter(|text| has_unclear_unit(text))
                .map(str::to_owned),
            column: value("ttl_column").map(str::to_owned),
        };
        if given == TtlOptions::default() {
            Ok(None)
        } else if !session.catalog.level.has(Feature::Ttl) {
            Err(SqlError::needs_upgrade("TTL"))
        } else {
            Ok(Some(given))
        }
    }

    /// Says how an age was read that may have been meant as days or months.
    pub fn warning(&self) -> Option<Notice> {
        let (written, (months, us)) = self.unclear_age.as_ref().zip(self.age)?;
        let meaning = age_text(Ttl {
            column: 0,
            months,
            us,
        });
        Some(Notice {
            hint: Some("A number without a unit means seconds, and M means minutes. Write the unit out, as in '30 days' or '6 months'.".to_owned()),
            ..Notice::warning(SqlState::WARNING, format!("TTL '{written}' means {meaning}"))
        })
    }

    /// Changes the rules of a relation.
    pub fn apply(
        &self,
        item: &Item,
        is_temporary: bool,
        rules: &mut Vec<Rule>,
    ) -> Result<(), SqlError> {
        let is_copy = rules
            .iter()
            .filter_map(Rule::as_upstream)
            .any(|upstream| !upstream.origin.is_append_only());
        let table = item
            .as_table()
            .filter(|_| !is_copy && !is_temporary)
            .ok_or_else(cannot_expire)?;
        let hint = if item.origin().is_some() {
            "A webhook that is created with INCLUDE TIMESTAMP AS name has a column with the time of each request."
        } else {
            "Write TTL = '30 days', TTL_COLUMN = 'name', with a column of type timestamptz, timestamp or date."
        };
        let refused = |sqlstate, message: String| SqlError::new(sqlstate, message).with_hint(hint);
        let old = rules.iter().find_map(Rule::as_ttl);
        let column = self.column.as_ref().map(|name| {
            match table.columns.iter().position(|column| column.name == *name) {
                Some(at) if has_times(&table.columns[at]) => Ok(at),
                Some(_) => Err(refused(
                    SqlState::DATATYPE_MISMATCH,
                    format!("column \"{name}\" of TTL_COLUMN is no timestamp or date"),
                )),
                None => Err(refused(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" of TTL_COLUMN does not exist"),
                )),
            }
        });
        let (Some(column), Some((months, us))) = (
            column.transpose()?.or(old.map(|old| old.column)),
            self.age.or(old.map(|old| (old.months, old.us))),
        ) else {
            return Err(refused(
                SqlState::INVALID_PARAMETER_VALUE,
                "rows need both TTL and TTL_COLUMN to expire".to_owned(),
            ));
        };
        rules.retain(|rule| rule.as_ttl().is_none());
        rules.push(Rule::Declared(DeclaredAttribute {
            part: Part::Table,
            with: Attribute::Ttl(Ttl { column, months, us }),
        }));
        Ok(())
    }
}

/// SET or RESET in ALTER. Resetting either option ends the expiry.
pub(super) fn alter_ttl(
    session: &SessionView<'_>,
    item: &Item,
    rules: &mut Vec<Rule>,
    options: &[WithOption],
    resets: bool,
    notices: &mut Vec<Notice>,
) -> Result<(), SqlError> {
    if resets {
        rules.retain(|rule| rule.as_ttl().is_none() || !options.iter().any(is_ttl_option));
    } else if let Some(given) = TtlOptions::among(session, options)? {
        given.apply(
            item,
            session.catalog.temporary_schema_of(item).is_some(),
            rules,
        )?;
        notices.extend(given.warning());
    }
    Ok(())
}

/// Refuses an ALTER TABLE that drops the column of the TTL or gives it an unfit type.
pub(super) fn check_column_stays(rules: &[Rule], columns: &[Column]) -> Result<(), SqlError> {
    if rules
        .iter()
        .filter_map(Rule::as_ttl)
        .all(|ttl| has_times(&columns[ttl.column]))
    {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        "the TTL of the table needs its column as a timestamp or date",
    )
    .with_hint("Run ALTER TABLE ... RESET (TTL), or set another TTL_COLUMN."))
}

fn has_times(column: &Column) -> bool {
    !column.is_dropped()
        && matches!(
            column.ty,
            SqlType::TimestampTz(_) | SqlType::Timestamp(_) | SqlType::Date
        )
}

pub fn cannot_expire() -> SqlError {
    SqlError::unsupported(
        "a TTL for this kind of object",
        "Rows can expire in permanent tables, in webhooks, and in tables from Kafka with ENVELOPE NONE. A view can compare a column with now().",
    )
}

/// The names and values of the relation's options.
pub fn ttl_options(catalog: &Catalog, item: &Item) -> Vec<(&'static str, String)> {
    let ttl = catalog.rules.ttl_of(item.id).zip(item.columns());
    ttl.map_or(vec![], |(ttl, columns)| {
        vec![
            ("ttl", age_text(ttl)),
            ("ttl_column", columns[ttl.column].name.clone()),
        ]
    })
}

/// Whether an interval is a bare number, or has the unit M without hours or seconds beside it. In the
/// format of ISO 8601, the place of M decides.
fn has_unclear_unit(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let units = Vec::from_iter(
        text.split(|c: char| !c.is_ascii_alphabetic())
            .filter(|unit| !unit.is_empty()),
    );
    text.trim().parse::<f64>().is_ok()
        || units.contains(&"m") && !units.iter().any(|unit| unit.starts_with(['h', 's', 'p']))
}

/// Months stay apart, because a year of 360 days would delete rows early.
fn parse_age(text: &str) -> Result<(u32, u64), SqlError> {
    if let Datum::Interval(age) = repr::format::parse_datum(
        &SqlType::Interval,
        text,
        &FormatCtx::default(),
        &RowArena::new(),
    )? && (1000..=TTL_US_MAX).contains(&age.justified_usecs())
        && let (Ok(months), Ok(us)) = (
            age.months.try_into(),
            repr::Interval { months: 0, ..age }
                .justified_usecs()
                .try_into(),
        )
    {
        return Ok((months, us));
    }
    Err(SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "TTL must be an interval from 1 millisecond to 1000 years",
    ))
}

/// The TTL as the text of an interval.
pub fn age_text(
    Ttl {
        months,
        us,
        column: _,
    }: Ttl,
) -> String {
    let parts = [
        (months > 0).then(|| format!("{months} month{}", if months == 1 { "" } else { "s" })),
        (us > 0).then(|| interval_text(us)),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(" ")
}

//! The options TTL and TTL_COLUMN, with which rows expire. `server::expiry` deletes them.

use super::create::duration_us;
use super::retain::interval_text;
use crate::session::SessionView;
use crate::statement::connector::ingest::origin::text;
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule, Ttl};
use catalog::{Catalog, Column, Item};
use repr::{Level, SqlError, SqlState, SqlType};
use syntax::ast::WithOption;

const YEARS_MAX: u64 = 1000;
const YEAR_US: u64 = 366 * 86_400_000_000;

pub(super) fn is_ttl_option(option: &WithOption) -> bool {
    matches!(option.name.as_str(), "ttl" | "ttl_column")
}

/// The options of one statement. ALTER keeps the value of one that is missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TtlOptions {
    after_us: Option<u64>,
    column: Option<String>,
}

impl TtlOptions {
    /// `None` if the options say nothing about a TTL.
    pub(super) fn among(
        session: &SessionView<'_>,
        options: &[WithOption],
    ) -> Result<Option<TtlOptions>, SqlError> {
        let value = |name| options.iter().rfind(|option| option.name == name).map(text);
        let after_us = value("ttl")
            .map(|text| duration_us(session, "TTL", text))
            .transpose()?;
        if after_us > Some(YEARS_MAX * YEAR_US) {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("TTL can be at most {YEARS_MAX} years"),
            ));
        }
        let given = TtlOptions {
            after_us,
            column: value("ttl_column").map(str::to_owned),
        };
        if given == TtlOptions::default() {
            Ok(None)
        } else if session.catalog.level < Level(3) {
            Err(SqlError::needs_upgrade("TTL"))
        } else {
            Ok(Some(given))
        }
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
        let (Some(column), Some(after_us)) = (
            column.transpose()?.or(old.map(|old| old.column)),
            self.after_us.or(old.map(|old| old.after_us)),
        ) else {
            return Err(refused(
                SqlState::INVALID_PARAMETER_VALUE,
                "rows need both TTL and TTL_COLUMN to expire".to_owned(),
            ));
        };
        rules.retain(|rule| rule.as_ttl().is_none());
        rules.push(Rule::Declared(DeclaredAttribute {
            part: Part::Table,
            with: Attribute::Ttl(Ttl { column, after_us }),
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
) -> Result<(), SqlError> {
    if resets {
        rules.retain(|rule| rule.as_ttl().is_none() || !options.iter().any(is_ttl_option));
    } else if let Some(given) = TtlOptions::among(session, options)? {
        given.apply(
            item,
            session.catalog.temporary_schema_of(item).is_some(),
            rules,
        )?;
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
            ("ttl", interval_text(ttl.after_us)),
            ("ttl_column", columns[ttl.column].name.clone()),
        ]
    })
}

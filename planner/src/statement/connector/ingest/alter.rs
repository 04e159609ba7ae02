//! ALTER TABLE ... ADD COLUMN of a source's table, and the options by which a source follows its
//! upstream.

use super::{IngestPlan, WantedTables, upstream_name};
use crate::plans::Plan;
use crate::session::SessionView;
use catalog::source::tracking::SourceSettings;
use catalog::{Catalog, Item, Origin};
use repr::{Feature, Notice, SqlError, SqlState, SqlType};
use syntax::ast::sql::ColumnOption;
use syntax::ast::{AlterAction, SourceOptions};
use syntax::parse::fold;

/// An upstream column that a table is to take.
#[derive(Clone, Debug, PartialEq)]
pub struct WantedColumn {
    pub name: String,
    /// The declared type. That of an enum may not exist here yet.
    pub ty: Result<SqlType, SqlError>,
}

/// `None` unless the statement only adds columns to a table from PostgreSQL or MySQL.
pub(crate) fn add_columns(
    session: &SessionView<'_>,
    table: &Item,
    actions: &[AlterAction],
) -> Result<Option<Plan>, SqlError> {
    const TAG: &str = "ALTER TABLE";
    let catalog = session.catalog;
    let upstream = catalog.rules.upstream_of(table.id);
    let upstream = upstream.filter(|upstream| upstream.origin.reference().is_some());
    let Some(source) = upstream.and_then(|upstream| catalog.item(upstream.source)) else {
        return Ok(None);
    };
    let (mut columns, mut notices) = (vec![], vec![]);
    for action in actions {
        let AlterAction::AddColumn {
            column,
            if_not_exists,
            ..
        } = action
        else {
            return Ok(None);
        };
        // The upstream's statement can be repeated here, although its values come from there.
        let is_ignored = |option: &ColumnOption| {
            matches!(
                option,
                ColumnOption::Null | ColumnOption::NotNull | ColumnOption::Default(_)
            )
        };
        if !column.options.iter().all(|of| is_ignored(&of.option)) {
            return Ok(None);
        }
        let name = fold(&column.name);
        let exists = format!(
            "column \"{name}\" of relation \"{}\" already exists",
            table.name
        );
        if table
            .columns()
            .unwrap_or_default()
            .iter()
            .all(|old| old.name != name)
        {
            let ty = session.declared_type(&column.data_type);
            columns.push(WantedColumn {
                name,
                ty: ty.map(|declared| declared.ty),
            });
        } else if *if_not_exists {
            notices.push(Notice::info(
                SqlState::DUPLICATE_COLUMN,
                format!("{exists}, skipping"),
            ));
        } else {
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, exists));
        }
    }
    if !catalog.level.has(Feature::UpstreamMigrations) {
        return Err(SqlError::needs_upgrade(
            "ADD COLUMN for a table of a source",
        ));
    }
    if columns.is_empty() {
        return Ok(Some(Plan::NoOp {
            tag: TAG.to_owned(),
            notices,
        }));
    }
    let tables = WantedTables::Wider(table.id, columns);
    Ok(Some(
        IngestPlan::of(TAG, catalog, Item::clone(source), tables).into(),
    ))
}

/// Puts the options of a statement into its plan.
pub(super) fn apply_options(
    catalog: &Catalog,
    plan: &mut IngestPlan,
    options: &SourceOptions,
) -> Result<(), SqlError> {
    const NAMES: &str = "EXCLUDE TABLES, KEEP SCHEMAS, KEEP COLLATIONS or AUTO ADD";
    if *options == SourceOptions::default() {
        return Ok(());
    }
    let Some(origin @ (Origin::Postgres(_) | Origin::MySql { .. })) = plan.source.origin() else {
        return Err(SqlError::unsupported(
            "AUTO ADD for this source",
            "Sources from PostgreSQL and MySQL have it.",
        ));
    };
    if !catalog.level.has(Feature::UpstreamMigrations) {
        return Err(SqlError::needs_upgrade(NAMES));
    }
    let SourceOptions {
        excluded_tables,
        keeps_schemas,
        keeps_collations,
        adds_columns,
        adds_tables,
    } = options;
    if !excluded_tables.is_empty() && matches!(plan.tables, WantedTables::Named(_)) {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "EXCLUDE TABLES needs FOR ALL TABLES or FOR SCHEMAS",
        ));
    }
    if *keeps_collations == Some(true) && !matches!(origin, Origin::Postgres(_)) {
        return Err(SqlError::unsupported(
            "KEEP COLLATIONS for MySQL",
            "Use COLLATE in queries and views.",
        ));
    }
    let settings = &mut plan.settings;
    settings.keeps_collations = keeps_collations.unwrap_or(settings.keeps_collations);
    for table in excluded_tables {
        settings.seen.insert(upstream_name(table, origin)?.into());
    }
    settings.keeps_schemas = keeps_schemas.unwrap_or(settings.keeps_schemas);
    settings.adds_columns = adds_columns.unwrap_or(settings.adds_columns);
    settings.adds_tables = adds_tables.unwrap_or(settings.adds_tables);
    Ok(())
}

/// The options as SHOW CREATE SOURCE has them.
pub(super) fn options_sql(settings: &SourceSettings) -> impl Iterator<Item = String> {
    let options = [
        (settings.keeps_schemas, "KEEP SCHEMAS"),
        (settings.keeps_collations, "KEEP COLLATIONS"),
        (settings.adds_columns, "AUTO ADD COLUMNS"),
        (settings.adds_tables, "AUTO ADD TABLES"),
    ];
    options
        .into_iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, name)| name.to_owned())
}

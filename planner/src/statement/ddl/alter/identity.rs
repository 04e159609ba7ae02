//! Sequences that come and go with columns: identity columns, and serial columns of tables with
//! rows.

use super::Draft;
use crate::func;
use crate::hir::HirScalar;
use crate::params::ParamTypes;
use crate::plans::AddedColumn;
use crate::query::QueryContext;
use crate::session::SessionView;
use crate::statement::AlterSequencePlan;
use crate::statement::ddl::rules::check_rules_known;
use crate::statement::ddl::sequence::column::{ColumnSequence, column_sequence, sequence_items};
use crate::statement::ddl::sequence::options::{Options, range};
use crate::statement::ddl::sequence::text::{default_of, identity_of, relations_in, sequence_of};
use crate::statement::ddl::taken::taken_names;
use crate::statement::dml::random_defaults::over_row_number;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::{ColumnDefault, Identity, Item, ItemKind, Sequence};
use repr::{Datum, GlobalId, Notice, SqlError, SqlState, SqlType};
use syntax::ast::sql::{ColumnDef, Ident};
use syntax::ast::{SequenceOption, position};
use syntax::error::unsupported_feature;

/// ADD GENERATED AS IDENTITY.
pub(super) fn add_identity(
    session: &SessionView<'_>,
    draft: &mut Draft,
    ident: &Ident,
    identity: Identity,
    options: &[SequenceOption],
) -> Result<(), SqlError> {
    check_rules_known(session, "an identity column")?;
    let at = draft.column(ident)?;
    let column = &draft.table.columns[at];
    let refused = |what: &str| {
        let (column, table) = (&column.name, &draft.item.name);
        let message = format!("column \"{column}\" of relation \"{table}\" {what}");
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).at(position(ident.span))
    };
    if range(&column.ty).is_none() {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(position(ident.span))
        );
    }
    if column.nullable {
        return Err(refused(
            "must be declared NOT NULL before identity can be added",
        ));
    }
    if let Some(default) = draft.default_of(at) {
        let is_one = identity_of(session.catalog, draft.item.id, Some(default)).is_some();
        return Err(refused(if is_one {
            "is already an identity column"
        } else {
            "already has a default value"
        }));
    }
    let made = ColumnSequence::new(at, &column.ty, Some(identity), options)?;
    give_sequence(session, draft, at, made);
    Ok(())
}

/// SET GENERATED, and SET with options of the sequence.
pub(super) fn set_identity(
    session: &SessionView<'_>,
    draft: &mut Draft,
    ident: &Ident,
    identity: Option<Identity>,
    options: &[SequenceOption],
) -> Result<(), SqlError> {
    let at = draft.column(ident)?;
    let own = draft.default_of(at).and_then(sequence_of);
    let mut created = draft.sequences.created.iter();
    if created.any(|sequence| Some(sequence.id) == own) {
        let what = "changing an identity in the statement that adds it";
        return Err(unsupported_feature(what)
            .with_hint("Give the options where the identity is added.")
            .at(position(ident.span)));
    }
    let found = own_identity(session, draft, at);
    let item = found.ok_or_else(|| no_identity(draft, ident, at))?;
    // A former action of the statement may have changed it.
    let mut changed = draft.sequences.changed.iter();
    let before = changed.position(|change| change.item.id == item.id);
    let before = before.map(|at| draft.sequences.changed.remove(at));
    let refused = options.iter().find_map(|option| match option {
        SequenceOption::As(_) => Some("as"),
        SequenceOption::OwnedBy(_) => Some("owned_by"),
        SequenceOption::Name(_) => Some("sequence_name"),
        SequenceOption::Increment(_)
        | SequenceOption::MinValue(_)
        | SequenceOption::MaxValue(_)
        | SequenceOption::Start(_)
        | SequenceOption::Restart(_)
        | SequenceOption::Cache(_)
        | SequenceOption::Cycle(_) => None,
    });
    if let Some(option) = refused {
        let message = format!("sequence option \"{option}\" not supported here");
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position(ident.span)));
    }
    let options = Options::new(options)?;
    let mut plan = AlterSequencePlan::new(
        before.as_ref().map_or(item, |before| &before.item),
        &options,
    )?;
    if let Some(before) = before {
        plan.restart = plan.restart.or(before.restart);
        plan.redefined |= before.redefined;
    }
    if let (
        Some(identity),
        ItemKind::Sequence(Sequence {
            owner: Some(owner), ..
        }),
    ) = (identity, &mut plan.item.kind)
    {
        owner.identity = Some(identity);
    }
    draft.sequences.changed.push(plan);
    Ok(())
}

/// DROP IDENTITY.
pub(super) fn drop_identity(
    session: &SessionView<'_>,
    draft: &mut Draft,
    ident: &Ident,
    if_exists: bool,
) -> Result<(), SqlError> {
    let at = draft.column(ident)?;
    let Some(sequence) = own_identity(session, draft, at).map(|item| item.id) else {
        let error = no_identity(draft, ident, at);
        if !if_exists {
            return Err(error);
        }
        let message = format!("{}, skipping", error.message);
        draft.notices.push(Notice::plain(message));
        return Ok(());
    };
    draft.table.defaults.retain(|default| default.column != at);
    draft.sequences.dropped.push(sequence);
    Ok(())
}

pub(super) fn own_identity<'s>(
    session: &'s SessionView<'_>,
    draft: &Draft,
    column: usize,
) -> Option<&'s Item> {
    let default = draft.default_of(column)?;
    let catalog = session.catalog;
    identity_of(catalog, draft.item.id, Some(default))?;
    catalog.item(sequence_of(default)?).map(|item| &**item)
}

/// A serial or identity column that ADD COLUMN makes: existing rows get the first numbers.
pub(super) fn add_numbered(
    session: &SessionView<'_>,
    draft: &mut Draft,
    def: &ColumnDef,
    at: usize,
) -> Result<Option<AddedColumn>, SqlError> {
    let has_default = draft.default_of(at).is_some();
    let table = draft.item.name.clone();
    let column = &mut draft.table.columns[at];
    let Some(made) = column_sequence(session, def, &table, at, column, has_default)? else {
        return Ok(None);
    };
    let ty = column.ty.clone();
    let (start, increment) = made.beginning();
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let coercer = planner.coercer();
    let number = |n| {
        Typed::new(
            HirScalar::literal(Datum::Int64(n), SqlType::Int64),
            SqlType::Int64,
        )
    };
    let row = Typed::new(HirScalar::column(0), SqlType::Int64);
    let steps = func::binary(&coercer, "*", row, number(increment), 0)?;
    let value = func::binary(&coercer, "+", steps, number(start), 0)?;
    let value = coercer.coerce(value, &ty, CastContext::Assignment)?;
    let id = give_sequence(session, draft, at, made);
    draft.sequences.used.push(id);
    Ok(Some(AddedColumn {
        query: None,
        differs: true,
        called: None,
        value: over_row_number(value)?,
    }))
}

fn give_sequence(
    session: &SessionView<'_>,
    draft: &mut Draft,
    column: usize,
    made: ColumnSequence,
) -> GlobalId {
    let id = draft.id();
    draft.table.defaults.push(ColumnDefault {
        column,
        sql: default_of(id),
    });
    draft.table.defaults.sort_by_key(|default| default.column);
    let mut table = draft.item.clone();
    table.kind = ItemKind::Table(draft.table.clone());
    let mut taken = taken_names(session, table.schema);
    let created = draft.sequences.created.iter();
    taken.extend(created.map(|item| item.name.clone()));
    let items = sequence_items(vec![made], id.0, &table, taken);
    draft.sequences.created.extend(items);
    id
}

/// Drops the sequences that belong to a column, which is about to be dropped.
///
/// # Errors
/// If another table needs one of them.
pub(super) fn drop_sequences_of(
    session: &SessionView<'_>,
    draft: &mut Draft,
    column: usize,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    let own = catalog.sequences_of(draft.item.id);
    let own = own.filter(|(_, _, owner)| owner.column == column);
    let own: Vec<GlobalId> = own.map(|(item, ..)| item.id).collect();
    for item in catalog.items.values().filter(|i| i.id != draft.item.id) {
        let ItemKind::Table(table) = &item.kind else {
            continue;
        };
        let mut called = table.defaults.iter().flat_map(|d| relations_in(&d.sql));
        if called.any(|id| own.contains(&id)) {
            let name = &draft.table.columns[column].name;
            let message = format!(
                "cannot drop column {name} of table {} because other objects depend on it",
                draft.item.name
            );
            return Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(
                    format!("A default of table {} uses its sequence.", item.name),
                ),
            );
        }
    }
    draft.sequences.dropped.extend(own);
    Ok(())
}

fn no_identity(draft: &Draft, ident: &Ident, at: usize) -> SqlError {
    let message = format!(
        "column \"{}\" of relation \"{}\" is not an identity column",
        draft.table.columns[at].name, draft.item.name
    );
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).at(position(ident.span))
}

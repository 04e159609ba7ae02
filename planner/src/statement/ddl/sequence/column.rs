//! The sequences of serial and identity columns.

use super::options::{Options, range};
use super::{check_level, item, text};
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::function::sequence_fn::count_sequence_call;
use crate::session::SessionView;
use crate::statement::StatementContext;
use crate::statement::ddl::taken::{TakenNames, free_name};
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::{Column, Identity, Item, Sequence, SequenceOwner};
use repr::{Datum, GlobalId, SqlError, SqlState, SqlType};
use syntax::ast::sql::{ColumnDef, ColumnOption, DataType, GeneratedAs, InsertOverriding};
use syntax::ast::{SequenceOption, position};
use syntax::name::Name;
use syntax::parse::ddl::sequence::identity_options;

/// A sequence that is made together with its column.
pub(crate) struct ColumnSequence {
    column: usize,
    /// If it is chosen.
    name: Option<String>,
    sequence: Sequence,
    identity: Option<Identity>,
}

impl ColumnSequence {
    pub fn new(
        column: usize,
        ty: &SqlType,
        identity: Option<Identity>,
        options: &[SequenceOption],
    ) -> Result<ColumnSequence, SqlError> {
        let options = Options::new(options)?;
        let name = options.name.as_ref().map(Name::new).transpose()?;
        Ok(ColumnSequence {
            column,
            name: name.map(|name| name.name),
            sequence: options.of_type(ty.clone()).define(None)?,
            identity,
        })
    }
}

impl ColumnSequence {
    /// The sequence's start value and increment.
    pub fn beginning(&self) -> (i64, i64) {
        (self.sequence.start, self.sequence.increment)
    }
}

/// `nextval` of a known sequence as the value of a column, in a statement that `statement` plans.
pub(crate) fn next_number(
    statement: &QueryContext<'_>,
    sequence: GlobalId,
    ty: &SqlType,
) -> Result<HirScalar, SqlError> {
    count_sequence_call(statement, true);
    let sequence = HirScalar::literal(Datum::Oid(sequence.oid()), SqlType::RegClass);
    let number = HirScalar::call("nextval_oid", vec![sequence], SqlType::Int64);
    let number = Typed::new(number, SqlType::Int64);
    statement
        .coercer()
        .coerce(number, ty, CastContext::Assignment)
}

/// The type of a serial column.
pub(crate) fn serial_type(ty: &DataType) -> Option<SqlType> {
    match ty.to_string().to_lowercase().as_str() {
        "smallserial" | "serial2" => Some(SqlType::Int16),
        "serial" | "serial4" => Some(SqlType::Int32),
        "bigserial" | "serial8" => Some(SqlType::Int64),
        _ => None,
    }
}

/// `GENERATED ... AS IDENTITY`, if this is it.
pub(crate) fn identity_option(option: &ColumnOption) -> Option<(Identity, Vec<SequenceOption>)> {
    let ColumnOption::Generated {
        generated_as,
        sequence_options: Some(options),
        ..
    } = option
    else {
        return None;
    };
    let identity = match generated_as {
        GeneratedAs::Always => Identity::Always,
        GeneratedAs::ByDefault => Identity::ByDefault,
        GeneratedAs::ExpStored => return None,
    };
    Some((identity, identity_options(options)))
}

/// The sequence that a column comes with, if it is a serial or an identity column; it is NOT NULL
/// then. Its default has to be [`text::default_of`] the sequence.
pub(crate) fn column_sequence(
    session: &SessionView<'_>,
    def: &ColumnDef,
    table: &str,
    index: usize,
    column: &mut Column,
    has_default: bool,
) -> Result<Option<ColumnSequence>, SqlError> {
    let at = position(def.name.span);
    let error = |what: &str| {
        let message = format!("{what} for column \"{}\" of table \"{table}\"", column.name);
        SqlError::new(SqlState::SYNTAX_ERROR, message).at(at)
    };
    let options = || def.options.iter().map(|option| &option.option);
    let serial = serial_type(&def.data_type);
    let mut identities = options().filter_map(identity_option);
    let (identity, given) = match (identities.next(), &serial) {
        (None, None) => return Ok(None),
        (None, Some(_)) if has_default => {
            return Err(error("multiple default values specified"));
        }
        (None, Some(_)) => (None, vec![]),
        (Some(_), _) if identities.next().is_some() => {
            return Err(error("multiple identity specifications"));
        }
        (Some(_), Some(_)) => return Err(error("both default and identity specified")),
        (Some(_), None) if has_default => {
            return Err(error("both default and identity specified"));
        }
        (Some((identity, given)), None) => (Some(identity), given),
    };
    if options().any(|option| matches!(option, ColumnOption::Null)) {
        return Err(error("conflicting NULL/NOT NULL declarations"));
    }
    check_level(session.catalog).map_err(|e| e.at(at))?;
    if range(&column.ty).is_none() {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(at));
    }
    column.nullable = false;
    ColumnSequence::new(index, &column.ty, identity, &given).map(Some)
}

/// The sequences of a new table as items, to be made after it. Their ids begin at `first`, their
/// names are none of `taken`.
pub(crate) fn sequence_items(
    sequences: Vec<ColumnSequence>,
    first: u64,
    table: &Item,
    mut taken: TakenNames<'_>,
) -> Vec<Item> {
    let mut items = vec![];
    for (made, id) in sequences.into_iter().zip(first..) {
        let ColumnSequence {
            column,
            name,
            mut sequence,
            identity,
        } = made;
        sequence.owner = Some(SequenceOwner {
            table: table.id,
            column,
            identity,
        });
        let columns = table.columns().unwrap_or_default();
        let column = columns.get(column).map_or("", |c| c.name.as_str());
        let is_taken = |name: &str| taken.contains(name);
        let name = name.unwrap_or_else(|| free_name(&table.name, Some(column), "seq", is_taken));
        taken.insert(name.clone());
        items.push(item(
            GlobalId(id),
            table.schema,
            name,
            table.owner,
            sequence,
        ));
    }
    items
}

/// Whether a value that an INSERT gives for a column is ignored, because the column has its own.
///
/// # Errors
/// 428C9 if it may not be given.
pub(crate) fn ignores_value(
    scx: &StatementContext<'_>,
    table: &Item,
    column: &str,
    default: Option<&str>,
) -> Result<bool, SqlError> {
    let identity = text::identity_of(scx.session.catalog, table.id, default);
    match (identity, scx.overriding) {
        (None, _) | (Some(_), Some(InsertOverriding::System)) => Ok(false),
        (Some(_), Some(InsertOverriding::User)) => Ok(true),
        (Some((_, Identity::ByDefault)), None) => Ok(false),
        (Some((_, Identity::Always)), None) => {
            let message = format!("cannot insert a non-DEFAULT value into column \"{column}\"");
            Err(always(&message, column).with_hint("Use OVERRIDING SYSTEM VALUE to override."))
        }
    }
}

/// 428C9 if the column can only be updated to its default.
pub(crate) fn check_updatable(
    session: &SessionView<'_>,
    table: &Item,
    column: &str,
    default: Option<&str>,
) -> Result<(), SqlError> {
    match text::identity_of(session.catalog, table.id, default) {
        Some((_, Identity::Always)) => {
            let message = format!("column \"{column}\" can only be updated to DEFAULT");
            Err(always(&message, column))
        }
        Some((_, Identity::ByDefault)) | None => Ok(()),
    }
}

fn always(message: &str, column: &str) -> SqlError {
    SqlError::new(SqlState::GENERATED_ALWAYS, message).with_detail(format!(
        "Column \"{column}\" is an identity column defined as GENERATED ALWAYS."
    ))
}

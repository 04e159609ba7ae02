//! Variables of PL/pgSQL: what they are, and how they get values.

use super::Frame;
use super::plans::StatementCache;
use crate::run::do_block::{run_statement, run_statement_with, value_of};
use executor::transaction::snapshot::known_point;
use planner::Variable;
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{Datum, Row, RowArena, SqlError, SqlState, SqlType};
use session::Session;
use session::statement::output::Output;
use std::sync::Arc;
use syntax::ast::{Declaration, Target, VariableType};
use syntax::parse::Parsed;

/// Whether the last statement has found or changed rows.
pub(super) const FOUND: &str = "found";

/// The names, values and types of a record's fields. Each value is a row with one column.
pub(super) type Fields = Vec<(String, Row, SqlType)>;

/// The variables of the blocks that are running, the innermost last.
pub(super) struct Variables(Vec<Slot>);

#[derive(Clone)]
pub(super) struct Slot {
    name: String,
    is_constant: bool,
    not_null: bool,
    value: Value,
}

#[derive(Clone)]
enum Value {
    Scalar {
        value: Row,
        kind: Kind,
    },
    Record {
        fields: Fields,
        /// The types of the fields, if the variable takes only such rows: `t%ROWTYPE`.
        fixed: Option<Vec<Kind>>,
    },
}

/// The type of a variable.
#[derive(Clone)]
struct Kind {
    ty: SqlType,
    /// The type's name in a cast.
    name: String,
    /// A cast checks the conditions of a domain.
    is_domain: bool,
}

impl Kind {
    fn named(session: &Session, name: &str, ty: SqlType) -> Kind {
        // If in doubt, a cast finds out.
        let is_domain = has_domain(session, |domain| {
            name.to_lowercase().contains(&domain.to_lowercase())
        });
        Kind {
            name: name.to_owned(),
            ty,
            is_domain,
        }
    }

    fn plain(ty: SqlType) -> Kind {
        Kind {
            name: ty.pg_name(),
            ty,
            is_domain: false,
        }
    }
}

impl Default for Variables {
    fn default() -> Self {
        let value = Row::pack_slice(&[Datum::Bool(false)]);
        Variables(vec![Slot::scalar(FOUND, value, SqlType::Bool)])
    }
}

impl Slot {
    pub fn scalar(name: &str, value: Row, ty: SqlType) -> Slot {
        Slot {
            name: name.to_owned(),
            is_constant: false,
            not_null: false,
            value: Value::Scalar {
                value,
                kind: Kind::plain(ty),
            },
        }
    }

    pub fn text(name: &str, text: &str) -> Slot {
        Slot::scalar(name, Row::pack_slice(&[Datum::String(text)]), SqlType::Text)
    }
}

impl Variables {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    pub fn push(&mut self, slot: Slot) {
        self.0.push(slot);
    }

    pub fn found(&mut self, found: bool) {
        let value = Datum::Bool(found);
        self.0[0] = Slot::scalar(FOUND, Row::pack_slice(&[value]), SqlType::Bool);
    }

    /// The variables as the planner knows them, and their values.
    pub fn as_parameters(&self) -> (Arc<[Variable]>, Vec<(Row, SqlType)>) {
        let (mut names, mut values) = (vec![], vec![]);
        for slot in &self.0 {
            let name = |field: Option<&String>| Variable {
                name: slot.name.clone(),
                field: field.cloned(),
            };
            match &slot.value {
                Value::Scalar { value, kind } => {
                    names.push(name(None));
                    values.push((value.clone(), kind.ty.clone()));
                }
                Value::Record { fields, .. } => {
                    for (field, value, ty) in fields {
                        names.push(name(Some(field)));
                        values.push((value.clone(), ty.clone()));
                    }
                }
            }
        }
        (names.into(), values)
    }

    pub fn is_record(&self, target: &Target) -> bool {
        let slot = self.0.iter().rfind(|slot| slot.name == target.name);
        target.field.is_none()
            && slot.is_some_and(|slot| matches!(slot.value, Value::Record { .. }))
    }

    fn of(&mut self, target: &Target) -> Result<&mut Slot> {
        let name = &target.name;
        let slot = self.0.iter_mut().rfind(|slot| slot.name == *name);
        let slot = slot.ok_or_else(|| {
            SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("\"{name}\" is not a known variable"),
            )
        })?;
        if slot.is_constant {
            let message = format!("variable \"{name}\" is declared CONSTANT");
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        Ok(slot)
    }

    /// Where a single value goes, and the type that it has to have.
    fn place(&mut self, target: &Target) -> Result<(&mut Row, Kind)> {
        match (&mut self.of(target)?.value, &target.field) {
            (Value::Scalar { value, kind }, None) => {
                let kind = kind.clone();
                Ok((value, kind))
            }
            (Value::Record { fields, fixed }, Some(field)) => {
                let found = fields
                    .iter_mut()
                    .enumerate()
                    .find(|(_, (name, ..))| name == field);
                let (at, (_, value, ty)) = found.ok_or_else(|| {
                    let message = format!("record \"{}\" has no field \"{field}\"", target.name);
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                let kind = fixed
                    .as_ref()
                    .map_or_else(|| Kind::plain(ty.clone()), |kinds| kinds[at].clone());
                Ok((value, kind))
            }
            (Value::Record { .. }, None) => Err(SqlError::unsupported(
                "assigning a value to a whole record",
                "Use SELECT ... INTO, or assign its fields.",
            )),
            (Value::Scalar { .. }, Some(_)) => {
                let message = format!("\"{}\" is not a record variable", target.name);
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        }
    }
}

pub(super) async fn declare_variable(
    session: &mut Session,
    declaration: &Declaration,
    frame: &mut Frame,
) -> Result<()> {
    let Declaration {
        name,
        ty,
        is_constant,
        not_null,
        value,
    } = declaration;
    let null = || Row::pack_slice(&[Datum::Null]);
    let slot = match ty {
        VariableType::Record => Value::Record {
            fields: vec![],
            fixed: None,
        },
        VariableType::Row { like, declared } => {
            let Output::Rows(rows) = run_statement(session, like, frame).await? else {
                return Err(SqlError::internal("a table has no rows"));
            };
            let types = Vec::from_iter(rows.desc.types.iter().map(|column| column.ty.clone()));
            let fixed = Some(declared_kinds(session, &types, declared, frame).await?);
            let fields = rows.desc.names.iter().cloned().zip(types);
            Value::Record {
                fields: fields.map(|(name, ty)| (name, null(), ty)).collect(),
                fixed,
            }
        }
        VariableType::Scalar { like, written } => {
            let (_, ty) = value_of(session, like, frame).await?;
            Value::Scalar {
                value: null(),
                kind: Kind::named(session, written, ty),
            }
        }
        VariableType::Column { like, declared } => {
            let (_, ty) = value_of(session, like, frame).await?;
            let kind = declared_kinds(session, &[ty], declared, frame)
                .await?
                .remove(0);
            Value::Scalar {
                value: null(),
                kind,
            }
        }
    };
    let value = match value {
        Some(value) => Some(value_of(session, value, frame).await?),
        None => None,
    };
    frame.variables.push(Slot {
        name: name.clone(),
        is_constant: false,
        not_null: *not_null,
        value: slot,
    });
    if let Some((value, ty)) = value {
        let target = Target {
            name: name.clone(),
            field: None,
        };
        assign(session, &target, value, &ty, frame).await?;
    }
    if let Some(slot) = frame.variables.0.last_mut() {
        slot.is_constant = *is_constant;
    }
    Ok(())
}

/// The types of columns, with the domains that the query `declared` names.
async fn declared_kinds(
    session: &mut Session,
    types: &[SqlType],
    declared: &Parsed,
    frame: &mut Frame,
) -> Result<Vec<Kind>> {
    let mut kinds = Vec::from_iter(types.iter().cloned().map(Kind::plain));
    // Reading the catalog makes the transaction depend on it.
    if has_domain(session, |_| true)
        && let Datum::Array(names) = value_of(session, declared, frame).await?.0.column(0)
    {
        for (kind, name) in kinds.iter_mut().zip(names.iter()) {
            *kind = Kind::named(session, name.unwrap_str(), kind.ty.clone());
        }
    }
    Ok(kinds)
}

fn has_domain(session: &Session, is_named: impl Fn(&str) -> bool) -> bool {
    let point = known_point(session.adapter(), session.txn());
    let mut types = session
        .txn()
        .snapshot()
        .view(&point)
        .0
        .catalog()
        .types
        .iter();
    types.any(|ty| ty.as_domain().is_some() && is_named(&ty.name))
}

pub(super) async fn assign(
    session: &mut Session,
    target: &Target,
    value: Row,
    ty: &SqlType,
    frame: &mut Frame,
) -> Result<()> {
    let (_, kind) = frame.variables.place(target)?;
    let value = converted(session, value, ty, &kind, &mut frame.plans).await?;
    if value.column(0).is_null() && frame.variables.of(target)?.not_null {
        let name = &target.name;
        let message =
            format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    let (place, _) = frame.variables.place(target)?;
    *place = value;
    Ok(())
}

/// Assigns a whole row.
pub(super) async fn assign_record(
    session: &mut Session,
    target: &Target,
    new: Fields,
    frame: &mut Frame,
) -> Result<()> {
    let slot = frame.variables.of(target)?;
    let (old, kinds) = match &slot.value {
        Value::Record {
            fields,
            fixed: Some(kinds),
        } => (fields.clone(), kinds.clone()),
        Value::Record { .. } | Value::Scalar { .. } => {
            slot.value = Value::Record {
                fields: new,
                fixed: None,
            };
            return Ok(());
        }
    };
    let (mut new, mut fields) = (new.into_iter(), vec![]);
    for ((name, _, ty), kind) in old.into_iter().zip(&kinds) {
        let value = match new.next() {
            Some((_, value, from)) => {
                converted(session, value, &from, kind, &mut frame.plans).await?
            }
            None => Row::pack_slice(&[Datum::Null]),
        };
        fields.push((name, value, ty));
    }
    frame.variables.of(target)?.value = Value::Record {
        fields,
        fixed: Some(kinds),
    };
    Ok(())
}

/// A value as an assignment converts it.
async fn converted(
    session: &mut Session,
    value: Row,
    from: &SqlType,
    to: &Kind,
    plans: &mut StatementCache,
) -> Result<Row> {
    if to.is_domain {
        return cast(session, value, from, &to.name, plans).await;
    }
    if value.column(0).is_null() || *from == to.ty {
        return Ok(value);
    }
    // A cast to varchar(3) would cut the text off.
    let is_read = matches!(
        to.ty,
        SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Enum(_)
    );
    if !is_read {
        return cast(session, value, from, &to.name, plans).await;
    }
    let text = cast(session, value, from, "text", plans).await?;
    let (format, arena) = (FormatCtx::default(), RowArena::new());
    let datum = repr::format::read_datum(&to.ty, text.column(0).unwrap_str(), &format, &arena)?;
    Ok(Row::pack_slice(&[datum]))
}

pub(super) async fn cast(
    session: &mut Session,
    value: Row,
    from: &SqlType,
    to: &str,
    plans: &mut StatementCache,
) -> Result<Row> {
    let parsed = plans.cast(&session.attempt(), from, to)?;
    let values = vec![(value, from.clone())];
    let Output::Rows(mut rows) =
        run_statement_with(session, &parsed, Arc::default(), values, plans).await?
    else {
        return Err(SqlError::internal("a cast has no value"));
    };
    let value = rows.next_row()?;
    value.ok_or_else(|| SqlError::internal("a cast has no value"))
}

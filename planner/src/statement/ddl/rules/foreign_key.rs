//! FOREIGN KEY constraints.

use super::Subject;
use super::constraint::Names;
use crate::names::Relation;
use crate::session::SessionView;
use crate::statement::ddl::rules::check_rules_known;
use crate::types::cast::{CastContext, cast_context, is_string};
use catalog::rules::{Action, Deferral, ForeignKey};
use catalog::{Catalog, Column, Item, ItemKind, KeyConstraint, Table};
use repr::{Feature, GlobalId, Level, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::{
    ConstraintCharacteristics, ConstraintReferenceMatchKind, DeferrableInitial,
    ForeignKeyConstraint, Ident, ObjectName, ReferentialAction,
};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;

/// A FOREIGN KEY constraint as written.
pub(super) struct ForeignKeyDraft<'e> {
    pub name: Option<&'e Ident>,
    /// For the constraint of a column: its position.
    pub column: Option<usize>,
    pub syntax: &'e ForeignKeyConstraint,
    /// The columns of ON DELETE SET NULL or SET DEFAULT.
    pub set_columns: &'e [Ident],
    /// False for NOT VALID.
    pub is_valid: bool,
}

impl ForeignKeyDraft<'_> {
    /// Where the name of the referenced table is in the statement.
    pub fn position(&self) -> usize {
        let first = self.syntax.foreign_table.0.first();
        let ident = first.and_then(|part| part.as_ident());
        ident.map_or(0, |ident| position(ident.span))
    }
}

/// The table that a foreign key references.
struct ReferencedKey<'t> {
    id: GlobalId,
    name: &'t str,
    table: &'t Table,
}

/// `item` is the referencing table, which may not be in the catalog yet.
pub(super) fn foreign_key(
    session: &SessionView<'_>,
    subject: &Subject,
    item: &Item,
    draft: &ForeignKeyDraft<'_>,
    names: &mut Names,
    id: GlobalId,
) -> Result<ForeignKey, SqlError> {
    check_rules_known(session, "a FOREIGN KEY constraint")?;
    let syntax = draft.syntax;
    let columns = match draft.column {
        Some(column) => vec![column],
        None => columns_of(&syntax.columns, &subject.desc.names)?,
    };
    let referenced = referenced(session, &syntax.foreign_table, item)?;
    let key_columns = match syntax.referred_columns.as_slice() {
        [] => vec![],
        idents => {
            let names: Vec<String> = referenced
                .table
                .columns
                .iter()
                .map(|column| column.name.clone())
                .collect();
            columns_of(idents, &names)?
        }
    };
    let (key, key_columns) = find_key(&referenced, key_columns)?;
    if columns.len() != key_columns.len() {
        let message = "number of referencing and referenced columns for foreign key disagree";
        return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
    }
    let parts: Vec<&str> = columns
        .iter()
        .map(|c| subject.desc.names[*c].as_str())
        .collect();
    let name = names.of_foreign_key(draft.name.map(fold), &parts.join("_"))?;
    let own_columns = item.columns().unwrap_or_default();
    for (own, other) in columns.iter().zip(&key_columns) {
        let (own, other) = (&own_columns[*own], &referenced.table.columns[*other]);
        check_types(&name, own, other, session.catalog.level)?;
    }
    let (on_delete, on_update) = (action(syntax.on_delete), action(syntax.on_update));
    check_generated(subject, &columns, on_delete, on_update)?;
    let mut set_columns = columns_of(draft.set_columns, &subject.desc.names)?;
    let mut named = std::collections::BTreeSet::new();
    set_columns.retain(|column| named.insert(*column));
    if let Some(other) = set_columns.iter().find(|c| !columns.contains(c)) {
        let message = format!(
            "column \"{}\" referenced in ON DELETE SET action must be part of foreign key",
            subject.desc.names[*other]
        );
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    Ok(ForeignKey {
        id,
        name,
        columns,
        references: referenced.id,
        key,
        referenced: key_columns,
        match_full: match_full(syntax.match_kind)?,
        on_delete,
        on_update,
        set_columns,
        deferral: deferral(syntax.characteristics)?,
        is_valid: draft.is_valid,
    })
}

/// The referenced table: one of the catalog, or the one that is being defined.
fn referenced<'t>(
    session: &'t SessionView<'_>,
    name: &ObjectName,
    item: &'t Item,
) -> Result<ReferencedKey<'t>, SqlError> {
    let name = Name::new(name)?;
    let catalog = session.catalog;
    let schema = catalog.schemas.get(&item.schema);
    let in_schema = |given: &String| schema.is_some_and(|schema| schema.name == *given);
    let is_own = name.name == item.name && name.schema.as_ref().is_none_or(in_schema);
    let found = if is_own {
        item
    } else {
        match session.resolve(&name)? {
            Relation::Item(found) => found,
            Relation::Builtin(builtin) => {
                let message = format!(
                    "permission denied: \"{}\" is a system catalog",
                    builtin.name
                );
                return Err(
                    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(name.position)
                );
            }
        }
    };
    let is_temporary = |item: &Item| catalog.temporary_schema_of(item).is_some();
    if is_temporary(found) != is_temporary(item) {
        let kind = if is_temporary(item) {
            "temporary"
        } else {
            "permanent"
        };
        let message = format!("constraints on {kind} tables may reference only {kind} tables");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if catalog.rules.upstream_of(found.id).is_some() {
        let what = format!("a foreign key to \"{}\", which a source writes", found.name);
        return Err(unsupported_feature(what)
            .with_hint("Leave it out: the other system deletes rows without asking."));
    }
    match &found.kind {
        ItemKind::Table(table) => Ok(ReferencedKey {
            id: found.id,
            name: &found.name,
            table,
        }),
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Index(_)
        | ItemKind::Sequence(_) => {
            let message = format!("referenced relation \"{}\" is not a table", found.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

/// A generated column cannot be changed by an action.
fn check_generated(
    subject: &Subject,
    columns: &[usize],
    on_delete: Action,
    on_update: Action,
) -> Result<(), SqlError> {
    if !columns.iter().any(|c| subject.generated.contains(c)) {
        return Ok(());
    }
    let sets = |action| matches!(action, Action::SetNull | Action::SetDefault);
    let clause = match (
        sets(on_delete),
        sets(on_update) || on_update == Action::Cascade,
    ) {
        (_, true) => "ON UPDATE",
        (true, false) => "ON DELETE",
        (false, false) => return Ok(()),
    };
    let message =
        format!("invalid {clause} action for foreign key constraint containing generated column");
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

fn columns_of(idents: &[Ident], names: &[String]) -> Result<Vec<usize>, SqlError> {
    let find = |ident: &Ident| {
        let name = fold(ident);
        names.iter().position(|n| *n == name).ok_or_else(|| {
            let message =
                format!("column \"{name}\" referenced in foreign key constraint does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    };
    idents.iter().map(find).collect()
}

/// The key that consists of these columns, in any order. Without columns it is the primary key.
fn find_key(
    referenced: &ReferencedKey<'_>,
    columns: Vec<usize>,
) -> Result<(GlobalId, Vec<usize>), SqlError> {
    let ReferencedKey { name, table, .. } = referenced;
    if columns.is_empty() {
        let mut keys = table.keys.iter();
        let primary = keys.find(|key| key.kind.is_primary());
        return match primary {
            Some(key) if key.kind.is_deferrable() => Err(deferrable("primary key", name)),
            Some(key) => Ok((key.id, key.columns.clone())),
            None => {
                let message = format!("there is no primary key for referenced table \"{name}\"");
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
        };
    }
    if (1..columns.len()).any(|i| columns[..i].contains(&columns[i])) {
        let message = "foreign key referenced-columns list must not contain duplicates";
        return Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message));
    }
    let is_it = |key: &&KeyConstraint| {
        key.columns.len() == columns.len() && key.columns.iter().all(|c| columns.contains(c))
    };
    let mut keys = table.keys.iter().filter(is_it);
    let lasting = |key: &&KeyConstraint| !key.kind.is_deferrable();
    match keys.clone().find(lasting).or_else(|| keys.next()) {
        Some(key) if key.kind.is_deferrable() => Err(deferrable("unique constraint", name)),
        Some(key) => Ok((key.id, columns)),
        None => {
            let message = format!(
                "there is no unique constraint matching given keys for referenced table \"{name}\""
            );
            Err(SqlError::new(SqlState::INVALID_FOREIGN_KEY, message))
        }
    }
}

fn deferrable(what: &str, table: &str) -> SqlError {
    let message = format!("cannot use a deferrable {what} for referenced table \"{table}\"");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// The values of a column of the foreign key `name` must be comparable with those of the column
/// that it refers to.
pub(crate) fn check_types(
    name: &str,
    own: &Column,
    referenced: &Column,
    level: Level,
) -> Result<(), SqlError> {
    let (from, to) = (&own.ty, &referenced.ty);
    let is_integer = |ty: &SqlType| matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64);
    // In other texts, blanks at the end count. Without a length, equal values have different ones.
    let is_padded = |ty: &SqlType| matches!(ty, SqlType::Char(_));
    let is_text = |ty: &SqlType| is_string(ty) && !is_padded(ty);
    let is_free = |ty: &SqlType| matches!(ty, SqlType::Char(None));
    if from.same_base(to) && !is_free(from) && !is_free(to)
        || is_integer(from) && is_integer(to)
        || is_text(from) && is_text(to)
    {
        return Ok(());
    }
    let is_character =
        |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_));
    if is_character(from) && is_character(to)
        || is_integer(from) && matches!(to, SqlType::Numeric(_))
    {
        // Older releases would not find all rows that refer to a key.
        return if !level.has(Feature::MixedTypeForeignKeys) {
            Err(SqlError::needs_upgrade("a foreign key between these types"))
        } else {
            Ok(())
        };
    }
    let constraint = format!("foreign key constraint \"{name}\"");
    let error = match cast_context(from, to) {
        Some(CastContext::Implicit) => {
            unsupported_feature(format!("{constraint} between columns of these types"))
                .with_hint("Give the column the type of the one that it refers to.")
        }
        Some(CastContext::Assignment | CastContext::Explicit) | None => SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("{constraint} cannot be implemented"),
        ),
    };
    Err(error.with_detail(format!(
        "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
        own.name,
        referenced.name,
        from.base_name(),
        to.base_name()
    )))
}

fn action(syntax: Option<ReferentialAction>) -> Action {
    match syntax {
        None | Some(ReferentialAction::NoAction) => Action::NoAction,
        Some(ReferentialAction::Restrict) => Action::Restrict,
        Some(ReferentialAction::Cascade) => Action::Cascade,
        Some(ReferentialAction::SetNull) => Action::SetNull,
        Some(ReferentialAction::SetDefault) => Action::SetDefault,
    }
}

fn match_full(kind: Option<ConstraintReferenceMatchKind>) -> Result<bool, SqlError> {
    match kind {
        None | Some(ConstraintReferenceMatchKind::Simple) => Ok(false),
        Some(ConstraintReferenceMatchKind::Full) => Ok(true),
        Some(ConstraintReferenceMatchKind::Partial) => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "MATCH PARTIAL not yet implemented",
        )),
    }
}

/// When a constraint is checked.
pub(crate) fn deferral(syntax: Option<ConstraintCharacteristics>) -> Result<Deferral, SqlError> {
    let ConstraintCharacteristics {
        deferrable,
        initially,
        enforced,
    } = syntax.unwrap_or_default();
    if enforced.is_some() {
        return Err(SqlError::syntax(Some("ENFORCED")));
    }
    match (deferrable, initially) {
        (Some(false), Some(DeferrableInitial::Deferred)) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "constraint declared INITIALLY DEFERRED must be DEFERRABLE",
        )),
        (_, Some(DeferrableInitial::Deferred)) => Ok(Deferral::InitiallyDeferred),
        (Some(true), _) => Ok(Deferral::InitiallyImmediate),
        (Some(false) | None, _) => Ok(Deferral::NotDeferrable),
    }
}

/// The constraint as `pg_get_constraintdef` shows it. `with_schema`: the referenced table is named
/// with its schema.
pub fn foreign_key_definition(
    catalog: &Catalog,
    table: &Table,
    key: &ForeignKey,
    with_schema: bool,
) -> String {
    let list = |columns: &[usize], table: &Table| {
        let names = columns.iter().map(|c| quote(&table.columns[*c].name));
        names.collect::<Vec<_>>().join(", ")
    };
    let mut text = format!("FOREIGN KEY ({})", list(&key.columns, table));
    if let Some(other) = catalog.item(key.references)
        && let ItemKind::Table(referenced) = &other.kind
    {
        let schema = catalog.schemas.get(&other.schema);
        let schema = schema.filter(|_| with_schema);
        let schema = schema.map_or_else(String::new, |s| format!("{}.", quote(&s.name)));
        text.push_str(&format!(
            " REFERENCES {schema}{}({})",
            quote(&other.name),
            list(&key.referenced, referenced)
        ));
    }
    if key.match_full {
        text.push_str(" MATCH FULL");
    }
    for (clause, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
        let words = match action {
            Action::NoAction => continue,
            Action::Restrict => "RESTRICT",
            Action::Cascade => "CASCADE",
            Action::SetNull => "SET NULL",
            Action::SetDefault => "SET DEFAULT",
        };
        text.push_str(&format!(" ON {clause} {words}"));
    }
    if !key.set_columns.is_empty() {
        text.push_str(&format!(" ({})", list(&key.set_columns, table)));
    }
    text.push_str(deferral_words(key.deferral));
    if !key.is_valid {
        text.push_str(" NOT VALID");
    }
    text
}

/// How the definition of a constraint ends.
pub fn deferral_words(deferral: Deferral) -> &'static str {
    match deferral {
        Deferral::NotDeferrable => "",
        Deferral::InitiallyImmediate => " DEFERRABLE",
        Deferral::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
    }
}

//! CREATE, ALTER and DROP of collations and text search configurations.

mod definition;
pub(crate) mod usage;

use super::alter::owner::owner_named;
use super::temporary::check_permanent;
use crate::plans::{DdlPlan, Plan};
use crate::session::SessionView;
use catalog::Subject;
use catalog::text_objects::{TextDefinition, TextObject, TextObjectKind};
use repr::error::Result;
use repr::{Feature, GlobalId, Notice, SchemaId, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{TextObjectChange, TextObjectStatement};
use syntax::name::Name;
use syntax::parse::fold;

pub(crate) fn text_object_statement(
    session: &SessionView<'_>,
    statement: &TextObjectStatement,
) -> Result<Plan> {
    match statement {
        TextObjectStatement::Create {
            kind,
            name,
            if_not_exists,
            options,
        } => create(session, *kind, name, *if_not_exists, options),
        TextObjectStatement::Alter { kind, name, change } => alter(session, *kind, name, change),
        TextObjectStatement::Drop {
            kind,
            names,
            if_exists,
            cascade,
        } => drop(session, *kind, names, *if_exists, *cascade),
    }
}

/// The tags of CREATE, ALTER and DROP.
fn tags(kind: TextObjectKind) -> [&'static str; 3] {
    match kind {
        TextObjectKind::Collation => ["CREATE COLLATION", "ALTER COLLATION", "DROP COLLATION"],
        TextObjectKind::Configuration => [
            "CREATE TEXT SEARCH CONFIGURATION",
            "ALTER TEXT SEARCH CONFIGURATION",
            "DROP TEXT SEARCH CONFIGURATION",
        ],
    }
}

fn create(
    session: &SessionView<'_>,
    kind: TextObjectKind,
    name: &ObjectName,
    if_not_exists: bool,
    options: &[(String, Vec<String>)],
) -> Result<Plan> {
    let ([tag, ..], name) = (tags(kind), Name::new(name)?);
    if !session.catalog.level.has(Feature::Collations) {
        return Err(SqlError::needs_upgrade(tag));
    }
    let schema = session.schema_for(&name)?;
    check_permanent(schema)?;
    session.guard()?.check_creates_in(schema.id)?;
    match check_free(session, kind, schema.id, &name.name) {
        Err(taken) if if_not_exists => {
            return Ok(Plan::NoOp {
                tag: tag.to_owned(),
                notices: vec![skipping(&taken)],
            });
        }
        free => free?,
    }
    let object = TextObject {
        id: GlobalId(session.catalog.next_id),
        schema: schema.id,
        name: name.name,
        owner: session.role()?.id,
        definition: definition::define(session, kind, options)?,
    };
    Ok(Plan::Ddl(DdlPlan::PutTextObject {
        tag,
        object: Arc::new(object),
        notices: vec![],
    }))
}

fn alter(
    session: &SessionView<'_>,
    kind: TextObjectKind,
    name: &ObjectName,
    change: &TextObjectChange,
) -> Result<Plan> {
    let ([_, tag, _], guard) = (tags(kind), session.guard()?);
    let old = text_object_named(session, kind, name)?;
    guard.check_owner(Subject::TextObject(old.id))?;
    let (mut new, mut notices) = (TextObject::clone(old), vec![]);
    match change {
        TextObjectChange::Rename(to) => {
            new.name = fold(to);
            guard.check_creates_in(new.schema)?;
            check_free(session, kind, new.schema, &new.name)?;
        }
        TextObjectChange::Schema(to) => {
            new.schema = super::types::target_schema(session, to)?;
            check_permanent(&session.catalog.schemas[&new.schema])?;
            guard.check_creates_in(new.schema)?;
            if new.schema != old.schema {
                check_free(session, kind, new.schema, &new.name)?;
            }
        }
        TextObjectChange::Owner(to) => {
            new.owner = owner_named(session, to)?;
            guard.check_member(new.owner)?;
        }
        TextObjectChange::RefreshVersion => notices.push(Notice::plain("version has not changed")),
        TextObjectChange::Mapping { tokens, change } => {
            if let TextDefinition::Configuration(mapping) = &mut new.definition {
                definition::change_mapping(mapping, tokens, change, &mut notices)?;
            }
        }
    }
    if (new.schema, &new.name) != (old.schema, &old.name) {
        usage::check_may_rename(session.catalog, old)?;
    }
    if new.definition != old.definition {
        usage::check_may_redefine(session.catalog, old)?;
    }
    Ok(Plan::Ddl(DdlPlan::PutTextObject {
        tag,
        object: Arc::new(new),
        notices,
    }))
}

fn drop(
    session: &SessionView<'_>,
    kind: TextObjectKind,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
) -> Result<Plan> {
    let ([.., tag], guard) = (tags(kind), session.guard()?);
    let (mut ids, mut notices) = (vec![], vec![]);
    for name in names {
        match text_object_named(session, kind, name) {
            Ok(object) if ids.contains(&object.id) => {}
            Ok(object) => {
                if guard.check_owner(Subject::Schema(object.schema)).is_err() {
                    guard.check_owner(Subject::TextObject(object.id))?;
                }
                ids.push(object.id);
            }
            Err(error)
                if if_exists
                    && (error.is_missing_object()
                        || error.sqlstate == SqlState::INVALID_SCHEMA_NAME) =>
            {
                notices.push(skipping(&error));
            }
            Err(error) => return Err(error),
        }
    }
    usage::check_unused(session.catalog, &ids, &[], cascade)?;
    Ok(match ids.is_empty() {
        true => Plan::NoOp {
            tag: tag.to_owned(),
            notices,
        },
        false => Plan::Ddl(DdlPlan::DropTextObjects { tag, ids, notices }),
    })
}

/// # Errors
/// 42704 if there is no such object, and 42501 for a built-in one.
pub(super) fn text_object_named<'a>(
    session: &SessionView<'a>,
    kind: TextObjectKind,
    name: &ObjectName,
) -> Result<&'a Arc<TextObject>> {
    let name = Name::new(name)?;
    session.find_text_object(kind, &name)?.ok_or_else(|| {
        let is_built_in = match kind {
            TextObjectKind::Collation => session.collation(&name).is_ok(),
            TextObjectKind::Configuration => {
                plan::scalar::func::configuration_named(&name.to_string()).is_ok()
            }
        };
        let what = format!("{} \"{name}\"", kind.name());
        match is_built_in {
            true => SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("{what} is built in"),
            )
            .with_hint("Create a copy of it, and change that."),
            false => SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{what} does not exist")),
        }
    })
}

fn check_free(
    session: &SessionView<'_>,
    kind: TextObjectKind,
    schema: SchemaId,
    name: &str,
) -> Result<()> {
    match session.catalog.text_objects.by_name(kind, schema, name) {
        Some(_) => Err(SqlError::new(
            SqlState::DUPLICATE_OBJECT,
            format!("{} \"{name}\" already exists", kind.name()),
        )),
        None => Ok(()),
    }
}

fn skipping(error: &SqlError) -> Notice {
    Notice::plain(format!("{}, skipping", error.message))
}

//! COMMENT ON.

use crate::names::Relation;
use crate::plans::{DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::connector::external::external_named;
use crate::statement::ddl::alter::rename::table_of_key;
use crate::statement::ddl::types::named_type;
use crate::statement::query::item_of_kind;
use catalog::rules::Rule;
use catalog::types::UserType;
use catalog::{ItemKind, Subject};
use repr::{GlobalId, SqlError, SqlState};
use syntax::ast::sql::{Ident, ObjectName, ObjectNamePart};
use syntax::ast::{Comment, CommentOn, ObjectKind, TypeKeyword, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

pub(crate) fn comment(session: &SessionView<'_>, comment: &Comment) -> Result<Plan, SqlError> {
    let on = match &comment.on {
        CommentOn::Object(kind, name) => {
            let object = object(session, *kind, &Name::new(name)?);
            object.map_err(|error| match error.sqlstate {
                SqlState::FEATURE_NOT_SUPPORTED => error,
                // The hint is about DROP.
                _ => error.with_optional_hint(None),
            })?
        }
        CommentOn::Function(name) => Subject::Function(session.function(name)?.id),
        CommentOn::TextObject(kind, name) => {
            Subject::TextObject(super::text_object::text_object_named(session, *kind, name)?.id)
        }
        CommentOn::Policy { name, relation } => {
            Subject::Policy(super::policy::policy_named(session, name, relation)?.id)
        }
        CommentOn::Trigger { name, relation } => {
            Subject::Trigger(super::trigger::trigger_named(session, name, relation)?.id)
        }
        CommentOn::Column(name) => column_named(session, name)?,
        CommentOn::Constraint { name, table } => constraint_of(session, name, table)?,
        CommentOn::Type(kind, name) => {
            Subject::Type(named_type(session, *kind, &Name::new(name)?)?.id)
        }
        CommentOn::DomainConstraint { name, domain } => {
            let ty = named_type(session, TypeKeyword::Domain, &Name::new(domain)?)?;
            Subject::Constraint(domain_constraint(ty, name)?)
        }
    };
    // As in PostgreSQL, an empty text is none.
    let text = comment.text.clone().filter(|text| !text.is_empty());
    Ok(Plan::Ddl(DdlPlan::Comment { on, text }))
}

pub(crate) fn object(
    session: &SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
) -> Result<Subject, SqlError> {
    let catalog = session.catalog;
    let found = match kind {
        ObjectKind::Table
        | ObjectKind::View
        | ObjectKind::MaterializedView
        | ObjectKind::Source
        | ObjectKind::Sink
        | ObjectKind::Sequence => Some(Subject::Item(item_of_kind(session, name, kind)?.id)),
        ObjectKind::Index => match key_index(session, name) {
            Some(key) => Some(Subject::Item(key)),
            None => {
                // Unlike DROP INDEX, this misses a relation.
                session.resolve(name)?;
                Some(Subject::Item(item_of_kind(session, name, kind)?.id))
            }
        },
        ObjectKind::Secret | ObjectKind::Connection => {
            Some(Subject::External(external_named(session, kind, name)?.id))
        }
        ObjectKind::Schema => Some(Subject::Schema(session.schema_named(name)?.id)),
        ObjectKind::Database => {
            let database = catalog.database_by_name(&name.name);
            database.map(|database| Subject::Database(database.id))
        }
        ObjectKind::Role => {
            let role = catalog.role_by_name(&name.name);
            role.map(|role| Subject::Role(role.id))
        }
        ObjectKind::Cluster => {
            let cluster = catalog.cluster_by_name(&name.name);
            cluster.map(|cluster| Subject::Cluster(cluster.id))
        }
    };
    found.ok_or_else(|| {
        let message = format!("{} \"{}\" does not exist", kind.name(), name.name);
        let sqlstate = match kind {
            ObjectKind::Database => SqlState::INVALID_CATALOG_NAME,
            _ => SqlState::UNDEFINED_OBJECT,
        };
        SqlError::new(sqlstate, message).at(name.position)
    })
}

/// The index behind a key constraint, which has the constraint's name.
fn key_index(session: &SessionView<'_>, name: &Name) -> Option<GlobalId> {
    let table = table_of_key(session, name)?;
    let ItemKind::Table(table) = &table.kind else {
        return None;
    };
    let key = table.keys.iter().find(|key| key.name == name.name);
    key.map(|key| key.id)
}

/// `relation.column`.
fn column_named(session: &SessionView<'_>, name: &ObjectName) -> Result<Subject, SqlError> {
    let (Some(ObjectNamePart::Identifier(column)), parts) = (name.0.last(), name.0.len()) else {
        return Err(SqlError::syntax(Some(&name.to_string())));
    };
    if parts == 1 {
        return Err(
            SqlError::new(SqlState::SYNTAX_ERROR, "column name must be qualified")
                .at(position(column.span)),
        );
    }
    let relation = Name::new(&ObjectName(name.0[..parts - 1].to_vec()))?;
    let is_composite = |name| {
        let found = session.find_type(name).ok().flatten();
        found.is_some_and(|ty| ty.as_composite().is_some())
    };
    if is_composite(&relation) {
        let what = "a comment on an attribute of a composite type";
        return Err(unsupported_feature(what)
            .at(relation.position)
            .with_hint("Put it into the comment on the type."));
    }
    let item = match session.resolve(&relation)? {
        Relation::Item(item) => item,
        Relation::Builtin(builtin) => {
            let message = format!(
                "permission denied: \"{}\" is a system catalog",
                builtin.name
            );
            return Err(
                SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(relation.position)
            );
        }
    };
    let wanted = fold(column);
    let Some(columns) = item.columns() else {
        let message = format!("cannot set comment on relation \"{}\"", item.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .at(relation.position)
            .with_detail("This operation is not supported for indexes."));
    };
    let found = columns.iter().zip(0..).find(|(c, _)| c.name == wanted);
    match found {
        Some((_, column)) => Ok(Subject::Column {
            of: item.id,
            column,
        }),
        None => {
            let message = format!(
                "column \"{wanted}\" of relation \"{}\" does not exist",
                item.name
            );
            Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(column.span)))
        }
    }
}

fn constraint_of(
    session: &SessionView<'_>,
    name: &Ident,
    table: &ObjectName,
) -> Result<Subject, SqlError> {
    let table = Name::new(table)?;
    let item = item_of_kind(session, &table, ObjectKind::Table)?;
    let wanted = fold(name);
    let keys = match &item.kind {
        ItemKind::Table(table) => table.keys.as_slice(),
        _ => &[],
    };
    let keys = keys.iter().map(|key| (key.id, key.name.as_str()));
    let rules = session.catalog.rules.of(item.id).iter();
    let exclusions = session
        .catalog
        .exclusions_on(item.id)
        .map(|(index, _)| (index.id, index.name.as_str()));
    let mut constraints = keys
        .chain(rules.filter_map(Rule::constraint))
        .chain(exclusions);
    match constraints.find(|(_, name)| *name == wanted) {
        Some((id, _)) => Ok(Subject::Constraint(id)),
        None => {
            let message = format!(
                "constraint \"{wanted}\" for table \"{}\" does not exist",
                item.name
            );
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(name.span)))
        }
    }
}

fn domain_constraint(ty: &UserType, name: &Ident) -> Result<GlobalId, SqlError> {
    let wanted = fold(name);
    let mut checks = ty.as_domain().into_iter().flat_map(|domain| &domain.checks);
    let found = checks.find(|check| check.name == wanted);
    found.map(|check| check.id).ok_or_else(|| {
        let message = format!(
            "constraint \"{wanted}\" for domain {} does not exist",
            ty.name
        );
        SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(name.span))
    })
}

//! CREATE, ALTER and DROP of enum types, composite types and domains.
//!
//! Each kind of type has its file; what they have in common is here. [`usage`] finds what uses a
//! type.

mod cascade;
mod composite;
pub(crate) mod domain;
mod enumeration;
pub(crate) mod upstream;
pub(super) mod usage;

use super::alter::names::{after_type_change, domains_with_new_texts};
use crate::names::is_system_schema;
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::StatementContext;
use crate::statement::ddl::alter::owner::owner_named;
use cascade::Cascade;
use catalog::collation::DeclaredCollation;
use catalog::rules::Rule;
use catalog::types::{TypeKind, UserType};
use catalog::{Catalog, Item};
pub use domain::{DomainRule, DomainScan, broken_rule};
use repr::{Feature, GlobalId, Notice, SchemaId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{TypeChange, TypeKeyword, TypeStatement, position};
use syntax::name::Name;
use syntax::parse::fold;

/// A statement about a type.
#[derive(Clone, Debug, PartialEq)]
pub struct TypePlan {
    pub tag: &'static str,
    pub notices: Vec<Notice>,
    pub step: TypeStep,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TypeStep {
    Create(UserType),
    Alter(Box<AlterTypePlan>),
    Drop {
        types: Vec<GlobalId>,
        /// Tables that lose their columns of the types before.
        tables: Vec<AlterPlan>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct AlterTypePlan {
    /// With its new definition.
    pub ty: UserType,
    /// Items and rules of tables whose texts name the type or its labels, with their new texts.
    pub updates: Vec<Item>,
    pub rules: Vec<(GlobalId, Vec<Rule>)>,
    /// The same for domains.
    pub domains: Vec<UserType>,
    /// Dataflows whose plans contain any of these bytes are planned again: the values whose labels
    /// change, or the old name of an attribute.
    pub renamed: Vec<Vec<u8>>,
    /// The constraints that existing values have to satisfy.
    pub scan: Option<DomainScan>,
}

impl AlterTypePlan {
    /// The tables whose rows are checked for a new condition, or searched for a renamed label.
    pub fn tables_read(&self, catalog: &catalog::Catalog) -> Vec<GlobalId> {
        let scanned = self.scan.iter().flat_map(|scan| &scan.columns);
        let mut tables: Vec<GlobalId> = scanned.map(|(table, _)| *table).collect();
        if !self.renamed.is_empty() && self.ty.as_enum().is_some() {
            let stored = catalog.items.values().filter(|item| item.shard().is_some());
            let with_type = stored.filter(|item| item.has_type(self.ty.id.oid()));
            tables.extend(with_type.map(|item| item.id));
        }
        tables
    }
}

impl TypePlan {
    fn create(tag: &'static str, ty: UserType) -> Plan {
        Plan::Ddl(DdlPlan::Type(Box::new(TypePlan {
            tag,
            notices: vec![],
            step: TypeStep::Create(ty),
        })))
    }
}

impl AlterTypePlan {
    fn of(ty: UserType) -> AlterTypePlan {
        AlterTypePlan {
            ty,
            updates: vec![],
            rules: vec![],
            domains: vec![],
            renamed: vec![],
            scan: None,
        }
    }
}

fn alter_tag(kind: TypeKeyword) -> &'static str {
    match kind {
        TypeKeyword::Type => "ALTER TYPE",
        TypeKeyword::Domain => "ALTER DOMAIN",
    }
}

fn drop_tag(kind: TypeKeyword) -> &'static str {
    match kind {
        TypeKeyword::Type => "DROP TYPE",
        TypeKeyword::Domain => "DROP DOMAIN",
    }
}

pub(crate) fn type_statement(
    scx: &StatementContext<'_>,
    statement: &TypeStatement,
) -> Result<Plan, SqlError> {
    match statement {
        TypeStatement::CreateEnum { name, labels } => {
            check_types_known(scx.session)?;
            enumeration::create_enum(scx.session, name, labels)
        }
        TypeStatement::CreateComposite { name, attributes } => {
            check_types_known(scx.session)?;
            composite::create_composite(scx.session, name, attributes)
        }
        TypeStatement::CreateDomain {
            name,
            base,
            options,
        } => {
            check_types_known(scx.session)?;
            domain::create_domain(scx.session, name, base, options)
        }
        TypeStatement::Alter { kind, name, change } => alter_type(scx.session, *kind, name, change),
        TypeStatement::Drop {
            kind,
            if_exists,
            names,
            cascade,
        } => drop_types(scx, *kind, *if_exists, names, *cascade),
    }
}

/// Types of users are stored from feature level 1 on.
fn check_types_known(session: &SessionView<'_>) -> Result<(), SqlError> {
    if session.catalog.level.has(Feature::UserTypes) {
        return Ok(());
    }
    let message = "types cannot be created until all nodes run this release";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("SHOW NODES lists the version that each node runs."))
}

/// The collation of a domain or a field. Nodes of lower feature levels accept COLLATE here, and ignore it.
fn collation_in_type(
    session: &SessionView<'_>,
    ty: &SqlType,
    domain: Option<GlobalId>,
    given: Option<&ObjectName>,
) -> Result<Option<DeclaredCollation>, SqlError> {
    session.declared_collation(
        ty,
        domain,
        given.filter(|_| session.catalog.level.has(Feature::Collations)),
    )
}

/// The schema and the name of a new type.
fn new_type(session: &SessionView<'_>, name: &ObjectName) -> Result<(SchemaId, String), SqlError> {
    let name = Name::new(name)?;
    let schema = session.schema_for(&name)?.id;
    check_type_free(session, schema, &name.name)?;
    Ok((schema, name.name))
}

/// Each relation has a type of its name, so their names must differ.
fn check_type_free(
    session: &SessionView<'_>,
    schema: SchemaId,
    name: &str,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    let taken = catalog.types.by_name(schema, name).is_some()
        || catalog.item_by_name(schema, name).is_some();
    if taken {
        Err(type_exists(name))
    } else {
        Ok(())
    }
}

/// The type that a name means; 42809 if it is of the wrong kind.
pub(crate) fn named_type<'a>(
    session: &'a SessionView<'_>,
    kind: TypeKeyword,
    name: &Name,
) -> Result<&'a Arc<UserType>, SqlError> {
    session.check_database(name)?;
    let Some(ty) = session.find_type(name)? else {
        return Err(SqlError::type_not_found(&name.to_string()));
    };
    if kind == TypeKeyword::Domain && ty.as_domain().is_none() {
        let message = format!("\"{}\" is not a domain", ty.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    Ok(ty)
}

fn alter_type(
    session: &SessionView<'_>,
    kind: TypeKeyword,
    name: &ObjectName,
    change: &TypeChange,
) -> Result<Plan, SqlError> {
    let ty = named_type(session, kind, &Name::new(name)?)?;
    // Also if it turns out that there is nothing to do.
    (session.guard()?).check_owner(catalog::Subject::Type(ty.id))?;
    let mut changed = UserType::clone(ty);
    let mut notices = vec![];
    let alter = match change {
        TypeChange::Owner(owner) => {
            changed.owner = owner_named(session, owner)?;
            AlterTypePlan::of(changed)
        }
        TypeChange::Rename(to) => {
            changed.name = fold(to);
            check_type_free(session, changed.schema, &changed.name)?;
            renamed_type(session, ty, changed)?
        }
        TypeChange::SetSchema(to) => {
            changed.schema = target_schema(session, to)?;
            if changed.schema != ty.schema {
                check_type_free(session, changed.schema, &changed.name)?;
            }
            renamed_type(session, ty, changed)?
        }
        other => match &ty.kind {
            TypeKind::Enum(labels) => {
                match enumeration::alter_enum(session, ty, labels, other, &mut notices)? {
                    Some(alter) => alter,
                    None => {
                        let tag = alter_tag(kind).to_owned();
                        return Ok(Plan::NoOp { tag, notices });
                    }
                }
            }
            TypeKind::Domain(domain) => {
                domain::alter_domain(session, ty, domain, other, &mut notices)?
            }
            TypeKind::Composite(old) => {
                composite::alter_composite(session, ty, old, other, &mut notices)?
            }
        },
    };
    Ok(Plan::Ddl(DdlPlan::Type(Box::new(TypePlan {
        tag: alter_tag(kind),
        notices,
        step: TypeStep::Alter(Box::new(alter)),
    }))))
}

pub(super) fn target_schema(session: &SessionView<'_>, to: &Ident) -> Result<SchemaId, SqlError> {
    let name = fold(to);
    if is_system_schema(&name) {
        let message = format!("permission denied for schema {name}");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(position(to.span)));
    }
    Ok(session.schema(&name)?.id)
}

/// Gives a type another name, also where texts have it.
fn renamed_type(
    session: &SessionView<'_>,
    old: &UserType,
    mut new: UserType,
) -> Result<AlterTypePlan, SqlError> {
    let name = new.name.clone();
    match &mut new.kind {
        TypeKind::Enum(ty) => Arc::make_mut(ty).name = name,
        TypeKind::Composite(ty) => Arc::make_mut(ty).name = name,
        TypeKind::Domain(_) => {}
    }
    with_texts(session, new, &old.name)
}

/// The change of a type with everything whose text has the word and means the type or a label by
/// it.
fn with_texts(
    session: &SessionView<'_>,
    new: UserType,
    word: &str,
) -> Result<AlterTypePlan, SqlError> {
    let before = session.catalog;
    let mut after = Catalog::clone(before);
    after.change_type(&Arc::new(new.clone()));
    // Domains come first: planning a cast to a domain reads its conditions.
    let domains = domains_with_new_texts(before, &after, word)?;
    for domain in &domains {
        after.change_type(&Arc::new(domain.clone()));
    }
    let (updates, rules) = after_type_change(before, &after, word)?;
    Ok(AlterTypePlan {
        domains,
        updates,
        rules,
        ..AlterTypePlan::of(new)
    })
}

fn drop_types(
    scx: &StatementContext<'_>,
    kind: TypeKeyword,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<Plan, SqlError> {
    let (mut ids, mut notices) = (vec![], vec![]);
    for name in names {
        let name = Name::new(name)?;
        match named_type(scx.session, kind, &name) {
            Ok(ty) if ids.contains(&ty.id) => {}
            Ok(ty) => ids.push(ty.id),
            Err(error)
                if if_exists
                    && (error.is_missing_object()
                        || error.sqlstate == SqlState::INVALID_SCHEMA_NAME) =>
            {
                let message = format!("{}, skipping", error.message);
                notices.push(Notice::plain(message));
            }
            Err(mut error) => {
                error.position = None;
                return Err(error);
            }
        }
    }
    let cascaded = if cascade {
        cascade::cascade(scx, &mut ids, &mut notices)?
    } else {
        Cascade::default()
    };
    usage::check_types_unused(scx.session, &ids, &cascaded.freed, cascade)?;
    let tag = drop_tag(kind);
    if ids.is_empty() {
        let tag = tag.to_owned();
        return Ok(Plan::NoOp { tag, notices });
    }
    Ok(Plan::Ddl(DdlPlan::Type(Box::new(TypePlan {
        tag,
        notices,
        step: TypeStep::Drop {
            types: ids,
            tables: cascaded.tables,
        },
    }))))
}

pub(super) fn type_exists(name: &str) -> SqlError {
    SqlError::new(
        SqlState::DUPLICATE_OBJECT,
        format!("type \"{name}\" already exists"),
    )
}

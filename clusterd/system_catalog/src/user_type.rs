//! Types that users have made, in pg_type, pg_enum, pg_constraint and information_schema.

use super::constraint::Dependency;
use super::object::{SYSTEM_OWNER, oid};
use super::table::{Table, yes_or_no};
use super::type_info::collation;
use super::{BuiltinCtx, acl};
use catalog::rules::CheckRule;
use catalog::types::{DomainCheck, DomainType, TypeKind, UserType};
use catalog::{Schema, Subject};
use planner::builtin::types::{ARRAY_SUBSCRIPT, DOMAIN_IO, ENUM_STORAGE, storage};
use planner::session::PG_CATALOG;
use planner::statement::definition::shown::shown_condition;
use planner::types::declared::{DeclaredType, full_name};
use repr::{Datum, GlobalId, RowArena, SqlType};
use std::sync::Arc;
use syntax::name::quote;

/// The OID of PostgreSQL's pseudo-type `anyenum`.
pub(super) const ANY_ENUM: u32 = 3500;

/// The columns of a type's row that depend on its kind.
struct Row<'t> {
    kind: &'static str,
    category: String,
    /// How values are stored.
    stored: SqlType,
    input: [u32; 2],
    domain: Option<&'t DomainType>,
}

impl<'a> BuiltinCtx<'a> {
    /// The types in the database, with their schemas.
    pub(super) fn types(&self) -> impl Iterator<Item = (&'a Schema, &'a UserType)> + use<'a> {
        let catalog = self.catalog;
        let database = catalog.database_by_name(self.database).map(|d| d.id);
        catalog.types.iter().filter_map(move |ty| {
            let schema = catalog.schemas.get(&ty.schema)?;
            (Some(schema.database) == database).then_some((&**schema, &**ty))
        })
    }

    /// The type with this OID, and whether the OID is that of its arrays.
    pub(super) fn user_type(&self, id: u32) -> Option<(&'a Arc<UserType>, bool)> {
        let id = GlobalId(u64::from(id));
        let types = &self.catalog.types;
        let own = types.get(id).map(|ty| (ty, false));
        own.or_else(|| {
            let mut types = types.iter();
            types.find(|ty| ty.array == id).map(|ty| (ty, true))
        })
    }

    /// Whether the search path leads to the type.
    pub(super) fn is_type_visible(&self, ty: &UserType) -> bool {
        let database = self.catalog.database_by_name(self.database);
        let found = self.search_path.iter().find_map(|schema| {
            let schema = self.catalog.schema_by_name(database?.id, schema)?;
            self.catalog.types.by_name(schema.id, &ty.name)
        });
        found.is_some_and(|found| found.id == ty.id)
    }

    /// The name as `format_type` prints it.
    pub(super) fn type_name(&self, id: u32) -> Option<String> {
        let (ty, is_array) = self.user_type(id)?;
        let mut name = if self.is_type_visible(ty) {
            quote(&ty.name)
        } else {
            full_name(self.catalog, ty)
        };
        name.push_str(if is_array { "[]" } else { "" });
        Some(name)
    }

    /// A text with the names of visible types as PostgreSQL shows them: without their schema.
    pub(super) fn with_short_types(&self, sql: String) -> String {
        let visible = self
            .catalog
            .types
            .iter()
            .filter(|ty| self.is_type_visible(ty));
        visible.fold(sql, |sql, ty| {
            let full = format!("::{}", full_name(self.catalog, ty));
            if sql.contains(&full) {
                sql.replace(&full, &format!("::{}", quote(&ty.name)))
            } else {
                sql
            }
        })
    }

    /// The domain of a column of a table.
    pub(super) fn domain_of(&self, table: u32, column: usize) -> Option<&'a Arc<UserType>> {
        let table = GlobalId(u64::from(table));
        let domain = self.catalog.rules.domain_of(table, column)?;
        self.catalog.types.get(domain)
    }
}

/// The OID of a type.
pub(super) fn oid_of(declared: &DeclaredType) -> u32 {
    declared
        .domain
        .map_or_else(|| declared.ty.oid(), |domain| domain.oid())
}

/// The type that a domain is made from.
fn base_oid(domain: &DomainType) -> u32 {
    domain
        .over
        .map_or_else(|| domain.base.oid(), |over| over.oid())
}

pub(super) fn pg_type(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, ty) in ctx.types() {
        let row = match &ty.kind {
            TypeKind::Enum(labels) => Row {
                kind: "e",
                category: "E".to_owned(),
                stored: SqlType::Enum(Arc::clone(labels)),
                input: [ENUM_STORAGE.io[0].1, ENUM_STORAGE.io[2].1],
                domain: None,
            },
            TypeKind::Domain(domain) => Row {
                kind: "d",
                category: domain.base.category().to_string(),
                stored: domain.base.clone(),
                input: DOMAIN_IO.map(|(_, oid)| oid),
                domain: Some(domain),
            },
            TypeKind::Composite(_) => {
                let stored = ty.stored();
                let io = storage(&stored).io;
                Row {
                    kind: "c",
                    category: "C".to_owned(),
                    stored,
                    input: [io[0].1, io[2].1],
                    domain: None,
                }
            }
        };
        let Row {
            kind,
            category,
            stored,
            input: [input, receive],
            domain,
        } = row;
        let (storage, arena) = (storage(&stored), RowArena::new());
        let declared = ctx
            .catalog
            .collation_of_domain(Some(ty.id))
            .and_then(crate::collation::oid_of_declared);
        let collation = declared.unwrap_or_else(|| collation(&stored));
        let default = domain.and_then(|domain| domain.default.as_deref());
        let default = default.map(|sql| ctx.shown_default(sql, &stored));
        let default = default.as_deref().map_or(Datum::Null, Datum::String);
        table.add(&[
            ("oid", Datum::Oid(ty.id.oid())),
            ("typname", Datum::String(&ty.name)),
            ("typnamespace", Datum::Oid(oid(schema.id.0))),
            ("typowner", Datum::Oid(oid(ty.owner.0))),
            (
                "typacl",
                acl::acl(ctx.catalog, &Subject::Type(ty.id), &arena),
            ),
            ("typlen", Datum::Int16(stored.typlen())),
            ("typbyval", Datum::Bool(storage.by_value)),
            ("typtype", Datum::String(kind)),
            ("typcategory", Datum::String(&category)),
            ("typisdefined", Datum::TRUE),
            ("typdelim", Datum::String(",")),
            (
                "typrelid",
                Datum::Oid(ty.as_composite().map_or(0, |ty| ty.relation)),
            ),
            ("typarray", Datum::Oid(ty.array.oid())),
            ("typinput", Datum::Oid(input)),
            ("typoutput", Datum::Oid(storage.io[1].1)),
            ("typreceive", Datum::Oid(receive)),
            ("typsend", Datum::Oid(storage.io[3].1)),
            ("typalign", Datum::String(storage.align)),
            ("typstorage", Datum::String(storage.storage)),
            (
                "typnotnull",
                Datum::Bool(domain.is_some_and(|d| d.not_null)),
            ),
            ("typbasetype", Datum::Oid(domain.map_or(0, base_oid))),
            (
                "typtypmod",
                Datum::Int32(domain.map_or(-1, |d| d.base.typmod())),
            ),
            ("typcollation", Datum::Oid(collation)),
            // pg_dump takes the expression, if there is one, and the other for a text.
            ("typdefaultbin", default),
            ("typdefault", default),
        ]);
        add_array(schema, ty, storage.align, collation, table);
    }
}

fn add_array(schema: &Schema, ty: &UserType, align: &str, collation: u32, table: &mut Table) {
    let storage = storage(&SqlType::Text.array_of());
    let [input, output, receive, send] = storage.io.map(|(_, oid)| Datum::Oid(oid));
    table.add(&[
        ("oid", Datum::Oid(ty.array.oid())),
        ("typname", Datum::String(&format!("_{}", ty.name))),
        ("typnamespace", Datum::Oid(oid(schema.id.0))),
        ("typowner", Datum::Oid(oid(ty.owner.0))),
        ("typlen", Datum::Int16(-1)),
        ("typtype", Datum::String("b")),
        ("typcategory", Datum::String("A")),
        ("typisdefined", Datum::TRUE),
        ("typdelim", Datum::String(",")),
        ("typsubscript", Datum::Oid(ARRAY_SUBSCRIPT.1)),
        ("typelem", Datum::Oid(ty.id.oid())),
        ("typinput", input),
        ("typoutput", output),
        ("typreceive", receive),
        ("typsend", send),
        (
            "typalign",
            Datum::String(if align == "d" { "d" } else { "i" }),
        ),
        ("typstorage", Datum::String(storage.storage)),
        ("typtypmod", Datum::Int32(-1)),
        ("typcollation", Datum::Oid(collation)),
    ]);
}

pub(super) fn pg_enum(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let enums = ctx.types().filter_map(|(_, ty)| ty.as_enum());
    for ty in enums {
        for (label, place) in ty.labels.iter().zip(1u16..) {
            table.add(&[
                ("oid", Datum::Oid(label.oid)),
                ("enumtypid", Datum::Oid(ty.oid)),
                ("enumsortorder", Datum::Float32(f32::from(place))),
                ("enumlabel", Datum::String(label.name())),
            ]);
        }
    }
}

/// The class by which a btree orders enum values, and its family.
pub(super) const ENUM_CLASS: (u32, u32) = (10_069, 3522);

pub(super) fn pg_opclass(table: &mut Table) {
    let (class, family) = ENUM_CLASS;
    table.add(&[
        ("oid", Datum::Oid(class)),
        ("opcmethod", Datum::Oid(super::type_info::BTREE)),
        ("opcname", Datum::String("enum_ops")),
        (
            "opcnamespace",
            Datum::Oid(planner::builtin::schema_oid(PG_CATALOG).unwrap_or(0)),
        ),
        ("opcowner", Datum::Oid(SYSTEM_OWNER)),
        ("opcfamily", Datum::Oid(family)),
        ("opcintype", Datum::Oid(ANY_ENUM)),
        ("opcdefault", Datum::TRUE),
    ]);
}

/// The dependencies of user types, by which pg_dump orders them.
pub(super) fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let mut found: Vec<Dependency> = vec![];
    for (_, ty) in ctx.types() {
        let own = ty.id.oid();
        match &ty.kind {
            TypeKind::Enum(_) => {}
            TypeKind::Domain(domain) => {
                if domain.over.is_some() || domain.base.is_declared() {
                    found.push((("pg_type", own), ("pg_type", base_oid(domain), 0), "n"));
                }
            }
            TypeKind::Composite(composite) => {
                let relation = ("pg_class", composite.relation);
                found.push((relation, ("pg_type", own, 0), "i"));
                for (field, ty) in composite.types.iter().enumerate() {
                    let element = ty.element().unwrap_or_else(|| ty.clone());
                    let declared = element.is_declared().then(|| element.oid());
                    let on = composite.domain(field).or(declared);
                    found.extend(on.map(|on| (relation, ("pg_type", on, 0), "n")));
                }
            }
        }
    }
    found
}

/// All domains with their schemas.
pub(super) fn domains<'a>(
    ctx: &BuiltinCtx<'a>,
) -> impl Iterator<Item = (&'a Schema, &'a UserType, &'a DomainType)> {
    let types = ctx.types();
    types.filter_map(|(schema, ty)| Some((schema, ty, ty.as_domain()?)))
}

/// The CHECK constraints of domains.
pub(super) fn pg_constraint(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, ty, domain) in domains(ctx) {
        for check in &domain.checks {
            table.add(&[
                ("oid", Datum::Oid(check.id.oid())),
                ("conname", Datum::String(&check.name)),
                ("connamespace", Datum::Oid(oid(schema.id.0))),
                ("contype", Datum::String("c")),
                ("convalidated", Datum::Bool(check.is_valid)),
                ("contypid", Datum::Oid(ty.id.oid())),
                ("confupdtype", Datum::String(" ")),
                ("confdeltype", Datum::String(" ")),
                ("confmatchtype", Datum::String(" ")),
                ("conislocal", Datum::TRUE),
                ("conbin", Datum::String(&check.sql)),
            ]);
        }
    }
}

/// `CHECK (...)` of a domain's constraint.
pub(super) fn constraint_definition(
    ctx: &BuiltinCtx<'_>,
    constraint: u32,
    pretty: bool,
) -> Option<String> {
    let checks = domains(ctx).flat_map(|(_, _, domain)| {
        let checks = domain.checks.iter();
        checks.map(move |check| (domain, check))
    });
    let mut checks = checks.filter(|(_, check)| check.id.oid() == constraint);
    let (domain, check) = checks.next()?;
    Some(check_of_domain(ctx, domain, check, pretty))
}

/// `CHECK (...)`.
pub(super) fn check_of_domain(
    ctx: &BuiltinCtx<'_>,
    domain: &DomainType,
    check: &DomainCheck,
    pretty: bool,
) -> String {
    let shown = shown_condition(ctx.catalog, &domain.base, &check.sql);
    let DomainCheck {
        id,
        name,
        sql,
        is_valid,
    } = check.clone();
    let check = CheckRule {
        id,
        name,
        sql,
        columns: vec![],
        no_inherit: false,
        is_valid,
    };
    ctx.with_short_types(super::rules::check_text(&check, shown, pretty))
}

/// information_schema.domains.
pub(super) fn standard_domains(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, ty, domain) in domains(ctx) {
        let (data_type, name) = (
            super::information_schema::data_type(&domain.base),
            domain.base.typname(),
        );
        let default = domain.default.as_deref();
        let base_schema = ctx.schema_of_type(&domain.base);
        let [collation_catalog, collation_schema, collation_name] =
            super::collation::standard_names(ctx, ty.collation(0));
        table.add(&[
            collation_catalog,
            collation_schema,
            collation_name,
            ("domain_catalog", Datum::String(ctx.database)),
            ("domain_schema", Datum::String(&schema.name)),
            ("domain_name", Datum::String(&ty.name)),
            ("data_type", Datum::String(&data_type)),
            ("domain_default", default.map_or(Datum::Null, Datum::String)),
            ("udt_catalog", Datum::String(ctx.database)),
            ("udt_schema", Datum::String(base_schema)),
            ("udt_name", Datum::String(&name)),
            ("dtd_identifier", Datum::String("1")),
        ]);
    }
}

/// information_schema.domain_constraints.
pub(super) fn standard_constraints(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, ty, domain) in domains(ctx) {
        for check in &domain.checks {
            table.add(&[
                ("constraint_catalog", Datum::String(ctx.database)),
                ("constraint_schema", Datum::String(&schema.name)),
                ("constraint_name", Datum::String(&check.name)),
                ("domain_catalog", Datum::String(ctx.database)),
                ("domain_schema", Datum::String(&schema.name)),
                ("domain_name", Datum::String(&ty.name)),
                ("is_deferrable", yes_or_no(false)),
                ("initially_deferred", yes_or_no(false)),
            ]);
        }
    }
}

impl<'a> BuiltinCtx<'a> {
    /// The name of the schema that a type of columns is in.
    pub(super) fn schema_of_type(&self, ty: &SqlType) -> &'a str {
        let own = ty.is_declared().then(|| self.user_type(ty.oid())).flatten();
        let schema = own.and_then(|(ty, _)| self.catalog.schemas.get(&ty.schema));
        schema.map_or(PG_CATALOG, |schema| &schema.name)
    }
}

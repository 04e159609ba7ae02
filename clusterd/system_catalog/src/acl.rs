//! Privileges as PostgreSQL shows them: lists of `grantee=letters/grantor`, and the views of
//! information_schema.

use super::BuiltinCtx;
use super::object::{Kind, Object, oid};
use super::table::{Table, array, yes_or_no};
use catalog::grants::{DefaultsFor, Grant, Privileges, add, usual_for_new};
use catalog::types::TypeKind;
use catalog::{Catalog, Subject, is_dropped};
use repr::{Datum, GlobalId, RoleId, RowArena, SchemaId};
use syntax::name::quote;

/// One grant as an `aclitem`; a `*` follows what may be passed on.
fn item(catalog: &Catalog, grant: &Grant) -> String {
    let name = |role: RoleId| catalog.role(role).map_or("?", |role| &role.name);
    let mut text = grant.to.map_or_else(String::new, |to| quote(name(to)));
    text.push('=');
    for (privilege, _, letter) in Privileges::ALL {
        if grant.privileges.contains(privilege) {
            text.push(letter);
            text.extend(grant.grantable.contains(privilege).then_some('*'));
        }
    }
    text + "/" + &quote(name(grant.by))
}

pub(super) fn items(catalog: &Catalog, grants: &[Grant]) -> Vec<String> {
    grants.iter().map(|grant| item(catalog, grant)).collect()
}

/// The same as one text.
pub fn privileges_text(catalog: &Catalog, grants: &[Grant]) -> String {
    items(catalog, grants).join(" ")
}

/// The privileges on an object; NULL while it has those that it was made with.
pub(super) fn acl<'a>(catalog: &Catalog, on: &Subject, arena: &'a RowArena) -> Datum<'a> {
    match catalog.grants.get(on) {
        None => Datum::Null,
        Some(grants) => list(catalog, grants, arena),
    }
}

/// The same for a schema, whose owner may be shown as another role.
pub(super) fn acl_of_schema<'a>(
    catalog: &Catalog,
    schema: SchemaId,
    shown_owner: u32,
    arena: &'a RowArena,
) -> Datum<'a> {
    let on = Subject::Schema(schema);
    let owner = catalog.owner_of(&on);
    // NULL would tell pg_dump that only its owner may use the schema `public`.
    let mut grants = catalog.grants_on(&on);
    if catalog.grants.get(&on).is_none() && grants.iter().all(|grant| grant.to.is_some()) {
        return Datum::Null;
    }

    let shown = |role: RoleId| {
        if Some(role) == owner {
            RoleId(shown_owner.into())
        } else {
            role
        }
    };
    for grant in &mut grants {
        (grant.to, grant.by) = (grant.to.map(shown), shown(grant.by));
    }
    list(catalog, &grants, arena)
}

pub(super) fn list<'a>(catalog: &Catalog, grants: &[Grant], arena: &'a RowArena) -> Datum<'a> {
    let items = items(catalog, grants).into_iter();
    array(
        items.map(|item| Datum::String(arena.push_string(item))),
        arena,
    )
}

/// `acldefault`: what an object has that this role has made. `None`: there are no such objects.
pub(super) fn default_items(catalog: &Catalog, kind: &str, owner: u32) -> Option<Vec<String>> {
    let owner = RoleId(owner.into());
    let grants = match kind {
        "r" => usual_for_new(DefaultsFor::Relations, owner),
        "s" => usual_for_new(DefaultsFor::Sequences, owner),
        "f" => usual_for_new(DefaultsFor::Functions, owner),
        "T" => usual_for_new(DefaultsFor::Types, owner),
        "n" => usual_for_new(DefaultsFor::Schemas, owner),
        "d" => catalog::grants::usual_of_database(owner),
        _ => return None,
    };
    Some(items(catalog, &grants))
}

pub(super) fn pg_default_acl(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let here = ctx.catalog.database_by_name(ctx.database).map(|d| d.id);
    let all = ctx.catalog.grants.defaults().zip(1..);
    for ((of, grants), number) in all.filter(|((of, _), _)| Some(of.database) == here) {
        let kind = match of.kind {
            DefaultsFor::Relations => "r",
            DefaultsFor::Sequences => "S",
            DefaultsFor::Functions => "f",
            DefaultsFor::Types => "T",
            DefaultsFor::Schemas => "n",
        };
        let arena = RowArena::new();
        table.add(&[
            ("oid", Datum::Oid(number)),
            ("defaclrole", Datum::Oid(oid(of.creator.0))),
            (
                "defaclnamespace",
                Datum::Oid(of.schema.map_or(0, |schema| oid(schema.0))),
            ),
            ("defaclobjtype", Datum::String(kind)),
            ("defaclacl", list(ctx.catalog, grants, &arena)),
        ]);
    }
}

/// Everybody may read the system's relations.
const OF_SYSTEM: Grant = Grant {
    to: None,
    by: catalog::DEFAULT_ROLE,
    privileges: Privileges::SELECT,
    grantable: Privileges::NONE,
};

impl BuiltinCtx<'_> {
    /// Whether the reader has the privileges of a role.
    pub(super) fn has_role(&self, role: RoleId) -> bool {
        self.reader.is_none_or(|rights| rights.have(role))
    }

    /// Whether the reader owns an object or has any privilege on it: the standard hides the others.
    pub(super) fn has_any_privilege(&self, on: &Subject) -> bool {
        self.reader.is_none_or(|rights| {
            let mut all = Privileges::ALL.iter();
            self.catalog.owns(rights, on)
                || all.any(|(one, ..)| self.catalog.permits(rights, on, *one))
                || matches!(on, Subject::Item(id) if self.catalog.permits_on_a_column(rights, *id, Privileges::OF_COLUMNS))
        })
    }
}

/// The standard shows what the reader's roles have granted, or were granted.
fn is_shown(ctx: &BuiltinCtx<'_>, grant: &Grant, with_public: bool) -> bool {
    match grant.to {
        Some(to) => ctx.has_role(to) || ctx.has_role(grant.by),
        None => with_public,
    }
}

/// usage_privileges, of sequences and domains; role_usage_grants without what everybody may do.
pub(super) fn usage_privileges(ctx: &BuiltinCtx<'_>, with_public: bool, table: &mut Table) {
    let sequences = ctx.items().filter(|(_, item)| item.sequence().is_some());
    let sequences =
        sequences.map(|(schema, item)| (schema, &item.name, "SEQUENCE", Subject::Item(item.id)));
    let domains = ctx
        .catalog
        .types
        .iter()
        .filter(|ty| matches!(ty.kind, TypeKind::Domain(_)));
    let domains = domains.filter_map(|ty| {
        let schema = ctx.schemas().find(|schema| schema.id == ty.schema)?;
        Some((&**schema, &ty.name, "DOMAIN", Subject::Type(ty.id)))
    });
    let name_of = |role: RoleId| ctx.role_name(oid(role.0));
    for (schema, name, kind, on) in sequences.chain(domains) {
        for grant in ctx.catalog.grants_on(&on) {
            if !grant.privileges.contains(Privileges::USAGE) || !is_shown(ctx, &grant, with_public)
            {
                continue;
            }
            let passes_on = grant.to == ctx.catalog.owner_of(&on)
                || grant.grantable.contains(Privileges::USAGE);
            table.add(&[
                ("grantor", Datum::String(name_of(grant.by))),
                ("grantee", Datum::String(grant.to.map_or("PUBLIC", name_of))),
                ("object_catalog", Datum::String(ctx.database)),
                ("object_schema", Datum::String(&schema.name)),
                ("object_name", Datum::String(name)),
                ("object_type", Datum::String(kind)),
                ("privilege_type", Datum::String("USAGE")),
                ("is_grantable", yes_or_no(passes_on)),
            ]);
        }
    }
}

/// Tables and views with their grants.
fn granted<'a>(ctx: &BuiltinCtx<'a>) -> Vec<(Object<'a>, Vec<Grant>)> {
    let mut found = vec![];
    for object in ctx.objects() {
        if !matches!(object.relkind(), "r" | "v") || ctx.is_foreign(&object) {
            continue;
        }
        let grants = match object.kind {
            Kind::Builtin(_) => vec![OF_SYSTEM],
            Kind::Key(..) | Kind::Composite(..) => vec![],
            Kind::Item(item) => ctx.catalog.grants_on(&Subject::Item(item.id)),
        };
        found.push((object, grants));
    }
    found
}

/// The columns that all views of privileges have, for each privilege out of `among`.
fn privileges<'a>(
    ctx: &BuiltinCtx<'a>,
    object: &Object<'a>,
    grant: &Grant,
    among: Privileges,
) -> Vec<Vec<(&'static str, Datum<'a>)>> {
    let name = |role: RoleId| ctx.role_name(oid(role.0));
    let owner = ctx.catalog.owner_of(&match object.kind {
        Kind::Item(item) => Subject::Item(item.id),
        Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => Subject::System,
    });
    let own = Privileges::ALL.iter();
    let own = own.filter(|(one, ..)| grant.privileges.both(among).contains(*one));
    own.map(|(privilege, privilege_name, _)| {
        let passes_on = grant.to == owner || grant.grantable.contains(*privilege);
        vec![
            ("grantor", Datum::String(name(grant.by))),
            ("grantee", Datum::String(grant.to.map_or("PUBLIC", name))),
            ("table_catalog", Datum::String(ctx.database)),
            ("table_schema", Datum::String(object.schema_name)),
            ("table_name", Datum::String(object.name)),
            ("privilege_type", Datum::String(privilege_name)),
            ("is_grantable", yes_or_no(passes_on)),
        ]
    })
    .collect()
}

/// table_privileges; role_table_grants without what everybody may do.
pub(super) fn table_privileges(ctx: &BuiltinCtx<'_>, with_public: bool, table: &mut Table) {
    for (object, grants) in granted(ctx) {
        let shown = grants
            .iter()
            .filter(|grant| is_shown(ctx, grant, with_public));
        for mut row in
            shown.flat_map(|grant| privileges(ctx, &object, grant, Privileges::OF_RELATIONS))
        {
            let selects = row.contains(&("privilege_type", Datum::String("SELECT")));
            row.push(("with_hierarchy", yes_or_no(selects)));
            table.add(&row);
        }
    }
}

/// The same for columns: each has its own privileges, and those of its table.
pub(super) fn column_privileges(ctx: &BuiltinCtx<'_>, with_public: bool, table: &mut Table) {
    for (object, of_table) in granted(ctx) {
        let columns = object.columns(ctx.catalog);
        for (column, at) in columns
            .iter()
            .zip(0..)
            .filter(|(column, _)| !is_dropped(column.name))
        {
            let on = Subject::Column {
                of: GlobalId(object.oid.into()),
                column: at,
            };
            let mut grants = of_table.clone();
            for own in ctx.catalog.grants.get(&on).unwrap_or_default() {
                add(&mut grants, *own);
            }
            for grant in grants
                .iter()
                .filter(|grant| is_shown(ctx, grant, with_public))
            {
                for mut row in privileges(ctx, &object, grant, Privileges::OF_COLUMNS) {
                    row.push(("column_name", Datum::String(column.name)));
                    table.add(&row);
                }
            }
        }
    }
}

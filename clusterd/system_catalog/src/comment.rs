//! pg_description, pg_shdescription, and the functions that look into them.

use super::BuiltinCtx;
use super::environment::database_oid;
use super::object::{PUBLIC, oid};
use super::table::{Table, attribute_number};
use catalog::Subject;
use planner::builtin::lookup;
use planner::session::{MZ_CATALOG, PG_CATALOG};
use repr::{Datum, GlobalId};

/// A comment as PostgreSQL finds it.
pub(super) struct Description<'a> {
    /// The name of the catalog that lists the object.
    pub class: &'static str,
    pub object: u32,
    /// The number of a column; 0 for the object itself.
    pub part: i16,
    pub text: &'a str,
}

impl Description<'_> {
    /// Whether the object belongs to no database.
    fn is_shared(&self) -> bool {
        matches!(self.class, "pg_database" | "pg_authid" | "mz_clusters")
    }

    fn class_id(&self) -> u32 {
        // There is no such relation here, only PostgreSQL's number of it.
        const PG_AUTHID: u32 = 1260;
        if self.class == "pg_authid" {
            return PG_AUTHID;
        }
        let schema = match self.class {
            "mz_clusters" => MZ_CATALOG,
            _ => PG_CATALOG,
        };
        lookup(schema, self.class).map_or(0, |relation| relation.id.oid())
    }
}

/// The comments on shared objects and on those of the session's database.
pub(super) fn descriptions<'a>(ctx: &BuiltinCtx<'a>) -> impl Iterator<Item = Description<'a>> {
    let (catalog, database) = (ctx.catalog, ctx.database);
    let is_here = move |id: &GlobalId| {
        let item = catalog.item(*id);
        let schema = item.and_then(|item| catalog.schemas.get(&item.schema));
        let found = schema.and_then(|schema| catalog.databases.get(&schema.database));
        // The index of a constraint has no item of its own.
        found.is_none_or(|found| found.name == database)
    };
    let public = ctx.schemas().find(|schema| schema.name == PUBLIC);
    let public = public.filter(|s| !catalog.comments.contains_key(&Subject::Schema(s.id)));
    let standard = public.map(|schema| Description {
        class: "pg_namespace",
        object: oid(schema.id.0),
        part: 0,
        text: "standard public schema",
    });
    let comments = catalog.comments.iter();
    let comments = comments.filter_map(move |(subject, text)| {
        let (class, object, part) = match subject {
            Subject::Item(id) if is_here(id) => ("pg_class", oid(id.0), 0),
            Subject::Column { of, column } if is_here(of) => {
                let number = attribute_number(*column as usize);
                ("pg_class", oid(of.0), number)
            }
            Subject::Item(_) | Subject::Column { .. } | Subject::System => return None,
            Subject::Constraint(id) => ("pg_constraint", oid(id.0), 0),
            Subject::Schema(id) => ("pg_namespace", oid(id.0), 0),
            Subject::Database(id) => ("pg_database", database_oid(*id), 0),
            Subject::Role(id) => ("pg_authid", oid(id.0), 0),
            Subject::Cluster(id) => ("mz_clusters", oid(id.0), 0),
            Subject::Trigger(id) => ("pg_trigger", oid(id.0), 0),
            Subject::Policy(id) => ("pg_policy", oid(id.0), 0),
            Subject::Function(id) => ("pg_proc", oid(id.0), 0),
            Subject::TextObject(id) => (
                super::text_object::class(catalog.text_objects.get(*id)?.kind()),
                oid(id.0),
                0,
            ),
            Subject::Type(id) => ("pg_type", oid(id.0), 0),
            Subject::External(id) => ("mz_secrets", oid(id.0), 0),
        };
        Some(Description {
            class,
            object,
            part,
            text,
        })
    });
    comments.chain(standard)
}

pub(super) fn pg_description(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for found in descriptions(ctx).filter(|found| !found.is_shared()) {
        table.add(&[
            ("objoid", Datum::Oid(found.object)),
            ("classoid", Datum::Oid(found.class_id())),
            ("objsubid", Datum::Int32(i32::from(found.part))),
            ("description", Datum::String(found.text)),
        ]);
    }
}

pub(super) fn pg_shdescription(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for found in descriptions(ctx).filter(Description::is_shared) {
        table.add(&[
            ("objoid", Datum::Oid(found.object)),
            ("classoid", Datum::Oid(found.class_id())),
            ("description", Datum::String(found.text)),
        ]);
    }
}

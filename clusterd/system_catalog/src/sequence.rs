//! Sequences: pg_sequence, pg_sequences, information_schema.sequences, and what other relations say
//! about the columns that they belong to.

use super::BuiltinCtx;
use super::class::StoredDefault;
use super::constraint::Dependency;
use super::object::oid;
use super::table::{Table, attribute_number, yes_or_no};
use catalog::{Identity, Item, ItemKind, Schema, Sequence, SequencePosition};
use planner::builtin::lookup;
use planner::statement::ddl::sequence::text::{
    identity_of, owner_column, relations_in, with_names,
};
use planner::statement::definition::shown::{shown_constant, type_sql};
use repr::{Datum, GlobalId, SqlType};
use std::borrow::Cow;

impl<'a> BuiltinCtx<'a> {
    fn sequences(&self) -> impl Iterator<Item = (&'a Schema, &'a Item, &'a Sequence)> + use<'a> {
        let items = self.items();
        items.filter_map(|(schema, item)| Some((schema, item, item.sequence()?)))
    }

    /// A stored default as PostgreSQL shows it: sequences and types have their names, with the
    /// schema where the search path does not lead to them, and a plain string has the type of its
    /// column. Clients tell constants from calls by that.
    pub(super) fn shown_default<'s>(&self, sql: &'s str, ty: &SqlType) -> Cow<'s, str> {
        let inside = sql.strip_prefix('\'').and_then(|s| s.strip_suffix('\''));
        if inside.is_some_and(|text| !text.replace("''", "").contains('\'')) {
            // Only the cast is shortened: the string is the user's text.
            let cast = self.with_short_types(format!("::{}", name_in_cast(self.catalog, ty)));
            let typed = format!("{sql}{cast}");
            // A constant of type regclass is a number, too.
            let named = with_names(self.catalog, &typed, |item| self.is_visible(item));
            return Cow::Owned(named.into_owned());
        }
        if let Some(constant) = shown_constant(self.catalog, sql) {
            return Cow::Owned(self.with_short_types(constant));
        }
        let shown = with_names(self.catalog, sql, |item| self.is_visible(item));
        if self.catalog.types.is_empty() {
            shown
        } else {
            Cow::Owned(self.with_short_types(shown.into_owned()))
        }
    }

    fn is_visible(&self, item: &Item) -> bool {
        let database = self.catalog.database_by_name(self.database);
        let found = self.search_path.iter().find_map(|schema| {
            if let Some(builtin) = lookup(schema, &item.name) {
                return Some(builtin.id);
            }
            let schema = self.catalog.schema_by_name(database?.id, schema)?;
            let found = self.catalog.item_by_name(schema.id, &item.name)?;
            Some(found.id)
        });
        found == Some(item.id)
    }

    /// The sequence of an identity column of a table.
    pub(super) fn identity(
        &self,
        table: u32,
        default: Option<&str>,
    ) -> Option<(&'a Sequence, Identity)> {
        identity_of(self.catalog, GlobalId(u64::from(table)), default)
    }
}

/// The type's name without a length. That of `character` would mean one character, and cut the
/// constant.
fn name_in_cast(catalog: &catalog::Catalog, ty: &SqlType) -> String {
    match ty {
        SqlType::Char(_) => "bpchar".to_owned(),
        SqlType::Bit(_) => SqlType::Bit(None).pg_name(),
        SqlType::Array(element) => format!("{}[]", name_in_cast(catalog, element)),
        SqlType::Enum(_) | SqlType::Composite(_) => type_sql(catalog, ty),
        other => other.base_name(),
    }
}

pub(super) fn pg_sequence(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (_, item, sequence) in ctx.sequences() {
        table.add(&[
            ("seqrelid", Datum::Oid(oid(item.id.0))),
            ("seqtypid", Datum::Oid(sequence.ty.oid())),
            ("seqstart", Datum::Int64(sequence.start)),
            ("seqincrement", Datum::Int64(sequence.increment)),
            ("seqmax", Datum::Int64(sequence.max)),
            ("seqmin", Datum::Int64(sequence.min)),
            ("seqcache", Datum::Int64(sequence.cache)),
            ("seqcycle", Datum::Bool(sequence.cycle)),
        ]);
    }
}

/// The rows of `pg_sequences`. Only a session knows how far a sequence has come.
pub fn pg_sequences(
    ctx: &BuiltinCtx<'_>,
    position: impl Fn(GlobalId) -> Option<SequencePosition>,
    table: &mut Table,
) {
    for (schema, item, sequence) in ctx.sequences() {
        let reached = position(item.id).filter(|position| position.is_called);
        let last_value = reached.map_or(Datum::Null, |p| Datum::Int64(p.last_value));
        table.add(&[
            ("schemaname", Datum::String(&schema.name)),
            ("sequencename", Datum::String(&item.name)),
            (
                "sequenceowner",
                Datum::String(ctx.role_name(oid(item.owner.0))),
            ),
            ("data_type", Datum::Oid(sequence.ty.oid())),
            ("start_value", Datum::Int64(sequence.start)),
            ("min_value", Datum::Int64(sequence.min)),
            ("max_value", Datum::Int64(sequence.max)),
            ("increment_by", Datum::Int64(sequence.increment)),
            ("cycle", Datum::Bool(sequence.cycle)),
            ("cache_size", Datum::Int64(sequence.cache)),
            ("last_value", last_value),
        ]);
    }
}

/// Sequences of identity columns belong to the columns, and are left out.
pub(super) fn information_schema(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, item, sequence) in ctx.sequences() {
        if sequence.owner.is_some_and(|owner| owner.identity.is_some()) {
            continue;
        }
        let precision = match sequence.ty {
            SqlType::Int16 => 16,
            SqlType::Int32 => 32,
            _ => 64,
        };
        let [start, min, max, increment] = texts(sequence);
        table.add(&[
            ("sequence_catalog", Datum::String(ctx.database)),
            ("sequence_schema", Datum::String(&schema.name)),
            ("sequence_name", Datum::String(&item.name)),
            ("data_type", Datum::String(&sequence.ty.base_name())),
            ("numeric_precision", Datum::Int32(precision)),
            ("numeric_precision_radix", Datum::Int32(2)),
            ("numeric_scale", Datum::Int32(0)),
            ("start_value", Datum::String(&start)),
            ("minimum_value", Datum::String(&min)),
            ("maximum_value", Datum::String(&max)),
            ("increment", Datum::String(&increment)),
            ("cycle_option", yes_or_no(sequence.cycle)),
        ]);
    }
}

/// Start, least and greatest number, increment.
pub(super) fn texts(sequence: &Sequence) -> [String; 4] {
    let Sequence {
        start,
        min,
        max,
        increment,
        ..
    } = sequence;
    [start, min, max, increment].map(|number| number.to_string())
}

/// Sequences depend on their columns, defaults on the sequences that they call.
pub(super) fn dependencies(
    ctx: &BuiltinCtx<'_>,
    defaults: &[StoredDefault<'_>],
) -> Vec<Dependency> {
    let mut found = vec![];
    for (_, item, sequence) in ctx.sequences() {
        let Some(owner) = sequence.owner else {
            continue;
        };
        let table = ctx.catalog.item(owner.table);
        let Some(ItemKind::Table(table)) = table.map(|item| &item.kind) else {
            continue;
        };
        let column = attribute_number(owner_column(table, item.id, owner));
        let on = ("pg_class", oid(owner.table.0), column);
        let kind = if owner.identity.is_some() { "i" } else { "a" };
        found.push((("pg_class", oid(item.id.0)), on, kind));
    }
    for default in defaults {
        let called = relations_in(default.sql).map(|called| ("pg_class", oid(called.0), 0));
        found.extend(called.map(|called| (("pg_attrdef", default.oid), called, "n")));
    }
    found
}

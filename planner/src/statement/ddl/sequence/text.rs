//! Sequences in stored and shown texts.
//!
//! A default keeps the number of its sequence, `nextval('16400'::regclass)`, which stays the same
//! when the sequence is renamed. Users see the name.

use catalog::{Catalog, Identity, Item, ItemKind, Sequence, SequenceOwner, Table};
use plan::scalar::func::quote_literal;
use repr::{GlobalId, SqlType};
use std::borrow::Cow;
use syntax::name::quote;

const CAST: &str = "::regclass";

/// The default of a column that gets its values from a sequence.
pub(crate) fn default_of(sequence: GlobalId) -> String {
    format!("nextval('{}'{CAST})", sequence.0)
}

/// The sequence of a default that is nothing else than [`default_of`] it.
pub(crate) fn sequence_of(default: &str) -> Option<GlobalId> {
    let number = default.strip_prefix("nextval('")?;
    let number = number.strip_suffix("'::regclass)")?;
    number.parse().ok().map(GlobalId)
}

/// Gives numbers in calls of sequence functions their type, in the form that [`default_of`] has: a
/// name may have been written without one, or with `::REGCLASS`.
pub(crate) fn with_types(sql: &str) -> String {
    let mut out = sql.to_owned();
    for function in ["nextval('", "currval('"] {
        let mut from = 0;
        while let Some(found) = out[from..].find(function) {
            let start = from + found + function.len();
            let digits = out[start..].bytes().take_while(u8::is_ascii_digit).count();
            from = start + digits;
            let written = from + 1..from + 1 + CAST.len();
            if digits == 0 {
                continue;
            } else if out[from..].starts_with("')") {
                out.insert_str(from + 1, CAST);
            } else if out
                .get(written.clone())
                .is_some_and(|cast| cast.eq_ignore_ascii_case(CAST))
            {
                out.replace_range(written, CAST);
            }
        }
    }
    out
}

/// `'16400'::regclass` in a text: where it stands, and the number.
fn numbers(sql: &str) -> impl Iterator<Item = (std::ops::Range<usize>, GlobalId)> {
    sql.match_indices("'::regclass").filter_map(|(end, _)| {
        let digits = sql[..end]
            .bytes()
            .rev()
            .take_while(u8::is_ascii_digit)
            .count();
        let start = (end - digits).checked_sub(1)?;
        let id = sql[start + 1..end].parse().ok()?;
        sql[start..]
            .starts_with('\'')
            .then_some((start..end + 1, GlobalId(id)))
    })
}

/// The relations that a stored text refers to by number.
pub fn relations_in(sql: &str) -> impl Iterator<Item = GlobalId> {
    numbers(sql).map(|(_, id)| id)
}

/// A stored text that refers to other relations by number.
pub fn renumbered(sql: &str, new: impl Fn(GlobalId) -> GlobalId) -> String {
    let (mut out, mut done) = (String::new(), 0);
    for (place, id) in numbers(sql) {
        out.push_str(&format!("{}'{}'", &sql[done..place.start], new(id).0));
        done = place.end;
    }
    out + &sql[done..]
}

/// A stored text with names in place of numbers. `is_visible` tells whether a relation is found
/// without its schema.
pub fn with_names<'a>(
    catalog: &Catalog,
    sql: &'a str,
    is_visible: impl Fn(&Item) -> bool,
) -> Cow<'a, str> {
    let mut out = String::new();
    let mut done = 0;
    for (place, id) in numbers(sql) {
        let Some(item) = catalog.item(id) else {
            continue;
        };
        let name = if is_visible(item) {
            quote(&item.name)
        } else {
            full_name(catalog, item)
        };
        out.push_str(&sql[done..place.start]);
        out.push_str(&quote_literal(&name));
        done = place.end;
    }
    match done {
        0 => Cow::Borrowed(sql),
        _ => Cow::Owned(out + &sql[done..]),
    }
}

pub fn full_name(catalog: &Catalog, item: &Item) -> String {
    let schema = catalog.schemas.get(&item.schema);
    let schema = schema.map_or("?", |schema| schema.name.as_str());
    format!("{}.{}", quote(schema), quote(&item.name))
}

/// The identity column's sequence, if the column with this default is one.
pub fn identity_of<'a>(
    catalog: &'a Catalog,
    table: GlobalId,
    default: Option<&str>,
) -> Option<(&'a Sequence, Identity)> {
    let sequence = catalog.item(sequence_of(default?)?)?.sequence()?;
    let owner = sequence.owner.filter(|owner| owner.table == table)?;
    Some((sequence, owner.identity?))
}

/// The column that owns a sequence. A default that is nothing but the sequence tells it surely.
pub fn owner_column(table: &Table, sequence: GlobalId, owner: SequenceOwner) -> usize {
    let own = |default: &str| sequence_of(default) == Some(sequence);
    let default = table.defaults.iter().find(|default| own(&default.sql));
    default.map_or(owner.column, |default| default.column)
}

/// CREATE TABLE with columns as they are usually written: serial, GENERATED AS IDENTITY. `sql` has
/// their stored defaults.
pub(crate) fn create_table(catalog: &Catalog, item: &Item, sql: String) -> String {
    let ItemKind::Table(table) = &item.kind else {
        return sql;
    };
    let mut sql = sql;
    for default in &table.defaults {
        let id = sequence_of(&default.sql);
        let sequence = id.and_then(|id| catalog.item(id)?.sequence());
        let Some(sequence) = sequence else { continue };
        let owner = sequence.owner.filter(|owner| owner.table == item.id);
        let ty = &table.columns[default.column].ty;
        let stored = format!("{} DEFAULT {}", ty.pg_name(), default.sql);
        let written = match owner.map(|owner| owner.identity) {
            Some(Some(identity)) => identity_column(sequence, identity, ty),
            Some(None) if options(sequence, ty).is_empty() && sequence.ty == *ty => match ty {
                SqlType::Int16 => "smallserial".to_owned(),
                SqlType::Int32 => "serial".to_owned(),
                _ => "bigserial".to_owned(),
            },
            Some(None) | None => continue,
        };
        sql = sql.replace(&stored, &written);
    }
    match with_names(catalog, &sql, |_| false) {
        Cow::Borrowed(_) => sql,
        Cow::Owned(named) => named,
    }
}

/// The type of an identity column with what makes it one.
pub(crate) fn identity_column(sequence: &Sequence, identity: Identity, ty: &SqlType) -> String {
    let generated = match identity {
        Identity::Always => "ALWAYS",
        Identity::ByDefault => "BY DEFAULT",
    };
    let options = options(sequence, ty);
    let options = if options.is_empty() {
        String::new()
    } else {
        format!(" ({})", options.join(" "))
    };
    format!(
        "{} GENERATED {generated} AS IDENTITY{options}",
        ty.pg_name()
    )
}

/// The options that differ from those of a plain sequence for a column of this type.
fn options(sequence: &Sequence, ty: &SqlType) -> Vec<String> {
    let Sequence {
        ty: _,
        start,
        increment,
        min,
        max,
        cache,
        cycle,
        owner: _,
    } = sequence;
    let (least, greatest) = super::options::range(ty).unwrap_or((i64::MIN, i64::MAX));
    let (usual_min, usual_max) = if *increment > 0 {
        (1, greatest)
    } else {
        (least, -1)
    };
    let first = if *increment > 0 { min } else { max };
    let mut options = vec![];
    let mut add = |differs: bool, text: String| options.extend(differs.then_some(text));
    add(*increment != 1, format!("INCREMENT BY {increment}"));
    add(*min != usual_min, format!("MINVALUE {min}"));
    add(*max != usual_max, format!("MAXVALUE {max}"));
    add(start != first, format!("START WITH {start}"));
    add(*cache != 1, format!("CACHE {cache}"));
    add(*cycle, "CYCLE".to_owned());
    options
}

/// CREATE SEQUENCE.
pub(crate) fn create_sequence(catalog: &Catalog, item: &Item, sequence: &Sequence) -> String {
    let mut sql = format!("CREATE SEQUENCE {}", full_name(catalog, item));
    if sequence.ty != SqlType::Int64 {
        sql.push_str(&format!(" AS {}", sequence.ty.pg_name()));
    }
    for option in options(sequence, &sequence.ty) {
        sql.push(' ');
        sql.push_str(&option);
    }
    if let Some(owner) = sequence.owner
        && let Some(table) = catalog.item(owner.table)
        && let ItemKind::Table(columns) = &table.kind
        && let Some(column) = columns.columns.get(owner_column(columns, item.id, owner))
    {
        let (table, column) = (full_name(catalog, table), quote(&column.name));
        sql.push_str(&format!(" OWNED BY {table}.{column}"));
    }
    sql
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_relations_are_found_outside_of_strings() {
        let found = |sql: &str| relations_in(sql).map(|id| id.0).collect::<Vec<_>>();
        assert_eq!(found(&default_of(GlobalId(16400))), [16400]);
        assert_eq!(
            found("'A' || nextval('7'::regclass) || currval('8'::regclass)"),
            [7, 8]
        );
        assert_eq!(found("'''9''::regclass' || '::regclass'"), []);
        assert_eq!(sequence_of("nextval('7'::regclass)"), Some(GlobalId(7)));
        assert_eq!(sequence_of("nextval('7'::regclass) + 1"), None);
        assert_eq!(
            with_types("'A' || nextval('7') || nextval('s') || nextval('8'::regclass)"),
            "'A' || nextval('7'::regclass) || nextval('s') || nextval('8'::regclass)"
        );
    }
}

//! The definitions of what is part of the program: system relations, functions and types.
//!
//! Names resolve to these. The rows of the relations are made by crate `system_catalog`.

mod definitions;
pub mod functions;
pub(crate) mod keywords;
pub mod terraform;
pub mod types;

use crate::session::{INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL, PG_CATALOG};
use catalog::grants::Privileges;
use repr::Level;
use repr::{GlobalId, RelationDesc, SqlType};
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// A relation of `pg_catalog`, `information_schema` or this system's own schemas. Its rows are made
/// from the catalog when it is read.
#[derive(Debug)]
pub struct BuiltinRelation {
    /// Fixed; PostgreSQL's OID where PostgreSQL has the relation and fixes it.
    pub id: GlobalId,
    pub schema: &'static str,
    pub name: &'static str,
    /// `r` for a table, `v` for a view, as PostgreSQL has it.
    pub kind: char,
    /// The feature level from which a view may read it.
    pub since: Level,
    pub desc: RelationDesc,
}

impl BuiltinRelation {
    /// The privileges of roles other than superusers on this relation.
    pub fn public_privileges(&self) -> Privileges {
        const RESTRICTED: [&str; 5] = [
            "pg_authid",
            "pg_shadow",
            "pg_hba_file_rules",
            "pg_user_mapping",
            "mz_audit_events",
        ];
        if RESTRICTED.contains(&self.name) {
            Privileges::NONE
        } else {
            Privileges::SELECT
        }
    }
}

/// The OID of a built-in schema.
pub fn schema_oid(schema: &str) -> Option<u32> {
    Some(match schema {
        PG_CATALOG => 11,
        INFORMATION_SCHEMA => 12990,
        MZ_CATALOG => 12991,
        MZ_INTERNAL => 12992,
        _ => return None,
    })
}

/// The built-in relation of this schema and name.
pub fn lookup(schema: &str, name: &str) -> Option<&'static BuiltinRelation> {
    let position = registry()
        .by_name
        .get(name)?
        .iter()
        .find(|i| all()[**i].schema == schema)?;
    Some(&all()[*position])
}

/// The built-in relation of this id.
pub fn by_id(id: GlobalId) -> Option<&'static BuiltinRelation> {
    registry().by_id.get(&id).map(|i| &all()[*i])
}

/// All built-in relations.
pub fn all() -> &'static [BuiltinRelation] {
    &registry().relations
}

struct Registry {
    pub relations: Vec<BuiltinRelation>,
    by_id: BTreeMap<GlobalId, usize>,
    pub by_name: BTreeMap<&'static str, Vec<usize>>,
}

fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| {
        let schemas = [
            (PG_CATALOG, definitions::PG_CATALOG),
            (INFORMATION_SCHEMA, definitions::INFORMATION_SCHEMA),
            (MZ_CATALOG, definitions::MZ_CATALOG),
            (MZ_INTERNAL, definitions::MZ_INTERNAL),
            (MZ_INTERNAL, terraform::DEFINITIONS),
        ];
        let relations: Vec<BuiltinRelation> = schemas
            .into_iter()
            .flat_map(|(schema, text)| parse(schema, text))
            .collect();
        let mut by_name = BTreeMap::<_, Vec<usize>>::new();
        for (i, relation) in relations.iter().enumerate() {
            by_name.entry(relation.name).or_default().push(i);
        }
        let by_id = relations
            .iter()
            .enumerate()
            .map(|(i, r)| (r.id, i))
            .collect();
        Registry {
            relations,
            by_id,
            by_name,
        }
    })
}

fn parse(schema: &'static str, text: &'static str) -> Vec<BuiltinRelation> {
    let mut relations: Vec<BuiltinRelation> = vec![];
    for line in text.lines().filter(|l| !l.trim().is_empty()) {
        let fail = || -> ! { panic!("bad line in a definition: {line}") };
        if line.starts_with(' ') {
            let Some(relation) = relations.last_mut() else {
                fail()
            };
            for column in line.split(',').map(str::trim).filter(|c| !c.is_empty()) {
                let Some((name, ty)) = column.split_once(' ') else {
                    fail()
                };
                let nullable = ty.ends_with('?');
                let Some(ty) = SqlType::from_typname(ty.trim_end_matches('?')) else {
                    fail()
                };
                relation.desc.push(name, ty.nullable(nullable));
            }
            continue;
        }
        let mut words = line.split_whitespace();
        let (Some(Ok(oid)), Some(kind), Some(name)) =
            (words.next().map(str::parse), words.next(), words.next())
        else {
            fail()
        };
        let kind = if kind == "v" { 'v' } else { 'r' };
        relations.push(BuiltinRelation {
            id: GlobalId(oid),
            schema,
            name,
            kind,
            since: Level(
                words
                    .nth(1)
                    .map_or(0, |level| level.parse().unwrap_or_else(|_| fail())),
            ),
            desc: RelationDesc::empty(),
        });
    }
    for relation in &mut relations {
        // A first column of this name numbers the relation's objects.
        if relation.desc.names.first().is_some_and(|n| n == "oid") {
            relation.desc.keys.push(vec![0]);
        }
    }
    relations
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two relations of one OID would make joins over pg_class wrong.
    #[test]
    fn ids_are_distinct_and_below_those_of_users() {
        assert_eq!(registry().by_id.len(), all().len());
        assert!(all().iter().all(|r| r.id.is_system() && r.desc.arity() > 0));
    }
}

//! The item of a table that a source writes.

use crate::statement::connector::external::qualified;
use crate::statement::create_sql;
use crate::statement::ddl::taken::free_name;
use catalog::rules::{Attribute, DeclaredAttribute, Part, Rule};
use catalog::source::{TableOrigin, UpstreamTable};
use catalog::{Catalog, Column, Item, ItemKind, KeyConstraint, KeyConstraintKind, Table};
use repr::{GlobalId, RoleId, SchemaId, ShardId};
use std::collections::BTreeSet;
use syntax::name::quote;

pub struct NewTable {
    pub into: (SchemaId, String),
    pub columns: Vec<Column>,
    /// The columns that tell its rows apart, if any do.
    pub key: Vec<usize>,
    pub origin: TableOrigin,
}

impl NewTable {
    /// Takes two ids, `id` and the next one.
    pub fn item(
        self,
        catalog: &Catalog,
        id: GlobalId,
        source: GlobalId,
        owner: RoleId,
    ) -> (Item, Rule) {
        let NewTable {
            into: (schema, name),
            columns,
            key,
            origin,
        } = self;
        let is_taken = |name: &str| catalog.item_by_name(schema, name).is_some();
        let key = (!key.is_empty()).then(|| KeyConstraint {
            name: free_name(&name, None, "pkey", is_taken),
            id: GlobalId(id.0 + 1),
            kind: KeyConstraintKind::Primary,
            columns: key,
        });
        let mut depends_on = BTreeSet::from([source]);
        if let TableOrigin::Topic(topic) = &origin {
            let used = [topic.key_registry, topic.value_registry, topic.errors_into];
            depends_on.extend(used.into_iter().flatten());
        }
        let mut item = Item {
            id,
            schema,
            name,
            owner,
            create_sql: String::new(),
            depends_on,
            version: 1,
            kind: ItemKind::Table(Table {
                shard: ShardId(id.0),
                columns,
                defaults: vec![],
                keys: key.into_iter().collect(),
            }),
        };
        item.create_sql = create_sql(catalog, &item);
        let rule = Rule::Declared(DeclaredAttribute {
            part: Part::Table,
            with: Attribute::Upstream(UpstreamTable {
                source,
                copy: 1,
                origin,
            }),
        });
        (item, rule)
    }
}

/// The clause that SHOW CREATE TABLE prints after the columns of a table that a source writes.
pub(crate) fn from_source_sql(catalog: &Catalog, table: &Item) -> Option<String> {
    let upstream = catalog.rules.upstream_of(table.id)?;
    let source = catalog.item(upstream.source)?;
    let reference = if let Some((schema, name)) = upstream.origin.reference() {
        format!(" (REFERENCE {}.{})", quote(schema), quote(name))
    } else if let TableOrigin::Generated(name) = &upstream.origin {
        format!(" (REFERENCE {})", quote(name))
    } else {
        String::new()
    };
    let source = qualified(catalog, source.schema, &source.name);
    Some(format!(" FROM SOURCE {source}{reference}"))
}

//! SHOW: lists of objects are queries over constants made from the catalog; lists of what is not in
//! the catalog are queries of system relations.

mod relations;

use super::StatementContext;
use super::connector::external::options::system_name;
use super::connector::external::{connection_sql, kind_of};
use super::connector::ingest::origin::source_sql;
use super::connector::ingest::table::from_source_sql;
use super::connector::sink::sink_sql;
use super::ddl::rules::{key_parts, predicate_of};
use crate::func;
use crate::hir::{Hir, HirScalar};
use crate::lower::lower;
use crate::params::ParamTypes;
use crate::plans::{ControlPlan, Plan, QueryPlan, SelectPlan};
use crate::query::{self, desc_scope};
use crate::session::SessionView;
use crate::statement::connector::external::external_named;
use crate::statement::query::item_of_kind;
use crate::types::coerce::Typed;
use catalog::external::External;
use catalog::{Catalog, Item, ItemKind, Schema};
use plan::Finishing;
use plan::mir::ColumnOrder;
use repr::{Datum, RelationDesc, Row, RowPacker, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::{ObjectKind, Show, ShowFilter, ShowKind, ShowObjects};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};

/// A cell of a list.
enum Cell {
    Text(String),
    Bool(bool),
    List(Vec<String>),
}

/// Column names with their types, and rows.
struct List {
    columns: Vec<(&'static str, SqlType)>,
    rows: Vec<Vec<Cell>>,
}

pub(super) fn show(
    scx: &StatementContext<'_>,
    show: &Show,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    match show {
        Show::Variable(name) => Ok(Plan::Control(ControlPlan::ShowVariable {
            name: name.clone(),
        })),
        Show::All => Ok(Plan::Control(ControlPlan::ShowAll)),
        Show::Create { kind, name } => {
            let name = Name::new(name)?;
            let (full, sql) = show_create(scx.session, *kind, &name)?;
            let list = List {
                columns: vec![("name", SqlType::Text), ("create_sql", SqlType::Text)],
                rows: vec![vec![Cell::Text(full), Cell::Text(sql)]],
            };
            list_plan(scx, list, None, params)
        }
        Show::Objects(objects) => match relations::listing_of(objects.kind) {
            Some(listing) => relations::query_list(scx, &listing, objects.filter.as_ref(), params),
            None => {
                let list = list_objects(scx.session, objects)?;
                list_plan(scx, list, objects.filter.as_ref(), params)
            }
        },
    }
}

fn show_create(
    session: &SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
) -> Result<(String, String), SqlError> {
    match kind {
        ObjectKind::Table
        | ObjectKind::View
        | ObjectKind::MaterializedView
        | ObjectKind::Index
        | ObjectKind::Source
        | ObjectKind::Sink
        | ObjectKind::Sequence => {
            let item = item_of_kind(session, name, kind)?;
            // The stored text of a table leaves out its rules, and sequences, connections and
            // secrets may have other names since.
            let sql = match item.kind {
                ItemKind::Table(_) => {
                    let from = from_source_sql(session.catalog, item);
                    create_sql(session.catalog, item) + &from.unwrap_or_default()
                }
                ItemKind::Sequence(_) | ItemKind::Source(_) | ItemKind::Sink(_) => {
                    create_sql(session.catalog, item)
                }
                _ => item.create_sql.clone(),
            };
            let sql = super::ddl::retain::with_options(session.catalog, item, sql);
            Ok((session.full_name(item), sql))
        }
        ObjectKind::Cluster => {
            let cluster = session.cluster(Some(&name.name))?;
            let mut sql = format!("CREATE CLUSTER {} (", quote(&cluster.name));
            if let Some(of) = &cluster.size {
                sql.push_str(&format!("SIZE '{}'", of.size.name));
            } else {
                if let processes @ 2.. = cluster.processes {
                    sql.push_str(&format!("PROCESSES {processes}, "));
                }
                sql.push_str(&format!("WORKERS {}", cluster.workers));
                if let Some(limit) = cluster.memory_limit_bytes {
                    sql.push_str(&format!(", MEMORY LIMIT '{limit}B'"));
                }
            }
            sql.push_str(&format!(", REPLICATION FACTOR {}", cluster.replicas.len()));
            if !cluster.allowed_nodes.is_empty() {
                let nodes: Vec<String> = cluster
                    .allowed_nodes
                    .iter()
                    .map(|node| node.0.to_string())
                    .collect();
                sql.push_str(&format!(", PLACEMENT ({})", nodes.join(", ")));
            }
            sql.push(')');
            Ok((cluster.name.clone(), sql))
        }
        ObjectKind::Connection => {
            let connection = external_named(session, kind, name)?;
            let sql = connection_sql(session.catalog, connection);
            Ok((connection.name.clone(), sql))
        }
        ObjectKind::Schema | ObjectKind::Database | ObjectKind::Role | ObjectKind::Secret => Err(
            unsupported_feature(format!("SHOW CREATE {}", kind.name().to_uppercase())),
        ),
    }
}

/// The schema that a list is about.
fn list_schema(session: &SessionView<'_>, show: &ShowObjects) -> Result<Arc<Schema>, SqlError> {
    match &show.from {
        Some(name) => Ok(session.schema_named(&Name::new(name)?)?.clone()),
        None => Ok(session.first_user_schema()?.clone()),
    }
}

fn list_objects(session: &SessionView<'_>, show: &ShowObjects) -> Result<List, SqlError> {
    let text = |name: &'static str| (name, SqlType::Text);
    let catalog = session.catalog;
    Ok(match show.kind {
        ShowKind::Tables | ShowKind::Views => {
            let kind = if show.kind == ShowKind::Tables {
                ObjectKind::Table
            } else {
                ObjectKind::View
            };
            let rows = list_items(session, show, Some(kind))?;
            List {
                columns: vec![text("name")],
                rows: rows
                    .iter()
                    .map(|i| vec![Cell::Text(i.name.clone())])
                    .collect(),
            }
        }
        ShowKind::Secrets | ShowKind::Connections => {
            let schema = list_schema(session, show)?.id;
            let kind = match show.kind {
                ShowKind::Secrets => ObjectKind::Secret,
                _ => ObjectKind::Connection,
            };
            let externals = catalog.externals.iter();
            let externals = externals.filter(|e| e.schema == schema && kind_of(e) == kind);
            let mut externals: Vec<_> = externals.collect();
            externals.sort_unstable_by_key(|external| &external.name);
            let row = |external: &Arc<External>| {
                let to = external
                    .as_connection()
                    .map(|c| system_name(c.to).to_owned());
                let cells = [external.name.clone()].into_iter().chain(to);
                cells.map(Cell::Text).collect()
            };
            let to = (kind == ObjectKind::Connection).then(|| text("type"));
            List {
                columns: [text("name")].into_iter().chain(to).collect(),
                rows: externals.into_iter().map(row).collect(),
            }
        }
        ShowKind::MaterializedViews => List {
            columns: vec![text("name"), text("cluster")],
            rows: named_with_cluster(session, show, ObjectKind::MaterializedView)?,
        },
        ShowKind::Sources | ShowKind::Sinks => {
            let row = |item: &Arc<Item>| {
                let kind = item.connector_type().to_owned();
                let cells = [item.name.clone(), kind, cluster_name(session, item)];
                cells.map(Cell::Text).into()
            };
            let kind = if show.kind == ShowKind::Sinks {
                ObjectKind::Sink
            } else {
                ObjectKind::Source
            };
            let items = list_items(session, show, Some(kind))?;
            List {
                columns: vec![text("name"), text("type"), text("cluster")],
                rows: items.iter().map(row).collect(),
            }
        }
        ShowKind::Objects => List {
            columns: vec![text("name"), text("type")],
            rows: list_items(session, show, None)?
                .iter()
                .map(|i| {
                    let kind = super::query::item_kind(i).name().replace(' ', "-");
                    vec![Cell::Text(i.name.clone()), Cell::Text(kind)]
                })
                .collect(),
        },
        ShowKind::Indexes => indexes(session, show)?,
        ShowKind::Columns => list_columns(session, show)?,
        ShowKind::Schemas => {
            if let Some(from) = show.from.as_ref().map(Name::new).transpose()?
                && from.name != session.database
            {
                return Err(crate::names::schema_in_other_database(&from));
            }
            let database = session.database()?.id;
            let user = catalog
                .schemas
                .values()
                .filter(|s| s.database == database && !s.is_temporary())
                .map(|s| s.name.clone());
            let system = [
                "information_schema",
                "mz_catalog",
                "mz_internal",
                "pg_catalog",
            ]
            .map(str::to_owned);
            single("name", user.chain(system))
        }
        ShowKind::Databases => single("name", catalog.databases.values().map(|d| d.name.clone())),
        ShowKind::Roles => single("name", catalog.roles.values().map(|r| r.name.clone())),
        ShowKind::Clusters => List {
            columns: vec![text("name"), text("replicas")],
            rows: catalog
                .clusters
                .values()
                .map(|c| {
                    let size = match (&c.size, c.processes) {
                        (Some(of), _) => of.size.name.clone(),
                        (None, 1) => format!("{} workers", c.workers),
                        (None, processes) => {
                            format!("{processes} processes of {} workers", c.workers)
                        }
                    };
                    let replicas: Vec<String> = (1..=c.replicas.len())
                        .map(|n| format!("r{n} ({size})"))
                        .collect();
                    vec![Cell::Text(c.name.clone()), Cell::Text(replicas.join(", "))]
                })
                .collect(),
        },
        ShowKind::ClusterReplicas | ShowKind::Nodes => {
            return Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                "not a list of the catalog",
            ));
        }
    })
}

/// The items of a schema, of one kind, in the CLUSTER asked for.
fn list_items(
    session: &SessionView<'_>,
    show: &ShowObjects,
    kind: Option<ObjectKind>,
) -> Result<Vec<Arc<Item>>, SqlError> {
    let schema = match list_schema(session, show) {
        Ok(schema) => schema.id,
        Err(error) => return tables_of_source(session, show).ok_or(error),
    };
    let cluster = match &show.in_cluster {
        Some(name) => Some(session.cluster(Some(&syntax::parse::fold(name)))?.id),
        None => None,
    };
    let wanted = |i: &&Arc<Item>| {
        i.schema == schema
            && kind.is_none_or(|k| super::query::item_kind(i) == k)
            && cluster.is_none_or(|c| i.cluster() == Some(c))
    };
    Ok(session
        .catalog
        .items
        .values()
        .filter(wanted)
        .cloned()
        .collect())
}

/// For `SHOW TABLES ON source`.
fn tables_of_source(session: &SessionView<'_>, show: &ShowObjects) -> Option<Vec<Arc<Item>>> {
    let name = show
        .from
        .as_ref()
        .filter(|_| show.kind == ShowKind::Tables)?;
    let source = item_of_kind(session, &Name::new(name).ok()?, ObjectKind::Source).ok()?;
    let catalog = session.catalog;
    let is_its = |table: &&Arc<Item>| {
        let upstream = catalog.rules.upstream_of(table.id);
        upstream.is_some_and(|upstream| upstream.source == source.id)
    };
    Some(catalog.items.values().filter(is_its).cloned().collect())
}

fn named_with_cluster(
    session: &SessionView<'_>,
    show: &ShowObjects,
    kind: ObjectKind,
) -> Result<Vec<Vec<Cell>>, SqlError> {
    let items = list_items(session, show, Some(kind))?;
    Ok(items
        .iter()
        .map(|i| {
            vec![
                Cell::Text(i.name.clone()),
                Cell::Text(cluster_name(session, i)),
            ]
        })
        .collect())
}

fn cluster_name(session: &SessionView<'_>, item: &Item) -> String {
    let cluster = item
        .cluster()
        .and_then(|c| session.catalog.clusters.get(&c));
    cluster.map_or_else(String::new, |c| c.name.clone())
}

/// `SHOW INDEXES [FROM schema | ON relation]`.
fn indexes(session: &SessionView<'_>, show: &ShowObjects) -> Result<List, SqlError> {
    let catalog = session.catalog;
    let mut on = None;
    let mut schema = None;
    match &show.from {
        None => schema = Some(list_schema(session, show)?.id),
        Some(name) => {
            let name = Name::new(name)?;
            match session.find(&name)? {
                Some(relation) => on = Some(relation.id()),
                None if name.schema.is_none() && session.schema(&name.name).is_ok() => {
                    schema = Some(session.schema(&name.name)?.id);
                }
                None => {
                    return Err(SqlError::relation_not_found(&name.to_string()).at(name.position));
                }
            }
        }
    }
    let mut rows = vec![];
    for item in catalog.items.values() {
        if schema.is_none_or(|s| item.schema == s) && on.is_none_or(|id| item.id == id) {
            rows.extend(unique_indexes(catalog, item));
        }
        let ItemKind::Index(index) = &item.kind else {
            continue;
        };
        let listed = on.is_none_or(|id| index.on == id) && schema.is_none_or(|s| item.schema == s);
        if !listed {
            continue;
        }
        let relation = catalog
            .item(index.on)
            .map_or_else(String::new, |i| i.name.clone());
        let keys = index.keys.iter().map(|k| k.sql.clone()).collect();
        rows.push(vec![
            Cell::Text(item.name.clone()),
            Cell::Text(relation),
            Cell::Text(cluster_name(session, item)),
            Cell::List(keys),
        ]);
    }
    Ok(List {
        columns: vec![
            ("name", SqlType::Text),
            ("on", SqlType::Text),
            ("cluster", SqlType::Text),
            ("key", SqlType::Text.array_of()),
        ],
        rows,
    })
}

fn list_columns(session: &SessionView<'_>, show: &ShowObjects) -> Result<List, SqlError> {
    let Some(name) = &show.from else {
        return Err(SqlError::syntax(None));
    };
    let name = Name::new(name)?;
    let desc = session
        .resolve(&name)?
        .desc()
        .map_err(|e| e.at(name.position))?;
    Ok(List {
        columns: vec![
            ("name", SqlType::Text),
            ("nullable", SqlType::Bool),
            ("type", SqlType::Text),
        ],
        rows: desc
            .columns()
            .map(|(name, ty)| {
                vec![
                    Cell::Text(name.to_owned()),
                    Cell::Bool(ty.nullable),
                    Cell::Text(ty.ty.pg_name()),
                ]
            })
            .collect(),
    })
}

fn list_plan(
    scx: &StatementContext<'_>,
    list: List,
    filter: Option<&ShowFilter>,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let desc = RelationDesc::from_columns(
        list.columns
            .iter()
            .map(|(name, ty)| (*name, ty.clone().nullable(false))),
    );
    // Columns of a relation stay in their order.
    let sorted = list
        .columns
        .first()
        .is_some_and(|_| !list.columns.iter().any(|(n, _)| *n == "nullable"));
    let mut hir = Hir::Constant {
        rows: list.rows.into_iter().map(row).collect(),
        types: desc.types.clone(),
    };
    match filter {
        None => {}
        Some(ShowFilter::Like(pattern)) => {
            let name = Typed::new(HirScalar::column(0), SqlType::Text);
            let pattern = HirScalar::literal(Datum::String(pattern), SqlType::Text);
            let pattern = Typed::new(pattern, SqlType::Text);
            let like = scx.with_queries(params, |p| {
                func::binary(&p.coercer(), "~~", name, pattern, 0)
            })?;
            hir = hir.filter(vec![like.expr]);
        }
        Some(ShowFilter::Where(expr)) => {
            let scope = desc_scope(&desc, None, "show");
            let predicate =
                scx.with_queries(params, |p| query::condition(p, expr, &scope, "WHERE"))?;
            hir = hir.filter(predicate.into_conjuncts());
        }
    }
    let mut finishing = Finishing::trivial(desc.arity());
    if sorted {
        finishing.order_by = (0..desc.arity().min(2))
            .map(|column| ColumnOrder {
                column,
                desc: false,
                nulls_last: true,
            })
            .collect();
    }
    Ok(Plan::Query(QueryPlan::Select(SelectPlan {
        mir: lower(hir)?,
        finishing,
        limit: None,
        offset: None,
        desc,
        as_of: None,
        effects: vec![],
    })))
}

/// The UNIQUE indexes of a table, which every node has.
fn unique_indexes(catalog: &Catalog, item: &Item) -> impl Iterator<Item = Vec<Cell>> {
    let keys = catalog::item::keys_of(item).iter();
    let rules = catalog.rules.of(item.id);
    keys.filter(|key| !key.kind.is_constraint()).map(|key| {
        let names = key_parts(rules, item, key).into_iter().map(|part| part.sql);
        vec![
            Cell::Text(key.name.clone()),
            Cell::Text(item.name.clone()),
            Cell::Text(String::new()),
            Cell::List(names.collect()),
        ]
    })
}

fn row(cells: Vec<Cell>) -> Row {
    let mut packer = RowPacker::new();
    for cell in &cells {
        match cell {
            Cell::Text(text) => packer.push(Datum::String(text)),
            Cell::Bool(value) => packer.push(Datum::Bool(*value)),
            Cell::List(texts) => {
                let datums: Vec<Datum<'_>> = texts.iter().map(|t| Datum::String(t)).collect();
                packer.push_list(datums.iter());
            }
        }
    }
    packer.finish_row()
}

fn single(name: &'static str, values: impl Iterator<Item = String>) -> List {
    List {
        columns: vec![(name, SqlType::Text)],
        rows: values.map(|v| vec![Cell::Text(v)]).collect(),
    }
}

/// Canonical SQL that creates the item again, names fully qualified.
pub fn create_sql(catalog: &Catalog, item: &Item) -> String {
    let schema_of = |item: &Item| {
        let schema = catalog
            .schemas
            .get(&item.schema)
            .map_or("?", |s| s.name.as_str());
        quote(schema)
    };
    let name = format!("{}.{}", schema_of(item), quote(&item.name));
    let cluster =
        |id: &repr::ClusterId| quote(catalog.clusters.get(id).map_or("?", |c| c.name.as_str()));
    let columns = |columns: &[catalog::Column]| {
        let names: Vec<String> = columns.iter().map(|c| quote(&c.name)).collect();
        names.join(", ")
    };
    match &item.kind {
        ItemKind::Table(table) => {
            let rules = catalog.rules.of(item.id);
            let definition = super::ddl::table::definition(catalog, table, rules);
            let sql = format!("CREATE TABLE {name} {definition}");
            super::ddl::sequence::text::create_table(catalog, item, sql)
        }
        ItemKind::Sequence(sequence) => {
            super::ddl::sequence::text::create_sequence(catalog, item, sequence)
        }
        ItemKind::View(view) => {
            format!(
                "CREATE VIEW {name} ({}) AS {}",
                columns(&view.columns),
                view.query_sql
            )
        }
        ItemKind::MaterializedView(view) => format!(
            "CREATE MATERIALIZED VIEW {name} ({}) IN CLUSTER {} AS {}",
            columns(&view.columns),
            cluster(&view.plan.cluster),
            view.query_sql
        ),
        ItemKind::Index(index) => {
            let keys: Vec<&str> = index.keys.iter().map(|k| k.sql.as_str()).collect();
            let on = catalog.item(index.on).map_or_else(
                || "?".to_owned(),
                |on| format!("{}.{}", schema_of(on), quote(&on.name)),
            );
            let mut sql = format!(
                "CREATE INDEX {} IN CLUSTER {} ON {on} ({})",
                quote(&item.name),
                cluster(&index.plan.cluster),
                keys.join(", ")
            );
            if let Some(predicate) = predicate_of(catalog.rules.of(index.on), item.id) {
                sql.push_str(&format!(" WHERE ({predicate})"));
            }
            sql
        }
        ItemKind::Source(source) => {
            let (cluster, from) = (
                cluster(&source.cluster),
                source_sql(catalog, item.id, source),
            );
            format!("CREATE SOURCE {name} IN CLUSTER {cluster} FROM {from}")
        }
        ItemKind::Sink(sink) => {
            let (cluster, from) = (cluster(&sink.cluster), sink_sql(catalog, sink));
            format!("CREATE SINK {name} IN CLUSTER {cluster} FROM {from}")
        }
    }
}

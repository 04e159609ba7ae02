//! Scripts of plans: `scripts/*` say what a query becomes over tables, views and indexes that they
//! define.

mod random;

use crate::access::catalog::OptimizerCatalog;
use crate::optimize::{
    CatalogOracle, Definitions, Execution, ExportSpec, SelectOptions, Zone, explain_optimized,
    explain_physical, optimize_dataflow, optimize_select,
};
use crate::transform::Maintenance;
use crate::transform::dependent_joins::dependent_joins;
use crate::transform::fuse::fuse;
use crate::transform::inline_lets::unique_locals;
use crate::transform::inline_views::{KeepViews, inline_views};
use crate::transform::pipeline::{FINAL, LOGICAL, MAINTAINED, changed_by, logical};
use catalog::replan::Replans;
use catalog::{
    Catalog, Cluster, ClusterDefinition, Column, Database, Index, IndexKey, Item, ItemKind,
    KeyConstraint, KeyConstraintKind, MaterializedView, Plan, Role, Schema, Table, View,
};
use goldenscript::Command;
use plan::explain::{Names, explain_dataflow, explain_mir};
use plan::lir::Dataflow;
use plan::scalar::EvalCtx;
use plan::{Finishing, Mir, ScalarExpr};
use planner::lower::lower;
use planner::params::ParamTypes;
use planner::query::{self, QueryContext};
use planner::session::{NoSettings, SessionView};
use repr::{
    ClusterId, ColumnType, DatabaseId, GlobalId, Level, RoleId, SchemaId, ShardId, SqlError,
    SqlType,
};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use syntax::error::unsupported_feature;

const SCHEMA: SchemaId = SchemaId(1);
const CLUSTER: ClusterId = ClusterId(1);

struct Runner {
    catalog: Catalog,
    /// The sizes of tables.
    rows: BTreeMap<GlobalId, u64>,
}

/// Plans the SQL that the catalog keeps.
struct Sql;

fn session<'a>(
    catalog: &'a Catalog,
    search_path: &'a [String],
    eval: &'a EvalCtx,
) -> SessionView<'a> {
    SessionView {
        catalog,
        database: "db",
        search_path,
        temporary: None,
        current_user: "me",
        session_user: "me",
        cluster: "c",
        backend_pid: 1,
        version: "1",
        eval,
        settings: &NoSettings,
    }
}

/// The plan of a query, its finishing and the names of its columns.
fn plan_query(catalog: &Catalog, sql: &str) -> Result<(Mir, Finishing, Vec<String>), SqlError> {
    let (path, eval) = (vec!["public".to_owned()], EvalCtx::default());
    let session = session(catalog, &path, &eval);
    let (query, clauses) = syntax::parse::parse_query(sql)?;
    let planner = QueryContext::new(&session, ParamTypes::default()).with_clauses(clauses);
    let planned = query::root(&planner, &query)?;
    let names = planned
        .scope
        .columns
        .iter()
        .map(|c| c.name.clone())
        .take(planned.arity)
        .collect();
    let literal = |limit: Option<planner::hir::HirScalar>| -> Result<Option<u64>, SqlError> {
        let Some(limit) = limit else { return Ok(None) };
        let value = planner::lower::lower_scalar(limit, &[])?;
        Ok(value.as_literal().map(|d| d.unwrap_int64() as u64))
    };
    let finishing = Finishing {
        order_by: planned.order_by,
        limit: literal(planned.limit)?,
        offset: literal(planned.offset)?.unwrap_or(0),
        project: (0..planned.arity).collect(),
    };
    Ok((lower(planned.hir)?, finishing, names))
}

/// A query with nothing left to finish: what a view's definition is.
fn plan_definition(catalog: &Catalog, sql: &str) -> Result<(Mir, Vec<String>), SqlError> {
    let (mir, finishing, names) = plan_query(catalog, sql)?;
    let Finishing {
        order_by,
        limit,
        offset,
        project,
    } = finishing;
    let input = Box::new(mir);
    let limit = limit.map(|n| ScalarExpr::literal(repr::Datum::Int64(n as i64), SqlType::Int64));
    let mir = match (&limit, offset) {
        (None, 0) => *input,
        _ => Mir::TopK {
            input,
            group_key: vec![],
            order_key: order_by,
            limit,
            offset,
        },
    };
    Ok((
        Mir::Project {
            input: Box::new(mir),
            outputs: project,
        },
        names,
    ))
}

/// The plan of a query that reads no table, and its dataflow as a materialized view.
pub(crate) fn without_tables(sql: &str, level: Level) -> Result<(Mir, Dataflow), SqlError> {
    let mut catalog = Runner::new().catalog;
    catalog.level = level;
    let (mir, _) = plan_definition(&catalog, sql)?;
    let spec = ExportSpec::MaterializedView {
        id: GlobalId(u64::MAX),
        types: mir.types(),
        preferred_key: None,
    };
    let oracle = CatalogOracle::new(&catalog, &Sql);
    let exec = optimize_dataflow("mv", mir.clone(), &spec, &oracle, CLUSTER)?;
    Ok((mir, exec.dataflow))
}

impl Definitions for Sql {
    fn query(&self, catalog: &Catalog, _: GlobalId, sql: &str) -> Result<Arc<Mir>, SqlError> {
        Ok(Arc::new(plan_definition(catalog, sql)?.0))
    }

    fn index_key(&self, _: &Catalog, _: GlobalId, sql: &str) -> Result<ScalarExpr, SqlError> {
        Err(unsupported_feature(format!("the index key {sql}")))
    }
}

struct CatalogNames<'a>(&'a Catalog);

impl Names for CatalogNames<'_> {
    fn object(&self, id: GlobalId) -> Option<String> {
        self.0.item(id).map(|item| item.name.clone())
    }

    fn columns(&self, id: GlobalId) -> Option<Vec<String>> {
        let columns = self.0.item(id)?.columns()?;
        Some(columns.iter().map(|c| c.name.clone()).collect())
    }
}

impl Runner {
    fn new() -> Runner {
        let mut catalog = Catalog {
            next_id: GlobalId::FIRST_USER.0,
            ..Catalog::default()
        };
        let (database, role) = (DatabaseId(1), RoleId(1));
        catalog.databases.insert(
            database,
            Arc::new(Database {
                id: database,
                name: "db".to_owned(),
            }),
        );
        catalog.roles.insert(
            role,
            Arc::new(Role {
                id: role,
                name: "me".to_owned(),
                superuser: true,
            }),
        );
        let schema = Schema {
            id: SCHEMA,
            database,
            name: "public".to_owned(),
            owner: role,
        };
        catalog.schemas.insert(SCHEMA, Arc::new(schema));
        let cluster = ClusterDefinition {
            id: CLUSTER,
            name: "c".to_owned(),
            incarnation: 1,
            workers: 1,
            memory_limit_bytes: None,
            replicas: vec![],
        };
        catalog
            .clusters
            .insert(CLUSTER, Arc::new(Cluster::new(cluster)));
        Runner {
            catalog,
            rows: BTreeMap::new(),
        }
    }

    fn add(&mut self, name: &str, depends_on: BTreeSet<GlobalId>, kind: ItemKind) -> GlobalId {
        let id = GlobalId(self.catalog.next_id);
        self.catalog.next_id += 1;
        self.catalog.names.insert((SCHEMA, name.to_owned()), id);
        let item = Item {
            id,
            schema: SCHEMA,
            name: name.to_owned(),
            owner: RoleId(1),
            create_sql: String::new(),
            depends_on,
            version: 1,
            kind,
        };
        self.catalog.items.put(Arc::new(item));
        id
    }

    fn id(&self, name: &str) -> Result<GlobalId, Box<dyn Error>> {
        let item = self
            .catalog
            .item_by_name(SCHEMA, name)
            .ok_or_else(|| format!("no relation {name}"))?;
        Ok(item.id)
    }

    fn columns(&self, on: GlobalId) -> Vec<Column> {
        self.catalog
            .item(on)
            .and_then(|item| item.columns())
            .unwrap_or(&[])
            .to_vec()
    }

    fn positions(&self, columns: &[Column], names: &str) -> Result<Vec<usize>, Box<dyn Error>> {
        let position = |n: &str| columns.iter().position(|c| c.name == n);
        names
            .split(',')
            .map(|n| position(n).ok_or_else(|| format!("no column {n}").into()))
            .collect()
    }

    /// table NAME 'COLUMN TYPE[?] ...' [key=COLUMN,...] [unique=COLUMN,...]: a question mark makes
    /// a column nullable.
    fn table(&mut self, command: &Command) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let name = args.next_pos().ok_or("no name")?;
        let mut columns = vec![];
        for column in args.next_pos().ok_or("no columns")?.split(", ") {
            let (name, ty) = column.split_once(' ').ok_or("a column needs a type")?;
            let nullable = ty.ends_with('?');
            columns.push(Column {
                name: name.to_owned(),
                ty: sql_type(ty.trim_end_matches('?'))?,
                nullable,
            });
        }
        let mut keys = vec![];
        for (arg, kind) in [
            ("key", KeyConstraintKind::Primary),
            ("unique", KeyConstraintKind::Unique),
        ] {
            if let Some(key) = args.take_key(arg) {
                let columns = self.positions(&columns, key)?;
                keys.push(KeyConstraint {
                    name: format!("{name}_{arg}"),
                    id: GlobalId(0),
                    kind,
                    columns,
                });
            }
        }
        let rows = args.take_key("rows").map_or(Ok(0), str::parse)?;
        self.rows.insert(GlobalId(self.catalog.next_id), rows);
        args.reject_next()?;
        let shard = ShardId(self.catalog.next_id);
        self.add(
            name,
            BTreeSet::new(),
            ItemKind::Table(Table {
                shard,
                columns,
                defaults: vec![],
                keys,
            }),
        );
        Ok(String::new())
    }

    /// view NAME SQL, materialized NAME SQL
    fn view(&mut self, command: &Command, materialized: bool) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let name = args.next_pos().ok_or("no name")?;
        let query_sql = args.next_pos().ok_or("no query")?.to_owned();
        args.reject_next()?;
        let (mir, names) = plan_definition(&self.catalog, &query_sql)?;
        let types = mir.types();
        let column = |(name, ty): (String, ColumnType)| Column {
            name,
            ty: ty.ty,
            nullable: ty.nullable,
        };
        let columns: Vec<Column> = names.into_iter().zip(types.clone()).map(column).collect();
        let depends_on = mir.depends_on();
        if !materialized {
            self.add(
                name,
                depends_on,
                ItemKind::View(View { columns, query_sql }),
            );
            return Ok(String::new());
        }
        let id = GlobalId(self.catalog.next_id);
        let spec = ExportSpec::MaterializedView {
            id,
            types,
            preferred_key: None,
        };
        let exec = optimize_dataflow(
            name,
            mir,
            &spec,
            &CatalogOracle::new(&self.catalog, &Sql),
            CLUSTER,
        )?;
        let plan = Plan {
            cluster: CLUSTER,
            bytes: vec![],
            hash: 0,
            shards: exec.shards,
            as_of: 0,
        };
        let (arranged_by, unique_keys) = (exec.arranged_by, exec.unique_keys);
        let text = format!("arranged by {arranged_by:?}, unique {unique_keys:?}\n");
        let view = MaterializedView {
            columns,
            query_sql,
            plan,
            arranged_by,
            unique_keys,
        };
        self.add(name, depends_on, ItemKind::MaterializedView(view));
        Ok(text)
    }

    /// index NAME on=RELATION key=COLUMN,...
    fn index(&mut self, command: &Command) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let name = args.next_pos().ok_or("no name")?;
        let on = self.id(args.take_key("on").ok_or("no relation")?)?;
        let key = args.take_key("key").ok_or("no key")?;
        let columns = self.positions(&self.columns(on), key)?;
        args.reject_next()?;
        let keys = columns
            .iter()
            .map(|c| IndexKey {
                sql: c.to_string(),
                column: Some(*c),
            })
            .collect();
        let plan = Plan {
            cluster: CLUSTER,
            bytes: vec![],
            hash: 0,
            shards: BTreeSet::new(),
            as_of: 0,
        };
        self.add(
            name,
            BTreeSet::from([on]),
            ItemKind::Index(Index { on, keys, plan }),
        );
        Ok(String::new())
    }

    /// select SQL: how a one-shot query is executed. dataflow SQL: how it is in a CLUSTER.
    fn select(&self, sql: &str, execution: Execution) -> Result<String, Box<dyn Error>> {
        let (mir, finishing, _) = plan_query(&self.catalog, sql)?;
        let options = SelectOptions {
            cluster: CLUSTER,
            execution,
            inline_materialized: false,
            reads_past: false,
            transient: GlobalId(u64::MAX),
            rows_max: None,
        };
        let exec = optimize_select(
            mir,
            finishing,
            &CatalogOracle::new(&self.catalog, &Sql),
            &options,
        )?;
        Ok(explain_physical(&exec, &CatalogNames(&self.catalog)))
    }

    /// optimized SQL: the logical plan.
    fn optimized(&self, sql: &str) -> Result<String, Box<dyn Error>> {
        let (mir, _) = plan_definition(&self.catalog, sql)?;
        let oracle = CatalogOracle::new(&self.catalog, &Sql);
        Ok(explain_optimized(
            mir,
            None,
            None,
            &oracle,
            CLUSTER,
            &CatalogNames(&self.catalog),
        )?)
    }

    /// maintained SQL: the dataflow of a materialized view.
    fn maintained(&self, sql: &str) -> Result<String, Box<dyn Error>> {
        let (mir, _) = plan_definition(&self.catalog, sql)?;
        let spec = ExportSpec::MaterializedView {
            id: GlobalId(u64::MAX),
            types: mir.types(),
            preferred_key: None,
        };
        let exec = optimize_dataflow(
            "mv",
            mir,
            &spec,
            &CatalogOracle::new(&self.catalog, &Sql),
            CLUSTER,
        )?;
        Ok(explain_dataflow(
            &exec.dataflow,
            &CatalogNames(&self.catalog),
        ))
    }

    /// rewrite SQL expect=RULE: the plan before and after one rewrite, which must change it. Of
    /// a rewrite for maintained plans, the plan after it and the logical rewrites.
    fn rewrite(&self, command: &Command) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let rule = args.take_key("expect").ok_or("no rule")?;
        let sql = args.next_pos().ok_or("no query")?;
        args.reject_next()?;
        let (mir, _) = plan_definition(&self.catalog, sql)?;
        let (mut mir, _) = inline_views(
            mir,
            &CatalogOracle::new(&self.catalog, &Sql),
            KeepViews::Nothing,
        )?;
        let text = |mir: &Mir| explain_mir(mir, &CatalogNames(&self.catalog));
        if MAINTAINED.iter().any(|(name, _)| *name == rule) {
            let mut steps = maintained_steps(mir, &self.rows).into_iter();
            let step = steps.rfind(|(name, _)| *name == rule);
            let (_, after) = step.ok_or_else(|| format!("{rule} changes nothing"))?;
            return Ok(text(&after));
        }
        for _ in 0..3 {
            for (name, rewrite) in LOGICAL.iter().chain(FINAL) {
                let before = mir.clone();
                mir = rewrite(mir);
                if *name == rule && mir != before {
                    return Ok(format!("{}=>\n{}", text(&before), text(&mir)));
                }
            }
        }
        Err(format!("{rule} changes nothing").into())
    }

    /// rules SQL: the rewrites for maintained plans that change this one.
    fn rules(&self, sql: &str) -> Result<String, Box<dyn Error>> {
        let (mir, _) = plan_definition(&self.catalog, sql)?;
        let steps = maintained_steps(mir, &self.rows);
        let names: Vec<&str> = steps.iter().map(|(name, _)| *name).collect();
        Ok(format!("[{}]\n", names.join(", ")))
    }
}

/// The rewrites for maintained plans that change this one, each with the plan after it.
fn maintained_steps(mut mir: Mir, rows: &BTreeMap<GlobalId, u64>) -> Vec<(&'static str, Mir)> {
    let maintenance = Maintenance {
        level: Level::NEWEST,
        zone: Zone::Utc,
        rows: &|id| rows.get(&id).copied().unwrap_or(0),
    };
    let settled = |mir| logical(mir, &|| Ok::<(), SqlError>(())).unwrap();
    unique_locals(&mut mir, &mut 0);
    mir = settled(dependent_joins(mir));
    let mut steps = vec![];
    for (name, rewrite) in MAINTAINED {
        if let Some(changed) = changed_by(*rewrite, &mir, &maintenance) {
            mir = settled(changed);
            steps.push((*name, fuse(mir.clone())));
        }
    }
    steps
}

fn sql_type(name: &str) -> Result<SqlType, Box<dyn Error>> {
    if let Some((precision, scale)) = name
        .strip_prefix("numeric(")
        .and_then(|m| m.trim_end_matches(')').split_once(','))
    {
        let typmod = repr::NumericTypmod {
            precision: precision.parse()?,
            scale: scale.parse()?,
        };
        return Ok(SqlType::Numeric(Some(typmod)));
    }
    if let Some(n) = name.strip_prefix("char(") {
        return Ok(SqlType::Char(Some(n.trim_end_matches(')').parse()?)));
    }
    SqlType::from_typname(name).ok_or_else(|| format!("no type {name}").into())
}

impl goldenscript::Runner for Runner {
    type Command = Command;

    fn run(
        &mut self,
        command: &Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let sql = || {
            command
                .consume_args()
                .next_pos()
                .map(str::to_owned)
                .ok_or("no query")
        };
        match command.name.as_str() {
            "table" => self.table(command),
            "view" => self.view(command, false),
            "materialized" => self.view(command, true),
            "index" => self.index(command),
            "select" => self.select(&sql()?, Execution::Auto),
            "dataflow" => self.select(&sql()?, Execution::Dataflow),
            "optimized" => self.optimized(&sql()?),
            "maintained" => self.maintained(&sql()?),
            "rewrite" => self.rewrite(command),
            "rules" => self.rules(&sql()?),
            "newest_level" => {
                self.catalog.level = Level::NEWEST;
                Ok(String::new())
            }
            name => Err(format!("invalid command {name}").into()),
        }
    }
}

#[test]
fn scripts() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/optimize/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        goldenscript::run(&mut Runner::new(), &path)
            .unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    }
}

/// An older release may have computed its rows otherwise.
#[test]
fn an_index_on_a_view_is_used_when_its_plan_was_looked_through() {
    let mut runner = Runner::new();
    let column = Column {
        name: "a".to_owned(),
        ty: SqlType::Int32,
        nullable: false,
    };
    let view = View {
        columns: vec![column],
        query_sql: "select 1 as a".to_owned(),
    };
    let on = runner.add("v", BTreeSet::new(), ItemKind::View(view));
    let key = IndexKey {
        sql: "a".to_owned(),
        column: Some(0),
    };
    let plan = Plan {
        cluster: CLUSTER,
        bytes: vec![],
        hash: 0,
        shards: BTreeSet::new(),
        as_of: 0,
    };
    let keys = vec![key];
    let index = ItemKind::Index(Index { on, keys, plan });
    let index = runner.add("i", BTreeSet::from([on]), index);
    for (examined, wanted, is_used) in [
        (Level(0), None, false),
        (Level(1), None, true),
        (Level(1), Some("it adds wrongly"), false),
        (Level(1), Some("ALTER INDEX ... REPLAN"), true),
    ] {
        runner.catalog.level = Level(1);
        runner.catalog.replans = Arc::new(Replans {
            examined,
            wanted: wanted
                .map(|why| (index, why.to_owned()))
                .into_iter()
                .collect(),
            ..Replans::default()
        });
        let mut oracle = CatalogOracle::new(&runner.catalog, &Sql);
        assert_eq!(!oracle.arrangements(on).is_empty(), is_used, "{wanted:?}");
        // The view's rows are the same in every session.
        assert!(oracle.has_kept_rows(on));
        // Replanning the index needs its key.
        oracle.with_outdated = true;
        assert_eq!(oracle.arrangements(on).len(), 1);
    }
}

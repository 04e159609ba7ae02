//! Runs the scripts in `scripts/`: SQL in, what the planner and the interpreter make of it out.
//!
//! Each line is `> statements`. Tables are kept as multisets of rows; every query is planned,
//! lowered and interpreted without any rewrite, so that a script shows what the plan means. Tags:
//! `[plan]` prints the plan, `[types]` the columns, `[params]` the parameters' types; `[tokyo]`
//! runs in a session there, which writes the day before the month.

use catalog::rules::Rule;
use catalog::types::{TypeKind, Types};
use catalog::{Catalog, Cluster, ClusterDefinition, Database, Item, ItemKind, Role, Schema};
use plan::eval::{Collections, Env, Limits};
use plan::explain::{NoNames, explain_mir};
use plan::scalar::{EvalCtx, Unmaterializable};
use plan::{Mir, ScalarExpr};
use planner::plans::{
    AddedColumn, CopyToSource, DdlPlan, DropPlan, InsertPlan, Plan, QueryPlan, Returning,
    SelectPlan, WritePlan,
};
use planner::statement::{
    AlterTypePlan, RandomDefault, RowRules, TypePlan, TypeStep, create_sql, with_random_defaults,
};
use planner::{ParamTypes, SessionView, Settings, plan_statement};
use repr::format::DateOrder;
use repr::{
    ClusterId, DatabaseId, Datum, Diff, FormatCtx, GlobalId, Level, Notice, RelationDesc, RoleId,
    Row, RowArena, SchemaId, SqlError, SqlState, SqlType, TimeZone,
};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write;
use std::sync::Arc;
use syntax::parse::parse;
use system_catalog::BuiltinCtx;
use system_catalog::functions::CatalogFunctions;

struct Runner {
    catalog: Catalog,
    tables: BTreeMap<GlobalId, Vec<(Row, Diff)>>,
    search_path: Vec<String>,
    /// The schema of the session's temporary objects.
    temporary: Option<Arc<Schema>>,
    format: FormatCtx,
}

struct TestSettings;

impl Settings for TestSettings {
    fn get(&self, name: &str) -> Option<String> {
        (name == "server_version").then(|| "15.0".to_owned())
    }
}

impl Runner {
    fn new() -> Runner {
        let mut catalog = Catalog {
            next_id: 20_000,
            level: Level::NEWEST,
            ..Catalog::default()
        };
        let (database, owner) = (DatabaseId(1), RoleId(10));
        let name = "clusterd".to_owned();
        catalog.databases.insert(
            database,
            Arc::new(Database {
                id: database,
                name: name.clone(),
            }),
        );
        catalog.roles.insert(
            owner,
            Arc::new(Role {
                id: owner,
                name,
                superuser: true,
            }),
        );
        let schema = Schema {
            id: SchemaId(2200),
            database,
            name: "public".to_owned(),
            owner,
        };
        catalog.schemas.insert(schema.id, Arc::new(schema));
        let cluster = ClusterDefinition {
            id: ClusterId(5),
            name: "quickstart".to_owned(),
            incarnation: 1,
            workers: 1,
            memory_limit_bytes: None,
            replicas: vec![],
        };
        catalog
            .clusters
            .insert(cluster.id, Arc::new(Cluster::new(cluster)));
        Runner {
            catalog,
            tables: BTreeMap::new(),
            search_path: vec!["$user".to_owned(), "public".to_owned()],
            temporary: None,
            format: FormatCtx::default(),
        }
    }

    fn execute(&mut self, sql: &str, tags: &[&str], out: &mut String) -> Result<(), SqlError> {
        self.format = if tags.contains(&"tokyo") {
            FormatCtx {
                timezone: TimeZone::parse("Asia/Tokyo").expect("a zone"),
                date_order: DateOrder::Dmy,
                ..FormatCtx::default()
            }
        } else {
            FormatCtx::default()
        };
        for parsed in parse(sql)? {
            let mut params = ParamTypes::default();
            let eval = self.eval_context();
            let session = SessionView {
                catalog: &self.catalog,
                database: "clusterd",
                search_path: &self.search_path,
                temporary: self.temporary.as_ref(),
                current_user: "clusterd",
                session_user: "clusterd",
                cluster: "quickstart",
                backend_pid: 1,
                version: "PostgreSQL 15.0",
                eval: &eval,
                settings: &TestSettings,
            };
            let plan = plan_statement(&session, &parsed.statement, &parsed.clauses, &mut params)?;
            if tags.contains(&"params") {
                let types: Vec<String> = params.finish()?.iter().map(SqlType::pg_name).collect();
                writeln!(out, "params: {}", types.join(", ")).expect("a string");
            }
            self.carry_out(plan, tags, out)?;
        }
        Ok(())
    }

    fn carry_out(&mut self, plan: Plan, tags: &[&str], out: &mut String) -> Result<(), SqlError> {
        match plan {
            Plan::Query(QueryPlan::Select(select)) => self.select(select, tags, out)?,
            Plan::Query(QueryPlan::CopyTo(copy)) => match copy.source {
                CopyToSource::Select(select) => self.select(*select, tags, out)?,
                CopyToSource::Subscribe(_) | CopyToSource::Statement(_) => {
                    writeln!(out, "{:?}", copy.options).expect("a string")
                }
            },
            // Finding the existing rows is not the planner's part.
            Plan::Write(WritePlan::Insert(InsertPlan {
                on_conflict: Some(conflict),
                ..
            })) => {
                writeln!(out, "arbiters: {:?}", conflict.arbiters).expect("a string");
                if let Some(update) = conflict.update {
                    out.push_str(&explain_mir(&update.rows, &NoNames));
                }
            }
            Plan::Write(WritePlan::Insert(insert)) => {
                self.show_plan(&insert.rows, tags, out);
                let rows = self.eval(&insert.rows)?;
                let rows = self.with_random_defaults(rows, insert.drawn)?;
                let new = |(row, diff)| Ok((self.new_row(&insert.rules, insert.table, row)?, diff));
                let rows: Vec<(Row, Diff)> =
                    rows.into_iter().map(new).collect::<Result<_, SqlError>>()?;
                self.tables.entry(insert.table).or_default().extend(rows);
            }
            Plan::Write(WritePlan::Delete(delete)) => {
                self.show_plan(&delete.rows, tags, out);
                let rows = self.eval(&delete.rows)?;
                let arity = self.arity(delete.table);
                self.returning(delete.returning.as_ref(), &rows, 0, out)?;
                let table = self.tables.entry(delete.table).or_default();
                for (row, diff) in rows {
                    table.push((Row::pack_slice(&row.unpack()[..arity]), -diff));
                }
            }
            Plan::Write(WritePlan::Update(update)) => {
                self.show_plan(&update.rows, tags, out);
                let rows = self.eval(&update.rows)?;
                let arity = self.arity(update.table);
                self.returning(update.returning.as_ref(), &rows, arity, out)?;
                let mut changes = vec![];
                for (row, diff) in rows {
                    let datums = row.unpack();
                    let new = Row::pack_slice(&datums[arity..2 * arity]);
                    changes.push((Row::pack_slice(&datums[..arity]), -diff));
                    changes.push((self.new_row(&update.rules, update.table, new)?, diff));
                }
                let table = self.tables.entry(update.table).or_default();
                table.extend(changes);
            }
            Plan::Ddl(
                DdlPlan::CreateTable(create)
                | DdlPlan::CreateView(create)
                | DdlPlan::CreateSource(create)
                | DdlPlan::CreateSequence(create),
            ) => {
                self.begin_temporary(create.temporary.schema);
                let mut item = create.item;
                self.set_rules(item.id, create.rules);
                if let ItemKind::Table(_) = item.kind {
                    item.create_sql = create_sql(&self.catalog, &item);
                }
                self.create(item, out);
                create
                    .with
                    .into_iter()
                    .for_each(|item| self.create(item, out));
            }
            Plan::Ddl(DdlPlan::CreateMaterializedView(create)) => {
                self.show_plan(&create.mir, tags, out);
                self.create(create.item, out);
            }
            Plan::Ddl(DdlPlan::CreateIndex(create)) => {
                if tags.contains(&"plan") {
                    writeln!(
                        out,
                        "keys: {}",
                        plan::explain::explain_scalars(&create.keys)
                    )
                    .expect("a string");
                }
                if let Some(rules) = create.rules {
                    self.set_rules(create.on, rules);
                }
                self.create(create.item, out);
            }
            Plan::Ddl(DdlPlan::Type(plan)) => {
                if let TypeStep::Drop { tables, .. } = &plan.step {
                    for table in tables.clone() {
                        self.carry_out(Plan::Ddl(DdlPlan::Alter(table)), tags, out)?;
                    }
                }
                self.change_type(*plan, out);
            }
            Plan::Ddl(DdlPlan::Drop(drop) | DdlPlan::DiscardTemp(drop)) => {
                show_notices(&drop.notices, out);
                self.drop(drop, out);
            }
            Plan::Ddl(DdlPlan::Alter(alter)) => {
                show_notices(&alter.notices, out);
                if let Some(drop) = alter.drop {
                    self.drop(drop, out);
                }
                if !alter.not_null.is_empty() {
                    writeln!(out, "no NULL in {:?}", alter.not_null).expect("a string");
                }
                self.change_rows(alter.id, alter.retyped, alter.added)?;
                let rows = self.tables.remove(&alter.id).unwrap_or_default();
                let new = |(row, diff)| Ok((self.new_row(&alter.passes, alter.id, row)?, diff));
                let rows = rows.into_iter().map(new).collect::<Result<_, SqlError>>()?;
                self.tables.insert(alter.id, rows);
                for key in &alter.references {
                    writeln!(out, "rows refer as {} says", key.name).expect("a string");
                }
                if let Some(rules) = alter.rules {
                    self.set_rules(alter.id, rules);
                }
                alter
                    .updates
                    .into_iter()
                    .for_each(|item| self.update(item, out));
            }
            Plan::Ddl(DdlPlan::AlterSchema {
                schema, updates, ..
            }) => {
                writeln!(out, "schema {}", schema.name).expect("a string");
                self.catalog.schemas.insert(schema.id, Arc::new(schema));
                updates.into_iter().for_each(|item| self.update(item, out));
            }
            Plan::Ddl(DdlPlan::Comment { on, text }) => {
                let comments = Arc::make_mut(&mut self.catalog.comments);
                match text {
                    Some(text) => comments.insert(on, text),
                    None => comments.remove(&on),
                };
            }
            Plan::Ddl(DdlPlan::CreateTableWithIndexes {
                table,
                indexes,
                comments,
            }) => {
                self.begin_temporary(table.temporary.schema);
                self.set_rules(table.item.id, table.rules);
                self.create(table.item, out);
                indexes
                    .into_iter()
                    .for_each(|index| self.create(index.item, out));
                Arc::make_mut(&mut self.catalog.comments).extend(comments);
            }
            Plan::NoOp { tag, notices } => {
                show_notices(&notices, out);
                writeln!(out, "{tag}").expect("a string");
            }
            Plan::Query(other) => writeln!(out, "{other:?}").expect("a string"),
            Plan::Write(other) => writeln!(out, "{other:?}").expect("a string"),
            Plan::Ddl(other) => writeln!(out, "{other:?}").expect("a string"),
            Plan::Control(other) => writeln!(out, "{other:?}").expect("a string"),
            Plan::Admin(other) => writeln!(out, "{other:?}").expect("a string"),
        }
        Ok(())
    }

    fn begin_temporary(&mut self, schema: Option<Schema>) {
        if let Some(schema) = schema.map(Arc::new) {
            self.catalog.schemas.insert(schema.id, Arc::clone(&schema));
            self.temporary = Some(schema);
        }
    }

    fn change_type(&mut self, plan: TypePlan, out: &mut String) {
        show_notices(&plan.notices, out);
        let ty = match plan.step {
            TypeStep::Create(ty) => ty,
            TypeStep::Drop { types: ids, .. } => {
                let types = Arc::make_mut(&mut self.catalog.types);
                return ids.iter().for_each(|id| drop_type(types, *id, out));
            }
            TypeStep::Alter(alter) => {
                let AlterTypePlan {
                    ty, updates, rules, ..
                } = *alter;
                self.catalog.change_type(&Arc::new(ty.clone()));
                updates.into_iter().for_each(|item| self.update(item, out));
                for (table, rules) in rules {
                    Arc::make_mut(&mut self.catalog.rules).set(table, rules);
                }
                for (table, rows) in &mut self.tables {
                    let columns = self.catalog.item(*table).and_then(|item| item.columns());
                    let (Some(labels), Some(columns)) = (ty.as_enum(), columns) else {
                        continue;
                    };
                    for row in rows {
                        let (arena, old) = (RowArena::new(), row.0.iter().zip(columns));
                        let new = old.map(|(value, c)| labels.renewed(&c.ty, value, &arena));
                        let new = Row::pack(new);
                        row.0 = new;
                    }
                }
                ty
            }
        };
        let last = ty.ids().iter().map(|id| id.0).max().unwrap_or(0);
        self.catalog.next_id = self.catalog.next_id.max(last + 1);
        match &ty.kind {
            TypeKind::Enum(labels) => {
                let labels: Vec<&str> = labels.labels.iter().map(|label| label.name()).collect();
                writeln!(out, "{} {labels:?}", ty.name)
            }
            TypeKind::Domain(domain) => writeln!(out, "{} {domain:?}", ty.name),
            TypeKind::Composite(composite) => {
                let fields = composite.names.iter().zip(&composite.types);
                let fields: Vec<String> = fields.map(|(name, ty)| format!("{name} {ty}")).collect();
                writeln!(out, "{} ({})", ty.name, fields.join(", "))
            }
        }
        .expect("a string");
        self.catalog.change_type(&Arc::new(ty));
    }

    fn drop(&mut self, drop: DropPlan, out: &mut String) {
        for loss in drop.losses {
            self.set_rules(loss.table, loss.rules);
            if let Some(item) = loss.item {
                self.catalog.items.put(Arc::new(item));
            }
        }
        let types = Arc::make_mut(&mut self.catalog.types);
        drop.types.iter().for_each(|id| drop_type(types, *id, out));
        for id in drop.ids {
            if let Some(item) = self.catalog.items.remove(&id) {
                self.catalog.names.remove(&(item.schema, item.name.clone()));
                writeln!(out, "dropped {}", item.name).expect("a string");
            }
        }
    }

    /// Gives the rows of a table other values, and values for its new columns.
    fn change_rows(
        &mut self,
        table: GlobalId,
        mut retyped: Vec<(usize, ScalarExpr)>,
        mut added: Vec<AddedColumn>,
    ) -> Result<(), SqlError> {
        if retyped.is_empty() && added.is_empty() {
            return Ok(());
        }
        let exprs = retyped.iter_mut().map(|(_, value)| value);
        exprs
            .chain(added.iter_mut().map(|column| &mut column.value))
            .for_each(bind_session_values);
        let ctx = self.eval_context();
        for ((row, _), number) in self.tables.entry(table).or_default().iter_mut().zip(0..) {
            let (old, arena) = (row.unpack(), RowArena::new());
            let mut new = old.clone();
            for (column, value) in &retyped {
                let value = value.eval(&ctx, &old, &arena);
                new[*column] = value?;
            }
            let number = [Datum::Int64(number)];
            for column in &added {
                let value = column.value.eval(&ctx, &number, &arena);
                new.push(value?);
            }
            let new = Row::pack_slice(&new);
            *row = new;
        }
        Ok(())
    }

    /// Replaces an item by its new definition.
    fn update(&mut self, item: Item, out: &mut String) {
        if let Some(old) = self.catalog.items.remove(&item.id) {
            self.catalog.names.remove(&(old.schema, old.name.clone()));
        }
        self.create(item, out);
    }

    /// The rows with the defaults that draw a value for each.
    fn with_random_defaults(
        &self,
        rows: Vec<(Row, Diff)>,
        mut defaults: Vec<RandomDefault>,
    ) -> Result<Vec<(Row, Diff)>, SqlError> {
        if defaults.is_empty() {
            return Ok(rows);
        }
        for default in &mut defaults {
            bind_session_values(&mut default.value);
        }
        with_random_defaults(rows, &defaults, &self.eval_context())
            .map(|row| Ok((row?, 1)))
            .collect()
    }

    fn set_rules(&mut self, table: GlobalId, rules: Vec<Rule>) {
        let constraints = rules.iter().filter_map(|rule| rule.constraint());
        let next_id = constraints.map(|(id, _)| id.0 + 1).max().unwrap_or(0);
        self.catalog.next_id = self.catalog.next_id.max(next_id);
        Arc::make_mut(&mut self.catalog.rules).set(table, rules);
    }

    /// The row as the table stores it.
    fn new_row(&self, rules: &RowRules, table: GlobalId, row: Row) -> Result<Row, SqlError> {
        let (mut rules, ctx) = (rules.clone(), self.eval_context());
        rules.exprs_mut().for_each(bind_session_values);
        let row = rules.complete(row, &ctx)?;
        let Some(broken) = rules.broken(&row, &ctx)? else {
            return Ok(row);
        };
        let item = &self.catalog.items[&table];
        let columns = item.columns().unwrap_or_default().iter();
        let values = row.iter().zip(columns).map(|(datum, column)| {
            (!datum.is_null()).then(|| repr::format::to_text(&column.ty, datum, &self.format))
        });
        Err(broken.error(item, &values.collect::<Vec<_>>()))
    }

    fn arity(&self, table: GlobalId) -> usize {
        let item = &self.catalog.items[&table];
        planner::names::item_desc(item).map_or(0, |desc| desc.arity())
    }

    /// Prints what RETURNING gives for the rows, which begin at a column of those of the plan.
    fn returning(
        &self,
        returning: Option<&Returning>,
        rows: &[(Row, Diff)],
        from: usize,
        out: &mut String,
    ) -> Result<(), SqlError> {
        let Some(returning) = returning else {
            return Ok(());
        };
        let mut lines = vec![];
        for (row, diff) in rows {
            let (columns, arena) = (row.unpack(), RowArena::new());
            let mut values = vec![];
            for expr in &returning.exprs {
                let value = expr.eval(&self.eval_context(), &columns[from..], &arena);
                values.push(value?);
            }
            let line = text_of(&Row::pack_slice(&values), &returning.desc);
            lines.extend((0..*diff).map(|_| line.clone()));
        }
        lines.sort();
        for line in lines {
            writeln!(out, "{line}").expect("a string");
        }
        Ok(())
    }

    fn create(&mut self, item: Item, out: &mut String) {
        writeln!(out, "{}", item.create_sql).expect("a string");
        let last_key = match &item.kind {
            ItemKind::Table(table) => table.keys.iter().map(|key| key.id.0).max(),
            _ => None,
        };
        let last = last_key.unwrap_or(0).max(item.id.0);
        self.catalog.next_id = self.catalog.next_id.max(last + 1);
        self.catalog
            .names
            .insert((item.schema, item.name.clone()), item.id);
        self.catalog.items.put(Arc::new(item));
    }

    fn show_plan(&self, mir: &Mir, tags: &[&str], out: &mut String) {
        if tags.contains(&"plan") {
            out.push_str(&explain_mir(mir, &NoNames));
        }
    }

    fn select(&self, select: SelectPlan, tags: &[&str], out: &mut String) -> Result<(), SqlError> {
        self.show_plan(&select.mir, tags, out);
        if tags.contains(&"types") {
            let columns: Vec<String> = select
                .desc
                .columns()
                .map(|(name, ty)| {
                    format!(
                        "{name} {}{}",
                        ty.ty.pg_name(),
                        if ty.nullable { "" } else { " not null" }
                    )
                })
                .collect();
            writeln!(out, "{}", columns.join(", ")).expect("a string");
        }
        if tags.contains(&"plan") || tags.contains(&"types") || tags.contains(&"params") {
            return Ok(());
        }
        let rows = self.eval(&select.mir)?;
        if select.mir.depends_on().iter().any(|id| id.is_system()) {
            self.check_optimized(&select.mir, &rows)?;
        }
        let finished = select.finishing.finish(rows)?;
        for row in finished {
            writeln!(out, "{}", text_of(&row, &select.desc)).expect("a string");
        }
        Ok(())
    }

    fn eval_context(&self) -> EvalCtx {
        let catalog = Arc::new(self.catalog.clone());
        let settings = Arc::new(TestSettings);
        let functions = CatalogFunctions::with_settings(
            catalog,
            "clusterd",
            &self.search_path,
            "clusterd",
            self.temporary.as_ref(),
            settings,
        );
        EvalCtx {
            catalog: Some(functions),
            format: self.format,
            ..EvalCtx::default()
        }
    }

    /// System relations are always interpreted, but after rewriting: that must not change the
    /// answer.
    fn check_optimized(&self, mir: &Mir, rows: &[(Row, Diff)]) -> Result<(), SqlError> {
        let sorted = |rows: &[(Row, Diff)]| {
            let mut counts = BTreeMap::<Row, Diff>::new();
            rows.iter()
                .for_each(|(row, diff)| *counts.entry(row.clone()).or_default() += diff);
            counts.retain(|_, diff| *diff != 0);
            counts
        };
        let optimized = self.eval(&optimizer::transform::pipeline::optimize(mir.clone()))?;
        assert_eq!(
            sorted(&optimized),
            sorted(rows),
            "rewriting has changed the answer"
        );
        Ok(())
    }

    fn eval(&self, mir: &Mir) -> Result<Vec<(Row, Diff)>, SqlError> {
        let mut mir = mir.clone();
        mir.visit_mut_post(&mut |node| {
            planner::mir::visit_scalars_mut(node, &mut bind_session_values)
        });
        let ctx = self.eval_context();
        let env = Env {
            collections: self,
            ctx: &ctx,
            limits: Limits::NONE,
            time: Some(1_000_000),
        };
        plan::eval::eval(&mir, &env)
    }
}

fn bind_session_values(expr: &mut ScalarExpr) {
    expr.visit_mut_post(&mut |e| {
        if let ScalarExpr::Unmaterializable(value) = e
            && *value != Unmaterializable::MzNow
        {
            *e = match value {
                Unmaterializable::CurrentUser | Unmaterializable::CurrentDatabase => {
                    ScalarExpr::literal(Datum::String("clusterd"), SqlType::Name)
                }
                Unmaterializable::Random { call } => {
                    ScalarExpr::literal(Datum::Int64(i64::from(*call)), SqlType::Int64)
                }
                Unmaterializable::Setting(name) => match TestSettings.get(name) {
                    Some(value) => ScalarExpr::literal(Datum::String(&value), SqlType::Text),
                    None => ScalarExpr::null(SqlType::Text),
                },
                other => ScalarExpr::null(other.typ().ty),
            };
        }
    });
}

impl Collections for Runner {
    fn rows(&self, id: GlobalId) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        if id.is_system() {
            let ctx = BuiltinCtx {
                catalog: &self.catalog,
                reader: None,
                database: "clusterd",
                search_path: &self.search_path,
                state: None,
                lists_materialized: false,
            };
            let rows = match planner::builtin::by_id(id) {
                Some(relation) if relation.name == "mz_relation_sizes" => {
                    let mut table = system_catalog::table::Table::new(relation);
                    system_catalog::size::relation_sizes(&ctx, &Default::default(), &mut table);
                    table.into_rows()
                }
                _ => system_catalog::rows(id, &ctx).unwrap_or_default(),
            };
            return Ok(Arc::new(rows.into_iter().map(|row| (row, 1)).collect()));
        }
        let sql = self.catalog.item(id).and_then(|item| item.query_sql());
        let Some(sql) = sql else {
            let mut rows = self.tables.get(&id).cloned().unwrap_or_default();
            plan::eval::consolidate(&mut rows)?;
            return Ok(Arc::new(rows));
        };
        let mir = planner::statement::plan_stored_query(&self.catalog, id, sql)?;
        self.eval(&mir).map(Arc::new)
    }
}

fn drop_type(types: &mut Types, id: GlobalId, out: &mut String) {
    if let Some(ty) = types.remove(id) {
        writeln!(out, "dropped {}", ty.name).expect("a string");
    }
}

fn show_notices(notices: &[Notice], out: &mut String) {
    for notice in notices {
        writeln!(out, "{}: {}", notice.severity, notice.message).expect("a string");
    }
}

fn text_of(row: &Row, desc: &RelationDesc) -> String {
    let ctx = EvalCtx::default();
    let mut cells = vec![];
    for (datum, ty) in row.iter().zip(&desc.types) {
        let mut text = String::new();
        match datum {
            Datum::Null => text.push_str("NULL"),
            datum => repr::format::write_text(&ty.ty, datum, &ctx.format, &mut text)
                .expect("strings take all text"),
        }
        cells.push(text);
    }
    cells.join("|")
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &Self::Command,
        context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut tags: Vec<&str> = context.tags.iter().map(String::as_str).collect();
        tags.sort_unstable();
        let mut out = String::new();
        if let Err(e) = self.execute(&command.name, &tags, &mut out) {
            write!(out, "ERROR {}", e.sqlstate)?;
            if let Some(position) = e.position {
                write!(out, " at {position}")?;
            }
            writeln!(out, ": {}", e.message)?;
            if let Some(detail) = e.detail.clone() {
                writeln!(out, "DETAIL: {detail}")?;
            }
            if let Some(hint) = e.hint.clone() {
                writeln!(out, "HINT: {hint}")?;
            }
        }
        Ok(out)
    }
}

fn run(name: &str) {
    let path = format!("{}/tests/scripts/{name}", env!("CARGO_MANIFEST_DIR"));
    goldenscript::run(&mut Runner::new(), path).expect("the script's output is as recorded");
}

macro_rules! scripts {
    ($($name:ident),* $(,)?) => {
        $(#[test] fn $name() { run(stringify!($name)); })*

        const LISTED: &[&str] = &[$(stringify!($name)),*];
    };
}

#[test]
fn every_script_is_listed() {
    for entry in std::fs::read_dir("tests/scripts").expect("the folder of scripts") {
        let name = entry.expect("an entry").file_name();
        assert!(
            LISTED.iter().any(|listed| name == **listed),
            "add {name:?} to `scripts!`"
        );
    }
}

scripts!(
    syntax_errors_have_positions,
    names_resolve_through_the_search_path,
    temporary_objects_are_found_first,
    literals_and_operators_get_postgres_types,
    aggregates_follow_sql,
    joins_keep_multiplicities_and_nulls,
    subqueries_mean_what_sql_says,
    subqueries_tell_equal_values_apart,
    set_operations_count_rows,
    dml_plans_whole_rows,
    conflicts_name_a_constraint,
    returning_sees_joined_tables,
    aggregates_stay_and_arrays_are_stacked,
    numbers_and_modifiers_mean_what_postgres_says,
    numerics_have_as_many_digits_as_needed,
    odd_input_and_untyped_nulls_follow_postgres,
    definitions_are_stored_with_full_names,
    parameters_get_their_types_from_context,
    statements_around_queries,
    columns_come_and_go,
    objects_have_comments,
    tables_are_like_others,
    psql_describes_the_catalog,
    drivers_look_types_up,
    clusters_and_nodes_are_administered,
    constants_of_definitions_stay_what_they_are,
    spread_and_bits_are_aggregated,
    functions_of_text_and_times_follow_postgres,
    random_numbers_are_drawn_per_call_and_row,
    errors_point_at_their_cause,
    operators_bind_as_in_postgres,
    rows_are_null_when_their_fields_are,
    columns_of_using_have_the_common_type,
    columns_are_named_as_in_postgres,
    lateral_items_share_one_namespace,
    output_names_stand_for_their_expressions,
    null_constants_decide_strict_calls,
    equal_rows_are_one_in_set_operations,
    tables_get_and_lose_constraints,
    definitions_follow_the_names_of_what_they_read,
    functions_return_rows_in_step,
    recursive_queries_find_rows_in_steps,
    groups_come_in_sets,
    rows_keep_the_rules_of_their_table,
    rows_can_be_locked,
    windows_follow_postgres,
    unique_indexes_are_keys,
    foreign_keys_refer_to_keys,
    enums_are_ordered_as_declared,
    domains_check_their_values,
    composite_values_are_rows_with_names,
);

/// What reads a view relies on the types that it was stored with. Release 0.1.0 took
/// `nullif(2, 2.5)` for an integer.
#[test]
fn columns_of_stored_views_keep_their_types() {
    let mut runner = Runner::new();
    let create = "create view v as select nullif(2, 2.5) as x";
    runner
        .execute(create, &[], &mut String::new())
        .expect("a view");
    let stored = runner.catalog.items.values().next().expect("the view");
    let (id, mut item) = (stored.id, Item::clone(stored));
    let ItemKind::View(view) = &mut item.kind else {
        panic!("v is no view");
    };
    let sql = view.query_sql.clone();
    view.columns[0].ty = SqlType::Int32;
    runner.catalog.items.put(Arc::new(item));
    let mir = planner::statement::plan_stored_query(&runner.catalog, id, &sql).expect("a plan");
    assert_eq!(mir.types()[0].ty, SqlType::Int32);
    let rows = runner.eval(&mir).expect("rows");
    assert_eq!(rows, vec![(Row::pack_slice(&[Datum::Int32(2)]), 1)]);
}

/// Release 0.1.0 took what PostgreSQL refuses, and its definitions are still there.
#[test]
fn stored_definitions_stay_readable() {
    let runner = Runner::new();
    for (sql, expected) in [
        ("select array_agg(null), array_agg('x')", "{NULL}|{x}"),
        ("select array_length(null, 1), -'5'", "NULL|-5"),
        ("select row() = row()", "t"),
        (
            "select z from (select 1 as y, 2 as z from (select 1) s group by y) q",
            "2",
        ),
        (
            "select y from (select 1 as y, 2 as y from (select 1) s group by y) q (y, z)",
            "1",
        ),
        (
            "select l.w from (select 1 as v) a join ((select 2 as v) b join lateral (select v as w) l on true) on true",
            "2",
        ),
    ] {
        let no_view = GlobalId(0);
        let mir = planner::statement::plan_stored_query(&runner.catalog, no_view, sql)
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
        let types = mir.types().into_iter().map(|ty| (String::new(), ty));
        let rows = runner.eval(&mir).expect("rows");
        let texts: Vec<String> = rows
            .iter()
            .map(|(row, _)| text_of(row, &RelationDesc::from_columns(types.clone())))
            .collect();
        assert_eq!(texts, [expected], "{sql}");
    }
}

/// A view below gets a column whose name others have, too.
#[test]
fn definitions_keep_their_columns() {
    let mut runner = Runner::new();
    let mut out = String::new();
    let setup = "create table t (id int, x int); create table b (id int, n int); create view a as select id from t;
        insert into t values (1, 10), (2, 20); insert into b values (1, 5), (3, 6)";
    runner.execute(setup, &[], &mut out).expect("the setup");
    let definitions = [
        ("select * from a", "select a.id from public.a"),
        (
            "select a.*, 7 as n from a",
            "select a.id, 7 as n from public.a",
        ),
        (
            "select * from a natural join b",
            "select a.id, b.n from public.a join public.b USING (id)",
        ),
        (
            "select * from a u natural full join b order by n limit 9",
            "select id, b.n from public.a u full join public.b USING (id) order by n limit 9",
        ),
        (
            "select n from a join b using (id) where n > 1",
            "select b.n from public.a join public.b using (id) where b.n > 1",
        ),
        (
            "select id, (select n from a where a.id = b.id) as top from b",
            "select id, (select b.n from public.a where a.id = b.id) as top from public.b",
        ),
        (
            "select * from a union select n from b",
            "select a.id from public.a union select n from public.b",
        ),
        (
            "select id from b where exists (select * from a b where n = 5)",
            "select id from public.b where exists (select b.id from public.a b where public.b.n = 5)",
        ),
    ];
    let mut views = vec![];
    for (i, (sql, stored)) in definitions.into_iter().enumerate() {
        let create = format!("create view v{i} as {sql}");
        let outcome = runner.execute(&create, &[], &mut out);
        outcome.unwrap_or_else(|e| panic!("{sql}: {e}"));
        let items = runner.catalog.items.values();
        let view = items.max_by_key(|item| item.id).expect("the view");
        let ItemKind::View(definition) = &view.kind else {
            panic!("{sql} is no view")
        };
        assert_eq!(definition.query_sql, stored, "{sql}");
        // Release 0.1.0 stored the text as it was written, but for the names of relations.
        let old = sql
            .replace(" a u", " public.a u")
            .replace("from a", "from public.a");
        let old = old
            .replace("from b", "from public.b")
            .replace("join b", "join public.b");
        let lasting = planner::statement::stable_query(&runner.catalog, view.id, &old);
        assert_eq!(lasting.expect("a text"), stored, "{old}");
        views.push((view.id, stored));
    }
    let rows = |runner: &Runner, views: &[(GlobalId, &str)]| -> Vec<Vec<Row>> {
        let of_view = |(id, sql): &(GlobalId, &str)| {
            let mir = planner::statement::plan_stored_query(&runner.catalog, *id, sql)
                .unwrap_or_else(|e| panic!("{sql}: {e}"));
            let rows = runner.eval(&mir).expect("rows");
            let mut rows: Vec<Row> = rows.into_iter().map(|(row, _)| row).collect();
            rows.sort();
            rows
        };
        views.iter().map(of_view).collect()
    };
    let before = rows(&runner, &views);
    let more = "create or replace view a as select id, x as n from t";
    runner.execute(more, &[], &mut out).expect("a column more");
    assert_eq!(rows(&runner, &views), before);
    // In release 0.1.0 the star stayed.
    views[0].1 = "select * from public.a";
    assert_eq!(rows(&runner, &views), before);
}

/// Object-relational mappers write such conditions.
#[test]
fn conditions_may_have_thousands_of_terms() {
    for (word, expected) in [("OR", "2\n3\n"), ("AND", "")] {
        let terms: Vec<String> = (2..5_000).map(|i| format!("x = {i}")).collect();
        let condition = terms.join(&format!(" {word} "));
        let sql = format!("SELECT x FROM (VALUES (1), (2), (3)) v (x) WHERE {condition}");
        let mut out = String::new();
        let outcome = Runner::new().execute(&sql, &[], &mut out);
        outcome.expect("a long condition");
        assert_eq!(out, expected, "{word}");
    }
}

/// Deep or long statements end in an error, not in a stack overflow: the stack is that of the
/// server's threads (`host::STACK_BYTES`).
#[test]
fn recursion_bombs_are_refused() {
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    let refused = thread.spawn(refuse_recursion_bombs).expect("a thread");
    refused.join().expect("all are refused");
}

fn refuse_recursion_bombs() {
    let runner = Runner::new();
    let eval = EvalCtx::default();
    let session = SessionView {
        catalog: &runner.catalog,
        database: "clusterd",
        search_path: &[],
        temporary: None,
        current_user: "clusterd",
        session_user: "clusterd",
        cluster: "quickstart",
        backend_pid: 1,
        version: "",
        eval: &eval,
        settings: &TestSettings,
    };
    let bombs = [
        format!("SELECT {}1{}", "(".repeat(20_000), ")".repeat(20_000)),
        format!("SELECT 1{}", "+1".repeat(20_000)),
        format!("SELECT {}1", "- ".repeat(20_000)),
        format!("SELECT {} true", "NOT ".repeat(20_000)),
        format!("SELECT 1{}", " UNION SELECT 1".repeat(20_000)),
        format!(
            "SELECT * FROM {}(SELECT 1) a{}",
            "(SELECT * FROM ".repeat(500),
            ") a".repeat(500)
        ),
        format!(
            "SELECT {}1{}",
            "CASE WHEN true THEN ".repeat(5_000),
            " END".repeat(5_000)
        ),
        format!("SELECT 1{}", "::int".repeat(20_000)),
        format!("SELECT {}1{}", "abs(".repeat(5_000), ")".repeat(5_000)),
        format!("SELECT {}1{}", "ARRAY[".repeat(5_000), "]".repeat(5_000)),
        format!("SELECT 1{}", " ISNULL".repeat(20_000)),
        format!("SELECT true{}", " IN (true)".repeat(20_000)),
        format!("SELECT 1{}", " BETWEEN 1 AND 2".repeat(20_000)),
        format!(
            "SELECT CASE{} END",
            " WHEN true AND true THEN 1".repeat(20_000)
        ),
    ];
    for bomb in bombs {
        let outcome = parse(&bomb).and_then(|parsed| {
            plan_statement(
                &session,
                &parsed[0].statement,
                &parsed[0].clauses,
                &mut ParamTypes::default(),
            )
        });
        let error = outcome.expect_err("a bomb was taken for a statement");
        assert!(
            matches!(
                error.sqlstate,
                SqlState::STATEMENT_TOO_COMPLEX | SqlState::SYNTAX_ERROR
            ),
            "{}: {error}",
            &bomb[..40]
        );
    }
}

//! CREATE VIEW and CREATE MATERIALIZED VIEW.

use super::policy::options::{check_readers_protected, view_security};
use super::temporary::TemporaryPlan;
use crate::func::text_search::instead_of_setting;
use crate::lower::lower;
use crate::mir::level::not_yet;
use crate::mir::visit_scalars;
use crate::plans::{CreateDataflowPlan, CreateItemPlan, DdlPlan, Plan, ReplacementPlan};
use crate::query::{NameUse, NaturalUse, QueryContext, root_relation};
use crate::session::SessionView;
use crate::statement::StatementContext;
use crate::statement::ddl::table::check_free;
use crate::statement::ddl::temporary::{are_temporary, schema_of_new};
use crate::statement::definition::stored::plan_query;
use crate::statement::definition::time_columns::time_columns;
use crate::statement::rights::Needs;
use crate::types::coerce::LiteralRewrite;
use catalog::{Column, Item, ItemKind, MaterializedView, Plan as StoredPlan, View};
use plan::scalar::Unmaterializable;
use plan::scalar::func::{JsonRows, lists_labels, quote_literal};
use plan::{Mir, ScalarExpr, TableFunc};
use repr::{Feature, GlobalId, Level, Notice, RelationDesc, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{CreateView, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

pub(crate) fn create_view(
    scx: &StatementContext<'_>,
    create: &CreateView,
    temporary: bool,
) -> Result<Plan, SqlError> {
    if temporary && create.materialized {
        return Err(unsupported_feature("a temporary materialized view"));
    }
    let name = Name::new(&create.name)?;
    let schema = schema_of_new(scx.session, &name, temporary)?;
    let tag = if create.materialized {
        "CREATE MATERIALIZED VIEW"
    } else {
        "CREATE VIEW"
    };
    let existing = scx.session.catalog.item_by_name(schema.id, &name.name);
    let replaced = match (existing, create.or_replace) {
        (Some(old), true) => {
            check_replaceable(scx.session, old, create)?;
            Some(old)
        }
        (_, _) => {
            if let Some(plan) =
                check_free(scx.session, schema.id, &name, create.if_not_exists, tag)?
            {
                return Ok(plan);
            }
            None
        }
    };
    let planner = QueryContext::of_definition(scx.session)
        .with_clauses(scx.clauses.clone())
        .with_reader(None);
    planner.inlining.is_maintained.set(create.materialized);
    let (hir, mut desc) = root_relation(&planner, &create.query)?;
    if planner.is_random() {
        // The view would mean something else each time it is used.
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use random() in a view",
        )
        .with_detail("Its value is drawn once for a statement that is run.")
        .with_hint("Call it in the queries that read the view."));
    }
    let query_sql = independent_text(&create.query_text, create.query_start, &planner)?;
    let mir = if create.materialized {
        // Plan the dataflow from the stored text, since a query may compute the view from that
        // text.
        plan_query(scx.session.catalog, scx.session.database, &query_sql)?
    } else {
        lower(hir)?
    };
    if !create.materialized {
        // Every node plans the text. The optimizer checks the plan of a materialized view.
        crate::mir::level::check_definition(&mir, scx.session.catalog.level)?;
    }
    name_columns(&mut desc, create)?;
    for column in &desc.types {
        crate::mir::level::check_type(&column.ty, scx.session.catalog.level)?;
    }
    let depends_on: BTreeSet<GlobalId> = mir
        .depends_on()
        .into_iter()
        .filter(|id| id.is_user())
        .collect();
    if !schema.is_temporary() && are_temporary(scx.session, &depends_on) {
        return create_view_of_temporary(scx, create, &name);
    }
    let id = replaced.map_or(GlobalId(scx.session.catalog.next_id), |old| old.id);
    if depends_on.contains(&id) || reaches(scx.session, &depends_on, id) {
        return Err(SqlError::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!(
                "infinite recursion detected in rules for relation \"{}\"",
                name.name
            ),
        ));
    }
    let columns: Vec<Column> = desc
        .columns()
        .map(|(name, ty)| Column {
            name: name.to_owned(),
            ty: ty.ty.clone(),
            nullable: ty.nullable,
        })
        .collect();
    let readers = replaced
        .map(|_| maintained_readers(scx.session, id))
        .unwrap_or_default();
    if let Some(old) = replaced {
        check_replacement(old, &columns)?;
        if !readers.is_empty() {
            check_materializable(scx.session, &mir)?;
            let (mut needs, named) = (scx.needs.borrow_mut(), planner.take_needs());
            needs.extend(&named);
            // Dataflows begin to read the new inputs at once.
            let inputs = Needs::of_inputs(&depends_on).with_columns_of(&named);
            needs.extend(&inputs.of_view(scx.session.catalog, old));
        }
    }
    let kind = if create.materialized {
        check_materializable(scx.session, &mir)?;
        scx.needs.borrow_mut().extend(&planner.take_needs());
        let cluster = match replaced.and_then(|old| old.cluster()) {
            Some(cluster) => cluster,
            None => {
                let name = create.cluster.as_ref().map(fold);
                scx.session.cluster(name.as_deref())?.id
            }
        };
        ItemKind::MaterializedView(MaterializedView {
            columns,
            query_sql,
            plan: empty_plan(cluster),
            arranged_by: vec![],
            unique_keys: vec![],
        })
    } else {
        ItemKind::View(View { columns, query_sql })
    };
    let mut item = Item {
        id,
        schema: schema.id,
        name: name.name,
        owner: replaced.map_or(scx.session.role()?.id, |old| old.owner),
        create_sql: String::new(),
        depends_on,
        version: 1,
        kind,
    };
    item.create_sql = crate::statement::create_sql(scx.session.catalog, &item);
    // Running subscriptions and sinks would take the stored constant for the value.
    if let Some(old) = replaced
        && time_columns(old)? != time_columns(&item)?
    {
        return Err(SqlError::unsupported(
            "changing which columns of a materialized view are now()",
            "Drop the view, and create it again.",
        ));
    }
    let security = view_security(scx.session.catalog, &item, &create.options)?;
    if !readers.is_empty() {
        let mut after = scx.session.catalog.clone();
        if let Some(security) = &security {
            after.set_security(id, security);
        }
        after.items.put(Arc::new(item.clone()));
        scx.session.guard()?.check_new_plans(&after, &readers)?;
        check_readers_protected(scx.session.catalog, &after, Some(id))?;
    }
    Ok(if create.materialized {
        let planned = CreateDataflowPlan {
            item,
            mir,
            desc,
            has_row_security: security.is_some_and(|security| security.is_enabled),
        };
        Plan::Ddl(match replaced {
            None => DdlPlan::CreateMaterializedView(planned),
            Some(_) => DdlPlan::ReplaceMaterializedView(Box::new(ReplacementPlan {
                clauses: scx.clauses.clone(),
                create: planned,
                statement: Arc::new(create.clone()),
                retain_us: None,
            })),
        })
    } else {
        Plan::Ddl(DdlPlan::CreateView(CreateItemPlan {
            item,
            rules: vec![],
            replaces: replaced.map(|old| old.id),
            security,
            notices: vec![],
            with: vec![],
            temporary: TemporaryPlan::default(),
        }))
    })
}

/// A view ends with the temporary relations that it reads.
fn create_view_of_temporary(
    scx: &StatementContext<'_>,
    create: &CreateView,
    name: &Name,
) -> Result<Plan, SqlError> {
    if create.materialized {
        let message = "materialized views must not use temporary tables or views";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let mut plan = create_view(scx, create, true)?;
    if let Plan::Ddl(DdlPlan::CreateView(create)) = &mut plan {
        let message = format!("view \"{}\" will be a temporary view", name.name);
        create.notices.push(Notice::plain(message));
    }
    Ok(plan)
}

/// The materialized views and indexes whose dataflows compute a view.
pub(super) fn maintained_readers(session: &SessionView<'_>, view: GlobalId) -> Vec<GlobalId> {
    let maintained = session.catalog.items.maintained();
    let readers =
        maintained.filter(|item| item.id == view || reaches(session, &item.depends_on, view));
    readers.map(|item| item.id).collect()
}

/// Whether one of the items depends on `id`, transitively.
pub(super) fn reaches(session: &SessionView<'_>, from: &BTreeSet<GlobalId>, id: GlobalId) -> bool {
    let mut seen: BTreeSet<GlobalId> = from.clone();
    let mut queue: Vec<GlobalId> = from.iter().copied().collect();
    while let Some(next) = queue.pop() {
        if next == id {
            return true;
        }
        for dependency in session
            .catalog
            .item(next)
            .iter()
            .flat_map(|i| &i.depends_on)
        {
            if seen.insert(*dependency) {
                queue.push(*dependency);
            }
        }
    }
    false
}

/// A maintained dataflow reads durable collections, and nothing of the session that made it.
pub(super) fn check_materializable(session: &SessionView<'_>, mir: &Mir) -> Result<(), SqlError> {
    check_scalars(mir, session.catalog.level)?;
    for id in mir.depends_on() {
        if let Some(builtin) = crate::builtin::by_id(id) {
            let message = format!(
                "cannot materialize a query over the system relation \"{}.{}\"",
                builtin.schema, builtin.name
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let Some(item) = session.catalog.item(id) else {
            continue;
        };
        if let ItemKind::View(view) = &item.kind {
            let inner = crate::statement::plan_stored_query(session.catalog, id, &view.query_sql)?;
            check_materializable(session, &inner)?;
        }
    }
    Ok(())
}

/// Refuses values that change from statement to statement; `mz_now()` and `now()` may become a
/// temporal filter: the optimizer decides.
fn check_scalars(mir: &Mir, level: Level) -> Result<(), SqlError> {
    let (mut found, mut labels, mut runs_statements) = (None, false, false);
    let (mut now_in_filter, mut now_elsewhere, mut of_search) = (false, false, None);
    mir.visit(&mut |node| {
        visit_scalars(node, &mut |scalar| {
            scalar.visit(&mut |e| {
                if let ScalarExpr::Unmaterializable(value) = e
                    && *value != Unmaterializable::MzNow
                {
                    if *value == Unmaterializable::Now {
                        let is_filter = matches!(node, Mir::Filter { .. });
                        now_in_filter |= is_filter;
                        now_elsewhere |= !is_filter;
                    } else if let Unmaterializable::Setting(name) = value
                        && let Some(hint) = instead_of_setting(name)
                    {
                        of_search = Some(SqlError::unsupported(
                            &format!("a maintained view that depends on {name}"),
                            hint,
                        ));
                    } else {
                        found = Some(function_name(value));
                    }
                }
                if let ScalarExpr::Call { func, ty, .. } = e {
                    labels |= lists_labels(func.name()) || reads_labels(func.name(), ty);
                    if func.calls_routine() {
                        runs_statements = true;
                    } else if func.def().reads_catalog {
                        found = Some(func.name());
                    }
                }
            });
        });
        if let Mir::FlatMap {
            func: TableFunc::Json(JsonRows::Record { columns, .. }),
            ..
        } = node
        {
            labels |= columns.iter().any(|column| column.ty.as_enum().is_some());
        }
    });
    if let Some(error) = of_search {
        return Err(error);
    }
    if runs_statements {
        return Err(
            unsupported_feature("maintaining a plain view whose function runs statements").with_hint(
                "Call the function in the materialized view or the subscription itself, or materialize that view.",
            ),
        );
    }
    if labels {
        // The dataflow would not know labels that are added later.
        let what =
            "a materialized view that reads values of an enum type from text, or lists its labels,";
        return Err(unsupported_feature(what)
            .with_hint("Compare the text instead: write the enum value as status::text."));
    }
    match found {
        None if now_elsewhere && !level.has(Feature::TemporalExpressions) => Err(not_yet(
            "now() outside of the conditions of a maintained view",
        )),
        None if now_in_filter && !level.has(Feature::NowInViews) => {
            Err(not_yet("now() in a maintained view"))
        }
        None => Ok(()),
        Some(name) => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot materialize call to {name}"),
        )
        .with_hint(
            "Its value depends on the session or the statement. now() and current_date can be \
             compared with a column, as in: ts > now() - interval '1 day'.",
        )),
    }
}

/// Whether the function makes values of an enum type from something else.
fn reads_labels(func: &str, ty: &SqlType) -> bool {
    ty.as_enum().is_some() && (func == "text_to_value" || func.contains("json"))
}

fn function_name(value: &Unmaterializable) -> &'static str {
    match value {
        Unmaterializable::MzNow => "mz_now",
        Unmaterializable::Now => "now",
        Unmaterializable::Clock => "clock_timestamp",
        Unmaterializable::CurrentDatabase => "current_database",
        Unmaterializable::CurrentUser => "current_user",
        Unmaterializable::SessionUser => "session_user",
        Unmaterializable::CurrentSchema => "current_schema",
        Unmaterializable::CurrentSchemas { .. } => "current_schemas",
        Unmaterializable::Version => "version",
        Unmaterializable::BackendPid => "pg_backend_pid",
        Unmaterializable::Setting(_) => "current_setting",
        Unmaterializable::Random { .. } => "random",
        Unmaterializable::SequenceNumber { sequence: None } => "lastval",
        Unmaterializable::SequenceNumber { sequence: Some(_) } => "currval",
    }
}

/// A plan that is still to be made.
pub(super) fn empty_plan(cluster: repr::ClusterId) -> StoredPlan {
    StoredPlan {
        cluster,
        bytes: vec![],
        hash: 0,
        shards: BTreeSet::new(),
        as_of: 0,
    }
}

/// The text of a planned definition as it means the same to every session: relations are named with
/// their schema, and constants that depend on settings (`'2024-01-01 00:00'::timestamptz`) have the
/// form that the default ones understand. `start` is the position of the text's first character.
pub(crate) fn independent_text(
    text: &str,
    start: usize,
    planner: &QueryContext<'_>,
) -> Result<String, SqlError> {
    let mut uses = planner.take_uses();
    let rewritten = planner.take_rewritten();
    if !rewritten.is_empty() {
        let places = syntax::parse::token_places(text)?;
        for LiteralRewrite { position, text } in rewritten.into_iter().rev() {
            if position == 0 {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!("a constant that means {} has no type of its own", quote_literal(&text)),
                )
                .with_hint("What it means depends on the session's settings. Write its type with it, as in DATE '2024-12-25'."));
            }
            let first = (position + 1).saturating_sub(start);
            if let Some(after) = places.get(&first) {
                uses.push(NameUse {
                    start: position,
                    end: after + start - 1,
                    full_name: quote_literal(&text),
                });
            }
        }
    }
    uses.extend(without_natural(text, start, planner.take_naturals()));
    Ok(replaced(text, start, uses))
}

/// The changes that turn NATURAL joins into such with a condition.
fn without_natural(text: &str, start: usize, naturals: Vec<NaturalUse>) -> Vec<NameUse> {
    const NATURAL: &str = "natural";
    let chars: Vec<char> = text.chars().map(|c| c.to_ascii_lowercase()).collect();
    let mut changes = vec![];
    for natural in naturals {
        let before = natural.start.saturating_sub(start).min(chars.len());
        let is_word = |place: &usize| {
            let word = chars[*place..before].iter().take(NATURAL.len());
            word.copied().eq(NATURAL.chars())
        };
        let Some(place) = (0..before).rev().find(is_word) else {
            continue;
        };
        let word = start + place;
        changes.push(NameUse {
            start: word,
            // With the space after it.
            end: word + NATURAL.len() + 1,
            full_name: String::new(),
        });
        changes.push(NameUse {
            start: natural.end,
            end: natural.end,
            full_name: format!(" {}", natural.condition),
        });
    }
    changes
}

/// The text with other words in some places.
fn replaced(text: &str, start: usize, mut uses: Vec<NameUse>) -> String {
    uses.sort_by_key(|u| u.start);
    uses.dedup();
    let chars: Vec<char> = text.chars().collect();
    let mut out = String::with_capacity(text.len());
    let mut done = 0;
    for name in uses {
        let (Some(from), Some(to)) = (name.start.checked_sub(start), name.end.checked_sub(start))
        else {
            continue;
        };
        if from < done || to > chars.len() {
            continue;
        }
        out.extend(&chars[done..from]);
        out.push_str(&name.full_name);
        done = to;
    }
    out.extend(&chars[done..]);
    out
}

/// Applies the view's own column names.
fn name_columns(desc: &mut RelationDesc, create: &CreateView) -> Result<(), SqlError> {
    if create.columns.len() > desc.arity() {
        let what = if create.materialized {
            "CREATE MATERIALIZED VIEW"
        } else {
            "CREATE VIEW"
        };
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("{what} specifies more column names than columns"),
        ));
    }
    for (name, ident) in desc.names.iter_mut().zip(&create.columns) {
        *name = fold(ident);
    }
    for (i, name) in desc.names.iter().enumerate() {
        if desc.names[..i].contains(name) {
            let at = create.columns.get(i).map_or(0, |c| position(c.span));
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            )
            .at(at));
        }
    }
    if let Some((name, _)) = desc.columns().find(|(_, ty)| ty.ty == SqlType::Void) {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("column \"{name}\" has pseudo-type void"),
        ));
    }
    Ok(())
}

/// OR REPLACE keeps the kind of an object, and its CLUSTER.
fn check_replaceable(
    session: &SessionView<'_>,
    old: &Item,
    create: &CreateView,
) -> Result<(), SqlError> {
    let (kind, is_of_kind) = if create.materialized {
        let is_of_kind = matches!(old.kind, ItemKind::MaterializedView(_));
        ("materialized view", is_of_kind)
    } else {
        ("view", matches!(old.kind, ItemKind::View(_)))
    };
    if !is_of_kind {
        let message = format!("\"{}\" is not a {kind}", old.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if create.materialized && !session.catalog.level.has(Feature::ViewReplacement) {
        return Err(SqlError::needs_upgrade("OR REPLACE of a materialized view"));
    }
    if let Some(name) = create.cluster.as_ref().map(fold)
        && old.cluster() != Some(session.cluster(Some(&name))?.id)
    {
        return Err(SqlError::unsupported(
            "moving a materialized view to another cluster",
            "Leave IN CLUSTER out, or create a second view there.",
        ));
    }
    Ok(())
}

/// OR REPLACE may only add columns at the end.
fn check_replacement(old: &Item, columns: &[Column]) -> Result<(), SqlError> {
    let Some(before) = old.columns() else {
        return Ok(());
    };
    if before.len() > columns.len() {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "cannot drop columns from view",
        ));
    }
    for (old, new) in before.iter().zip(columns) {
        if old.name != new.name {
            let message = format!(
                "cannot change name of view column \"{}\" to \"{}\"",
                old.name, new.name
            );
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if old.ty != new.ty {
            let message = format!(
                "cannot change data type of view column \"{}\" from {} to {}",
                old.name,
                old.ty.pg_name(),
                new.ty.pg_name()
            );
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
    }
    Ok(())
}

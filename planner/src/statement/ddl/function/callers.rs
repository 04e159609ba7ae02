//! The stored definitions that call functions, and what they depend on through them.
//!
//! None of this is stored: a text that has the full name of a function is planned to find out.
//!
//! Names in a body are looked up whenever a caller is planned, but dataflows and stored keys keep
//! what they meant at first. So [`check_bindings`] refuses each change of the catalog after which
//! they would mean something else: a better overload, a table earlier in the path, a column that
//! hides a parameter.

use super::Affected;
use crate::query::inline::{InlineMode, body};
use crate::query::mentions::Mentions;
use crate::query::{self, QueryContext};
use crate::signature::{current_type, described};
use crate::statement::ddl::types::domain::value_scope;
use crate::statement::ddl::types::usage::{texts_of, texts_of_type};
use crate::statement::definition::stored::{
    mentions_of_default, mentions_of_expr, mentions_of_query, schema_planner,
};
use crate::statement::rights::{Needs, name_of};
use catalog::functions::{BodyForm, TypeRef, UserFunction};
use catalog::item::keys_of;
use catalog::rules::Rule;
use catalog::{Catalog, Item, ItemKind, Subject};
use repr::{GlobalId, SchemaId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::name::quote;

/// An object whose stored text can call functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Caller {
    /// Also a materialized one.
    View(GlobalId),
    Index(GlobalId),
    /// A UNIQUE index.
    Key {
        table: GlobalId,
        id: GlobalId,
    },
    Check {
        table: GlobalId,
        id: GlobalId,
    },
    Default {
        table: GlobalId,
        column: usize,
    },
    Generated {
        table: GlobalId,
        column: usize,
    },
    Domain(GlobalId),
    /// A function's signature, its defaults, and a body that is not a string.
    Function(GlobalId),
}

/// The objects that the names in a caller's text resolve to.
#[derive(Debug, Default)]
pub struct Bindings {
    /// Functions, also indirect ones, and the relations and types that they name.
    pub objects: BTreeSet<GlobalId>,
    /// The function of each call, in the order of planning.
    calls: Vec<GlobalId>,
    columns: BTreeSet<(GlobalId, i16)>,
    /// Columns that the functions use as parts of whole rows, whose JSON has their names.
    fields: BTreeSet<(GlobalId, i16)>,
    /// Objects that string bodies name.
    looked_up: Vec<GlobalId>,
    /// Why one of the texts cannot be planned.
    error: Option<SqlError>,
}

pub type Callers = BTreeMap<Caller, Bindings>;

/// Whether a stored text may call a function: it has one's name after a period.
pub fn may_call(catalog: &Catalog, sql: &str) -> bool {
    let is_name = |rest: &str| {
        let name = rest
            .split(|c: char| !c.is_alphanumeric() && c != '_' && c != '$')
            .next();
        catalog
            .functions
            .named(name.unwrap_or_default())
            .next()
            .is_some()
    };
    let mut quoted = catalog.functions.iter().map(|f| quote(&f.name));
    !catalog.functions.is_empty()
        && (sql.split('.').skip(1).any(is_name)
            || sql.contains(".\"") && quoted.any(|name| sql.contains(&name)))
}

/// The objects that a view names, if it may call functions.
pub(crate) fn view_mentions(catalog: &Catalog, view: &Item) -> Result<Mentions, SqlError> {
    match view.query_sql().filter(|sql| may_call(catalog, sql)) {
        Some(sql) => mentions_of_query(catalog, view.id, sql),
        None => Ok(Mentions::default()),
    }
}

/// Whether a view calls a function that computes something else in the second catalog.
pub fn calls_replaced(before: &Catalog, after: &Catalog, view: GlobalId) -> bool {
    let is_replaced = |old: &&Arc<UserFunction>| {
        after
            .functions
            .get(old.id)
            .is_some_and(|new| !old.means_the_same(new))
    };
    let mut replaced = before.functions.iter().filter(is_replaced);
    replaced.any(|function| {
        let mentions = before
            .item(view)
            .and_then(|view| view_mentions(before, view).ok());
        mentions.is_some_and(|found| found.calls.iter().any(|call| call.id == function.id))
    })
}

/// The affected callers, with their bindings.
pub fn callers(catalog: &Catalog, affected: &Affected) -> Callers {
    let mut all = Callers::new();
    if catalog.functions.is_empty() {
        return all;
    }
    for item in catalog.items.values() {
        let texts = texts(catalog, item);
        if !texts
            .iter()
            .any(|(_, sql)| affected.has_text(catalog, item.id, item.schema, sql))
        {
            continue;
        }
        for (caller, sql) in texts.into_iter().filter(|(_, sql)| may_call(catalog, sql)) {
            let mentions = match (caller, &item.kind) {
                (Caller::View(id), _) => mentions_of_query(catalog, id, sql),
                (Caller::Default { column, .. }, ItemKind::Table(table)) => {
                    mentions_of_default(catalog, item.id, sql, &table.columns[column].ty)
                }
                (_, ItemKind::Index(index)) => mentions_of_expr(catalog, index.on, sql),
                _ => mentions_of_expr(catalog, item.id, sql),
            };
            all.entry(caller).or_default().add(mentions);
        }
    }
    for ty in catalog.types.iter() {
        let texts = texts_of_type(ty);
        if !texts
            .iter()
            .any(|sql| affected.has_text(catalog, ty.id, ty.schema, sql))
        {
            continue;
        }
        for sql in texts.into_iter().filter(|sql| may_call(catalog, sql)) {
            let mentions = mentions_in(catalog, ty.schema, |planner| {
                let expr = syntax::parse::parse_expr(sql)?;
                query::scalar(
                    planner,
                    &expr,
                    &value_scope(&ty.stored(), None),
                    "check constraints",
                )
                .map(drop)
            });
            all.entry(Caller::Domain(ty.id)).or_default().add(mentions);
        }
    }
    for function in catalog
        .functions
        .iter()
        .filter(|f| affected.has_function(catalog, f))
    {
        let bindings = all.entry(Caller::Function(function.id)).or_default();
        bindings.objects.extend(
            function
                .types()
                .filter_map(TypeRef::object)
                .chain(function.support_functions()),
        );
        for own in function_mentions(catalog, function) {
            bindings.add(own.map(|own| {
                let mut mentions = Mentions::default();
                mentions.add_inlined(own);
                mentions
            }));
        }
    }
    all
}

/// The texts of an item and of its rules.
pub(crate) fn texts<'a>(catalog: &'a Catalog, item: &'a Item) -> Vec<(Caller, &'a str)> {
    let own = |caller| {
        texts_of(item)
            .into_iter()
            .map(|sql| (caller, sql))
            .collect()
    };
    let (table, stored) = match &item.kind {
        ItemKind::Table(stored) => (item.id, stored),
        ItemKind::Index(_) => return own(Caller::Index(item.id)),
        ItemKind::View(_) | ItemKind::MaterializedView(_) => return own(Caller::View(item.id)),
        ItemKind::Source(_) | ItemKind::Sink(_) | ItemKind::Sequence(_) => return vec![],
    };
    let defaults = stored.defaults.iter().map(|d| {
        (
            Caller::Default {
                table,
                column: d.column,
            },
            &d.sql,
        )
    });
    let rules = catalog
        .rules
        .of(table)
        .iter()
        .filter_map(|rule| match rule {
            Rule::Check(check) => Some((
                Caller::Check {
                    table,
                    id: check.id,
                },
                &check.sql,
            )),
            Rule::Generated(rule) if stored.columns.get(rule.column)?.is_hidden() => {
                let id = stored
                    .keys
                    .iter()
                    .find(|key| key.columns.contains(&rule.column))?
                    .id;
                Some((Caller::Key { table, id }, &rule.sql))
            }
            Rule::Generated(rule) => Some((
                Caller::Generated {
                    table,
                    column: rule.column,
                },
                &rule.sql,
            )),
            // The predicate of a UNIQUE index is also a hidden column.
            Rule::IndexPredicate { index, sql } => {
                catalog.item(*index).map(|_| (Caller::Index(*index), sql))
            }
            Rule::ForeignKey(_)
            | Rule::Domain { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_) => None,
        });
    defaults
        .chain(rules)
        .map(|(caller, sql)| (caller, sql.as_str()))
        .collect()
}

/// The objects named by each default of a function, then by its body unless that is a string.
pub(super) fn function_mentions(
    catalog: &Catalog,
    function: &Arc<UserFunction>,
) -> Vec<Result<Mentions, SqlError>> {
    let defaults = function
        .parameters
        .iter()
        .filter_map(|p| p.default.as_ref().zip(Some(&p.ty)));
    let defaults = defaults.map(|(sql, ty)| {
        mentions_in(catalog, function.schema, |planner| {
            planner.inlining.mode = InlineMode::Validation;
            body::plan_default(planner, sql, &current_type(catalog, ty)).map(drop)
        })
    });
    let body = || {
        mentions_in(catalog, function.schema, |planner| {
            body::validate(planner, function)
        })
    };
    defaults
        .chain((function.body.form != BodyForm::String).then(body))
        .collect()
}

/// A function whose body is not a string, and uses the column.
pub(crate) fn function_using_column(
    catalog: &Catalog,
    table: GlobalId,
    column: usize,
) -> Option<GlobalId> {
    let number = i16::try_from(column + 1).ok()?;
    let affected = Affected::by(catalog, [table]);
    let mut functions = catalog
        .functions
        .iter()
        .filter(|f| affected.has_function(catalog, f));
    functions.find_map(|function| {
        let mut texts = function_mentions(catalog, function).into_iter().flatten();
        texts
            .any(|mentions| mentions.use_column(table, number))
            .then_some(function.id)
    })
}

fn mentions_in(
    catalog: &Catalog,
    schema: SchemaId,
    plan: impl FnOnce(&mut QueryContext<'_>) -> Result<(), SqlError>,
) -> Result<Mentions, SqlError> {
    schema_planner(catalog, schema, |stored| {
        let mut planner = QueryContext::of_stored(stored.session).with_mentions();
        plan(&mut planner)?;
        Ok(planner.take_mentions())
    })
}

impl Bindings {
    /// The privileges for the calls and the lookups that are more frequent than in `old`.
    pub(super) fn added_needs(&self, old: &Bindings) -> Needs {
        let mut needs = Needs::default();
        added(&old.calls, &self.calls).for_each(|id| needs.call(id));
        added(&old.looked_up, &self.looked_up).for_each(|id| needs.look_up(id));
        needs
    }

    fn has_renamed_field(&self, before: &Catalog, after: &Catalog) -> bool {
        let functions = self.calls.iter().filter_map(|id| before.functions.get(*id));
        let declared: BTreeSet<GlobalId> = functions
            .flat_map(|f| f.types().filter_map(TypeRef::object))
            .collect();
        self.objects.union(&declared).any(|id| {
            let [old, new] = [before, after].map(|catalog| {
                catalog
                    .item(*id)
                    .and_then(|item| item.columns())
                    .unwrap_or_default()
            });
            let mut renamed = old
                .iter()
                .zip(new)
                .zip(1..)
                .filter(|((old, new), _)| old.name != new.name);
            renamed.any(|(_, number)| declared.contains(id) || self.fields.contains(&(*id, number)))
        })
    }

    fn add(&mut self, mentions: Result<Mentions, SqlError>) {
        match mentions {
            Ok(mentions) => {
                self.calls.extend(mentions.calls.iter().map(|call| call.id));
                self.objects
                    .extend(self.calls.iter().chain(&mentions.inlined_objects));
                self.objects
                    .extend(mentions.inlined_relations().map(|of| of.id));
                self.fields.extend(mentions.inlined_fields);
                self.looked_up
                    .extend(mentions.looked_up.iter().map(|(id, _)| id));
                self.columns.extend(mentions.inlined_columns);
            }
            Err(error) => self.error = Some(error),
        }
    }
}

fn added(old: &[GlobalId], new: &[GlobalId]) -> impl Iterator<Item = GlobalId> {
    let count = |ids: &[GlobalId], id: &GlobalId| ids.iter().filter(|other| *other == id).count();
    let distinct: BTreeSet<GlobalId> = new.iter().copied().collect();
    distinct
        .into_iter()
        .filter(move |id| count(new, id) > count(old, id))
}

impl Caller {
    /// The item, type or function that it is, or is a part of.
    pub fn object(self) -> GlobalId {
        match self {
            Caller::View(id) | Caller::Index(id) | Caller::Domain(id) | Caller::Function(id) => id,
            Caller::Key { table, .. }
            | Caller::Check { table, .. }
            | Caller::Default { table, .. }
            | Caller::Generated { table, .. } => table,
        }
    }

    /// The caller's name in messages.
    pub(crate) fn name(self, catalog: &Catalog) -> String {
        let (whole, item) = (
            object_name(catalog, self.object()),
            catalog.item(self.object()),
        );
        let column_name = |at: usize| {
            item.and_then(|item| item.columns()?.get(at))
                .map_or("?", |c| &c.name)
        };
        match self {
            Caller::View(_) | Caller::Index(_) | Caller::Domain(_) | Caller::Function(_) => whole,
            Caller::Key { id, .. } => {
                let key = item.and_then(|item| keys_of(item).iter().find(|key| key.id == id));
                format!("index {}", key.map_or("?", |key| &key.name))
            }
            Caller::Check { table, id } => {
                let mut all = catalog.rules.of(table).iter().filter_map(Rule::constraint);
                let name = all.find(|(of, _)| *of == id).map_or("?", |(_, name)| name);
                format!("constraint {name} on {whole}")
            }
            Caller::Default { column, .. } => format!(
                "default value for column {} of {whole}",
                column_name(column)
            ),
            Caller::Generated { column, .. } => {
                format!("column {} of {whole}", column_name(column))
            }
        }
    }
}

/// The name of a function, a type or an item in messages.
pub(crate) fn object_name(catalog: &Catalog, id: GlobalId) -> String {
    match catalog.functions.get(id) {
        Some(function) if function.is_procedure() => {
            format!("procedure {}", described(catalog, function))
        }
        Some(function) => format!("function {}", described(catalog, function)),
        None if catalog.types.get(id).is_some() => name_of(catalog, &Subject::Type(id)),
        None => name_of(catalog, &Subject::Item(id)),
    }
}

/// Refuses a change of the catalog that breaks a caller, or changes what it means. `redefined`:
/// the object that the statement defines anew; it and its callers may mean something else.
///
/// # Errors
/// 2BP01.
pub fn check_bindings(
    before: &Catalog,
    after: &Catalog,
    affected: &Affected,
    redefined: Option<GlobalId>,
) -> Result<(), SqlError> {
    compare_bindings(
        (before, &callers(before, affected)),
        (after, &callers(after, affected)),
        redefined,
    )
}

/// [`check_bindings`] for catalogs whose callers are known.
pub(super) fn compare_bindings(
    (before, old_callers): (&Catalog, &Callers),
    (after, new_callers): (&Catalog, &Callers),
    redefined: Option<GlobalId>,
) -> Result<(), SqlError> {
    for (caller, old) in old_callers {
        let Some(new) = new_callers.get(caller).filter(|_| old.error.is_none()) else {
            continue;
        };
        let is_redefined =
            redefined.is_some_and(|id| id == caller.object() || old.calls.contains(&id));
        let is_same =
            (&old.objects, &old.calls, &old.columns) == (&new.objects, &new.calls, &new.columns);
        let detail = match &new.error {
            Some(error) if error.sqlstate == SqlState::STATEMENT_TOO_COMPLEX => {
                return Err(error.clone());
            }
            Some(error) => format!("It would fail: {}.", error.message),
            None if matches!(caller, Caller::View(_)) && old.has_renamed_field(before, after) => {
                "A function that it calls uses the whole row.".to_owned()
            }
            None if is_same || is_redefined => continue,
            None => "A name in it, or in a function that it calls, would mean something else."
                .to_owned(),
        };
        let message = format!(
            "cannot make this change because {} depends on it",
            caller.name(before)
        );
        return Err(
            SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(detail)
                .with_hint("Drop it first, and create it again afterwards."),
        );
    }
    Ok(())
}

//! The objects that use a collation or a configuration, and the changes that they prevent.
//!
//! Columns and types refer to a collation by its id. Stored texts have the full name, after COLLATE or as a constant.

use crate::statement::ddl::function::Affected;
use crate::statement::ddl::function::callers::{self, Caller, object_name, texts};
use crate::statement::ddl::types::usage::{has_name, texts_of_type};
use crate::statement::ddl::{policy, trigger};
use crate::statement::rights::name_of;
use crate::types::text_object::full_name;
use catalog::text_objects::{TextObject, TextObjectKind};
use catalog::{Catalog, ItemKind, Subject};
use plan::scalar::func::quote_literal;
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::BTreeSet;
use syntax::parse::token_places;

/// An object that uses a collation or a configuration, or of which a part does.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Dependent {
    id: GlobalId,
    /// The object is a table, and the part one of its UNIQUE indexes.
    is_key: bool,
}

impl From<GlobalId> for Dependent {
    fn from(id: GlobalId) -> Dependent {
        Dependent { id, is_key: false }
    }
}

impl From<Caller> for Dependent {
    fn from(caller: Caller) -> Dependent {
        Dependent {
            id: caller.object(),
            is_key: matches!(caller, Caller::Key { .. }),
        }
    }
}

fn dependents(catalog: &Catalog, object: &TextObject) -> BTreeSet<Dependent> {
    let name = full_name(catalog, object);
    let names_it = |text: &str| match object.kind() {
        TextObjectKind::Collation => has_name(text, &name) && follows_collate(text, &name),
        TextObjectKind::Configuration => has_name(text, &quote_literal(&name)),
    };
    // Another database may have an object with the same full name.
    let database = |schema| catalog.schemas.get(&schema).map(|schema| schema.database);
    let is_near = |schema| database(schema) == database(object.schema);
    let (mut callers, mut ids) = (vec![], vec![]);
    for item in catalog.items.values().filter(|item| is_near(item.schema)) {
        callers.extend(
            texts(catalog, item)
                .into_iter()
                .filter(|(_, text)| names_it(text))
                .map(|(caller, _)| caller),
        );
        let is_declared = catalog
            .rules
            .of(item.id)
            .iter()
            .any(|rule| rule.user_collation() == Some(object.id));
        let is_argument = catalog.triggers_of(item.id).iter().any(|trigger| {
            object.as_configuration().is_some()
                && trigger.builtin().is_some()
                && trigger.arguments.get(1) == Some(&name)
        });
        ids.extend((is_declared || is_argument).then_some(item.id));
    }
    for ty in catalog.types.iter().filter(|ty| is_near(ty.schema)) {
        let is_declared = ty
            .collations
            .iter()
            .flatten()
            .any(|of| of.object == Some(object.id));
        ids.extend((is_declared || texts_of_type(ty).into_iter().any(names_it)).then_some(ty.id));
    }
    let through_functions =
        callers::callers(catalog, &Affected::by(catalog, [object.id])).into_iter();
    callers.extend(
        through_functions
            .filter(|(_, of)| of.objects.contains(&object.id))
            .map(|(caller, _)| caller),
    );
    let alone = BTreeSet::from([object.id]);
    let policies = policy::dependencies::using_objects(catalog, &alone).into_iter();
    ids.extend(policies.filter_map(|(id, _)| Some(catalog.policy(id)?.0)));
    let triggers = trigger::dependencies::using_objects(catalog, &alone).into_iter();
    ids.extend(triggers.filter_map(|(id, _)| Some(catalog.trigger(id)?.0)));
    callers
        .into_iter()
        .map(Dependent::from)
        .chain(ids.into_iter().map(Dependent::from))
        .collect()
}

/// The relations, indexes, types and functions that use an object.
pub fn text_object_users(catalog: &Catalog, object: &TextObject) -> BTreeSet<GlobalId> {
    dependents(catalog, object)
        .into_iter()
        .map(|dependent| dependent.id)
        .collect()
}

/// Whether a name stands after COLLATE. Elsewhere it is that of a relation or a type.
fn follows_collate(text: &str, name: &str) -> bool {
    let Ok(places) = token_places(text) else {
        return true;
    };
    let chars = Vec::from_iter(text.chars());
    let is_at = |start: usize, word: &str| {
        chars[start - 1..]
            .iter()
            .copied()
            .take(word.chars().count())
            .eq(word.chars())
    };
    places
        .iter()
        .zip(places.keys().skip(1))
        .any(|((start, end), next)| {
            is_at(*next, name)
                && String::from_iter(&chars[start - 1..end - 1]).eq_ignore_ascii_case("collate")
        })
}

fn described(catalog: &Catalog, object: &TextObject) -> String {
    name_of(catalog, &Subject::TextObject(object.id))
}

fn check_none(
    catalog: &Catalog,
    object: &TextObject,
    users: impl IntoIterator<Item = GlobalId>,
    error: impl FnOnce(&str) -> SqlError,
) -> Result<()> {
    let what = described(catalog, object);
    let reasons = Vec::from_iter(
        users
            .into_iter()
            .map(|id| format!("{} depends on {what}", object_name(catalog, id))),
    );
    if reasons.is_empty() {
        Ok(())
    } else {
        Err(error(&what).with_detail(reasons.join("\n")))
    }
}

/// Refuses to drop objects that something else than `dropped` uses.
pub(crate) fn check_unused(
    catalog: &Catalog,
    ids: &[GlobalId],
    dropped: &[GlobalId],
    cascade: bool,
) -> Result<()> {
    ids.iter()
        .filter_map(|id| catalog.text_objects.get(*id))
        .try_for_each(|object| {
            let users = text_object_users(catalog, object)
                .into_iter()
                .filter(|id| !dropped.contains(id));
            check_none(catalog, object, users, |what| {
                let hint = "Drop or alter the objects that use it first.";
                if cascade {
                    return SqlError::unsupported(
                        &format!("dropping {what} together with other objects"),
                        hint,
                    );
                }
                let message = format!("cannot drop {what} because other objects depend on it");
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(hint)
            })
        })
}

pub(super) fn check_may_rename(catalog: &Catalog, object: &TextObject) -> Result<()> {
    check_none(
        catalog,
        object,
        text_object_users(catalog, object),
        |what| {
            SqlError::unsupported(
                &format!("a new name for {what} while it is in use"),
                "Create a copy with the new name.",
            )
        },
    )
}

/// Indexes and materialized views would keep the lexemes of the old definition.
pub(super) fn check_may_redefine(catalog: &Catalog, object: &TextObject) -> Result<()> {
    let (keys, others): (Vec<_>, Vec<_>) = dependents(catalog, object)
        .into_iter()
        .partition(|dependent| dependent.is_key);
    // The defaults, checks, generated columns and triggers of a table apply only to later writes.
    let is_read = |id: &GlobalId| {
        catalog
            .item(*id)
            .is_some_and(|item| !matches!(item.kind, ItemKind::Table(_)))
    };
    let readers = catalog.with_dependents(
        others
            .iter()
            .map(|dependent| dependent.id)
            .filter(is_read)
            .collect(),
    );
    let maintained = readers
        .iter()
        .filter(|item| item.plan().is_some())
        .map(|item| item.id);
    check_none(
        catalog,
        object,
        maintained.chain(keys.iter().map(|key| key.id)),
        |what| {
            let message = format!("cannot alter {what} because other objects depend on it");
            SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint("Drop them first, and create them again afterwards.")
        },
    )
}

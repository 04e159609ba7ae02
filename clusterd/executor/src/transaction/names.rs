//! Whether the names that a block has used mean the same in another catalog.
//!
//! The version of an object does not show that: a swap of two schemas, a new table earlier on the
//! search path and a replaced function change no version. Plans contain the bodies of functions and
//! do not name them, so functions and types are found by the words in the statements' texts.

use catalog::functions::UserFunction;
use catalog::{Catalog, Item};
use fault_injection::Bug;
use repr::{Feature, GlobalId, SchemaId};
use session::transaction::Transaction;
use session::transaction::history::uses;
use state::command::Check;
use std::collections::BTreeSet;
use std::sync::Arc;

/// False may be wrong. Only planning the statements again is exact.
pub(super) fn mean_the_same(
    txn: &Transaction,
    database: &str,
    old: &Catalog,
    new: &Catalog,
) -> bool {
    let history = txn.catalog_changes().history();
    let mut used = BTreeSet::from_iter(txn.reads().definitions().map(|(id, _)| id));
    let mut texts: Vec<&str> = vec![];
    for step in history.planned() {
        let objects = uses(&step.prepared.compiled, &step.catalog);
        used.extend(objects.into_iter().flatten().map(|(id, _)| id));
        texts.push(&step.prepared.source.text);
    }
    let mut items = used.iter().filter_map(|id| old.item(*id));
    let is_found_again = |item: &Arc<Item>| {
        let now = new
            .item(item.id)
            .map(|now| (qualifier(new, now.schema), &now.name));
        now == Some((qualifier(old, item.schema), &item.name))
            && relations_named(old, database, &item.name)
                .eq(relations_named(new, database, &item.name))
    };
    if !items.all(is_found_again) {
        return false;
    }
    if !history.is_complete() {
        let catalogs = [old, new].into_iter();
        texts.extend(
            catalogs
                .clone()
                .flat_map(|c| c.functions.iter().map(|f| f.name.as_str())),
        );
        texts.extend(catalogs.flat_map(|c| c.types.iter().map(|ty| ty.name.as_str())));
    }
    let inputs = old.with_inputs(used).into_iter();
    texts.extend(inputs.flat_map(|item| expressions_of(old, item)));
    with_function_texts(texts, old, new).is_some_and(|texts| names_same_objects(&texts, old, new))
}

/// The conditions under which no swap has taken the transaction's objects away. Otherwise it could
/// write to a table after a reader has seen that table, without the write, under its new name.
pub(super) fn schema_checks(txn: &Transaction) -> Vec<Check> {
    let checks_catalog = txn.depends_on_catalog() || txn.snapshot().has_unconfirmed_catalog();
    let catalog = txn
        .snapshot()
        .read_point()
        .map(|point| point.state.catalog());
    let Some(catalog) = catalog.filter(|catalog| {
        catalog.level.has(Feature::SchemaNameChecks)
            && !checks_catalog
            && !txn.status().is_read_committed()
            && !Bug::CommitIgnoresSwap.is_active()
    }) else {
        return vec![];
    };
    let items = (txn.reads().definitions()).filter_map(|(id, _)| catalog.item(id));
    let mut checks = vec![];
    for schema in items.map(|item| item.schema) {
        let is_checked =
            |check: &Check| matches!(check, Check::SchemaNamed { schema: of, .. } if *of == schema);
        if !checks.iter().any(is_checked)
            && let Some(found) = catalog.schemas.get(&schema)
        {
            let name = found.name.clone();
            checks.push(Check::SchemaNamed { schema, name });
        }
    }
    checks
}

/// Whether several of the objects have other names now. A statement that uses them all may then use
/// each in the place of another one.
pub fn may_be_exchanged(used: &BTreeSet<(GlobalId, u64)>, old: &Catalog, new: &Catalog) -> bool {
    let is_renamed = |(id, _): &&(GlobalId, u64)| {
        old.item(*id)
            .zip(new.item(*id))
            .is_some_and(|(before, after)| {
                before.name != after.name
                    || qualifier(old, before.schema) != qualifier(new, after.schema)
            })
    };
    used.iter().filter(is_renamed).count() > 1
}

/// The texts of an object's definition that may call functions.
fn expressions_of<'c>(catalog: &'c Catalog, item: &'c Item) -> impl Iterator<Item = &'c str> {
    let policies = catalog.security_of(item.id).policies.iter();
    let conditions = policies.flat_map(|policy| policy.using.iter().chain(&policy.check));
    conditions.chain([&item.create_sql]).map(String::as_str)
}

/// The names of a schema's database and of the schema.
fn qualifier(catalog: &Catalog, schema: SchemaId) -> Option<(&str, &str)> {
    let schema = catalog.schemas.get(&schema)?;
    Some((&catalog.databases.get(&schema.database)?.name, &schema.name))
}

/// The relations with this name that a search path may find. No other transaction can change the
/// session's temporary ones.
fn relations_named<'c>(
    catalog: &'c Catalog,
    database: &'c str,
    name: &'c str,
) -> impl Iterator<Item = (&'c str, GlobalId)> {
    let items = (catalog.schemas.keys()).filter_map(move |of| catalog.item_by_name(*of, name));
    let shared = items.filter(|item| catalog.temporary_schema_of(item).is_none());
    shared.filter_map(move |item| {
        let (of, schema) = qualifier(catalog, item.schema)?;
        (of == database).then_some((schema, item.id))
    })
}

/// Whether the texts name no type or function that was created, dropped or renamed.
fn names_same_objects(texts: &[String], old: &Catalog, new: &Catalog) -> bool {
    let [old, new] = [old, new].map(|catalog| {
        let types = catalog.types.iter().map(|ty| (&ty.name, ty.schema, ty.id));
        let functions = catalog.functions.iter().map(|f| (&f.name, f.schema, f.id));
        let qualified = |(name, schema, id)| (name, qualifier(catalog, schema), id);
        BTreeSet::from_iter(types.chain(functions).map(qualified))
    });
    old.symmetric_difference(&new).all(|(name, ..)| {
        let name = name.to_lowercase();
        !texts.iter().any(|text| has_word(text, &name))
    })
}

/// Whether the functions that a statement may call are the same in both catalogs.
pub fn calls_same_functions(text: &str, old: &Catalog, new: &Catalog) -> bool {
    with_function_texts(vec![text], old, new).is_some()
}

/// The texts and the definitions of all functions that they may call, in lower case. `None` if one of
/// these functions differs between the catalogs.
fn with_function_texts<'a>(
    mut texts: Vec<&'a str>,
    old: &'a Catalog,
    new: &'a Catalog,
) -> Option<Vec<String>> {
    let is_same = |before: &UserFunction, after: &UserFunction| {
        let (defaults, later) = (before.parameters.iter(), after.parameters.iter());
        (&before.body, &before.options) == (&after.body, &after.options)
            && qualifier(old, before.schema) == qualifier(new, after.schema)
            && defaults.map(|p| &p.default).eq(later.map(|p| &p.default))
    };
    let functions = old.functions.iter().chain(new.functions.iter());
    let mut names = BTreeSet::from_iter(functions.map(|function| function.name.as_str()));
    let mut all = vec![];
    while let Some(text) = texts.pop().map(str::to_lowercase) {
        for name in names.extract_if(.., |name| has_word(&text, &name.to_lowercase())) {
            let [old, new] =
                [old, new].map(|catalog| Vec::from_iter(catalog.functions.named(name)));
            if old.len() != new.len() || !old.iter().zip(new).all(|(old, new)| is_same(old, new)) {
                return None;
            }
            for function in old {
                texts.push(&function.body.sql);
                texts.extend(
                    function
                        .parameters
                        .iter()
                        .filter_map(|p| p.default.as_deref()),
                );
            }
        }
        all.push(text);
    }
    Some(all)
}

fn has_word(text: &str, word: &str) -> bool {
    let continues = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues)
    })
}

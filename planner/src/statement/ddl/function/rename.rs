//! New names in calls of functions, and in the canonical texts of functions.

use super::Affected;
use super::callers::function_mentions;
use crate::query::mentions::CallMention;
use crate::signature::full_name;
use crate::statement::ddl::alter::names::{Changes, with_new_names};
use catalog::Catalog;
use catalog::functions::UserFunction;
use std::sync::Arc;
use syntax::name::quote;
use syntax::parse::token_places;

/// Writes the names of `after` into its functions, except into bodies that are strings. Returns
/// the functions that have changed.
pub fn follow_renames(
    before: &Catalog,
    after: &mut Catalog,
    affected: &Affected,
) -> Vec<Arc<UserFunction>> {
    let mut changed = vec![];
    for old in before
        .functions
        .iter()
        .filter(|f| affected.has_function(before, f))
    {
        let kept = after.functions.get(old.id);
        let Some(kept) = kept.filter(|f| f.body == old.body && f.parameters == old.parameters)
        else {
            continue;
        };
        let mut new = UserFunction::clone(kept);
        let defaults = new.parameters.iter_mut().filter_map(|p| p.default.as_mut());
        for (sql, mentions) in defaults
            .chain([&mut new.body.sql])
            .zip(function_mentions(before, old))
        {
            *sql = with_new_names(before, after, sql, &mentions.unwrap_or_default());
        }
        if new != **kept {
            changed.push(Arc::new(new));
        }
    }
    for function in &changed {
        after.functions.put(Arc::clone(function));
    }
    changed
}

/// The changes to a call whose function has another name or schema now.
pub(crate) fn renamed_call(
    before: &Catalog,
    after: &Catalog,
    sql: &str,
    call: &CallMention,
) -> Option<Changes> {
    let (old, new) = (
        before.functions.get(call.id)?,
        after.functions.get(call.id)?,
    );
    if call.place.is_empty() || full_name(before, old) == full_name(after, new) {
        return None;
    }
    // Apart from its schema, so that an output column with this name is noticed.
    let name = call
        .place
        .end
        .checked_sub(quote(&old.name).chars().count())?;
    let schema = format!("{}.", quote(&after.schemas.get(&new.schema)?.name));
    let mut changes = vec![(call.place.start..name, schema)];
    if old.name != new.name {
        changes.push((name..call.place.end, quote(&new.name)));
        if call.names_item {
            let end = end_of_arguments(sql, call.place.end)?;
            changes.push((end..end, format!(" AS {}", quote(&old.name))));
        }
    }
    Some(changes)
}

/// The place after the parenthesis that closes the next one.
fn end_of_arguments(sql: &str, from: usize) -> Option<usize> {
    let (chars, mut depth) = (sql.chars().collect::<Vec<_>>(), 0);
    for (start, end) in token_places(sql).ok()?.split_off(&from) {
        match chars.get(start - 1)? {
            '(' => depth += 1,
            ')' if depth == 1 => return Some(end),
            ')' => depth -= 1,
            _ => {}
        }
    }
    None
}

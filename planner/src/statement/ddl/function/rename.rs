//! New names in calls of functions, and in the canonical texts of functions.

use super::Affected;
use super::callers::function_mentions;
use crate::query::mentions::CallMention;
use crate::signature::full_name;
use crate::statement::ddl::alter::names::closed_end;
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
        // A FROM item keeps the name that it has from the function.
        let end = closed_end(sql, &(call.place.end..call.place.end))?;
        if call.names_item {
            changes.push((end..end, format!(" AS {}", quote(&old.name))));
        } else if let Some(open) = column_definitions_at(sql, end) {
            changes.push((open..open, format!(" {} ", quote(&old.name))));
        }
    }
    Some(changes)
}

/// The place of the parenthesis, if `AS (` follows.
fn column_definitions_at(sql: &str, from: usize) -> Option<usize> {
    let mut tokens = token_places(sql).ok()?.split_off(&from).into_iter();
    let (word, open) = (tokens.next()?, tokens.next()?);
    let text = |(start, end): (usize, usize)| -> String {
        sql.chars().take(end - 1).skip(start - 1).collect()
    };
    (text(word).eq_ignore_ascii_case("as") && text(open) == "(").then_some(open.0)
}

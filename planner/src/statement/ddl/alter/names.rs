//! The texts of definitions when names in the catalog change.
//!
//! A view is stored as SQL. When a table or a column that it reads is renamed, the text is written
//! anew, so that it means the same and shows the new names. Whether it does mean the same is
//! checked: both texts have to name the same relations and columns. Where they do not, because a
//! new name is that of something else in the query, the relation becomes a subquery in which
//! what the query uses has its old name.

use crate::query::mentions::{
    ColumnMention, EnumMention, FieldMention, Mentions, OutputMention, RelationMention, TypeMention,
};
use crate::statement::create_sql;
use crate::statement::ddl::function::Affected;
use crate::statement::ddl::function::rename::{follow_renames, renamed_call};
use crate::statement::ddl::sequence::text::sequence_of;
use crate::statement::ddl::types::domain::value_scope;
use crate::statement::ddl::types::usage::{text_of_rule, texts_of, texts_of_type};
use crate::statement::definition::stored::{
    mentions_in_schema, mentions_of_default, mentions_of_expr, mentions_of_query, stable_query,
};
use crate::statement::query::item_kind;
use crate::types::declared::full_name;
use crate::types::text_object;
use catalog::rules::{CheckRule, GeneratedColumn, Rule};
use catalog::types::{TypeKind, UserType};
use catalog::{Catalog, Item, ItemKind};
use plan::scalar::func::quote_literal;
use repr::format::to_text;
use repr::{FormatCtx, GlobalId, RowArena, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use syntax::name::quote;
use syntax::parse::token_places;

/// Two catalogs with the same objects, some of which have other names in the second one.
#[derive(Clone, Copy)]
pub(super) struct Renaming<'a> {
    pub before: &'a Catalog,
    pub after: &'a Catalog,
}

/// Changes to places of a text.
pub(crate) type Changes = Vec<(Range<usize>, String)>;

/// All items whose texts are others after a change to some of them. `after` has the changed ones.
pub(super) fn with_new_texts(
    before: &Catalog,
    after: &Catalog,
    changed: &BTreeSet<GlobalId>,
) -> Result<Vec<Item>, SqlError> {
    let after = &with_functions_renamed(before, after);
    let renaming = Renaming { before, after };
    let mut updates = vec![];
    for item in after.items.values() {
        if !changed.contains(&item.id) && item.depends_on.is_disjoint(changed) {
            continue;
        }
        let told = renaming.retold(item).map_err(|e| cannot_follow(item, &e))?;
        if before.item(item.id).is_none_or(|old| **old != told) {
            updates.push(told);
        }
    }
    Ok(updates)
}

/// Texts are planned with the bodies that their functions will have.
fn with_functions_renamed(before: &Catalog, after: &Catalog) -> Catalog {
    let affected = Affected::between(before, after);
    let mut after = after.clone();
    follow_renames(before, &mut after, &affected);
    after
}

/// A text with these mentions, in the names of the second catalog.
pub(crate) fn with_new_names(
    before: &Catalog,
    after: &Catalog,
    sql: &str,
    mentions: &Mentions,
) -> String {
    written(sql, Renaming { before, after }.new_names(sql, mentions))
}

/// Items, and the rules of tables.
type RewrittenDefinitions = (Vec<Item>, Vec<(GlobalId, Vec<Rule>)>);

/// The items and table rules whose texts change when a type, a label or a field is renamed. Texts
/// that do not contain the old `word` are skipped.
pub(crate) fn after_type_change(
    before: &Catalog,
    after: &Catalog,
    word: &str,
) -> Result<RewrittenDefinitions, SqlError> {
    let after = &with_functions_renamed(before, after);
    let renaming = Renaming { before, after };
    let (mut updates, mut rules) = (vec![], vec![]);
    for item in after.items.values() {
        if texts_of(item).iter().any(|text| text.contains(word)) {
            let told = renaming.retold(item).map_err(|e| cannot_follow(item, &e))?;
            if texts_of(item) != texts_of(&told) {
                updates.push(told);
            }
        }
    }
    for (table, own) in before.rules.iter() {
        let mut texts = own.iter().filter_map(text_of_rule);
        if texts.any(|text| text.contains(word)) {
            let new = rules_with_new_texts(before, after, table)?;
            rules.extend(new.map(|new| (table, new)));
        }
    }
    Ok((updates, rules))
}

/// As [`after_type_change`], for the defaults and conditions of domains.
pub(crate) fn domains_with_new_texts(
    before: &Catalog,
    after: &Catalog,
    word: &str,
) -> Result<Vec<UserType>, SqlError> {
    let renaming = Renaming { before, after };
    let has_word = |ty: &&Arc<UserType>| texts_of_type(ty).iter().any(|text| text.contains(word));
    let mut changed = vec![];
    for old in before.types.iter().filter(has_word) {
        let Some(mut new) = after.types.get(old.id).map(|ty| UserType::clone(ty)) else {
            continue;
        };
        let (Some(was), TypeKind::Domain(domain)) = (old.as_domain(), &mut new.kind) else {
            continue;
        };
        let checks = domain
            .checks
            .iter_mut()
            .map(|check| (&mut check.sql, &SqlType::Bool));
        for (sql, ty) in checks.chain(domain.default.as_mut().map(|sql| (sql, &was.base))) {
            let mentions =
                mentions_in_schema(before, old.schema, sql, &value_scope(&was.base, None), ty)?;
            *sql = written(sql, renaming.new_names(sql, &mentions));
        }
        if texts_of_type(old) != texts_of_type(&new) {
            changed.push(new);
        }
    }
    Ok(changed)
}

/// The rules of a table after a change of names, if they are others.
pub(super) fn rules_with_new_texts(
    before: &Catalog,
    after: &Catalog,
    table: GlobalId,
) -> Result<Option<Vec<Rule>>, SqlError> {
    let renaming = Renaming { before, after };
    let old = before.rules.of(table);
    let mut rules = old.to_vec();
    for rule in &mut rules {
        match rule {
            Rule::Check(CheckRule { sql, .. })
            | Rule::Generated(GeneratedColumn { sql, .. })
            | Rule::IndexPredicate { sql, .. } => *sql = renaming.expr(table, sql)?,
            Rule::ForeignKey(_)
            | Rule::Domain { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_) => {}
        }
    }
    Ok((rules != old).then_some(rules))
}

/// A definition that cannot be written with the new names.
fn cannot_follow(item: &Item, error: &SqlError) -> SqlError {
    let kind = item_kind(item).name();
    let message = format!("cannot change the names that {kind} {} uses", item.name);
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(error.message.clone())
}

impl<'a> Renaming<'a> {
    /// The item with its texts in the new names.
    pub fn retold(self, item: &Arc<Item>) -> Result<Item, SqlError> {
        let mut item = Item::clone(item);
        match &mut item.kind {
            ItemKind::View(view) => view.query_sql = self.query(item.id, &view.query_sql)?,
            ItemKind::MaterializedView(view) => {
                view.query_sql = self.query(item.id, &view.query_sql)?;
            }
            ItemKind::Index(index) => {
                for key in &mut index.keys {
                    key.sql = self.expr(index.on, &key.sql)?;
                }
            }
            ItemKind::Table(table) => {
                for default in &mut table.defaults {
                    default.sql = self.default(item.id, default.column, &default.sql)?;
                }
            }
            ItemKind::Source(_) | ItemKind::Sink(_) => {}
            // A sequence has no stored text.
            ItemKind::Sequence(_) => return Ok(item),
        }
        item.create_sql = create_sql(self.after, &item);
        Ok(item)
    }

    /// The text of a view's query.
    pub fn query(self, id: GlobalId, sql: &str) -> Result<String, SqlError> {
        let lasting = stable_query(self.before, id, sql)?;
        let mentions = mentions_of_query(self.before, id, &lasting)?;
        let means_the_same = |text: &str| {
            let now = mentions_of_query(self.after, id, text);
            now.is_ok_and(|now| now.mean_the_same(&mentions))
        };
        let first = written(&lasting, self.new_names(&lasting, &mentions));
        if means_the_same(&first) {
            return Ok(first);
        }
        let second = written(&lasting, self.subqueries(&mentions));
        mentions_of_query(self.after, id, &second)?;
        Ok(second)
    }

    /// The text of an expression over the columns of a relation.
    pub fn expr(self, on: GlobalId, sql: &str) -> Result<String, SqlError> {
        let mentions = mentions_of_expr(self.before, on, sql)?;
        let text = written(sql, self.new_names(sql, &mentions));
        mentions_of_expr(self.after, on, &text)?;
        Ok(text)
    }

    /// The text of a default. Only types and functions have names in it.
    fn default(self, table: GlobalId, column: usize, sql: &str) -> Result<String, SqlError> {
        let types = |catalog: &Catalog| Arc::as_ptr(&catalog.types);
        let stays = types(self.before) == types(self.after)
            && self.before.schemas == self.after.schemas
            && self.before.functions == self.after.functions;
        let ty = |catalog: &'a Catalog| {
            let columns = catalog.items.get(&table)?.columns()?;
            columns.get(column).map(|column| &column.ty)
        };
        let (Some(old), Some(new)) = (ty(self.before), ty(self.after)) else {
            return Ok(sql.to_owned());
        };
        if stays || sequence_of(sql).is_some() {
            return Ok(sql.to_owned());
        }
        let mentions = mentions_of_default(self.before, table, sql, old)?;
        let text = written(sql, self.new_names(sql, &mentions));
        mentions_of_default(self.after, table, &text, new)?;
        Ok(text)
    }

    /// The name of a type, a collation or a configuration, if it is another one.
    fn type_name(
        self,
        sql: &str,
        TypeMention { id, place }: &TypeMention,
    ) -> Option<(Range<usize>, String)> {
        let name = |catalog: &Catalog| match catalog.text_objects.get(*id) {
            Some(object) => Some(text_object::full_name(catalog, object)),
            None => Some(full_name(catalog, catalog.types.get(*id)?)),
        };
        let new = name(self.after).filter(|after| name(self.before).as_ref() != Some(after))?;
        if place.is_empty() {
            return Some((
                place.start..*token_places(sql).ok()?.get(&place.start)?,
                quote_literal(&new),
            ));
        }
        Some((place.clone(), new))
    }

    /// The name of a field, if it is another one.
    fn field(self, sql: &str, mention: &FieldMention) -> Option<(Range<usize>, String)> {
        let name = |catalog: &'a Catalog| {
            let ty = catalog.types.get(mention.ty)?.as_composite()?;
            ty.names.get(mention.field)
        };
        let (before, after) = (name(self.before)?, name(self.after)?);
        let is_renamed = before != after && name_at(sql, &mention.place) == *before;
        is_renamed.then(|| (mention.place.clone(), quote(after)))
    }

    /// A constant with the labels that it has now, if it has others.
    fn constant(self, sql: &str, mention: &EnumMention) -> Option<(Range<usize>, String)> {
        let (ctx, arena) = (FormatCtx::default(), RowArena::new());
        let value = mention.value.column(0);
        let before = to_text(&mention.ty, value, &ctx);
        let mut now = value;
        for ty in mention.ty.enums() {
            let newer = self.after.types.get(GlobalId(u64::from(ty.oid)))?;
            now = newer.as_enum()?.renewed(&mention.ty, now, &arena);
        }
        let after = to_text(&mention.ty, now, &ctx);
        if before == after {
            return None;
        }
        let end = *token_places(sql).ok()?.get(&mention.position)?;
        Some((mention.position..end, quote_literal(&after)))
    }

    /// `schema.name` of a relation, both quoted.
    fn full_name(catalog: &Catalog, id: GlobalId) -> Option<(String, String)> {
        let item = catalog.item(id)?;
        let schema = catalog.schemas.get(&item.schema)?;
        Some((quote(&schema.name), quote(&item.name)))
    }

    /// The new names of a relation and its schema, if they are others.
    fn relation(self, relation: &RelationMention) -> Option<(String, String)> {
        let before = Self::full_name(self.before, relation.id)?;
        let after = Self::full_name(self.after, relation.id)?;
        (before != after).then_some(after)
    }

    /// The names of a column before and after, if they differ.
    fn column(self, column: &ColumnMention, of: &RelationMention) -> Option<(&'a str, &'a str)> {
        let name = |catalog: &'a Catalog| {
            let item = catalog.items.get(&of.id)?;
            column_name(item, column.number)
        };
        let (before, after) = (name(self.before)?, name(self.after)?);
        (before != after).then_some((before, after))
    }

    /// Writes each name as it is now.
    fn new_names(self, sql: &str, mentions: &Mentions) -> Changes {
        let mut changes = Changes::new();
        for relation in &mentions.relations {
            if let Some((schema, name)) = self.relation(relation)
                && !relation.place.is_empty()
            {
                changes.push((relation.place.clone(), format!("{schema}.{name}")));
            }
        }
        for column in &mentions.columns {
            let of = &mentions.relations[column.of];
            if let Some((place, parts)) = &column.qualifier
                && let Some((schema, name)) = self.relation(of)
                && !of.has_alias
            {
                let text = match parts {
                    1 => name,
                    _ => format!("{schema}.{name}"),
                };
                changes.push((place.clone(), text));
            }
            if let Some(place) = &column.name
                && let Some((old, new)) = self.column(column, of)
                && name_at(sql, place) == old
            {
                changes.push((place.clone(), quote(new)));
            }
        }
        let types = mentions.types.iter();
        changes.extend(types.filter_map(|ty| self.type_name(sql, ty)));
        let calls = mentions
            .calls
            .iter()
            .filter_map(|call| renamed_call(self.before, self.after, sql, call));
        changes.extend(calls.flatten());
        let fields = mentions.fields.iter();
        changes.extend(fields.filter_map(|field| self.field(sql, field)));
        let constants = mentions.constants.iter();
        changes.extend(constants.filter_map(|constant| self.constant(sql, constant)));
        let kept = mentions
            .outputs
            .iter()
            .filter_map(|output| kept_name(output, &changes, sql));
        let kept: Changes = kept.collect();
        changes.extend(kept);
        changes
    }

    /// Replaces the relations that have changed by subqueries with the old names.
    fn subqueries(self, mentions: &Mentions) -> Changes {
        let mut changes = Changes::new();
        for (of, relation) in mentions.relations.iter().enumerate() {
            let (before, after) = (self.before.item(relation.id), self.after.item(relation.id));
            let (Some(before), Some(after)) = (before, after) else {
                continue;
            };
            let same_columns = columns_of(before) == columns_of(after);
            if relation.place.is_empty() || same_columns && self.relation(relation).is_none() {
                continue;
            }
            let columns: Vec<String> = columns_of(before)
                .into_iter()
                .filter_map(|(number, old)| {
                    // The view must not come to depend on a column that it does not use.
                    let mut used = mentions.columns.iter();
                    let is_used = used.any(|c| (c.of, c.number) == (of, number));
                    match column_name(after, number).filter(|_| is_used) {
                        Some(new) if new == old => Some(quote(old)),
                        Some(new) => Some(format!("{} AS {}", quote(new), quote(old))),
                        None => (mentions.counted.contains(&of))
                            .then(|| format!("NULL AS {}", quote(old))),
                    }
                })
                .collect();
            let Some((schema, name)) = Self::full_name(self.after, after.id) else {
                continue;
            };
            let columns = if columns.is_empty() {
                String::new()
            } else {
                format!(" {}", columns.join(", "))
            };
            let mut text = format!("(SELECT{columns} FROM {schema}.{name})");
            if !relation.has_alias {
                text.push_str(&format!(" AS {}", quote(&before.name)));
            }
            changes.push((relation.place.clone(), text));
        }
        // An alias cannot be qualified with a schema.
        for column in &mentions.columns {
            let of = &mentions.relations[column.of];
            if let Some((place, parts)) = &column.qualifier
                && *parts > 1
                && changes.iter().any(|(changed, _)| *changed == of.place)
                && let Some(item) = self.before.item(of.id)
            {
                changes.push((place.clone(), quote(&item.name)));
            }
        }
        changes
    }
}

/// The number and the name of each column.
fn columns_of(item: &Item) -> Vec<(i16, &str)> {
    let columns = item.columns().unwrap_or_default().iter();
    let columns = (1..).zip(columns).filter(|(_, c)| !c.is_dropped());
    columns.map(|(n, c)| (n, c.name.as_str())).collect()
}

fn column_name(item: &Item, number: i16) -> Option<&str> {
    let columns = columns_of(item);
    let found = columns.into_iter().find(|(n, _)| *n == number);
    found.map(|(_, name)| name)
}

/// The alias by which an output column keeps the name that it has from a column or a relation with
/// another name now.
fn kept_name(
    output: &OutputMention,
    changes: &Changes,
    sql: &str,
) -> Option<(Range<usize>, String)> {
    let within =
        |place: &Range<usize>| output.place.start <= place.start && place.end <= output.place.end;
    let mut changes = changes.iter();
    let renamed = changes.any(|(place, _)| within(place) && name_at(sql, place) == output.name);
    let end = renamed.then(|| call_end(sql, closed_end(sql, &output.place)?))??;
    Some((end..end, format!(" AS {}", quote(&output.name))))
}

/// The end of the FILTER and OVER clauses that follow a place. The span of a call may leave them out.
fn call_end(sql: &str, mut end: usize) -> Option<usize> {
    let places = token_places(sql).ok()?;
    loop {
        let mut later = places.range(end..).map(|(start, end)| *start..*end);
        match (later.next(), later.next()) {
            (Some(word), Some(next)) if ["filter", "over"].contains(&&*name_at(sql, &word)) => {
                end = closed_end(sql, &next)?;
            }
            _ => return Some(end),
        }
    }
}

/// The end of a place, extended until its brackets are closed: sqlparser's spans leave some out.
pub(crate) fn closed_end(sql: &str, place: &Range<usize>) -> Option<usize> {
    let (chars, mut depth) = (sql.chars().collect::<Vec<_>>(), 0);
    for (start, end) in token_places(sql).ok()?.split_off(&place.start) {
        match chars.get(start - 1)? {
            '(' | '[' => depth += 1,
            ')' | ']' => depth -= 1,
            _ => {}
        }
        if end >= place.end && depth <= 0 {
            return Some(end);
        }
    }
    None
}

/// The identifier at a place of the text.
fn name_at(sql: &str, place: &Range<usize>) -> String {
    let length = place.end.saturating_sub(place.start);
    let start = place.start.saturating_sub(1);
    let text: String = sql.chars().skip(start).take(length).collect();
    let quoted = text.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
    quoted.map_or_else(|| text.to_lowercase(), |name| name.replace("\"\"", "\""))
}

/// The text with its changes.
pub(crate) fn written(sql: &str, mut changes: Changes) -> String {
    changes.sort_by_key(|(place, _)| (place.start, place.end));
    changes.dedup();
    let chars: Vec<char> = sql.chars().collect();
    let (mut out, mut done) = (String::with_capacity(sql.len()), 0);
    for (place, text) in changes {
        let (from, to) = (place.start.saturating_sub(1), place.end.saturating_sub(1));
        if from < done || to > chars.len() {
            continue;
        }
        out.extend(&chars[done..from]);
        out.push_str(&text);
        done = to;
    }
    out.extend(&chars[done..]);
    out
}

//! The collations of a source's new columns.

use super::Draft;
use catalog::collation::DeclaredCollation;
use catalog::rules::Rule;
use planner::types::collation::{have_same_order, of_upstream};
use repr::{GlobalId, SchemaId};
use std::collections::BTreeSet;

impl Draft<'_> {
    /// The rule by which a column in this schema sorts as it does upstream, if it needs one.
    ///
    /// # Errors
    /// The name of the upstream collation, if the column will sort differently.
    pub fn collation_rule(
        &self,
        schema: SchemaId,
        column: usize,
        upstream: Option<&str>,
    ) -> Result<Option<Rule>, String> {
        let database = self
            .after
            .schemas
            .get(&schema)
            .map(|schema| schema.database);
        let default = database
            .and_then(|id| self.after.default_collation(id))
            .unwrap_or("C");
        let upstream = upstream.unwrap_or("C");
        match of_upstream(self.before, upstream) {
            Some(name) if have_same_order(&name, default) => Ok(None),
            Some(name) if self.settings.keeps_collations => {
                Ok(Some(DeclaredCollation::built_in(&name).into_rule(column)))
            }
            Some(_) | None => Err(upstream.to_owned()),
        }
    }

    /// Gives the columns of a new table these collations.
    pub fn set_collations(&mut self, table: GlobalId, collations: &[Rule]) {
        if !collations.is_empty() {
            self.set_rules(table, [self.after.rules.of(table), collations].concat());
        }
    }

    /// `has_option`: the source's kind has KEEP COLLATIONS.
    pub fn warn_of_collations(&mut self, names: BTreeSet<String>, has_option: bool) {
        let remedy = match has_option && !self.settings.keeps_collations {
            true => "Create the source with the option KEEP COLLATIONS",
            false => "Use COLLATE in queries and views",
        };
        self.warn_of_all(
            "text has the default collation of the database here, but another one upstream",
            &Vec::from_iter(names),
            &format!("ORDER BY, min, max and comparisons of text can have other results than upstream. {remedy}."),
        );
    }
}

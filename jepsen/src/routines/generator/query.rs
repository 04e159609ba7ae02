//! Queries with one integer column, whose rows have a defined order.

use super::Generator;
use super::routine::Shape;
use super::scope::{Class, Scope};
use crate::routines::markup::removable;
use crate::routines::schema::Relation;

/// The estimated number of rows that a query visits.
pub const QUERY_ROWS: u32 = 4;

impl Generator {
    /// Chooses a relation that the scope may read.
    pub fn readable(&mut self, scope: &Scope) -> Option<&'static str> {
        let relations = Relation::WITH_TRIGGERS.into_iter();
        let allowed = relations.filter(|relation| *relation >= scope.first_readable);
        let mut names = Vec::from_iter(allowed.map(Relation::name));
        names.extend(&scope.transition_tables);
        (scope.class != Class::Pure && !names.is_empty()).then(|| self.pick(&names))
    }

    /// A query without effects, so a server may compute its rows when they are fetched, or earlier.
    pub fn total_query(&mut self, scope: &Scope) -> Option<String> {
        if self.dice.chance(25) {
            let routine = self.callee(scope, |r| {
                r.class == Class::Reading && r.shape == Shape::Set
            });
            if let Some(routine) = routine {
                self.uses("call: in FROM");
                let first = self.operand(scope);
                let call = self.call(scope, &routine, &first);
                return Some(format!("select * from {call} order by 1"));
            }
        }
        let (relation, row) = (self.readable(scope)?, row_scope(scope));
        let (column, filter) = (self.integer(&row), self.filter(&row, "where"));
        let order = self.order();
        Some(format!("select {column} from {relation} t{filter} {order}"))
    }

    /// A query for a place that reads all of its rows. Only one of its clauses has effects.
    pub fn query(&mut self, scope: &Scope) -> Option<String> {
        let query = self.dice.chance(70).then(|| self.query_with_effects(scope));
        query.flatten().or_else(|| self.total_query(scope))
    }

    /// A condition after this keyword, or nothing.
    pub fn filter(&mut self, scope: &Scope, keyword: &str) -> String {
        match self.dice.chance(35) {
            true => removable(&format!(" {keyword} {}", self.condition(scope))),
            false => String::new(),
        }
    }

    /// A query of a function with effects that returns a set.
    pub fn set_query(&mut self, scope: &Scope) -> Option<String> {
        let call = self.writing_call(scope, Shape::Set)?;
        self.uses("call: in FROM");
        Some(format!(
            "select q.v from {call} with ordinality q (v, n) order by q.n"
        ))
    }

    fn query_with_effects(&mut self, scope: &Scope) -> Option<String> {
        let series = scope.repeated(3).with_integers(&["g"]);
        let row = row_scope(scope);
        let relation = self.readable(scope);
        // The rows of a transition table have no key that PostgreSQL could scan.
        let keyed = relation.filter(|name| !scope.transition_tables.contains(name));
        let (construct, text) = match self.dice.index(12) {
            0..3 => {
                let (relation, call) = (relation?, self.effect(&row)?);
                let (filter, order) = (self.filter(&row, "where"), self.order());
                let limit = self.pick(&["", "", " limit 2"]);
                let text = format!("select {call} from {relation} t{filter} {order}{limit}");
                ("call: in a select list", text)
            }
            3 | 4 => {
                let (relation, call) = (keyed?, self.effect(&row)?);
                let text = format!("select t.v from {relation} t where {call} > 2 order by t.id");
                ("call: in WHERE", text)
            }
            5 => {
                let call = self.effect(&series)?;
                let text = format!("select sum({call})::int % 11 from generate_series(1, 3) g");
                ("call: in an aggregate", text)
            }
            6 => {
                let call = self.writing_call(&series, Shape::Scalar)?;
                let text = format!("select g from generate_series(1, 3) g order by {call}, g");
                ("call: in ORDER BY", text)
            }
            7 => {
                let (relation, call) = (relation?, self.writing_call(scope, Shape::Scalar)?);
                let text = format!("select (select {call}) from {relation} t order by t.id");
                ("call: in an uncorrelated subquery", text)
            }
            8 => {
                let is_set =
                    |r: &super::Routine| r.class == Class::Writing && r.shape == Shape::Set;
                let name = self.callee(&series, is_set)?.name;
                let text = format!(
                    "select q.v from generate_series(1, 3) g, {name}(g) with ordinality q (v, n) \
                     order by g, q.n"
                );
                ("call: in LATERAL", text)
            }
            _ => return self.set_query(scope),
        };
        self.uses(construct);
        Some(text)
    }

    /// A transition table can have several rows with one key.
    fn order(&mut self) -> &'static str {
        self.pick(&[
            "order by t.id, t.v, t.s",
            "order by t.id desc, t.v, t.s",
            "order by t.v, t.id, t.s",
        ])
    }
}

fn row_scope(scope: &Scope) -> Scope {
    scope.repeated(QUERY_ROWS).with_row("t")
}

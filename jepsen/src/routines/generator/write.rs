//! INSERT, UPDATE, DELETE and MERGE.
//!
//! clusterd computes all target rows before it writes the first, and checks foreign keys before the
//! first AFTER trigger. PostgreSQL does both row by row. So only a write of a single row has effects
//! in its values, changes a key, or can violate another constraint than the primary key.

use super::Generator;
use super::scope::Scope;
use crate::routines::markup::{removable, replaceable};
use crate::routines::schema::{REFUSED_VALUE, Relation};

/// The number of rows that a write of several rows names.
pub const WRITE_ROWS: u32 = 3;

/// The relation and the size of a write.
pub struct WriteTarget {
    pub relation: Relation,
    is_single: bool,
    /// The scope of the write's expressions.
    scope: Scope,
}

impl Generator {
    /// Chooses a relation that the scope may write and can afford.
    pub fn write_target(&mut self, scope: &Scope, is_single: bool) -> Option<WriteTarget> {
        let relation = self.pick(&Relation::WITH_TRIGGERS);
        let cost = self.write_costs.get(&relation).copied();
        // Most writes go to relations with triggers. The view is written only through its trigger.
        let is_chosen = cost.is_some() || (relation != Relation::ItemView && self.dice.chance(40));
        (is_chosen && relation >= scope.first_writable).then_some(())?;
        let scope = scope.repeated(if is_single { 1 } else { WRITE_ROWS });
        self.spend(&scope, 1 + cost.unwrap_or(0))?;
        Some(WriteTarget {
            relation,
            is_single,
            scope: scope.within_write(relation),
        })
    }

    /// Any write, without RETURNING.
    pub fn write(&mut self, scope: &Scope) -> Option<String> {
        let is_single = self.dice.chance(50);
        let target = self.write_target(scope, is_single)?;
        match self.dice.chance(15) && target.relation != Relation::ItemView {
            true => Some(self.merge(&target)),
            false => self.simple_write(&target),
        }
    }

    /// A write that returns one integer column.
    pub fn write_returning(&mut self, scope: &Scope, is_single: bool) -> Option<String> {
        let target = self.write_target(scope, is_single)?;
        let (write, row) = (self.simple_write(&target)?, target.scope.with_row("t"));
        self.uses("write: RETURNING");
        // clusterd makes these calls when all rows have been computed, and before it checks their keys.
        let has_same_order = is_single
            && !write.contains(" set id = ")
            && (!write.contains("insert into") || write.contains("on conflict"));
        let call = (self.dice.chance(40) && has_same_order)
            .then(|| self.effect(&row))
            .flatten();
        if call.is_some() {
            self.uses("call: in RETURNING");
        }
        // A subquery puts the write into WITH.
        let row = if !is_single && write.contains("insert into") {
            row.pure()
        } else {
            row
        };
        let column = call.unwrap_or_else(|| self.integer(&row));
        Some(format!("{write} returning {column}"))
    }

    /// Counts the call that a new row makes if it has no value for `v`.
    pub fn note_default(&mut self, relation: Relation, has_v: bool) {
        if !has_v && self.defaults.contains(&relation) {
            self.uses("call: in a default");
        }
    }

    fn simple_write(&mut self, target: &WriteTarget) -> Option<String> {
        let name = target.relation.name();
        match self.dice.index(10) {
            0 | 1 => Some(self.insert(target, 4)),
            2..5 if target.relation != Relation::ItemView => Some(self.upsert(target)),
            2..8 => {
                self.uses("write: UPDATE");
                let assignments = self.assignments(target, &target.scope.with_row("t"));
                let rows = self.chosen_rows(target);
                Some(format!("update {name} t set {assignments} where {rows}"))
            }
            8 if target.is_single && target.relation != Relation::ItemView => {
                self.uses(match target.relation {
                    Relation::Parent => "write: UPDATE that cascades",
                    _ => "write: UPDATE of a key",
                });
                let key = self.integer_within(&target.scope, 4, 9);
                let rows = self.chosen_rows(target);
                Some(format!("update {name} t set id = {key} where {rows}"))
            }
            _ => {
                self.may_delete(target).then_some(())?;
                self.uses(match target.relation {
                    Relation::Parent => "write: DELETE that cascades",
                    _ => "write: DELETE",
                });
                let rows = self.chosen_rows(target);
                Some(format!("delete from {name} t where {rows}"))
            }
        }
    }

    fn may_delete(&self, target: &WriteTarget) -> bool {
        target.is_single || target.relation != Relation::Parent || self.has_wide_cascades
    }

    /// Inserts distinct keys, from `first_key` on. The initial rows have the keys 1 to 4.
    fn insert(&mut self, target: &WriteTarget, first_key: i64) -> String {
        self.uses("write: INSERT");
        let scope = &target.scope;
        let key = self.integer_within(scope, first_key, 3 * first_key + 3);
        // clusterd computes the defaults of all rows before it finds a duplicate key.
        let has_value =
            self.dice.chance(75) || !target.is_single && self.defaults.contains(&target.relation);
        let (name, columns) = (target.relation.name(), columns(target, has_value));
        let source = if target.is_single {
            format!("values ({})", self.new_row(target, scope, &key, has_value))
        } else if self.dice.chance(50) {
            let mut row = |offset| {
                let key = format!("{key} + {offset}");
                format!("({})", self.new_row(target, scope, &key, has_value))
            };
            let (first, second, third) = (row(1), row(2), row(0));
            let more = [second, third].map(|row| removable(&format!(", {row}")));
            format!("values {first}{}", more.concat())
        } else {
            self.uses("write: INSERT of a query");
            let row = self.new_row(target, &scope.with_integers(&["g"]), "g", has_value);
            let direction = self.pick(&["", " desc"]);
            format!("select {row} from generate_series({key}, {key} + 2) g order by g.g{direction}")
        };
        format!("insert into {name} as t ({columns}) {source}")
    }

    fn upsert(&mut self, target: &WriteTarget) -> String {
        let insert = self.insert(target, 1);
        if self.dice.chance(35) {
            self.uses("write: ON CONFLICT DO NOTHING");
            return format!("{insert} on conflict do nothing");
        }
        self.uses("write: ON CONFLICT DO UPDATE");
        let rows = target.scope.with_row("t").with_row("excluded");
        let (assignments, filter) = (self.assignments(target, &rows), self.filter(&rows, "where"));
        format!("{insert} on conflict (id) do update set {assignments}{filter}")
    }

    fn merge(&mut self, target: &WriteTarget) -> String {
        self.uses("write: MERGE");
        let key = self.dice.range(1, 6);
        let mut is_single = target.is_single;
        let source = target.scope.with_integers(&["m.k"]);
        let matched = source.with_row("t");
        let mut actions = Vec::new();
        if self.may_delete(target) && self.dice.chance(40) {
            let condition = self.condition(&matched);
            actions.push(format!(" when matched and {condition} then delete"));
        }
        if self.dice.chance(75) {
            let filter = self.filter(&matched, "and");
            let assignments = self.assignments(target, &matched);
            actions.push(format!(
                " when matched{filter} then update set {assignments}"
            ));
        }
        if actions.is_empty() || self.dice.chance(70) {
            // SQL leaves open whether matched rows or the others come first.
            is_single |= !actions.is_empty();
            let has_value = self.dice.chance(75);
            let row = self.new_row(target, &source, "m.k", has_value);
            let columns = columns(target, has_value);
            actions.push(format!(
                " when not matched then insert ({columns}) values ({row})"
            ));
        }
        let actions: String = actions.iter().map(|action| removable(action)).collect();
        let keys = match is_single {
            true => format!("({key})"),
            false => format!("({key}), ({}), ({})", key + 1, key + 2),
        };
        let name = target.relation.name();
        format!("merge into {name} t using (values {keys}) m (k) on t.id = m.k{actions}")
    }

    /// The values for [`columns`].
    fn new_row(&mut self, target: &WriteTarget, scope: &Scope, key: &str, has_v: bool) -> String {
        self.note_default(target.relation, has_v);
        let mut values = vec![key.to_owned(), self.text(scope)];
        values.extend(has_v.then(|| self.new_value(target, scope)));
        values.extend((target.relation == Relation::Child).then(|| self.parent_key(target)));
        values.join(", ")
    }

    fn assignments(&mut self, target: &WriteTarget, scope: &Scope) -> String {
        match self.dice.index(10) {
            0 => "v = t.v".to_owned(),
            1 => "v = default".to_owned(),
            2 => format!("s = {}", self.text(scope)),
            3 if target.relation == Relation::Child => {
                format!("parent = {}", self.parent_key(target))
            }
            3 | 4 => {
                let value = self.new_value(target, scope);
                format!("v = {value}, s = {}", self.text(scope))
            }
            _ => format!("v = {}", self.new_value(target, scope)),
        }
    }

    fn new_value(&mut self, target: &WriteTarget, scope: &Scope) -> String {
        if target.is_single && self.dice.chance(4) {
            return replaceable(REFUSED_VALUE, "1");
        }
        let has_effect = target.is_single && self.dice.chance(40);
        let Some(call) = has_effect.then(|| self.effect(scope)).flatten() else {
            return self.integer(scope);
        };
        self.uses("call: in a written value");
        call
    }

    fn parent_key(&mut self, target: &WriteTarget) -> String {
        let key = self.dice.range(1, 6);
        match target.is_single && self.dice.chance(40) {
            true => key.to_string(),
            false => format!("(select max(id) from parent where id <= {key})"),
        }
    }

    /// A condition on the key, which makes PostgreSQL scan the primary key.
    fn chosen_rows(&mut self, target: &WriteTarget) -> String {
        let key = self.integer_within(&target.scope, 1, 5);
        let filter = self.filter(&target.scope.with_row("t"), "and");
        match target.is_single {
            true => format!("t.id = {key}{filter}"),
            false => format!("t.id between {key} and {key} + 2{filter}"),
        }
    }
}

/// Without `v`, a row gets the default of that column.
fn columns(target: &WriteTarget, has_v: bool) -> String {
    let mut names = vec!["id", "s"];
    names.extend(has_v.then_some("v"));
    names.extend((target.relation == Relation::Child).then_some("parent"));
    names.join(", ")
}

//! Draws a program whose outcome is defined by SQL and the manual.
//!
//! The rules that keep it defined:
//! - Most expressions are *total*: they have no effect and cannot fail, so it does not matter when
//!   or how often a server evaluates them. Calls with effects stand only where their order is
//!   defined.
//! - Queries have ORDER BY. UPDATE and DELETE visit their rows by key on both servers.
//! - [`mod@write`] and [`trigger`] avoid the differences that the manual lists.
//!
//! Every program ends: a routine calls only earlier ones, or itself with a smaller argument, and a
//! trigger writes only to later [`Relation`]s. An estimate of the work keeps programs short.

mod body;
mod expression;
mod query;
mod routine;
mod scope;
mod step;
mod trigger;
mod write;

use std::collections::BTreeMap;

use super::markup::removable;
use super::program::{Program, STEP_END};
use super::schema::{self, Relation};
use crate::random::dice::Dice;
use routine::Routine;

/// A program depends only on these arguments, so it can be run without those before it.
pub fn program(seed: u64, number: u64) -> Program {
    let mut dice = Dice::new(
        seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .wrapping_add(number),
    );
    let mut generator = Generator {
        has_wide_cascades: dice.chance(20),
        dice,
        definitions: Vec::new(),
        routines: Vec::new(),
        write_costs: BTreeMap::new(),
        defaults: Vec::new(),
        uncopied: Vec::new(),
        views: Vec::new(),
        deferrable_triggers: Vec::new(),
        names: 0,
        constructs: Vec::new(),
        cost: 0,
    };
    generator.define_all();
    let steps = generator.steps();
    let definitions = generator.definitions.concat();
    let (rows, end) = (schema::INSERT_ROWS, schema::READ_ROWS);
    Program::new(format!(
        "{rows}\n{definitions}{STEP_END}{steps}{end}{STEP_END}"
    ))
}

/// The state of one program while it is drawn.
struct Generator {
    dice: Dice,
    /// Whether one statement may cascade from several rows of `parent`. PostgreSQL runs each cascade
    /// between the AFTER ROW triggers, so `parent` and `child` then have no row triggers.
    has_wide_cascades: bool,
    definitions: Vec<String>,
    routines: Vec<Routine>,
    /// The estimated number of statements that triggers and defaults run for one written row.
    write_costs: BTreeMap<Relation, u32>,
    /// The tables whose column `v` has a default.
    defaults: Vec<Relation>,
    /// The relations with a BEFORE STATEMENT trigger. If that fails a COPY, PostgreSQL answers one Sync more than the
    /// driver expects, and the driver closes its connection.
    uncopied: Vec<Relation>,
    /// The names of the materialized views.
    views: Vec<String>,
    deferrable_triggers: Vec<String>,
    /// The number of names given out.
    names: u32,
    /// The constructs of the current statement, for its probes.
    constructs: Vec<&'static str>,
    /// The estimated number of statements that the current body or step runs.
    cost: u32,
}

impl Generator {
    /// Begins with the last relation, so that the cost of each write is known when it is drawn.
    fn define_all(&mut self) {
        for _ in 0..self.dice.range(0, 3) {
            self.define_pure_function();
        }
        if self.dice.chance(12) {
            self.define_materialized_view();
        }
        for relation in Relation::WITH_TRIGGERS.into_iter().rev() {
            if self.dice.chance(30) && relation != Relation::Item {
                self.define_reading_function(relation.next());
            }
            if self.dice.chance(55) {
                self.define_writing_function(relation.next());
            }
            if self.dice.chance(15) && relation != Relation::ItemView {
                self.define_default(relation);
            }
            self.define_triggers(relation);
        }
        if self.dice.chance(35) {
            self.define_procedure();
        }
    }

    fn define(&mut self, statements: &str) {
        self.definitions
            .push(removable(&format!("{statements};\n")));
    }

    fn new_name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        *self.dice.pick(from)
    }

    /// Notes that the current statement has this construct.
    fn uses(&mut self, construct: &'static str) {
        if !self.constructs.contains(&construct) {
            self.constructs.push(construct);
        }
    }

    /// Draws a statement, and returns it with its constructs, without those of inner statements.
    fn with_constructs<T>(&mut self, draw: impl FnOnce(&mut Self) -> T) -> (T, Vec<&'static str>) {
        let outer = std::mem::take(&mut self.constructs);
        let statement = draw(self);
        (statement, std::mem::replace(&mut self.constructs, outer))
    }

    /// Repeats a draw until it yields a choice that is possible in its scope.
    fn first_possible<T>(&mut self, mut draw: impl FnMut(&mut Self) -> Option<T>) -> T {
        loop {
            let (constructs, cost) = (self.constructs.len(), self.cost);
            if let Some(choice) = draw(self) {
                return choice;
            }
            self.constructs.truncate(constructs);
            self.cost = cost;
        }
    }

    /// Adds to the cost of the current body, unless that exceeds its budget.
    fn spend(&mut self, scope: &scope::Scope, cost: u32) -> Option<()> {
        let total = self.cost + scope.repeats * cost;
        (total <= scope.cost_max).then(|| self.cost = total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_depends_only_on_its_seed_and_number() {
        for number in 0..200 {
            let drawn = program(1, number);
            assert!(drawn.is_complete(), "{drawn}");
            assert_eq!(drawn.to_string(), program(1, number).to_string());
        }
    }
}

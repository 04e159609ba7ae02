//! The statements that the client sends, and the transactions around them.

use super::Generator;
use super::query::QUERY_ROWS;
use super::routine::Shape;
use super::scope::{Class, Scope};
use crate::routines::coverage::step_comment;
use crate::routines::markup::removable;
use crate::routines::program::{COPY_DATA, STEP_END};
use crate::routines::schema::Relation;

/// The budget of a step, in statements that it runs.
const STEP_COST_MAX: u32 = 250;

impl Generator {
    pub fn steps(&mut self) -> String {
        let mut steps = String::new();
        for _ in 0..self.dice.range(4, 8) {
            steps += &match self.dice.chance(20) {
                true => self.transaction(),
                false => self.any_step(true),
            };
            steps += &self.view_reads();
        }
        steps
    }

    fn transaction(&mut self) -> String {
        let mut steps = fixed_step("step: BEGIN", "begin");
        for _ in 0..self.dice.range(1, 4) {
            steps += &match self.dice.index(10) {
                0..4 => self.savepoint(),
                4 => self.view_reads(),
                _ => self.any_step(false),
            };
            steps += &self.set_constraints();
        }
        steps += &match self.dice.chance(85) {
            true => fixed_step("step: COMMIT", "commit"),
            false => fixed_step("step: ROLLBACK", "rollback"),
        };
        removable(&steps)
    }

    fn savepoint(&mut self) -> String {
        let start = fixed_step("step: SAVEPOINT", "savepoint p");
        let steps = self.any_step(false) + &self.set_constraints();
        let end = match self.dice.chance(70) {
            true => fixed_step("step: ROLLBACK TO", "rollback to p"),
            false => fixed_step("step: RELEASE", "release p"),
        };
        removable(&[start, steps, end].concat())
    }

    fn set_constraints(&mut self) -> String {
        if self.deferrable_triggers.is_empty() || self.dice.chance(60) {
            return String::new();
        }
        let name = self.dice.pick(&self.deferrable_triggers).clone();
        let names = self.pick(&["all", &name]);
        let timing = self.pick(&["immediate", "immediate", "deferred"]);
        let text = format!("set constraints {names} {timing}");
        removable(&fixed_step("step: SET CONSTRAINTS", &text))
    }

    fn view_reads(&self) -> String {
        let read = |view| {
            let query = format!("select * from {view} order by id, v");
            removable(&fixed_step("step: read of a materialized view", &query))
        };
        self.views.iter().map(read).collect()
    }

    fn any_step(&mut self, may_commit: bool) -> String {
        let scope = Scope {
            may_commit,
            ..Scope::new(Class::Writing, Relation::ItemView, STEP_COST_MAX)
        };
        self.cost = 0;
        let draw = |generator: &mut Self| generator.client_statement(&scope);
        let (text, constructs) = self.with_constructs(|generator| generator.first_possible(draw));
        removable(&format!("{}{text}{STEP_END}", step_comment(&constructs)))
    }

    fn client_statement(&mut self, scope: &Scope) -> Option<String> {
        let (construct, text) = match self.dice.index(40) {
            0..14 => ("step: write", self.write(scope)?),
            14..19 => {
                let is_single = self.dice.chance(40);
                ("step: write", self.write_returning(scope, is_single)?)
            }
            19 | 20 => {
                // In WITH, clusterd checks keys only after the BEFORE triggers of all rows.
                let write = self.write_returning(scope, false)?;
                let write = if write.contains("insert into") {
                    self.write_returning(scope, true)?
                } else {
                    write
                };
                let text = format!("with c (v) as ({write}) select count(*), sum(v) from c");
                ("step: write in WITH", text)
            }
            // PostgreSQL commits after the tag of a COPY, where the driver would miss an error.
            21..23 if !scope.may_commit || self.deferrable_triggers.is_empty() => {
                ("step: COPY", self.copy(scope)?)
            }
            23 => {
                let tables = self.pick(&["item", "child", "parent, child", "item, child"]);
                self.dice.chance(60).then_some(())?;
                ("step: TRUNCATE", format!("truncate {tables}"))
            }
            24..29 => ("step: query", self.query(scope)?),
            29..31 => {
                let (first, second) = (self.effect(scope)?, self.value(scope));
                ("step: query", format!("select {first}, {second}"))
            }
            31 | 32 => (
                "call: in a write of several rows",
                self.write_scratch(scope)?,
            ),
            33..36 => {
                let scope = Scope {
                    may_commit: scope.may_commit && self.dice.chance(40),
                    ..scope.clone()
                };
                ("step: DO", format!("do {}", self.do_block(&scope)))
            }
            _ => {
                let shapes = [Shape::Procedure, Shape::CommittingProcedure];
                let name = self.callee(scope, |r| shapes.contains(&r.shape))?.name;
                let (first, second) = (self.integer(&scope.pure()), self.operand(scope));
                ("step: CALL", format!("call {name}({first}, {second})"))
            }
        };
        self.uses(construct);
        Some(text)
    }

    /// The probes of the block count its constructs.
    fn do_block(&mut self, scope: &Scope) -> String {
        self.with_constructs(|generator| generator.plpgsql_block(scope, None))
            .0
    }

    fn copy(&mut self, scope: &Scope) -> Option<String> {
        let relation = self.write_target(scope, false)?.relation;
        (!self.uncopied.contains(&relation)).then_some(())?;
        let (first, has_v) = (self.dice.range(4, 16), self.dice.chance(70));
        self.note_default(relation, has_v);
        let row = |offset| match has_v {
            true => format!("{}\tc\t{}\n", first + offset, self.dice.range(0, 8)),
            false => format!("{}\t\\N\n", first + offset),
        };
        let rows = [2, 0, 1].map(row).map(|row| removable(&row)).concat();
        let (name, v) = (relation.name(), if has_v { ", v" } else { "" });
        Some(format!("copy {name} (id, s{v}){COPY_DATA}{rows}"))
    }

    /// No routine uses `scratch`, and these writes to it cannot fail. So no call can tell whether
    /// the earlier rows are written yet.
    fn write_scratch(&mut self, scope: &Scope) -> Option<String> {
        let rows = scope.repeated(QUERY_ROWS).with_integers(&["t.id", "t.v"]);
        let (call, keys) = (self.effect(&rows)?, "t.id between 1 and 4");
        Some(match self.dice.index(3) {
            0 => format!("update scratch t set v = {call} where {keys} returning *"),
            1 => format!("delete from scratch t where {keys} and {call} > 5"),
            _ => {
                self.names += 1;
                let (offset, relation) = (100 * self.names, self.readable(scope)?);
                format!(
                    "insert into scratch select t.id + {offset}, {call} from {relation} t \
                     order by t.id"
                )
            }
        })
    }
}

fn fixed_step(construct: &str, text: &str) -> String {
    format!("{}{text}{STEP_END}", step_comment(&[construct]))
}

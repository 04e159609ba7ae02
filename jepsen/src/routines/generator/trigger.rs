//! The definitions of triggers and their functions.

use super::Generator;
use super::body::{DECLARATIONS, with_variables};
use super::scope::{Class, Returns, Scope};
use crate::routines::coverage::{begun_probe, completed_probe};
use crate::routines::markup::removable;
use crate::routines::schema::Relation;

/// The budget of a trigger's body, in statements that one call runs.
const TRIGGER_COST_MAX: u32 = 20;

/// The row with which a trigger lets its write go on.
const SAME_ROW: &str = "coalesce(new, old)";

/// Passes the write of a row of `item_view` on to `item`.
const WRITE_THROUGH: &str = "\
  if tg_op = 'INSERT' then insert into item values (new.*) on conflict do nothing;
  elsif tg_op = 'UPDATE' then update item set v = new.v, s = new.s where id = old.id;
  else delete from item where id = old.id; end if;
  if not found then return null; end if";

#[derive(Clone, Copy, PartialEq, Eq)]
enum TriggerKind {
    /// A BEFORE ROW trigger that only computes, which clusterd runs as an expression.
    PureBeforeRow,
    BeforeRow,
    AfterRow,
    Constraint,
    InsteadOf,
    BeforeStatement,
    AfterStatement,
}

use TriggerKind::{
    AfterRow, AfterStatement, BeforeRow, BeforeStatement, Constraint, InsteadOf, PureBeforeRow,
};

impl TriggerKind {
    fn is_for_rows(self) -> bool {
        !matches!(self, BeforeStatement | AfterStatement)
    }

    fn timing(self) -> &'static str {
        match self {
            PureBeforeRow | BeforeRow | BeforeStatement => "before",
            AfterRow | Constraint | AfterStatement => "after",
            InsteadOf => "instead of",
        }
    }

    fn construct(self) -> &'static str {
        match self {
            PureBeforeRow => "trigger: BEFORE ROW that only computes",
            BeforeRow => "trigger: BEFORE ROW",
            AfterRow => "trigger: AFTER ROW",
            Constraint => "trigger: constraint trigger",
            InsteadOf => "trigger: INSTEAD OF",
            BeforeStatement => "trigger: BEFORE STATEMENT",
            AfterStatement => "trigger: AFTER STATEMENT",
        }
    }
}

/// The choices for one trigger that its function depends on.
struct TriggerHead {
    kind: TriggerKind,
    relation: Relation,
    events: Vec<&'static str>,
    transition_tables: Vec<&'static str>,
}

impl Generator {
    pub fn define_triggers(&mut self, relation: Relation) {
        let is_in_cascade = matches!(relation, Relation::Parent | Relation::Child);
        let is_view = relation == Relation::ItemView;
        if is_view && !self.dice.chance(25) {
            return;
        }
        if is_view {
            self.define_trigger(InsteadOf, relation);
        }
        let kinds: &[TriggerKind] = match is_view || (is_in_cascade && self.has_wide_cascades) {
            true => &[BeforeStatement, AfterStatement],
            false => &[
                PureBeforeRow,
                BeforeRow,
                BeforeRow,
                AfterRow,
                AfterRow,
                Constraint,
                BeforeStatement,
                AfterStatement,
            ],
        };
        for _ in 0..self.pick(&[0, 0, 1, 1, 2, 3]) {
            let kind = self.pick(kinds);
            self.define_trigger(kind, relation);
        }
        let fired = match relation {
            Relation::ItemView => Some(Relation::Item),
            Relation::Parent => Some(Relation::Child),
            Relation::Child | Relation::Item | Relation::Log => None,
        };
        if let Some(&cost) = fired.and_then(|fired| self.write_costs.get(&fired)) {
            *self.write_costs.entry(relation).or_default() += cost;
        }
    }

    fn define_trigger(&mut self, kind: TriggerKind, relation: Relation) {
        // Triggers fire in the order of their names. PostgreSQL's foreign keys precede these.
        let prefix = self.pick(&["ta", "tb", "tc"]);
        let (name, function) = (self.new_name(prefix), self.new_name("f"));
        self.cost = 0;
        let ((head, clauses), constructs) = self.with_constructs(|generator| {
            generator.uses(kind.construct());
            let head = generator.trigger_head(kind, relation);
            let clauses = generator.trigger_clauses(&head, &name);
            (head, clauses)
        });
        let body = self.trigger_body(&head);
        let (begun, completed) = (begun_probe(&constructs), completed_probe(&constructs));
        let result = match kind.timing() == "after" && self.dice.chance(50) {
            true => "null",
            false => SAME_ROW,
        };
        let constraint = if kind == Constraint {
            "constraint "
        } else {
            ""
        };
        let (timing, events) = (kind.timing(), head.events.join(" or "));
        let definition = format!(
            "create function {function}() returns trigger language plpgsql as $$\n\
             {DECLARATIONS}begin {begun}\n{body}  {completed}return {result};\nend $$;\n\
             create {constraint}trigger {name} {timing} {events} on {}{clauses} \
             execute function {function}('{prefix}')",
            relation.name()
        );
        self.define(&definition);
        if kind == BeforeStatement && head.events.contains(&"insert") {
            self.uncopied.push(relation);
        }
        *self.write_costs.entry(relation).or_default() += self.cost;
    }

    fn trigger_head(&mut self, kind: TriggerKind, relation: Relation) -> TriggerHead {
        let mut head = TriggerHead {
            kind,
            relation,
            events: vec!["insert", "update", "delete"],
            transition_tables: Vec::new(),
        };
        let is_table = relation != Relation::ItemView;
        if matches!(kind, AfterRow | AfterStatement) && is_table && self.dice.chance(40) {
            self.uses("trigger: transition tables");
            let (event, tables) = self.pick::<(_, &[_])>(&[
                ("insert", &["new_rows"]),
                ("update", &["old_rows", "new_rows"]),
                ("delete", &["old_rows"]),
            ]);
            (head.events, head.transition_tables) = (vec![event], tables.to_vec());
        } else if kind != InsteadOf {
            if self.dice.chance(25) {
                self.uses("trigger: UPDATE OF");
                head.events[1] = self.pick(&["update of v", "update of s, id"]);
            }
            for _ in 0..self.dice.index(3) {
                head.events.remove(self.dice.index(head.events.len()));
            }
            if !kind.is_for_rows() && is_table && self.dice.chance(50) {
                head.events.push("truncate");
            }
        }
        head
    }

    /// The clauses between the relation and EXECUTE FUNCTION.
    fn trigger_clauses(&mut self, head: &TriggerHead, name: &str) -> String {
        let mut clauses = String::new();
        if head.kind == Constraint {
            let timing = self.pick(&["deferred", "deferred", "immediate"]);
            if timing == "deferred" {
                self.uses("trigger: initially deferred");
            }
            clauses += &format!(" deferrable initially {timing}");
            self.deferrable_triggers.push(name.to_owned());
        }
        if !head.transition_tables.is_empty() {
            clauses += " referencing";
        }
        for table in &head.transition_tables {
            clauses += &format!(" {} table as {table}", table.trim_end_matches("_rows"));
        }
        if !head.kind.is_for_rows() {
            return clauses + " for each statement";
        }
        clauses += " for each row";
        if head.kind != InsteadOf && self.dice.chance(35) {
            self.uses("trigger: WHEN");
            let mut scope = Scope::new(Class::Pure, Relation::Log, TRIGGER_COST_MAX);
            for (row, lacking_event) in [("old", "insert"), ("new", "delete")] {
                if !head.events.contains(&lacking_event) {
                    scope = scope.with_row(row);
                }
            }
            clauses += &removable(&format!(" when ({})", self.condition(&scope)));
        }
        clauses
    }

    fn trigger_body(&mut self, head: &TriggerHead) -> String {
        let (kind, relation) = (head.kind, head.relation);
        let scope = &trigger_scope(head);
        let mut body = String::new();
        if kind != PureBeforeRow {
            let mut values = "tg_name, tg_when, tg_level, tg_op, tg_table_name".to_owned();
            values += self.pick(&["", ", tg_argv[0]", ", pg_trigger_depth()"]);
            if kind.is_for_rows() {
                values += ", old, new";
            }
            for table in &head.transition_tables {
                values += &format!(", (select array_agg(r::text order by r::text) from {table} r)");
            }
            body += &self.probed(scope, |generator| generator.log(&values));
        }
        if self.dice.chance(65) {
            body += &self.statements(scope, 2);
        }
        if matches!(kind, PureBeforeRow | BeforeRow | InsteadOf) {
            body += &self.row_changes(scope, relation);
        }
        if kind == InsteadOf {
            body += &format!("  {WRITE_THROUGH};\n");
        }
        let is_immediate_after = matches!(kind, AfterRow | AfterStatement);
        if is_immediate_after && relation != Relation::ItemView && self.dice.chance(15) {
            body += &self.probed(scope, |generator| {
                generator.uses("trigger: writes its own table");
                let (table, key) = (relation.name(), generator.integer_within(scope, 1, 5));
                let update = format!("update {table} set v = (v + 1) % 11 where id = {key}");
                format!("if pg_trigger_depth() = 1 then {update}; end if")
            });
            self.cost *= 2;
        }
        body
    }

    /// Statements that change or skip the row.
    fn row_changes(&mut self, scope: &Scope, relation: Relation) -> String {
        let mut changes = String::new();
        if self.dice.chance(65) {
            changes += &self.probed(scope, |generator| {
                generator.uses("trigger: changes NEW");
                let assignment = match generator.dice.chance(70) {
                    true => format!("new.v := {}", generator.value(scope)),
                    false => format!("new.s := {}", generator.text(scope)),
                };
                format!("if tg_op <> 'DELETE' then {assignment}; end if")
            });
        }
        if self.dice.chance(25) {
            changes += &self.probed(scope, |generator| {
                generator.uses("trigger: may skip the row");
                // Unlike in PostgreSQL, a cascade fails if a trigger skips one of its rows.
                let guard = match relation == Relation::Child {
                    true => "tg_op = 'INSERT' and ",
                    false => "",
                };
                let condition = generator.condition(scope);
                format!("if {guard}{condition} then return null; end if")
            });
        }
        changes
    }
}

fn trigger_scope(head: &TriggerHead) -> Scope {
    let class = match head.kind == PureBeforeRow {
        true => Class::Pure,
        false => Class::Writing,
    };
    let scope = Scope {
        // The triggers of `item` also fire below functions that a write to an earlier table calls.
        first_readable: match head.relation == Relation::Item {
            true => Relation::Item,
            false => Relation::ItemView,
        },
        transition_tables: head.transition_tables.clone(),
        returns: Returns::Row(SAME_ROW),
        ..with_variables(&Scope::new(class, head.relation.next(), TRIGGER_COST_MAX))
    };
    match head.kind.is_for_rows() {
        true => scope.with_row("old").with_row("new"),
        false => scope,
    }
}

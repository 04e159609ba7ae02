//! The definitions of functions and procedures, and of the defaults and views that call them.

use super::Generator;
use super::body::{DECLARATIONS, with_variables};
use super::scope::{Class, Returns, Scope};
use crate::routines::markup::{Side, only_for, removable};
use crate::routines::schema::Relation;

/// The budget of a body, in statements that one call runs.
const BODY_COST_MAX: u32 = 40;
/// The most calls of a recursive function that one outer call makes, including itself.
const RECURSIVE_CALLS_MAX: u32 = 3;

const PARAMETERS: &str = "a int, b int default 2";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Scalar,
    Set,
    /// A procedure with the parameters `a` and `inout b`.
    Procedure,
    /// A procedure that may commit, which only a client calls.
    CommittingProcedure,
}

/// A routine that is defined. Unless its class is `Writing`, it is total.
#[derive(Clone)]
pub struct Routine {
    pub name: String,
    pub class: Class,
    pub shape: Shape,
    /// The routine uses only this relation and later ones.
    pub first_relation: Relation,
    pub is_strict: bool,
    /// The estimated number of statements that one call runs.
    pub cost: u32,
    /// The name under which its calls are counted.
    pub construct: &'static str,
}

impl Generator {
    /// The body decides where a function can run, so a pure one gets any volatility.
    pub fn define_pure_function(&mut self) {
        let volatility = self.pick(&["immutable", "immutable", "stable", "volatile"]);
        self.define_function(Class::Pure, Shape::Scalar, Relation::Log, volatility);
    }

    pub fn define_reading_function(&mut self, first: Relation) {
        let shape = self.pick(&[Shape::Scalar, Shape::Scalar, Shape::Set]);
        self.define_function(Class::Reading, shape, first, "stable");
    }

    pub fn define_writing_function(&mut self, first: Relation) {
        let shape = self.pick(&[Shape::Scalar, Shape::Scalar, Shape::Scalar, Shape::Set]);
        self.define_function(Class::Writing, shape, first, "volatile");
    }

    pub fn define_procedure(&mut self) {
        let name = self.new_name("f");
        let scope = Scope::new(Class::Writing, Relation::ItemView, 2 * BODY_COST_MAX);
        let mut scope = scope.with_integers(&["a"]).with_target("b");
        self.cost = 0;
        let (construct, body) = if self.dice.chance(20) {
            (
                "routine: SQL procedure",
                self.sql_body(&scope, Shape::Procedure),
            )
        } else {
            scope.may_commit = self.dice.chance(50);
            (
                "routine: PL/pgSQL procedure",
                self.plpgsql_body(&scope, None),
            )
        };
        self.define(&format!(
            "create procedure {name}(a int, inout b int) {body}"
        ));
        self.routines.push(Routine {
            name,
            class: Class::Writing,
            shape: match scope.may_commit {
                true => Shape::CommittingProcedure,
                false => Shape::Procedure,
            },
            first_relation: Relation::ItemView,
            is_strict: false,
            cost: self.cost,
            construct,
        });
    }

    pub fn define_default(&mut self, relation: Relation) {
        self.cost = 0;
        let scope = Scope::new(Class::Writing, relation.first_for_callees(), BODY_COST_MAX);
        let Some(routine) = self.callee(&scope, |routine| routine.shape == Shape::Scalar) else {
            return;
        };
        let (table, name, argument) = (relation.name(), routine.name, self.dice.range(0, 5));
        self.define(&format!(
            "alter table {table} alter v set default {name}({argument})"
        ));
        self.defaults.push(relation);
        *self.write_costs.entry(relation).or_default() += routine.cost;
    }

    /// A view over a function that fails for one argument, so its error comes and goes with the rows.
    /// PostgreSQL gets a plain view.
    pub fn define_materialized_view(&mut self) {
        self.define_pure_function();
        let callee = self.routines.last().expect("it is defined").name.clone();
        let (function, view) = (self.new_name("f"), self.new_name("m"));
        let refused = self.dice.range(5, 12);
        self.define(&format!(
            "create function {function}({PARAMETERS}) returns int immutable language plpgsql as $$\n\
             begin\n  if a = {refused} then raise exception 'refused'; end if;\n  \
             return {callee}(a, b);\nend $$"
        ));
        self.cost = 0;
        let row = Scope::new(Class::Pure, Relation::Log, BODY_COST_MAX).with_row("t");
        let (value, filter) = (self.integer(&row), self.filter(&row, "where"));
        let table = self.pick(&["parent", "child", "item"]);
        let query = match self.dice.index(4) {
            0 => format!("select t.id, {function}(t.v, t.id) as v from {table} t"),
            1 => format!(
                "select {callee}(t.v) as id, sum({value}) as v from {table} t{filter} group by 1"
            ),
            2 => format!(
                "select u.id, {value} as v from {table} t join item u on {callee}(t.id, t.v) = u.id"
            ),
            _ => format!("select {callee}(t.id, t.v) as id, {value} as v from {table} t{filter}"),
        };
        let materialized = only_for(Side::Subject, "materialized ");
        self.define(&format!("create {materialized}view {view} as {query}"));
        self.views.push(view);
    }

    /// The block of a PL/pgSQL routine or a DO. `itself` is the name of a recursive function.
    pub fn plpgsql_block(&mut self, scope: &Scope, itself: Option<&str>) -> String {
        let outer = with_variables(scope);
        let has_handler = !scope.may_commit && self.dice.chance(30);
        let scope = &Scope {
            may_fail: outer.may_fail || has_handler,
            ..outer.clone()
        };
        let mut body = String::new();
        if let Some(name) = itself {
            body += &self.probed(scope, |generator| {
                generator.uses("call: recursive");
                let (last, second) = (RECURSIVE_CALLS_MAX - 1, generator.integer(scope));
                format!("if a between 1 and {last} then x := {name}(a - 1, {second}); end if")
            });
        }
        if scope.class == Class::Writing {
            let values = scope.integers.join(", ");
            body += &self.probed(scope, |generator| generator.log(&values));
        }
        body += &self.statements(scope, 4);
        if matches!(scope.returns, Returns::Set | Returns::Table) {
            let draw = |generator: &mut Self| generator.return_rows(scope);
            body += &self.probed(scope, |generator| generator.first_possible(draw));
        }
        body += &format!("  {};\n", self.return_statement(scope));
        if has_handler {
            let handler = self.handler(&outer, "others");
            let statement = self.return_statement(&outer);
            body += &format!("exception\n{handler}    {statement};\n");
        }
        format!("$$\n{DECLARATIONS}begin\n{body}end $$")
    }

    fn define_function(&mut self, class: Class, shape: Shape, first: Relation, volatility: &str) {
        let name = self.new_name("f");
        let (is_sql, is_strict) = (self.dice.chance(25), self.dice.chance(15));
        let is_recursive = shape == Shape::Scalar && self.dice.chance(15);
        let calls = if is_recursive { RECURSIVE_CALLS_MAX } else { 1 };
        let scope = Scope::new(class, first, BODY_COST_MAX).repeated(calls);
        let mut scope = scope.with_integers(&["a", "b"]);
        let signature;
        (scope.returns, signature) = match (shape == Shape::Set, self.dice.chance(25)) {
            (false, false) => (Returns::Integer, ") returns int"),
            (false, true) => (Returns::OutParameter, ", out o int)"),
            (true, false) => (Returns::Set, ") returns setof int"),
            (true, true) => (Returns::Table, ") returns table (o int)"),
        };
        self.cost = calls;
        let body = match (is_sql, is_recursive) {
            (true, true) if class != Class::Writing => {
                let (last, step, end) = (calls - 1, self.integer(&scope), self.integer(&scope));
                format!(
                    "language sql as $$ select case when a between 1 and {last} \
                     then {name}(a - 1, {step}) else {end} end $$"
                )
            }
            (true, _) => self.sql_body(&scope, shape),
            (false, _) => self.plpgsql_body(&scope, is_recursive.then_some(&name)),
        };
        let mut options = volatility.to_owned();
        if is_strict {
            options += " strict";
        }
        if class != Class::Pure && self.dice.chance(10) {
            options += &removable(" security definer");
        }
        self.define(&format!(
            "create function {name}({PARAMETERS}{signature} {options} {body}"
        ));
        self.routines.push(Routine {
            name,
            class,
            shape,
            first_relation: first,
            is_strict,
            cost: self.cost,
            construct: match (is_sql, class) {
                (true, Class::Pure) => "routine: pure SQL function",
                (true, Class::Reading) => "routine: reading SQL function",
                (true, Class::Writing) => "routine: writing SQL function",
                (false, Class::Pure) => "routine: pure PL/pgSQL function",
                (false, Class::Reading) => "routine: reading PL/pgSQL function",
                (false, Class::Writing) => "routine: writing PL/pgSQL function",
            },
        });
    }

    fn plpgsql_body(&mut self, scope: &Scope, itself: Option<&str>) -> String {
        format!("language plpgsql as {}", self.plpgsql_block(scope, itself))
    }

    fn sql_body(&mut self, scope: &Scope, shape: Shape) -> String {
        let mut body = String::new();
        if scope.class == Class::Writing {
            // Shrinking keeps this statement: without a write, a server may inline the function.
            let tag = self.new_name("at");
            body += &format!("  insert into log (entry) values (concat_ws(' ', '{tag}', a, b));\n");
            for _ in 0..3 {
                let write = self.write(scope).map(|write| format!("  {write};\n"));
                body.extend(write.as_deref().map(removable));
            }
        }
        let last = match self.dice.index(3) {
            // Without a row for its INOUT parameter, PostgreSQL reports an internal error.
            _ if shape == Shape::Procedure => None,
            0 if scope.class == Class::Writing => self.write_returning(scope, false),
            1 => self.total_query(scope),
            _ if shape == Shape::Set => self.query(scope),
            _ => None,
        };
        let last = last.unwrap_or_else(|| format!("select {}", self.value(scope)));
        format!("language sql as $$\n{body}  {last}\n$$")
    }
}

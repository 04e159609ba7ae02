//! The statements of PL/pgSQL.

use super::Generator;
use super::query::QUERY_ROWS;
use super::routine::Shape;
use super::scope::{Class, Returns, Scope};
use crate::routines::coverage::{begun_probe, caught_probe, completed_probe};
use crate::routines::markup::{removable, replaceable};

/// The depth of nested blocks, loops and branches.
const DEPTH_MAX: usize = 3;
/// The most times that a loop over numbers runs.
const ITERATIONS_MAX: u32 = 3;

/// The variables that every body has. [`with_variables`] adds them to a scope.
pub const DECLARATIONS: &str = "declare x int := 1; y int; w text := 'w'; xs int[] := '{2,5}';\n";

const CONDITIONS: [&str; 7] = [
    "unique_violation",
    "integrity_constraint_violation",
    "division_by_zero",
    "data_exception",
    "raise_exception or no_data_found",
    "too_many_rows or case_not_found or assert_failure",
    "sqlstate 'U0001'",
];

pub fn with_variables(scope: &Scope) -> Scope {
    let mut scope = scope.with_target("x").with_target("y");
    scope.texts.push("w".to_owned());
    scope
}

const FOR_OVER_WRITE: &str = "loop: FOR over a write";

impl Generator {
    /// Between one and `count_max` statements, each on its own lines.
    pub fn statements(&mut self, scope: &Scope, count_max: i64) -> String {
        let count = self.dice.range(1, count_max + 1);
        let draw = |generator: &mut Self| generator.any_statement(scope);
        let statement = |_| self.probed(scope, |generator| generator.first_possible(draw));
        (0..count).map(statement).collect()
    }

    /// Draws a statement that shrinking may remove, and puts probes around it.
    pub fn probed(&mut self, scope: &Scope, draw: impl FnOnce(&mut Self) -> String) -> String {
        self.cost += scope.repeats;
        let (text, constructs) = self.with_constructs(draw);
        let (begun, completed) = (begun_probe(&constructs), completed_probe(&constructs));
        removable(&format!("{}{begun}{text};{completed}\n", scope.indent()))
    }

    /// Logs these values under a new tag, by a notice or in the table `log`.
    pub fn log(&mut self, values: &str) -> String {
        let entry = format!("concat_ws(' ', '{}', {values})", self.new_name("at"));
        if self.dice.chance(60) {
            self.uses("statement: RAISE NOTICE");
            format!("raise notice '%', {entry}")
        } else {
            self.uses("statement: INSERT into the log");
            format!("insert into log (entry) values ({entry})")
        }
    }

    pub fn return_statement(&mut self, scope: &Scope) -> String {
        match scope.returns {
            Returns::Nothing | Returns::Set | Returns::Table => "return".to_owned(),
            Returns::Integer => format!("return {}", self.result(scope)),
            Returns::OutParameter => format!("o := {}; return", self.result(scope)),
            Returns::Row(row) => format!("return {row}"),
        }
    }

    /// RETURN NEXT or RETURN QUERY.
    pub fn return_rows(&mut self, scope: &Scope) -> Option<String> {
        let (construct, text) = match (self.dice.index(6), scope.returns) {
            (_, Returns::Nothing | Returns::Integer | Returns::OutParameter | Returns::Row(_)) => {
                return None;
            }
            (0 | 1, Returns::Set) => (
                "statement: RETURN NEXT",
                format!("next {}", self.value(scope)),
            ),
            (0 | 1, Returns::Table) => {
                self.uses("statement: RETURN NEXT");
                return Some(format!("o := {}; return next", self.value(scope)));
            }
            (2, _) if scope.class == Class::Writing => {
                let write = self.write_returning(scope, false)?;
                (
                    "statement: RETURN QUERY of a write",
                    format!("query {write}"),
                )
            }
            (3, _) if scope.class == Class::Writing => {
                let (query, using) = self.dynamic(scope, Self::query)?;
                (
                    "statement: RETURN QUERY EXECUTE",
                    format!("query execute {query}{using}"),
                )
            }
            _ => (
                "statement: RETURN QUERY",
                format!("query {}", self.query(scope)?),
            ),
        };
        self.uses(construct);
        Some(format!("return {text}"))
    }

    /// The result of a function. It often depends on the variables, so that they are compared.
    fn result(&mut self, scope: &Scope) -> String {
        match self.dice.chance(50) {
            true => "(coalesce(x, 3) + 2 * coalesce(y, 4) + coalesce(length(w), 5)) % 11".into(),
            false => self.value(scope),
        }
    }

    fn any_statement(&mut self, scope: &Scope) -> Option<String> {
        let may_nest = scope.depth < DEPTH_MAX && self.cost < scope.cost_max;
        let has_effects = scope.class == Class::Writing;
        match self.dice.index(40) {
            0..4 => Some(self.assignment(scope)),
            4..7 if may_nest => Some(self.branch(scope)),
            7..11 if may_nest => self.labeled_loop(scope),
            11..15 if may_nest => Some(self.block(scope)),
            15..17 if scope.may_fail && (scope.depth > 0 || self.dice.chance(30)) => {
                self.failing_statement(scope)
            }
            17..19 if scope.depth > 0 => Some(self.jump(scope)),
            19..22 => self.reading_statement(scope),
            22..25 => self.return_rows(scope),
            25..28 if has_effects => Some(self.log("x, y, w, xs, found")),
            28..38 if has_effects => self.writing_statement(scope),
            38.. if scope.may_commit => {
                let (construct, text) = self.pick(&[
                    ("statement: COMMIT", "commit"),
                    ("statement: COMMIT", "commit and chain"),
                    ("statement: ROLLBACK", "rollback"),
                ]);
                self.uses(construct);
                Some(text.to_owned())
            }
            _ => None,
        }
    }

    fn target(&mut self, scope: &Scope) -> String {
        self.dice.pick(&scope.targets).clone()
    }

    fn assignment(&mut self, scope: &Scope) -> String {
        self.uses("statement: assignment");
        let (target, index) = (self.target(scope), self.integer_within(scope, 1, 3));
        match self.dice.index(8) {
            0 => format!("w := {}", self.text(scope)),
            1 => format!("xs[{index}] := {}", self.value(scope)),
            2 => format!("{target} := xs[{index}]"),
            _ => format!("{target} := {}", self.value(scope)),
        }
    }

    fn branch(&mut self, scope: &Scope) -> String {
        let (inner, indent) = (scope.nested(), scope.indent());
        let [first, second, last] = [2, 1, 1].map(|count| self.statements(&inner, count));
        let (value, condition) = (self.value(scope), self.condition(scope));
        let otherwise = match scope.may_fail && self.dice.chance(15) {
            true => String::new(),
            false => format!("{indent}else\n{last}"),
        };
        if self.dice.chance(65) {
            self.uses("statement: IF");
            let elsif = removable(&format!("{indent}elsif {value} > 2 then\n{second}"));
            return format!("if {condition} then\n{first}{elsif}{otherwise}{indent}end if");
        }
        self.uses("statement: CASE");
        let (head, when) = match self.dice.chance(50) {
            true => (format!("{value} when 0, 1, 2"), "3, 4".to_owned()),
            false => (format!("when {condition}"), format!("{value} > 2")),
        };
        let second = removable(&format!("{indent}when {when} then\n{second}"));
        format!("case {head} then\n{first}{second}{otherwise}{indent}end case")
    }

    fn labeled_loop(&mut self, scope: &Scope) -> Option<String> {
        let (label, name) = (self.new_name("l"), self.new_name("i"));
        let bound = self.integer_within(scope, 1, ITERATIONS_MAX.into());
        let has_effects = scope.class == Class::Writing;
        let (mut variable, mut declaration) = (name.clone(), format!("{name} int := 0"));
        let (construct, head) = match self.dice.index(12) {
            0 | 1 => (
                "loop: FOR over numbers",
                format!("for {name} in 1..{bound} loop"),
            ),
            2 => {
                let head = format!("for {name} in reverse {bound} + 2..1 by 2 loop");
                ("loop: FOR over numbers", head)
            }
            3 => {
                let head = format!("while {name} < {bound} loop {name} := {name} + 1;");
                ("loop: WHILE", head)
            }
            4 => {
                let head = format!("loop {name} := {name} + 1; exit when {name} > {bound};");
                ("loop: LOOP", head)
            }
            5 => ("loop: FOREACH", format!("foreach {name} in array xs loop")),
            6 | 7 => {
                let query = self.set_query(scope).or_else(|| self.total_query(scope))?;
                (
                    "loop: FOR over a query",
                    format!("for {name} in {query} loop"),
                )
            }
            8 => {
                let query = self.total_query(scope)?;
                let cursor = format!("cursor for select * from ({query}) c (v) order by 1");
                (variable, declaration) = (format!("{name}.v"), format!("c{name} {cursor}"));
                (
                    "loop: FOR over a cursor",
                    format!("for {name} in c{name} loop"),
                )
            }
            9 if has_effects => {
                let (query, using) = self.dynamic(scope, Self::total_query)?;
                let head = format!("for {name} in execute {query}{using} loop");
                ("loop: FOR over EXECUTE", head)
            }
            10 if has_effects => {
                let write = self.write_returning(scope, false)?;
                (FOR_OVER_WRITE, format!("for {name} in {write} loop"))
            }
            _ => return None,
        };
        self.uses(construct);
        let mut inner = scope.nested().repeated(QUERY_ROWS);
        inner.integers.push(variable);
        inner.loops.push(label.clone());
        // PostgreSQL cannot end a transaction in such a loop.
        inner.may_commit &= construct != FOR_OVER_WRITE;
        // A bound cursor has one portal for its name, which a recursive call would open again.
        let (body, indent) = (self.statements(&inner, 2), scope.indent());
        let unnamed = match declaration.starts_with('c') {
            true => format!("c{name} := null; "),
            false => String::new(),
        };
        Some(format!(
            "declare {declaration}; begin {unnamed}<<{label}>> {head}\n{body}{indent}end loop; end"
        ))
    }

    /// A block with handlers, and with a variable that may hide an outer one.
    fn block(&mut self, scope: &Scope) -> String {
        self.uses("statement: block with handlers");
        let name = self.pick(&["x", "z"]);
        // The initial value must not name the new variable.
        let mut outer = scope.clone();
        outer.integers.retain(|known| known != name);
        let initial = self.integer(&outer);
        let handling = scope.nested().with_target(name);
        let catches_all = !scope.may_fail || self.dice.chance(65);
        let guarded = Scope {
            may_fail: true,
            may_commit: false,
            ..handling.clone()
        };
        let mut body = self.statements(&guarded, 3);
        if self.dice.chance(40) {
            let draw = |generator: &mut Self| generator.failing_statement(&guarded);
            body += &self.probed(&guarded, |generator| generator.first_possible(draw));
        }
        let mut handlers = String::new();
        if !catches_all || self.dice.chance(50) {
            let condition = self.pick(&CONDITIONS);
            handlers += &self.handler(&handling, condition);
        }
        if catches_all {
            handlers += &self.handler(&handling, "others");
        }
        let indent = scope.indent();
        format!(
            "declare {name} int := {initial}; begin\n{body}{indent}exception\n{handlers}{indent}end"
        )
    }

    pub fn handler(&mut self, scope: &Scope, condition: &str) -> String {
        let scope = &Scope {
            may_commit: false,
            ..scope.nested()
        };
        let mut body = self.probed(scope, |generator| {
            generator.uses(match condition {
                "others" => "handler: WHEN OTHERS",
                _ => "handler: named condition",
            });
            match (scope.class, generator.dice.chance(30)) {
                (Class::Writing, true) => {
                    let log = generator.log("w, x, y");
                    format!("get stacked diagnostics w = returned_sqlstate; {log}")
                }
                (Class::Writing, false) => generator.log("sqlstate, x, y"),
                (Class::Pure | Class::Reading, _) => "y := ascii(right(sqlstate, 1)) % 11".into(),
            }
        });
        if self.dice.chance(40) {
            body += &self.statements(scope, 1);
        }
        if scope.may_fail && self.dice.chance(8) {
            body += &self.probed(scope, |generator| {
                generator.uses("error: RAISE again");
                "raise".to_owned()
            });
        }
        let indent = scope.indent();
        format!("{indent}when {condition} then {}\n{body}", caught_probe())
    }

    fn failing_statement(&mut self, scope: &Scope) -> Option<String> {
        let (target, condition) = (self.target(scope), self.condition(scope));
        let (construct, text) = match self.dice.index(7) {
            0..3 => {
                let error = self.pick(&[
                    "exception 'failed at %', x",
                    "unique_violation",
                    "exception using errcode = 'U0001', message = 'failed'",
                ]);
                let condition = replaceable(&condition, "true");
                let text = format!("if {condition} then raise {error}; end if");
                ("error: RAISE", text)
            }
            3 => {
                let divisor = self.integer_within(scope, 0, 2);
                ("error: division", format!("{target} := 7 / {divisor}"))
            }
            4 => ("error: cast", format!("{target} := w::int % 11")),
            // WHEN OTHERS does not catch a failed assertion, so it would leave a total function.
            5 if scope.class == Class::Writing => ("error: ASSERT", format!("assert {condition}")),
            _ => {
                let query = self.total_query(scope)?;
                let limit = self.pick(&["", " limit 1"]);
                let text = format!("{query}{limit} into strict {target}");
                ("error: SELECT INTO STRICT", text)
            }
        };
        self.uses(construct);
        Some(text)
    }

    fn jump(&mut self, scope: &Scope) -> String {
        let condition = self.condition(scope);
        if scope.loops.is_empty() || self.dice.chance(20) {
            self.uses("statement: early RETURN");
            let statement = self.return_statement(scope);
            return format!("if {condition} then {statement}; end if");
        }
        self.uses("statement: EXIT or CONTINUE");
        let verb = self.pick(&["exit", "continue"]);
        format!("{verb} {} when {condition}", self.dice.pick(&scope.loops))
    }

    fn reading_statement(&mut self, scope: &Scope) -> Option<String> {
        let (target, query) = (self.target(scope), self.total_query(scope)?);
        let (construct, text) = match self.dice.index(5) {
            0 => {
                let text = format!(
                    "declare c refcursor; begin open c for {query}; \
                     fetch c into {target}; fetch c into y; close c; end"
                );
                ("statement: OPEN and FETCH", text)
            }
            1 => {
                let text = format!("{query} into {target}; if not found then y := 9; end if");
                ("statement: SELECT INTO", text)
            }
            2 => {
                let text = format!("if exists ({query}) then {target} := 6; end if");
                ("statement: IF EXISTS", text)
            }
            _ => ("statement: SELECT INTO", format!("{query} into {target}")),
        };
        self.uses(construct);
        Some(text)
    }

    fn writing_statement(&mut self, scope: &Scope) -> Option<String> {
        let target = self.target(scope);
        let (construct, text) = match self.dice.index(14) {
            0..4 => return self.write(scope),
            4 => {
                let write = self.write(scope)?;
                let text = format!("{write}; get diagnostics {target} = row_count");
                ("statement: GET DIAGNOSTICS", text)
            }
            5 | 6 => {
                let write = self.write_returning(scope, true)?;
                (
                    "statement: RETURNING INTO",
                    format!("{write} into {target}"),
                )
            }
            7 => {
                let (write, using) = self.dynamic(scope, Self::write)?;
                ("statement: EXECUTE", format!("execute {write}{using}"))
            }
            8 => {
                let select = |g: &mut Self, s: &Scope| Some(format!("select {}", g.value(s)));
                let (query, using) = self.dynamic(scope, select)?;
                let text = format!("execute {query} into {target}{using}");
                ("statement: EXECUTE INTO", text)
            }
            9 | 10 => {
                let text = self.query(scope)?.replacen("select", "perform", 1);
                ("statement: PERFORM", text)
            }
            11 => {
                let name = self.callee(scope, |r| r.shape == Shape::Procedure)?.name;
                let argument = self.integer(&scope.pure());
                (
                    "statement: CALL",
                    format!("call {name}({argument}, {target})"),
                )
            }
            _ => (
                "statement: PERFORM",
                format!("perform {}", self.effect(scope)?),
            ),
        };
        self.uses(construct);
        Some(text)
    }

    /// Returns the string and the USING clause of an EXECUTE, whose statement sees no variables.
    fn dynamic(
        &mut self,
        scope: &Scope,
        draw: impl FnOnce(&mut Self, &Scope) -> Option<String>,
    ) -> Option<(String, String)> {
        let inner = Scope {
            integers: vec!["$1".to_owned(), "$2".to_owned()],
            texts: Vec::new(),
            ..scope.clone()
        };
        let statement = draw(self, &inner)?;
        let using = format!(" using {}, {}", self.integer(scope), self.operand(scope));
        Some((format!("$q${statement}$q$"), using))
    }
}

//! Expressions. All integers stay small, so none overflows.

use super::Generator;
use super::routine::{Routine, Shape};
use super::scope::{Class, Scope};
use crate::routines::markup::replaceable;

/// The depth of the operators and calls in an expression.
const DEPTH_MAX: u32 = 2;

impl Generator {
    /// A total expression of type integer.
    pub fn integer(&mut self, scope: &Scope) -> String {
        self.integer_of_depth(scope, DEPTH_MAX)
    }

    /// A total expression with a value of `low..low + count`.
    pub fn integer_within(&mut self, scope: &Scope, low: i64, count: i64) -> String {
        if scope.integers.is_empty() || self.dice.chance(50) {
            return self.dice.range(low, low + count).to_string();
        }
        let name = self.dice.pick(&scope.integers);
        format!("({low} + abs(coalesce({name}, 0)) % {count})")
    }

    /// A total expression of type text.
    pub fn text(&mut self, scope: &Scope) -> String {
        let known = match scope.texts.is_empty() {
            true => format!("'{}'::text", self.pick(&["p", "q", "7"])),
            false => self.dice.pick(&scope.texts).clone(),
        };
        match self.dice.index(4) {
            0 => format!("right(concat({known}, {}), 6)", self.operand(scope)),
            1 => format!("right({known} || 'k', 6)"),
            2 => format!("({})::text", self.operand(scope)),
            _ => known,
        }
    }

    /// A total condition, which may be NULL.
    pub fn condition(&mut self, scope: &Scope) -> String {
        let left = self.integer_of_depth(scope, 1);
        let right = self.operand(scope);
        match self.dice.index(8) {
            0 => format!("{left} is not null"),
            1 => format!("{left} is distinct from {right}"),
            2 => format!("{left} % 2 = 0"),
            3 => format!("({left} > 3 or {right} < 2)"),
            4 => format!("{left} in (1, 4, {right})"),
            _ => format!("{left} {} {right}", self.pick(&["<", ">=", "<>"])),
        }
    }

    /// An integer expression that may have effects, for a place that is evaluated exactly once.
    pub fn value(&mut self, scope: &Scope) -> String {
        let call = self.dice.chance(40).then(|| self.effect(scope));
        call.flatten().unwrap_or_else(|| self.integer(scope))
    }

    /// An integer expression with calls that have effects, in an order that SQL defines. No operator
    /// gets such a call, because PostgreSQL drops the call if the other operand is a constant NULL.
    pub fn effect(&mut self, scope: &Scope) -> Option<String> {
        let call = self.writing_call(scope, Shape::Scalar)?;
        let text = match self.dice.index(8) {
            0 => {
                self.uses("call: in CASE");
                let (condition, other) = (self.condition(scope), self.value(scope));
                format!("(case when {condition} then {call} else {other} end)")
            }
            1 => {
                self.uses("call: in COALESCE");
                format!("coalesce({}, {call})", self.value(scope))
            }
            _ => call,
        };
        Some(replaceable(&text, "1"))
    }

    pub fn writing_call(&mut self, scope: &Scope, shape: Shape) -> Option<String> {
        let routine = self.callee(scope, |r| r.class == Class::Writing && r.shape == shape)?;
        let nests = !routine.is_strict && shape == Shape::Scalar && self.dice.chance(15);
        let inner = nests.then(|| self.writing_call(scope, shape)).flatten();
        if inner.is_some() {
            self.uses("call: as an argument");
        }
        let first = inner.unwrap_or_else(|| self.integer_of_depth(scope, 1));
        Some(self.call(scope, &routine, &first))
    }

    /// Chooses a routine that the scope allows and can afford.
    pub fn callee(&mut self, scope: &Scope, fits: impl Fn(&Routine) -> bool) -> Option<Routine> {
        let is_allowed = |routine: &&Routine| {
            let first = match routine.class {
                Class::Pure | Class::Reading => scope.first_readable,
                Class::Writing => scope.first_writable,
            };
            routine.class <= scope.class && routine.first_relation >= first && fits(routine)
        };
        let allowed = Vec::from_iter(self.routines.iter().filter(is_allowed));
        let routine = (!allowed.is_empty()).then(|| (*self.dice.pick(&allowed)).clone())?;
        self.spend(scope, routine.cost)?;
        self.uses(routine.construct);
        Some(routine)
    }

    /// Every function has the parameters `a` and `b`, and `b` has a default.
    pub fn call(&mut self, scope: &Scope, routine: &Routine, first: &str) -> String {
        let (name, second) = (&routine.name, self.operand(scope));
        match self.dice.index(8) {
            0 => format!("{name}({first})"),
            1 => format!("{name}(b => {second}, a => {first})"),
            _ => format!("{name}({first}, {second})"),
        }
    }

    /// A name or a constant.
    pub fn operand(&mut self, scope: &Scope) -> String {
        match self.dice.index(30) {
            0 => "null::int".to_owned(),
            1..22 if !scope.integers.is_empty() => self.dice.pick(&scope.integers).clone(),
            _ => self.dice.range(0, 8).to_string(),
        }
    }

    fn integer_of_depth(&mut self, scope: &Scope, depth: u32) -> String {
        if depth == 0 || self.dice.chance(35) {
            return self.operand(scope);
        }
        let text = self.first_possible(|generator| generator.operation(scope, depth - 1));
        replaceable(&text, "1")
    }

    fn operation(&mut self, scope: &Scope, depth: u32) -> Option<String> {
        let (left, right) = (self.integer_of_depth(scope, depth), self.operand(scope));
        Some(match self.dice.index(12) {
            0..3 => format!("(({left} {} {right}) % 11)", self.pick(&["+", "-", "*"])),
            3 => {
                let function = self.pick(&["coalesce", "nullif", "greatest"]);
                format!("{function}({left}, {right})")
            }
            4 => {
                let tested = self.operand(scope);
                format!("(case when {tested} > 2 then {left} else {right} end)")
            }
            5 => format!("length({})", self.text(scope)),
            6 | 7 => {
                let relation = self.readable(scope)?;
                self.spend(scope, 1)?;
                self.uses("expression: subquery");
                let aggregate = self.pick(&["count(*)", "sum(q.v) % 11", "max(q.v)"]);
                format!("(select ({aggregate})::int from {relation} q where q.id >= {right})")
            }
            _ => {
                let is_total = |r: &Routine| r.class != Class::Writing && r.shape == Shape::Scalar;
                let routine = self.callee(scope, is_total)?;
                self.call(scope, &routine, &left)
            }
        })
    }
}

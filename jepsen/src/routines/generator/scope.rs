//! The names that a statement or an expression can use at its place, and what it may do there.

use crate::routines::schema::Relation;

/// The most that a body does, together with its callees.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    Pure,
    Reading,
    Writing,
}

/// The form that RETURN has in a body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Returns {
    Nothing,
    Integer,
    /// The result is the parameter `o`.
    OutParameter,
    Set,
    /// The result is a set with the column `o`.
    Table,
    /// The body serves a trigger, and returns this expression.
    Row(&'static str),
}

#[derive(Clone)]
pub struct Scope {
    pub class: Class,
    /// The variables, parameters and columns of type integer.
    pub integers: Vec<String>,
    pub texts: Vec<String>,
    /// The integer variables that can be assigned.
    pub targets: Vec<String>,
    pub first_readable: Relation,
    pub first_writable: Relation,
    pub transition_tables: Vec<&'static str>,
    pub returns: Returns,
    /// The labels of the enclosing loops.
    pub loops: Vec<String>,
    /// False where an error would leave a total function.
    pub may_fail: bool,
    pub may_commit: bool,
    /// The number of enclosing statements.
    pub depth: usize,
    /// The estimated number of times that this place runs in one call.
    pub repeats: u32,
    /// The budget of the whole body, in statements that it runs.
    pub cost_max: u32,
}

impl Scope {
    /// A scope without names, which can use `first` and all later relations.
    pub fn new(class: Class, first: Relation, cost_max: u32) -> Scope {
        Scope {
            class,
            integers: Vec::new(),
            texts: Vec::new(),
            targets: Vec::new(),
            first_readable: first,
            first_writable: first,
            transition_tables: Vec::new(),
            returns: Returns::Nothing,
            loops: Vec::new(),
            may_fail: class == Class::Writing,
            may_commit: false,
            depth: 0,
            repeats: 1,
            cost_max,
        }
    }

    pub fn with_integers(&self, names: &[&str]) -> Scope {
        let mut scope = self.clone();
        scope.integers.extend(names.iter().map(|&name| name.into()));
        scope
    }

    pub fn with_target(&self, name: &str) -> Scope {
        let mut scope = self.with_integers(&[name]);
        scope.targets.push(name.to_owned());
        scope
    }

    /// Adds the columns that all relations with triggers have.
    pub fn with_row(&self, row: &str) -> Scope {
        let mut scope = self.with_integers(&[&format!("{row}.id"), &format!("{row}.v")]);
        scope.texts.push(format!("{row}.s"));
        scope
    }

    pub fn repeated(&self, times: u32) -> Scope {
        let repeats = self.repeats * times;
        Scope {
            repeats,
            ..self.clone()
        }
    }

    pub fn nested(&self) -> Scope {
        let depth = self.depth + 1;
        Scope {
            depth,
            ..self.clone()
        }
    }

    /// The scope of an expression in which PostgreSQL allows no subquery.
    pub fn pure(&self) -> Scope {
        Scope {
            class: Class::Pure,
            ..self.clone()
        }
    }

    /// The scope of the expressions in a write to this relation.
    pub fn within_write(&self, relation: Relation) -> Scope {
        Scope {
            first_writable: self.first_writable.max(relation.first_for_callees()),
            ..self.clone()
        }
    }

    pub fn indent(&self) -> String {
        "  ".repeat(self.depth + 1)
    }
}

//! A rule that a history breaks.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    Termination,
    KnownErrors,
    Invariant,
    Serializability,
    NoNeedlessConflict,
    NoFalseDeadlock,
    ReadersNeverWait,
    Expectation,
}

pub struct Finding {
    rule: Rule,
    detail: String,
}

impl Finding {
    pub fn new(rule: Rule, detail: impl Into<String>) -> Finding {
        let detail = detail.into();
        Finding { rule, detail }
    }

    pub fn rule(&self) -> Rule {
        self.rule
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let title = match self.rule {
            Rule::Termination => "a statement hangs",
            Rule::KnownErrors => "an unexpected error",
            Rule::Invariant => "a broken invariant",
            Rule::Serializability => "not serializable",
            Rule::NoNeedlessConflict => "a needless 40001",
            Rule::NoFalseDeadlock => "40P01 without a cycle",
            Rule::ReadersNeverWait => "a plain read waits",
            Rule::Expectation => "not the expected outcome",
        };
        write!(f, "{title}: {}", self.detail)
    }
}

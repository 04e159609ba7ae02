//! A program: its definitions, then the steps that a client sends one by one.

use std::fmt;

use super::markup::{self, Side};

/// Ends each query string in the text of a program.
pub const STEP_END: char = '¶';

/// Separates a COPY statement from its data.
pub const COPY_DATA: &str = " from stdin;\n";

/// SQL with the marks of [`markup`]. The first query string has the initial rows and all
/// definitions.
pub struct Program(String);

impl Program {
    pub fn new(marked: String) -> Program {
        Program(marked)
    }

    pub fn steps(&self, side: Side) -> Vec<String> {
        let text = markup::render(&self.0, side);
        text.split_terminator(STEP_END).map(str::to_owned).collect()
    }

    /// Returns the program with one span simplified, or None if it has fewer spans.
    pub fn simplified(&self, span: usize) -> Option<Program> {
        markup::simplify(&self.0, span).map(Program)
    }

    /// Whether the program defines the routines that it calls, and the trigger that its COPY into a
    /// view needs. The driver closes its connection if a server refuses a COPY before the data.
    pub fn is_complete(&self) -> bool {
        let text = markup::render(&self.0, Side::Subject);
        if text.contains("copy item_view") && !text.contains("instead of") {
            return false;
        }
        // The names of routines are `f1`, `f2` and so on.
        let is_routine = |word: &&str| {
            let number = word.strip_prefix('f');
            number.is_some_and(|number| number.parse::<u32>().is_ok())
        };
        let is_defined = |name| {
            let creates = |kind| text.contains(&format!("create {kind} {name}("));
            creates("function") || creates("procedure")
        };
        let words = text.split(|character: char| !character.is_alphanumeric());
        words.filter(is_routine).all(is_defined)
    }
}

/// A script for psql, with the text that clusterd gets.
impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        for step in self.steps(Side::Subject) {
            match step.contains(COPY_DATA) {
                true => writeln!(f, "{step}\\.")?,
                false => writeln!(f, "{};", step.trim_end().trim_end_matches(';'))?,
            }
        }
        Ok(())
    }
}

//! The text of a plan with notes at the ends of its operators' lines.

use super::{Names, Printer};
use crate::lir::Dataflow;
use crate::mir::Mir;
use crate::numbering::Numbering;
use std::collections::BTreeMap;
use std::ops::Range;

/// The text of a plan, and which line stands for which operator of its [`Numbering`].
pub struct PlanText {
    text: String,
    operators: OperatorLines,
}

/// Notes the line of each operator while a plan is printed.
#[derive(Default)]
pub(super) struct OperatorLines {
    numbering: Numbering,
    /// The operator of the next line.
    next: Option<usize>,
    lines: BTreeMap<usize, Range<usize>>,
}

impl OperatorLines {
    /// The next line stands for this part of the plan.
    pub(super) fn begin<P>(&mut self, part: &P) {
        self.next = self.numbering.number(part);
    }

    /// `out` now ends with `line` and a line break.
    pub(super) fn printed(&mut self, out: &str, line: &str) {
        if let Some(operator) = self.next.take() {
            let end = out.len() - 1;
            self.lines.insert(operator, end - line.len()..end);
        }
    }
}

impl PlanText {
    pub fn of_dataflow(dataflow: &Dataflow, names: &dyn Names) -> PlanText {
        let numbering = Numbering::of_dataflow(dataflow);
        PlanText::print(numbering, names, &|printer| printer.dataflow(dataflow))
    }

    pub fn of_mir(plan: &Mir, names: &dyn Names) -> PlanText {
        PlanText::print(Numbering::of_mir(plan), names, &|printer| printer.mir(plan))
    }

    fn print(numbering: Numbering, names: &dyn Names, plan: &dyn Fn(&mut Printer<'_>)) -> PlanText {
        let mut printer = Printer::new(names);
        printer.operators.numbering = numbering;
        plan(&mut printer);
        PlanText {
            text: printer.out,
            operators: printer.operators,
        }
    }

    /// The line of an operator, without indentation.
    pub fn line(&self, operator: usize) -> &str {
        let line = self.operators.lines.get(&operator);
        line.map_or("", |line| &self.text[line.clone()])
    }

    /// The text, with `note(operator)` appended to the line of each operator.
    pub fn annotated(&self, note: &dyn Fn(usize) -> String) -> String {
        let lines = self.operators.lines.iter();
        let ends: BTreeMap<usize, usize> = lines.map(|(n, line)| (line.end, *n)).collect();
        let (mut out, mut copied) = (String::new(), 0);
        for (end, operator) in ends {
            out += &self.text[copied..end];
            out += &note(operator);
            copied = end;
        }
        out + &self.text[copied..]
    }
}

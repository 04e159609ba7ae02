//! Numbers for the operators of a plan, by which whoever runs it reports measurements.
//!
//! The numbers follow from the plan alone, so they are the same on every node, and are not stored.
//! A dataflow has first its sources, then its nodes, each before its inputs, then its exports. They
//! are sent between nodes, so this order must not change.
//!
//! ```text
//! 0  Source t
//! 1  ArrangeBy
//! 2    Reduce
//! 3      Get t
//! 4  Export
//! ```

use crate::lir::{Dataflow, Node};
use crate::mir::Mir;
use std::collections::BTreeMap;

/// The numbers of the operators of one plan. It knows them by their addresses, so it says nothing
/// about a copy of the plan, and must not be used after the plan has been changed or dropped.
#[derive(Default)]
pub struct Numbering {
    numbers: BTreeMap<usize, usize>,
    parents: Vec<Option<usize>>,
}

impl Numbering {
    /// A `Let` has no number here: it only gives a name to its value.
    pub fn of_dataflow(dataflow: &Dataflow) -> Numbering {
        let mut numbering = Numbering::default();
        for source in dataflow.sources.values() {
            numbering.add(source, None);
        }
        for (_, node) in &dataflow.objects {
            numbering.add_node(node, None);
        }
        for export in &dataflow.exports {
            numbering.add(export, None);
        }
        numbering
    }

    pub fn of_mir(plan: &Mir) -> Numbering {
        let mut numbering = Numbering::default();
        numbering.add_mir(plan, None);
        numbering
    }

    /// The number of a source, a node or an export.
    pub fn number<P>(&self, part: &P) -> Option<usize> {
        self.numbers.get(&std::ptr::from_ref(part).addr()).copied()
    }

    /// The operator that reads the rows of this one.
    pub fn parent(&self, operator: usize) -> Option<usize> {
        *self.parents.get(operator)?
    }

    /// How many operators there are.
    pub fn count(&self) -> usize {
        self.parents.len()
    }

    fn add<P>(&mut self, part: &P, parent: Option<usize>) -> usize {
        let number = self.parents.len();
        self.numbers.insert(std::ptr::from_ref(part).addr(), number);
        self.parents.push(parent);
        number
    }

    fn add_node(&mut self, node: &Node, mut parent: Option<usize>) {
        if !matches!(node, Node::Let { .. }) {
            parent = Some(self.add(node, parent));
        }
        for input in node.children() {
            self.add_node(input, parent);
        }
    }

    fn add_mir(&mut self, plan: &Mir, parent: Option<usize>) {
        let number = self.add(plan, parent);
        for input in plan.children() {
            self.add_mir(input, Some(number));
        }
    }
}

impl Node {
    /// The nodes directly below this one.
    pub fn children(&self) -> Vec<&Node> {
        match self {
            Node::Constant { .. } | Node::Get { .. } | Node::GetArrangement { .. } => vec![],
            Node::Let { value, body, .. } => vec![value, body],
            Node::Mfp { input, .. }
            | Node::FlatMap { input, .. }
            | Node::Reduce { input, .. }
            | Node::TopK { input, .. }
            | Node::Negate { input }
            | Node::Threshold { input, .. }
            | Node::ArrangeBy { input, .. }
            | Node::Window { input, .. } => vec![input],
            Node::Recursive { step, .. } => vec![step],
            Node::Join { inputs, .. } | Node::Union { inputs } => inputs.iter().collect(),
        }
    }
}

//! Common subplan elimination: binds a repeated subplan to a local name, so that it is computed
//! once.
//!
//! ```text
//! Union                                 Let l = Join (a, b)
//!   Filter p (Join (a, b))       ->       Union
//!   Filter q (Join (a, b))                  Filter p (l)
//!                                           Filter q (l)
//! ```
//!
//! Subplans are compared structurally, and the largest repeated one is bound first. Binding ids are
//! unique, so equal subplans have equal rows, and bindings can move to the top of the plan.
//!
//! Reads of a relation with only maps, filters and projections are too cheap to share. A negated
//! subplan is shared below its Negate. Nothing is moved out of a recursive step, whose rows differ
//! from one iteration to the next.

use crate::transform::facts::is_negated;
use plan::Mir;
use plan::mir::Id;
use planner::mir::boxed;
use std::collections::HashMap;

/// Plans with more nodes than this are not searched for repetition.
const NODES_MAX: usize = 500;
/// Maximum number of shared subplans.
const SHARED_MAX: usize = 50;

/// Binds repeated expensive subplans. All bindings move to the top of the plan, in the order of
/// use.
pub fn common_subplans(mir: Mir) -> Mir {
    let mut bindings = vec![];
    let body = hoist(mir, &mut bindings);
    let mut next = bindings.iter().map(|(id, _)| id + 1).max().unwrap_or(0);
    for plan in bindings.iter().map(|(_, value)| value).chain([&body]) {
        // Steps keep their bindings.
        plan.visit(&mut |node| {
            if let Mir::Let { id, .. } | Mir::Recursive { id, .. } = node {
                next = next.max(id + 1);
            }
        });
    }
    // The body is searched like a last binding. `rebuild` ignores its id.
    bindings.push((u64::MAX, body));
    if bindings
        .iter()
        .map(|(_, value)| node_count(value))
        .sum::<usize>()
        <= NODES_MAX
    {
        merge_equal_bindings(&mut bindings);
        for _ in 0..SHARED_MAX {
            let Some(repeated) = largest_repeated(&bindings) else {
                break;
            };
            bind(&mut bindings, &repeated, next);
            next += 1;
        }
    }
    rebuild(bindings)
}

/// Takes all bindings out of the plan; ids are unique and bindings read only earlier ones.
pub fn hoist(mir: Mir, bindings: &mut Vec<(u64, Mir)>) -> Mir {
    match mir {
        Mir::Let { id, value, body } => {
            let value = hoist(*value, bindings);
            bindings.push((id, value));
            hoist(*body, bindings)
        }
        // Bindings inside the step may depend on the rows found last.
        Mir::Recursive {
            id,
            base,
            step,
            kind,
            types,
        } => Mir::Recursive {
            id,
            base: boxed(hoist(*base, bindings)),
            step,
            kind,
            types,
        },
        mut other => {
            for child in other.children_mut() {
                *child = hoist(child.take(), bindings);
            }
            other
        }
    }
}

fn rebuild(mut bindings: Vec<(u64, Mir)>) -> Mir {
    let Some((_, mut mir)) = bindings.pop() else {
        return planner::mir::empty(vec![]);
    };
    while let Some((id, value)) = bindings.pop() {
        mir = Mir::Let {
            id,
            value: boxed(value),
            body: boxed(mir),
        };
    }
    mir
}

pub fn node_count(mir: &Mir) -> usize {
    let mut n = 0;
    mir.visit(&mut |_| n += 1);
    n
}

/// Two bindings of the same value become one.
fn merge_equal_bindings(bindings: &mut Vec<(u64, Mir)>) {
    let mut i = 0;
    while i + 1 < bindings.len() {
        let (id, value) = bindings[i].clone();
        let earlier = bindings[..i]
            .iter()
            .find(|(_, v)| *v == value)
            .map(|(id, _)| *id);
        match earlier {
            Some(earlier) => {
                bindings.remove(i);
                for (_, other) in bindings.iter_mut() {
                    rename(other, id, earlier);
                }
            }
            None => i += 1,
        }
    }
}

fn rename(mir: &mut Mir, from: u64, to: u64) {
    mir.visit_mut_post(&mut |node| {
        if let Mir::Get {
            id: Id::Local(id), ..
        } = node
            && *id == from
        {
            *id = to;
        }
    });
}

/// The largest subplan worth sharing that occurs twice; of equally large ones the first.
fn largest_repeated(bindings: &[(u64, Mir)]) -> Option<Mir> {
    let mut counts: HashMap<&Mir, usize> = HashMap::new();
    let mut order = vec![];
    for (_, value) in bindings {
        visit_outside_steps(value, &mut |node| {
            // Share the input of a Negate, not the Negate: later stages recognize anti-joins by it.
            if is_expensive(node) && !is_negated(node) {
                *counts.entry(node).or_default() += 1;
                order.push(node);
            }
        });
    }
    let mut best: Option<(usize, &Mir)> = None;
    for node in order {
        if counts[node] >= 2 {
            let size = node_count(node);
            if best.is_none_or(|(largest, _)| size > largest) {
                best = Some((size, node));
            }
        }
    }
    best.map(|(_, node)| node.clone())
}

/// Visits every node but those of recursive steps, which may depend on the rows found last.
fn visit_outside_steps<'a>(mir: &'a Mir, f: &mut dyn FnMut(&'a Mir)) {
    f(mir);
    match mir {
        Mir::Recursive { base, .. } => visit_outside_steps(base, f),
        other => {
            let children = other.children().into_iter();
            children.for_each(|child| visit_outside_steps(child, f));
        }
    }
}

/// Whether the operator keeps state, so that doing it once saves memory.
fn is_expensive(mir: &Mir) -> bool {
    match mir {
        Mir::Join { .. }
        | Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Threshold { .. }
        | Mir::FlatMap { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => true,
        Mir::Map { input, .. }
        | Mir::Filter { input, .. }
        | Mir::Project { input, .. }
        | Mir::Barrier { input }
        | Mir::Negate { input } => is_expensive(input),
        Mir::Union { inputs } => inputs.iter().any(is_expensive),
        Mir::Constant { .. } | Mir::Get { .. } | Mir::Let { .. } | Mir::ArrangeBy { .. } => false,
    }
}

fn bind(bindings: &mut Vec<(u64, Mir)>, repeated: &Mir, id: u64) {
    let get = Mir::Get {
        id: Id::Local(id),
        types: repeated.types(),
        keys: repeated.keys(),
    };
    let mut first = None;
    for (i, (_, value)) in bindings.iter_mut().enumerate() {
        if replace(value, repeated, &get) && first.is_none() {
            first = Some(i);
        }
    }
    if let Some(first) = first {
        bindings.insert(first, (id, repeated.clone()));
    }
}

fn replace(mir: &mut Mir, what: &Mir, with: &Mir) -> bool {
    if mir == what {
        *mir = with.clone();
        return true;
    }
    let mut found = false;
    for child in mir.children_mut() {
        found |= replace(child, what, with);
    }
    found
}

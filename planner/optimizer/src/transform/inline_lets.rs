//! Replaces a local binding by its value if it is read at most once or is cheap to compute again.
//!
//! ```text
//! Let l = Filter p (t)                Union
//!   Union                      ->       Filter q (Filter p (t))
//!     Filter q (l)                      Filter p (t)
//!     l
//! ```
//!
//! Other rewrites can then optimize each use in its own context. Substitution is right because a
//! plan has no side effects and no two bindings have the same id ([`unique_locals`]).
//!
//! An expensive value with several readers stays bound. A read inside a recursive step counts as
//! several, because the step runs repeatedly.

use plan::Mir;
use plan::mir::Id;
use std::collections::BTreeMap;

pub fn inline_lets(mir: &mut Mir) {
    let mut values = BTreeMap::new();
    inline(mir, &mut values);
    refresh(mir, &mut BTreeMap::new());
}

/// `values` holds the bindings in scope that are to be inlined.
fn inline(mir: &mut Mir, values: &mut BTreeMap<u64, Mir>) {
    match mir {
        Mir::Let { id, value, body } => {
            inline(value, values);
            let uses = count_uses(body, *id);
            if uses == 0 || uses == 1 || is_cheap(value) {
                values.insert(*id, value.take());
                let mut body = body.take();
                inline(&mut body, values);
                *mir = body;
            } else {
                inline(body, values);
            }
        }
        Mir::Get {
            id: Id::Local(id), ..
        } => {
            if let Some(value) = values.get(id) {
                *mir = value.clone();
            }
        }
        other => other
            .children_mut()
            .into_iter()
            .for_each(|child| inline(child, values)),
    }
}

/// How often the binding is read. A recursive step reads it again and again.
pub fn count_uses(mir: &Mir, id: u64) -> usize {
    match mir {
        Mir::Get {
            id: Id::Local(local),
            ..
        } => usize::from(*local == id),
        Mir::Recursive { base, step, .. } => count_uses(base, id) + 2 * count_uses(step, id),
        other => {
            let children = other.children().into_iter();
            children.map(|child| count_uses(child, id)).sum()
        }
    }
}

/// Reading it twice costs no more than sharing it: each use can then filter and project for itself.
fn is_cheap(mir: &Mir) -> bool {
    match mir {
        Mir::Get { .. } => true,
        Mir::Constant { rows, .. } => rows.as_ref().map_or(true, |rows| rows.len() <= 16),
        Mir::Map { input, .. } | Mir::Filter { input, .. } | Mir::Project { input, .. } => {
            is_cheap(input)
        }
        Mir::Let { .. }
        | Mir::FlatMap { .. }
        | Mir::Join { .. }
        | Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Union { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => false,
    }
}

type Facts = (Vec<repr::ColumnType>, Vec<Vec<usize>>);

/// Gives every use of a local binding the types and keys that its value has now.
pub fn refresh(mir: &mut Mir, known: &mut BTreeMap<u64, Facts>) {
    match mir {
        Mir::Let { id, value, body } => {
            refresh(value, known);
            known.insert(*id, (value.types(), value.keys()));
            refresh(body, known);
        }
        Mir::Get {
            id: Id::Local(id),
            types,
            keys,
        } => {
            if let Some((new_types, new_keys)) = known.get(id) {
                types.clone_from(new_types);
                keys.clone_from(new_keys);
            }
        }
        other => other
            .children_mut()
            .into_iter()
            .for_each(|child| refresh(child, known)),
    }
}

/// An id from which on none is bound in the plan.
pub fn unused_local(mir: &Mir) -> u64 {
    let mut next = 0;
    mir.visit(&mut |node| {
        if let Mir::Let { id, .. } | Mir::Recursive { id, .. } = node {
            next = next.max(id + 1);
        }
    });
    next
}

/// Whether the node reads the binding `id`.
pub fn is_local(node: &Mir, id: u64) -> bool {
    matches!(node, Mir::Get { id: Id::Local(local), .. } if *local == id)
}

/// A read of the binding `id` of this value.
pub fn get_local(id: u64, value: &Mir) -> Mir {
    Mir::Get {
        id: Id::Local(id),
        types: value.types(),
        keys: value.keys(),
    }
}

/// The body inside these bindings, the first of them outermost.
pub fn bind(bindings: Vec<(u64, Mir)>, body: Mir) -> Mir {
    let around = |body, (id, value)| Mir::Let {
        id,
        value: Box::new(value),
        body: Box::new(body),
    };
    bindings.into_iter().rev().fold(body, around)
}

/// Renames local bindings, so that no two have the same id: rewrites rely on that.
pub fn unique_locals(mir: &mut Mir, next: &mut u64) {
    rename(mir, &mut BTreeMap::new(), next);
}

fn rename(mir: &mut Mir, names: &mut BTreeMap<u64, u64>, next: &mut u64) {
    match mir {
        Mir::Let { id, value, body } => {
            rename(value, names, next);
            let fresh = *next;
            *next += 1;
            let shadowed = names.insert(*id, fresh);
            rename(body, names, next);
            match shadowed {
                Some(outer) => names.insert(*id, outer),
                None => names.remove(id),
            };
            *id = fresh;
        }
        Mir::Recursive { id, base, step, .. } => {
            rename(base, names, next);
            let fresh = *next;
            *next += 1;
            let shadowed = names.insert(*id, fresh);
            rename(step, names, next);
            match shadowed {
                Some(outer) => names.insert(*id, outer),
                None => names.remove(id),
            };
            *id = fresh;
        }
        Mir::Get {
            id: Id::Local(id), ..
        } => {
            if let Some(fresh) = names.get(id) {
                *id = *fresh;
            }
        }
        other => other
            .children_mut()
            .into_iter()
            .for_each(|child| rename(child, names, next)),
    }
}

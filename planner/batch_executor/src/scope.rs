//! Local bindings. A value is computed when it is first read, and only for the rows that the reader's
//! restriction leaves.
//!
//! Readers with the same restriction share the rows. A value that is not cheaper under a
//! restriction, or that is read under too many, is computed in full once.

use super::Query;
use super::pipeline::Pipeline;
use super::restriction::Restriction;
use super::spill::spool::Materialized;
use plan::mfp::Mfp;
use plan::mir::{Id, Mir};
use repr::SqlError;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The most restrictions under which a value is computed.
const RESTRICTIONS_MAX: usize = 16;

/// The bindings around a plan, innermost first.
#[derive(Clone, Default)]
pub(super) struct Scope<'q>(Option<Rc<Binding<'q>>>);

struct Binding<'q> {
    id: u64,
    /// `None` for the rows of a recursion, which are given.
    value: Option<&'q Mir>,
    outer: Scope<'q>,
    computed: RefCell<Computed>,
}

#[derive(Default)]
struct Computed {
    all: Option<Materialized>,
    restricted: Vec<(Restriction, Materialized)>,
    /// The work that `restricted` has taken.
    work: u64,
}

impl<'q> Scope<'q> {
    pub fn with_value(&self, id: u64, value: &'q Mir) -> Scope<'q> {
        self.with(id, Some(value), None)
    }

    pub fn with_rows(&self, id: u64, rows: Materialized) -> Scope<'q> {
        self.with(id, None, Some(rows))
    }

    fn with(&self, id: u64, value: Option<&'q Mir>, all: Option<Materialized>) -> Scope<'q> {
        Scope(Some(Rc::new(Binding {
            id,
            value,
            outer: self.clone(),
            computed: RefCell::new(Computed {
                all,
                ..Computed::default()
            }),
        })))
    }

    fn bindings(&self) -> impl Iterator<Item = &Rc<Binding<'q>>> {
        std::iter::successors(self.0.as_ref(), |binding| binding.outer.0.as_ref())
    }

    fn find(&self, id: u64) -> Option<&Rc<Binding<'q>>> {
        self.bindings().find(|binding| binding.id == id)
    }

    /// The value of a binding that has not been computed in full, with the scope around it.
    pub fn pending(&self, id: u64) -> Option<(&'q Mir, &Scope<'q>)> {
        let binding = self.find(id)?;
        let value = binding.value?;
        (binding.computed.borrow().all.is_none()).then_some((value, &binding.outer))
    }

    pub fn is_in_recursion(&self) -> bool {
        self.bindings().any(|binding| binding.value.is_none())
    }

    pub fn id_max(&self) -> u64 {
        self.bindings().map(|of| of.id).max().unwrap_or(0)
    }
}

impl<'q> Query<'q> {
    /// Builds a pipeline with other bindings.
    pub fn in_scope<T>(&mut self, scope: Scope<'q>, build: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.scope, scope);
        let built = build(self);
        self.scope = outer;
        built
    }

    /// The rows of a binding, which have so many columns.
    pub fn local(
        &mut self,
        id: u64,
        arity: usize,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        let binding = self.scope.find(id).cloned().ok_or_else(|| {
            SqlError::internal(format!("plan reads the unbound local collection {id}"))
        })?;
        let computed = binding.computed.borrow();
        if let Some((_, rows)) = computed.restricted.iter().find(|(of, _)| of == only) {
            return Ok(Pipeline::of_shared(rows.clone()));
        }
        let (all, count, work) = (
            computed.all.clone(),
            computed.restricted.len(),
            computed.work,
        );
        drop(computed);
        let all = match (all, binding.value) {
            (Some(all), _) => all,
            (None, None) => return Err(SqlError::internal("a binding has no value")),
            (None, Some(value)) => {
                let may_restrict = !only.is_empty()
                    && count < RESTRICTIONS_MAX
                    && (count == 0 || work <= self.stored_rows(value, &binding.outer)? / 2);
                if may_restrict {
                    let before = self.runner.work();
                    let rows = self.compute(&binding, value, only)?;
                    let mut computed = binding.computed.borrow_mut();
                    computed.work += self.runner.work() - before;
                    computed.restricted.push((only.clone(), rows.clone()));
                    return Ok(Pipeline::of_shared(rows));
                }
                let all = self.compute(&binding, value, &Restriction::NONE)?;
                *binding.computed.borrow_mut() = Computed {
                    all: Some(all.clone()),
                    ..Computed::default()
                };
                all
            }
        };
        Ok(self.then(Pipeline::of_shared(all), only.filter(Mfp::identity(arity))))
    }

    fn compute(
        &mut self,
        binding: &Binding<'q>,
        value: &'q Mir,
        only: &Restriction,
    ) -> Result<Materialized, SqlError> {
        let rows = self.in_scope(binding.outer.clone(), |query| query.build(value, only))?;
        let rows = self.ensure_consolidated(rows)?;
        self.gather(&rows)
    }

    /// The rows of all stored relations behind a plan: about the work of computing it in full.
    fn stored_rows(&self, plan: &'q Mir, scope: &Scope<'q>) -> Result<u64, SqlError> {
        let (mut relations, mut waiting) = (BTreeSet::new(), vec![plan]);
        while let Some(plan) = waiting.pop() {
            plan.visit(&mut |node| {
                if let Mir::Get { id, .. } = node
                    && relations.insert(*id)
                    && let Id::Local(id) = id
                {
                    waiting.extend(scope.pending(*id).map(|(value, _)| value));
                }
            });
        }
        let size = |id| match id {
            Id::Global(id) => self.env.relations.size(id),
            Id::Local(_) => Ok(0),
        };
        let rows = relations.into_iter().map(size).sum::<Result<u64, _>>()?;
        Ok(rows.max(super::work::CHECK_ROWS))
    }
}

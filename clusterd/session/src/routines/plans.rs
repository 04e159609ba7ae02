//! Compiled routines, and the plans of their expressions and statements.
//!
//! A plan is valid for one catalog, for the settings and the role with one hash, and for the types that
//! its variables had. A running call owns its plans, so that it needs no lookup for each step.

use crate::statement::prepared::Prepared;
use catalog::Catalog;
use plan::routine::Formula;
use planner::routine::expression::ExpressionPlan;
use planner::routine::{Routine, ValueType};
use repr::RelationDesc;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// With more, the cache is cleared.
const ROUTINES_MAX: usize = 256;
/// A recursion needs plans for each of its levels. Those of so many are kept.
const LEVELS_MAX: usize = 16;

#[derive(Default)]
pub struct RoutineCache {
    catalog: Weak<Catalog>,
    /// By the signature, or by the trigger.
    routines: HashMap<Vec<u8>, Vec<RoutinePlans>>,
}

pub struct RoutinePlans {
    routine: Arc<Routine>,
    catalog: Weak<Catalog>,
    context: u64,
    expressions: Vec<Option<ForTypes<Arc<PlannedExpression>>>>,
    /// The statements of the operations, followed by those of the expressions that run as queries.
    statements: Vec<Option<ForTypes<Arc<Prepared>>>>,
    /// The last columns that each operation has returned.
    rows: Vec<Option<(Arc<RelationDesc>, Arc<ValueType>)>>,
}

pub struct PlannedExpression {
    pub plan: ExpressionPlan,
    pub formula: Option<Formula>,
    /// Whether it has values such as `now()`, which each evaluation has to fill in.
    pub has_session_values: bool,
    pub calls_routines: bool,
}

impl PlannedExpression {
    /// Whether its value depends on nothing but the variables.
    #[inline]
    pub fn is_plain(&self) -> bool {
        !self.plan.is_queried && !self.has_session_values && !self.calls_routines
    }
}

struct ForTypes<P> {
    types: Vec<Arc<ValueType>>,
    plan: P,
}

impl RoutineCache {
    pub fn take(&mut self, catalog: &Arc<Catalog>, key: &[u8]) -> Option<RoutinePlans> {
        if !is_same(&self.catalog, catalog) {
            self.routines.clear();
            self.catalog = Arc::downgrade(catalog);
        }
        self.routines.get_mut(key)?.pop()
    }

    /// `catalog` is the one for which the routine was compiled.
    pub fn put_back(&mut self, catalog: &Arc<Catalog>, key: &[u8], plans: RoutinePlans) {
        if !is_same(&self.catalog, catalog) {
            return;
        }
        if let Some(levels) = self.routines.get_mut(key) {
            levels.extend((levels.len() < LEVELS_MAX).then_some(plans));
            return;
        }
        if self.routines.len() >= ROUTINES_MAX {
            self.routines.clear();
        }
        self.routines.insert(key.to_vec(), vec![plans]);
    }
}

impl RoutinePlans {
    pub fn new(routine: Arc<Routine>) -> RoutinePlans {
        let (expressions, operations) = (routine.expressions.len(), routine.operations.len());
        RoutinePlans {
            routine,
            catalog: Weak::new(),
            context: 0,
            expressions: nothing(expressions),
            statements: nothing(operations + expressions),
            rows: nothing(operations),
        }
    }

    pub fn routine(&self) -> &Arc<Routine> {
        &self.routine
    }

    /// Forgets the plans unless they are for this catalog and this [hash](crate::context::Context::hash).
    pub fn follow(&mut self, catalog: &Arc<Catalog>, context: u64) {
        let has_other_context =
            self.context != context && !fault_injection::Bug::RoutinePlansSharedByRoles.is_active();
        if !is_same(&self.catalog, catalog) || has_other_context {
            *self = RoutinePlans {
                catalog: Arc::downgrade(catalog),
                context,
                ..RoutinePlans::new(Arc::clone(&self.routine))
            };
        }
    }

    #[inline]
    pub fn expression(
        &self,
        number: usize,
        types: &[Arc<ValueType>],
    ) -> Option<&Arc<PlannedExpression>> {
        let inputs = self.routine.expressions[number].inputs().iter();
        self.expressions[number]
            .as_ref()?
            .get(inputs.map(|of| &types[*of as usize]))
    }

    pub fn set_expression(
        &mut self,
        number: usize,
        types: &[Arc<ValueType>],
        plan: Arc<PlannedExpression>,
    ) {
        let inputs = self.routine.expressions[number].inputs().iter();
        let types = inputs.map(|of| Arc::clone(&types[*of as usize])).collect();
        self.expressions[number] = Some(ForTypes { types, plan });
    }

    /// The number of the statement that computes an expression.
    pub fn query_of(&self, expression: usize) -> usize {
        self.routine.operations.len() + expression
    }

    pub fn statement<'t>(
        &self,
        number: usize,
        types: impl Iterator<Item = &'t Arc<ValueType>>,
    ) -> Option<&Arc<Prepared>> {
        self.statements[number].as_ref()?.get(types)
    }

    /// A large plan is not kept: it would hold memory that later statements may need.
    pub fn set_statement(
        &mut self,
        number: usize,
        types: Vec<Arc<ValueType>>,
        plan: Arc<Prepared>,
    ) {
        self.statements[number] = plan.memory.is_none().then_some(ForTypes { types, plan });
    }

    /// The type of an operation's rows. It keeps its address while the columns stay, which makes the
    /// comparison of types quick.
    pub fn row_type(&mut self, operation: usize, desc: &Arc<RelationDesc>) -> Arc<ValueType> {
        let known = &mut self.rows[operation];
        known.take_if(|(last, _)| last != desc);
        let new = || (Arc::clone(desc), Arc::new(ValueType::of_columns(desc)));
        Arc::clone(&known.get_or_insert_with(new).1)
    }
}

impl<P> ForTypes<P> {
    #[inline]
    fn get<'t>(&self, types: impl Iterator<Item = &'t Arc<ValueType>>) -> Option<&P> {
        // `Arc` compares the addresses first.
        self.types.iter().eq(types).then_some(&self.plan)
    }
}

fn is_same(known: &Weak<Catalog>, catalog: &Arc<Catalog>) -> bool {
    std::ptr::eq(known.as_ptr(), Arc::as_ptr(catalog))
}

fn nothing<T>(count: usize) -> Vec<Option<T>> {
    std::iter::repeat_with(|| None).take(count).collect()
}

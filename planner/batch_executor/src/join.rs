//! Joins: one input is streamed, and each of its rows is looked up in the others in turn.
//!
//! `join_order` picks the order and each input's access method: a stored index (index nested-loop
//! join, by keys or by a `probe`), or a hash table built for this query (hash join). Each input after the
//! first adds one step to the pipeline.
//!
//! ```text
//! Join on o.customer = c.id, c.region = r.name
//!
//! scan o  ->  look up c in its index on id  ->  probe a hash table of r by name
//! ```
//!
//! Each member of an equivalence class is either part of a lookup key or compared as soon as its
//! columns are available, so every order gives the same rows. Multiplicities are multiplied. Keys
//! are compared in canonical form, and NULL matches nothing. A stage keeps only the columns that
//! are read later.
//!
//! These are inner joins only. The unmatched rows of outer joins and NOT EXISTS are in `anti`.

use super::Query;
use super::expressions::{
    as_call, canonical, conditions, has_padding, is_constant, narrowed, peeled, permuted,
    reads_only,
};
use super::join_order::{AccessMethod, Order};
use super::pipeline::{Pipeline, RowBuffer, Step};
use super::probe::Pairing;
use super::relations::OpenedIndex;
use super::restriction::Restriction;
use super::side::{From, IndexPart, Input};
use super::spill::join::JoinKind;
use super::subquery_values::with_values;
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::Mir;
use plan::scalar::{Func, ScalarExpr};
use repr::{ColumnType, SqlError, SqlType};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The classes of expressions that a join makes equal, over the columns of all inputs.
pub(super) struct Classes<'m> {
    pub members: &'m [Vec<ScalarExpr>],
    pub types: Vec<ColumnType>,
    /// The columns of each input.
    pub columns: Vec<Range<usize>>,
}

impl<'m> Classes<'m> {
    pub fn new(inputs: &[Mir], members: &'m [Vec<ScalarExpr>]) -> Classes<'m> {
        let (mut types, mut columns) = (vec![], vec![]);
        for input in inputs {
            let start = types.len();
            types.extend(input.types());
            columns.push(start..types.len());
        }
        Classes {
            members,
            types,
            columns,
        }
    }

    /// The first member of a class that reads only this input, over the input's own columns.
    fn own_member(&self, class: usize, input: usize) -> Option<ScalarExpr> {
        let own = &self.columns[input];
        let member = self.member(class, &|column| own.contains(&column))?;
        Some(permuted(member, &|column| column - own.start))
    }

    /// The expressions that the join makes equal in two inputs, each over its input's own columns.
    pub fn pairs(
        &self,
        left: usize,
        right: usize,
    ) -> impl Iterator<Item = (ScalarExpr, ScalarExpr)> {
        let classes = (0..self.members.len()).filter(move |_| left != right);
        classes
            .filter_map(move |of| Some((self.own_member(of, left)?, self.own_member(of, right)?)))
    }

    /// An expression over the own columns of an input that equals `e` in all joined rows.
    pub fn over_input(&self, e: &ScalarExpr, input: usize) -> Option<ScalarExpr> {
        let own = &self.columns[input];
        let local = |e: &ScalarExpr| permuted(e, &|column| column - own.start);
        if reads_only(e, &|column| own.contains(&column)) {
            return Some(local(e));
        }
        // Keys that may be NULL are wrapped in records.
        let unwrapped = |member: &'m ScalarExpr, class: &[ScalarExpr]| {
            let is_wrapped = |e: &ScalarExpr| matches!(as_call(e), Some(("make_record", [_])));
            match as_call(member) {
                Some((_, [arg])) if class.iter().all(is_wrapped) => peeled(arg),
                _ => peeled(member),
            }
        };
        let equal = self.members.iter().find_map(|class| {
            let mut members = class.iter().map(|member| unwrapped(member, class));
            members.clone().find(|member| *member == peeled(e))?;
            members.find(|e| !is_constant(e) && reads_only(e, &|column| own.contains(&column)))
        })?;
        (!has_padding(&equal.typ(&self.types).ty)).then(|| local(equal))
    }

    /// The first member of a class over these columns only.
    pub fn member(&self, class: usize, within: &dyn Fn(usize) -> bool) -> Option<&ScalarExpr> {
        let mut members = self.members[class].iter();
        members.find(|e| !is_constant(e) && reads_only(e, within))
    }

    /// The conditions that the members of each class are equal, and not NULL.
    pub fn equalities(&self) -> Vec<ScalarExpr> {
        Stage::new(self, vec![], &|_| false, &|_| true).tests
    }

    /// A value of which equal ones are identical.
    fn canonical(&self, e: &ScalarExpr) -> ScalarExpr {
        canonical(e.clone(), &e.typ(&self.types).ty.without_typmod())
    }

    fn equal(&self, left: &ScalarExpr, right: &ScalarExpr) -> ScalarExpr {
        let args = vec![self.canonical(left), self.canonical(right)];
        ScalarExpr::call(Func::get("eq"), args, SqlType::Bool)
    }
}

/// What happens when an input is joined, over the columns of all inputs.
#[derive(Default)]
struct Stage {
    /// Pairs that are equal because rows are found by them: of the rows so far, and of the input.
    keys: Vec<(ScalarExpr, ScalarExpr)>,
    /// What else must be true then.
    tests: Vec<ScalarExpr>,
    /// Further columns that a probe may take its bounds from.
    probed_with: BTreeSet<usize>,
}

impl Stage {
    /// The stage at which the columns `after` are known, and `before` were. A key without a class is
    /// a constant.
    fn new(
        classes: &Classes<'_>,
        keys: Vec<(Option<usize>, ScalarExpr, ScalarExpr)>,
        before: &dyn Fn(usize) -> bool,
        after: &dyn Fn(usize) -> bool,
    ) -> Stage {
        let mut tests = vec![];
        for (class, members) in classes.members.iter().enumerate() {
            let key = keys.iter().find(|(of, ..)| *of == Some(class));
            let (old, new): (Vec<_>, Vec<_>) = members
                .iter()
                .filter(|e| reads_only(e, after))
                .partition(|e| !is_constant(e) && reads_only(e, before));
            // Constants were compared with those that were known before.
            let is_compared = |e: &&ScalarExpr| is_constant(e) && !old.is_empty();
            let new = new.into_iter().filter(|e| !is_compared(e));
            let mut new = new.filter(|e| key.is_none_or(|(_, _, found)| found != *e));
            let known = key.map(|(_, known, _)| known);
            let Some(like) = known.or(old.first().copied()).or_else(|| new.next()) else {
                continue;
            };
            // A class of one says that it is not NULL.
            if members.len() == 1 && old.is_empty() {
                tests.push(classes.equal(like, like));
            }
            tests.extend(new.map(|e| classes.equal(like, e)));
        }
        let keys = keys.into_iter().map(|(_, known, found)| (known, found));
        Stage {
            keys: keys.collect(),
            tests,
            probed_with: BTreeSet::new(),
        }
    }

    /// The columns that it reads of rows that were there before, or come.
    fn support_into(&self, columns: &mut BTreeSet<usize>) {
        let keys = self.keys.iter().map(|(known, _)| known);
        keys.chain(&self.tests)
            .for_each(|e| e.support_into(columns));
        columns.extend(&self.probed_with);
    }
}

/// The rows so far: which columns of the join they have, in order.
struct Layout(Vec<usize>);

impl Layout {
    fn position(&self, column: usize) -> usize {
        let at = self.0.iter().position(|c| *c == column);
        at.expect("a column is kept until it is last read")
    }

    fn localize(&self, mut e: ScalarExpr) -> ScalarExpr {
        e.permute(&|c| self.position(c));
        e
    }
}

/// A join whose order is known.
struct Plan<'m> {
    classes: Classes<'m>,
    /// One for each input, in order.
    stages: Vec<Stage>,
    /// What becomes of the joined rows.
    then: Mfp,
    demand: BTreeSet<usize>,
    /// The conditions of `then`.
    filter: Vec<ScalarExpr>,
}

impl Plan<'_> {
    /// The columns that are read after this stage.
    fn read_after(&self, stage: usize) -> BTreeSet<usize> {
        let mut columns = self.demand.clone();
        let later = self.stages.iter().skip(stage + 1);
        later.for_each(|later| later.support_into(&mut columns));
        columns
    }

    /// What is done with rows of this layout at the end of a stage: they begin with the key of the
    /// next one then.
    fn end_of(&self, stage: usize, rows: Mfp, layout: &mut Layout) -> Mfp {
        let tests = self.stages[stage].tests.iter().cloned();
        let rows = rows.filter(tests.map(|e| layout.localize(e)));
        let Some(next) = self.stages.get(stage + 1) else {
            let mut then = self.then.clone();
            then.permute_input(&|c| layout.position(c), layout.0.len());
            return rows.compose(then);
        };
        let keys = next.keys.iter().map(|(known, _)| known);
        let keys = keys.map(|e| layout.localize(self.classes.canonical(e)));
        let keys: Vec<_> = keys.collect();
        let later = self.read_after(stage);
        let kept: Vec<usize> = layout
            .0
            .iter()
            .copied()
            .filter(|c| later.contains(c))
            .collect();
        let arity = layout.0.len();
        let outputs = arity..arity + next.keys.len();
        let outputs = outputs.chain(kept.iter().map(|c| layout.position(*c)));
        let outputs: Vec<usize> = outputs.collect();
        *layout = Layout(kept);
        rows.map(keys).project(outputs)
    }
}

impl<'q> Query<'q> {
    /// The rows of a join after a block. `only` is over the columns of all inputs, and `demand` is the
    /// number of rows after which the consumer may stop.
    pub fn join(
        &mut self,
        inputs: &'q [Mir],
        equivalences: &[Vec<ScalarExpr>],
        then: Mfp,
        only: &Restriction,
        demand: Option<u64>,
    ) -> Result<Pipeline<'q>, SqlError> {
        let classes = Classes::new(inputs, equivalences);
        // Stored relations that no page bounds get the values of subqueries later, and only if they have
        // rows.
        let computed = inputs.iter().filter(|input| self.is_computed(input));
        let only = &match computed.count() {
            0 => Cow::Borrowed(only),
            1 if only.is_empty() && !self.env.paths.avoids_scans() => {
                Cow::Owned(self.restriction_by_marks(inputs, &classes, &conditions(&then))?)
            }
            _ => {
                let mut all = self.restriction_by_subqueries(inputs, &classes, &then)?;
                all.extend(only.clone());
                Cow::Owned(all)
            }
        };
        let (mut of_inputs, mut of_several) = (vec![], Restriction::clone(only));
        for at in 0..inputs.len() {
            let over_input = |e: &ScalarExpr| classes.over_input(e, at);
            let mut own = only.split(&over_input).0;
            // The driver of a page was read with these keys, and its rows were kept under the same conditions.
            if own.is_of_page() {
                own.extend(self.keys_of_selective_inputs(inputs, &classes, at)?);
            }
            of_inputs.push(own);
            of_several = of_several.split(&over_input).1;
        }
        let Some(mut read) = self.inputs(inputs, &of_inputs, &classes)? else {
            return Ok(Pipeline::of_rows(RowBuffer::new(&self.memory)));
        };
        let after = of_several.filter(Mfp::identity(then.input_arity));
        let then = after.compose(then);
        let then = self.with_constants(&classes.types, &mut read, then)?;
        let filter = conditions(&then);
        self.planner.count_probes(&mut read, &classes, &filter)?;
        let Order { first, then: order } = self.planner.join_order(&mut read, &classes, demand)?;
        let order: Vec<(usize, Option<AccessMethod>)> = std::iter::once((first, None))
            .chain(order.into_iter().map(|(next, way)| (next, Some(way))))
            .collect();
        let plan = Plan {
            stages: stages(&classes, &read, &order),
            classes,
            demand: then.demand(),
            filter,
            then,
        };
        let mut read: Vec<Option<Input<'q>>> = read.into_iter().map(Some).collect();
        let mut order = order.into_iter().enumerate();
        let mut next = || {
            let (stage, (input, way)) = order.next()?;
            Some((stage, read[input].take()?, way))
        };
        let (_, mut first, _) = next().expect("a join has inputs");
        if demand.is_some()
            && let From::Relation {
                stored,
                block,
                access,
            } = &mut first.from
        {
            self.planner
                .prefer_early_rows(*stored, &conditions(block), access)?;
        }
        let mut layout = Layout(first.columns.clone().collect());
        let (rows, block) = self.rows_of(first.from, layout.0.len())?;
        let block = plan.end_of(0, block, &mut layout);
        let mut joined = self.then_measured(rows, block, first.scan);
        while let Some((stage, input, way)) = next() {
            joined = self.join_input(joined, &plan, stage, input, way, &mut layout)?;
        }
        Ok(joined)
    }

    /// The values of an input that has a single row, such as a subquery, are constants for the rows
    /// of the others. Conditions on one relation and constants become a part of its block, and an
    /// index may find the rows that they keep.
    fn with_constants(
        &mut self,
        types: &[ColumnType],
        inputs: &mut [Input<'q>],
        mut then: Mfp,
    ) -> Result<Mfp, SqlError> {
        let mut constants = BTreeMap::new();
        for input in &*inputs {
            if let Some(rows) = self.inspectable(&input.from)
                && rows.rows.len() == 1
                && rows.diffs.get(0) == 1
            {
                let values = input.columns.clone().zip(rows.rows.get(0).iter());
                constants.extend(values.map(|(column, value)| {
                    let ty = types[column].ty.clone();
                    (column, ScalarExpr::literal(value, ty))
                }));
            }
        }
        if constants.is_empty() {
            return Ok(then);
        }
        then.visit_expressions_mut(&mut |e| {
            if let Some(bound) = with_values(e, &constants) {
                *e = bound;
            }
        });
        let mut then = self.planner.at_this_time(then);
        for input in inputs {
            let From::Relation { stored, block, .. } = &input.from else {
                continue;
            };
            let is_own = |(_, e): &mut (usize, ScalarExpr)| {
                !is_constant(e) && reads_only(e, &|c| input.columns.contains(&c))
            };
            let own = then.predicates.extract_if(.., is_own).map(|(_, mut e)| {
                e.permute(&|c| c - input.columns.start);
                e
            });
            let own: Vec<ScalarExpr> = own.collect();
            if !own.is_empty() {
                let from = self.stored_input(input.plan, *stored, block.clone().filter(own))?;
                input.replace(from);
            }
        }
        Ok(then)
    }

    fn join_input(
        &mut self,
        mut joined: Pipeline<'q>,
        plan: &Plan<'_>,
        stage: usize,
        input: Input<'q>,
        way: Option<AccessMethod>,
        layout: &mut Layout,
    ) -> Result<Pipeline<'q>, SqlError> {
        let Input {
            position,
            columns,
            from,
            scan,
            indexes,
            side: _,
            plan: _,
            only: _,
        } = input;
        let mut read = plan.read_after(stage);
        plan.stages[stage].support_into(&mut read);
        let kept: Vec<usize> = columns.clone().filter(|c| read.contains(c)).collect();
        let own: Vec<usize> = kept.iter().map(|c| c - columns.start).collect();
        let keys = &plan.stages[stage].keys;
        let key = keys.len();
        let localized = keys.iter().map(|(_, found)| {
            let mut e = plan.classes.canonical(found);
            e.permute(&|c| c - columns.start);
            e
        });
        let outer = layout.0.clone();
        layout.0.extend(&kept);
        let then = Mfp::identity(layout.0.len());
        let then = plan.end_of(stage, then, layout);
        match (from, way) {
            (From::Relation { stored, block, .. }, Some(AccessMethod::Find { index, .. })) => {
                let found = block.project(own);
                let OpenedIndex::Local(mut with) =
                    self.env.relations.open(stored.id, indexes[index].0)?
                else {
                    return Err(SqlError::internal("an index of a join is gone"));
                };
                with.select_columns(&|| found.demand());
                joined.steps.push(Step::Find {
                    key,
                    with,
                    found: Box::new(MfpPlan::with_ctx(found, self.env.ctx.clone())),
                    then: MfpPlan::with_ctx(then, self.env.ctx.clone()),
                });
                Ok(joined)
            }
            (From::Relation { stored, block, .. }, Some(AccessMethod::Probe)) => {
                let (classes, width) = (&plan.classes, outer.len());
                let pairing = Pairing::new(stored, block, classes, position, &outer, &plan.filter);
                let path = self.planner.probe_path(&pairing, None)?;
                let path = path.ok_or_else(|| SqlError::internal("an index of a join is gone"))?;
                let pairs = (0..width).chain(own.iter().map(|column| width + column));
                let then = pairing.rows().project(pairs).compose(then);
                joined.steps.push(self.index_probe(path, &pairing, then));
                Ok(joined)
            }
            (from, _) => {
                let (rows, block) = self.rows_of(from, columns.len())?;
                let outputs = (columns.len()..columns.len() + key).chain(own);
                let block = block.map(localized).project(outputs);
                let rows = self.then_measured(rows, block, scan);
                self.hash_join(joined, rows, key, JoinKind::Inner(then))
            }
        }
    }
}

/// What happens at each input of an order.
fn stages(
    classes: &Classes<'_>,
    inputs: &[Input<'_>],
    order: &[(usize, Option<AccessMethod>)],
) -> Vec<Stage> {
    let mut stages = vec![];
    for (at, (input, way)) in order.iter().enumerate() {
        let joined = |columns: usize, inputs_before: usize| {
            let mut before = order[..inputs_before].iter();
            before.any(|(i, _)| inputs[*i].columns.contains(&columns))
        };
        let before = |c: usize| joined(c, at);
        let after = |c: usize| joined(c, at + 1);
        let own = &inputs[*input].columns;
        let keys = match way {
            None | Some(AccessMethod::Probe) => vec![],
            Some(AccessMethod::Find { index, columns }) => {
                let known = |part: &IndexPart| match part {
                    IndexPart::Constant(value) => Some((None, value.clone(), value.clone())),
                    IndexPart::Tied { class, member, .. } => {
                        let known = classes.member(*class, &before)?;
                        Some((Some(*class), known.clone(), member.clone()))
                    }
                };
                let parts = inputs[*input].indexes[*index].1.iter();
                let keys: Vec<_> = parts.map_while(known).collect();
                debug_assert!(keys.len() >= *columns, "the order knows these classes");
                keys
            }
            Some(AccessMethod::Gather) => (0..classes.members.len())
                .filter_map(|class| {
                    let known = classes.member(class, &before)?;
                    let found = classes.member(class, &|c| own.contains(&c))?;
                    Some((Some(class), known.clone(), found.clone()))
                })
                .collect(),
        };
        let mut stage = Stage::new(classes, keys, &before, &after);
        match way {
            Some(AccessMethod::Find { index, .. }) => {
                let parts = &inputs[*input].indexes[*index].1;
                for ((known, found), part) in stage.keys.iter_mut().zip(parts) {
                    if let Some(widening) = part.widening() {
                        *known = narrowed(known.clone(), widening, &found.typ(&classes.types).ty);
                    }
                }
            }
            Some(AccessMethod::Probe) => {
                let members = classes.members.iter().flatten();
                members.for_each(|member| member.support_into(&mut stage.probed_with));
            }
            Some(AccessMethod::Gather) | None => {}
        }
        stages.push(stage);
    }
    stages
}

//! The content of a physical plan (LIR) at one time, computed as simply as possible.
//!
//! It shows what a plan means, not how the engine works. Tests of the optimizer compare it with the
//! interpreter of relational plans, tests of `compute` with running dataflows.

#![forbid(unsafe_code)]

mod range_join;

use plan::lir::*;
use plan::mir::{ColumnOrder, Id, RecursionLimit};
use plan::scalar::EvalCtx;
use plan::{Mfp, Mir, ScalarExpr};
use repr::{Datum, Diff, GlobalId, Row, RowArena, SqlError, SqlType, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rows with their multiplicities.
pub type Rows = Vec<(Row, Diff)>;

/// The same rows in order, each once.
pub fn consolidated(rows: Rows) -> Rows {
    let mut sums: BTreeMap<Row, Diff> = BTreeMap::new();
    for (row, diff) in rows {
        *sums.entry(row).or_default() += diff;
    }
    sums.into_iter().filter(|(_, diff)| *diff != 0).collect()
}

/// Rows and all errors.
#[derive(Clone, Default)]
struct Content {
    rows: Rows,
    errors: Vec<SqlError>,
}

impl Content {
    fn into_result(self) -> Result<Rows, SqlError> {
        self.errors.into_iter().min().map_or(Ok(self.rows), Err)
    }

    fn consolidated(mut self) -> Self {
        self.rows = consolidated(self.rows);
        self
    }

    fn each(self, mut f: impl FnMut(&Row) -> Result<Vec<(Row, Diff)>, SqlError>) -> Self {
        let mut out = Content {
            rows: vec![],
            errors: self.errors,
        };
        for (row, diff) in &self.rows {
            match f(row) {
                Ok(rows) => out
                    .rows
                    .extend(rows.into_iter().map(|(r, d)| (r, d * diff))),
                Err(error) => out.errors.push(error),
            }
        }
        out
    }

    fn through(self, mfp: &Mfp, ts: Timestamp) -> Self {
        self.each(|row| {
            let out = mfp.eval_temporal(&EvalCtx::default(), &row.unpack())?;
            Ok(out
                .filter(|(_, interval)| interval.contains(ts))
                .map(|(row, _)| (row, 1))
                .into_iter()
                .collect())
        })
    }
}

struct Interpreter<'a> {
    sources: &'a BTreeMap<GlobalId, SourceImport>,
    /// The rows of a relation that the dataflow imports.
    input: &'a dyn Fn(GlobalId) -> Rows,
    ts: Timestamp,
    bound: BTreeMap<Id, Content>,
}

struct NoCollections;

impl plan::eval::Collections for NoCollections {
    fn rows(&self, id: GlobalId) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        panic!("{id} is read")
    }
}

/// The content of the dataflow's first export at `ts`, in order; or its least error.
pub fn content(
    dataflow: &Dataflow,
    tables: &BTreeMap<u64, Vec<(Row, Diff)>>,
    ts: Timestamp,
) -> Result<Vec<(Row, Diff)>, SqlError> {
    let mut interpreter = Interpreter {
        sources: &dataflow.sources,
        input: &|id| tables[&dataflow.sources[&id].shard.0].clone(),
        ts,
        bound: BTreeMap::new(),
    };
    for (id, node) in &dataflow.objects {
        let content = interpreter.eval(node);
        interpreter.bound.insert(*id, content);
    }
    let mut content = interpreter.get(dataflow.exports[0].from).consolidated();
    if let ExportKind::Index { key, .. } = &dataflow.exports[0].kind {
        let failed = content
            .rows
            .iter()
            .filter_map(|(row, _)| eval_row(key, row).err());
        content.errors.extend(failed);
    }
    content.into_result()
}

/// The content of one node, in order; or its least error. `input` has the rows of the relations
/// that it imports, as sources or as arrangements.
pub fn node_content(
    node: &Node,
    sources: &BTreeMap<GlobalId, SourceImport>,
    input: &dyn Fn(GlobalId) -> Rows,
) -> Result<Rows, SqlError> {
    let mut interpreter = Interpreter {
        sources,
        input,
        ts: 0,
        bound: BTreeMap::new(),
    };
    interpreter.eval(node).consolidated().into_result()
}

fn eval_row(exprs: &[ScalarExpr], row: &Row) -> Result<Row, SqlError> {
    let arena = RowArena::new();
    let columns = row.unpack();
    let datums: Result<Vec<Datum<'_>>, SqlError> = exprs
        .iter()
        .map(|e| e.eval(&EvalCtx::default(), &columns, &arena))
        .collect();
    Ok(Row::pack_slice(&datums?))
}

fn concat(a: &Row, b: &Row) -> Row {
    Row::pack(a.iter().chain(b.iter()))
}

impl Interpreter<'_> {
    fn get(&self, id: Id) -> Content {
        if let Some(content) = self.bound.get(&id) {
            return content.clone();
        }
        let Id::Global(global) = id else {
            panic!("unbound {id:?}")
        };
        let content = self.imported(global);
        match self.sources.get(&global) {
            Some(source) => content.through(&source.mfp, self.ts),
            None => content,
        }
    }

    fn imported(&self, id: GlobalId) -> Content {
        let rows = consolidated((self.input)(id));
        Content {
            rows,
            errors: vec![],
        }
    }

    fn eval(&mut self, node: &Node) -> Content {
        match node {
            Node::Constant { rows: Ok(rows) } => Content {
                rows: rows.clone(),
                errors: vec![],
            },
            Node::Constant { rows: Err(error) } => Content {
                rows: vec![],
                errors: vec![error.clone()],
            },
            Node::Get { id } => self.get(*id),
            Node::GetArrangement {
                id,
                key,
                lookup,
                mfp,
            } => {
                let mut content = match id {
                    // The filter of a source does not apply to an imported arrangement.
                    Id::Global(global) if !self.bound.contains_key(id) => self.imported(*global),
                    _ => self.get(*id),
                };
                if let Some(keys) = lookup {
                    content
                        .rows
                        .retain(|(row, _)| keys.contains(&eval_row(key, row).unwrap()));
                }
                content.through(mfp, self.ts)
            }
            Node::Let { id, value, body } => {
                let value = self.eval(value);
                self.bound.insert(Id::Local(*id), value);
                self.eval(body)
            }
            Node::Mfp { input, mfp } => {
                let ts = self.ts;
                self.eval(input).consolidated().through(mfp, ts)
            }
            Node::FlatMap {
                input,
                func,
                args,
                mfp,
            } => {
                let ts = self.ts;
                let content = self.eval(input).each(|row| {
                    let args = eval_row(args, row)?;
                    let added: Vec<_> = func.eval(&EvalCtx::default(), &args.unpack())?.collect();
                    Ok(added
                        .into_iter()
                        .map(|(more, times)| (concat(row, &more), times))
                        .collect())
                });
                content.through(mfp, ts)
            }
            Node::Join { inputs, plan } => {
                let inputs: Vec<Content> = inputs
                    .iter()
                    .map(|input| self.eval(input).consolidated())
                    .collect();
                match plan {
                    JoinPlan::Linear {
                        start,
                        initial,
                        stages,
                    } => self.join(&inputs, *start, initial, stages),
                    JoinPlan::Range(join) => range_join::content(&inputs, join, self.ts),
                    JoinPlan::Delta { paths } => {
                        let join = |path: &DeltaPath| {
                            self.join(&inputs, path.source, &path.initial, &path.stages)
                                .consolidated()
                        };
                        let first = join(&paths[0]);
                        // Over complete inputs each path alone gives the whole join.
                        for other in paths[1..].iter().map(join) {
                            let has_errors = !first.errors.is_empty() || !other.errors.is_empty();
                            assert!(has_errors || first.rows == other.rows, "paths differ");
                        }
                        first
                    }
                }
            }
            Node::Reduce { input, plan } => self.reduce(input, plan),
            Node::TopK { input, plan } => self.top_k(input, plan),
            Node::Negate { input } => {
                let mut content = self.eval(input);
                content.rows.iter_mut().for_each(|(_, d)| *d = -*d);
                content
            }
            Node::Threshold { input, .. } => {
                let mut content = self.eval(input).consolidated();
                content.rows.retain(|(_, d)| *d > 0);
                content
            }
            Node::Union { inputs } => {
                let mut out = Content::default();
                for input in inputs {
                    let content = self.eval(input);
                    out.rows.extend(content.rows);
                    out.errors.extend(content.errors);
                }
                out
            }
            Node::ArrangeBy { input, .. } => self.eval(input),
            Node::Window { input, plan } => self.window(input, plan),
            Node::Recursive { id, step, limit } => self.fixpoint(*id, step, *limit),
        }
    }

    /// With the errors of all rounds. The limit of the size is not checked.
    fn fixpoint(&mut self, id: u64, step: &Node, limit: RecursionLimit) -> Content {
        let mut out = Content::default();
        for _ in 0..limit.rounds() {
            let (rows, errors) = (out.rows.clone(), vec![]);
            self.bound.insert(Id::Local(id), Content { rows, errors });
            let next = self.eval(step).consolidated();
            out.errors.extend(next.errors);
            if next.rows == out.rows {
                return out;
            }
            out.rows = next.rows;
        }
        match limit.too_many_rounds() {
            None => out,
            Some(error) => Content {
                rows: vec![],
                errors: vec![error],
            },
        }
    }

    /// Keys are compared as bytes; rows with a NULL in one do not join.
    fn join(
        &self,
        inputs: &[Content],
        start: usize,
        initial: &Mfp,
        stages: &[JoinStage],
    ) -> Content {
        let mut stream = inputs[start].clone().through(initial, self.ts);
        for (i, input) in inputs.iter().enumerate() {
            if i != start {
                stream.errors.extend(input.errors.iter().cloned());
            }
        }
        for stage in stages {
            let joined = stream.each(|row| {
                assert_eq!(row.arity(), stage.stream_arity);
                let key = eval_row(&stage.stream_key, row)?;
                if key.iter().any(|d| d.is_null()) {
                    return Ok(vec![]);
                }
                let matches = inputs[stage.lookup].rows.iter();
                let matches = matches.filter(|(other, _)| {
                    assert_eq!(other.arity(), stage.lookup_arity);
                    eval_row(&stage.lookup_key, other).unwrap() == key
                });
                Ok(matches.map(|(other, d)| (concat(row, other), *d)).collect())
            });
            stream = joined.through(&stage.closure, self.ts);
        }
        stream
    }

    /// As the interpreter defines it.
    fn window(&mut self, input: &Node, plan: &WindowPlan) -> Content {
        let mut content = self.eval(input).consolidated();
        let rows = Mir::Constant {
            rows: Ok(std::mem::take(&mut content.rows)),
            types: vec![SqlType::Int64.nullable(true); plan.arity],
        };
        let mir = Mir::Window {
            input: Box::new(rows),
            partition_key: plan.partition_key.clone(),
            order_key: plan.order_key.clone(),
            functions: plan.functions.clone(),
        };
        let env = plan::eval::Env {
            collections: &NoCollections,
            ctx: &EvalCtx::default(),
            limits: plan::eval::Limits::NONE,
            time: None,
        };
        match plan::eval::eval(&mir, &env) {
            Ok(rows) => content.rows = rows,
            Err(error) => content.errors.push(error),
        }
        content
    }

    fn reduce(&mut self, input: &Node, plan: &ReducePlan) -> Content {
        let content = self.eval(input).consolidated();
        let mut out = Content {
            rows: vec![],
            errors: content.errors,
        };
        let mut groups: BTreeMap<Row, Vec<(Row, Diff)>> = BTreeMap::new();
        let args: Vec<ScalarExpr> = plan.aggregates.iter().map(|a| a.expr.clone()).collect();
        for (row, diff) in &content.rows {
            match eval_row(&plan.group_key, row).and_then(|key| Ok((key, eval_row(&args, row)?))) {
                Ok((key, args)) => groups.entry(key).or_default().push((args, *diff)),
                Err(error) => out.errors.push(error),
            }
        }
        for (key, rows) in groups {
            let arena = RowArena::new();
            let aggregates: Result<Vec<Datum<'_>>, SqlError> = plan
                .aggregates
                .iter()
                .enumerate()
                .map(|(i, a)| a.eval(rows.iter().map(|(row, d)| (row.column(i), *d)), &arena))
                .collect();
            match aggregates {
                Ok(aggregates) => out.rows.push((Row::pack(key.iter().chain(aggregates)), 1)),
                Err(error) => out.errors.push(error),
            }
        }
        out.through(&plan.mfp, self.ts)
    }

    fn top_k(&mut self, input: &Node, plan: &TopKPlan) -> Content {
        let content = self.eval(input).consolidated();
        let mut out = Content {
            rows: vec![],
            errors: content.errors,
        };
        let mut groups: BTreeMap<Row, Vec<Row>> = BTreeMap::new();
        for (row, diff) in &content.rows {
            let key = Row::pack(plan.group_key.iter().map(|c| row.column(*c)));
            groups
                .entry(key)
                .or_default()
                .extend(std::iter::repeat_n(row.clone(), *diff as usize));
        }
        for (key, mut rows) in groups {
            rows.sort_by(|a, b| order(&plan.order_key, a, b).then_with(|| a.cmp(b)));
            let limit = eval_row(plan.limit.as_slice(), &key).expect("the limit has no error");
            let limit = limit
                .iter()
                .next()
                .filter(|limit| !limit.is_null())
                .map_or(usize::MAX, |limit| limit.unwrap_int64() as usize);
            out.rows.extend(
                rows.into_iter()
                    .skip(plan.offset as usize)
                    .take(limit)
                    .map(|row| (row, 1)),
            );
        }
        out
    }
}

fn order(terms: &[ColumnOrder], a: &Row, b: &Row) -> std::cmp::Ordering {
    for term in terms {
        let (a, b) = (a.column(term.column), b.column(term.column));
        let ordering = match (a.is_null(), b.is_null()) {
            (true, true) => std::cmp::Ordering::Equal,
            (a_null, b_null) if a_null || b_null => {
                if a_null == term.nulls_last {
                    std::cmp::Ordering::Greater
                } else {
                    std::cmp::Ordering::Less
                }
            }
            _ => {
                if term.desc {
                    b.cmp(&a)
                } else {
                    a.cmp(&b)
                }
            }
        };
        if ordering.is_ne() {
            return ordering;
        }
    }
    std::cmp::Ordering::Equal
}

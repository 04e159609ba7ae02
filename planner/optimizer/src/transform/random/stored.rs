//! Random relations as inputs of the batch executor, with indexes, on this node or on others.

use super::{Relation, Relations};
use batch_executor::{
    Alone, Answer, Env, Index, IndexKind, Limits, Next, OpenIndex, OpenedIndex, OutputSpec,
    PathChoice, RemoteQuery, RowSink, Span, Spill,
};
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use repr::error::Result;
use repr::{Datum, Diff, GlobalId, Row};
use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

/// The number of processes that a remote relation is spread over.
const PROCESSES: usize = 2;

/// The relations claim to be large, so that indexes are worth it and orders are searched for. Each
/// has an index on every key, on the first column, and on the first two.
#[derive(Clone, Copy)]
pub struct Stored<'a> {
    pub relations: &'a Relations,
    pub paths: PathChoice,
    pub is_remote: bool,
}

impl<'a> Stored<'a> {
    pub fn new(relations: &'a Relations) -> Stored<'a> {
        Stored {
            relations,
            paths: PathChoice::Cheapest,
            is_remote: false,
        }
    }

    pub fn run(&self, mir: &Mir, output: OutputSpec<'_>, spill: Option<&Spill>) -> Result<Answer> {
        let env = Env {
            relations: self,
            ctx: &EvalCtx::default(),
            limits: Limits {
                bytes_max: 1 << 24,
                spill,
                ..Limits::NONE
            },
            threads: &Alone,
            paths: self.paths,
            time: None,
        };
        batch_executor::run(mir, output, &env)
    }

    fn relation(&self, id: GlobalId) -> &'a Relation {
        &self.relations.0[&id]
    }
}

impl batch_executor::Relations for Stored<'_> {
    fn size(&self, id: GlobalId) -> Result<u64> {
        Ok(self.relation(id).rows.len() as u64 * 1_000)
    }

    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next> {
        assert!(!self.is_remote, "a remote relation is only fetched");
        show(self.relation(id).rows.iter(), sink)
    }

    fn indexes(&self, id: GlobalId) -> Cow<'_, [Index]> {
        let keys = self.relation(id).keys.iter();
        let unique = keys.map(|key| Index::of_columns(key, IndexKind::Unique));
        let others = [&[0][..], &[1, 0]].map(|key| Index::of_columns(key, IndexKind::Ordered));
        unique.chain(others).collect()
    }

    fn open<'a>(&'a self, id: GlobalId, index: usize) -> Result<OpenedIndex<'a>> {
        if self.is_remote {
            return Ok(OpenedIndex::Remote);
        }
        let key = self.indexes(id)[index].key.clone();
        let mut sorted = Sorted { rows: vec![], key };
        let mut rows = self.relation(id).rows.to_vec();
        rows.sort_by(|(l, _), (r, _)| sorted.key_of(l).cmp(&sorted.key_of(r)).then(l.cmp(r)));
        sorted.rows = rows;
        Ok(OpenedIndex::Local(Box::new(sorted)))
    }

    fn is_remote(&self, _: GlobalId) -> bool {
        self.is_remote
    }

    fn fetch(&self, query: RemoteQuery) -> Result<Arc<Vec<(Row, Diff)>>> {
        let whole = self.relation(query.id);
        let mut answer = vec![];
        for process in 0..PROCESSES {
            let rows = whole.rows.iter().skip(process).step_by(PROCESSES);
            let share = Relation {
                types: whole.types.clone(),
                keys: whole.keys.clone(),
                rows: Arc::new(rows.cloned().collect()),
            };
            let output = OutputSpec {
                rows: query.rows,
                ..OutputSpec::default()
            };
            let share = Relations([(query.id, share)].into());
            answer.extend(
                Stored::new(&share)
                    .run(&query.plan, output, None)?
                    .in_memory()?,
            );
        }
        Ok(Arc::new(answer))
    }
}

struct Sorted {
    rows: Vec<(Row, Diff)>,
    key: Vec<ScalarExpr>,
}

impl Sorted {
    fn key_of<'r>(&self, row: &'r Row) -> Vec<Datum<'r>> {
        let value = |part: &ScalarExpr| match part {
            ScalarExpr::Column(column) => row.column(*column),
            other => panic!("{other:?} is not a column"),
        };
        self.key.iter().map(value).collect()
    }

    fn rows_of(&self, span: &Span) -> Vec<&(Row, Diff)> {
        let is_inside = |(row, _): &&(Row, Diff)| {
            let key = self.key_of(row);
            span.with_bounds(|(start, end)| {
                let is_from_start = match *start {
                    Bound::Included(start) => key[..start.len()] >= *start,
                    Bound::Excluded(start) => key[..start.len()] > *start,
                    Bound::Unbounded => true,
                };
                let is_up_to_end = match *end {
                    Bound::Included(end) => key[..end.len()] <= *end,
                    Bound::Excluded(end) => key[..end.len()] < *end,
                    Bound::Unbounded => true,
                };
                is_from_start && is_up_to_end
            })
        };
        self.rows.iter().filter(is_inside).collect()
    }
}

impl OpenIndex for Sorted {
    fn count(&self, span: &Span) -> Result<u64> {
        Ok(self.rows_of(span).len() as u64)
    }

    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next> {
        let mut rows = self.rows_of(span);
        if backwards {
            rows.reverse();
        }
        show(rows.into_iter(), sink)
    }
}

fn show<'r>(rows: impl Iterator<Item = &'r (Row, Diff)>, sink: RowSink<'_>) -> Result<Next> {
    for (row, diff) in rows {
        if sink(row.as_ref(), *diff)? == Next::Enough {
            return Ok(Next::Enough);
        }
    }
    Ok(Next::More)
}

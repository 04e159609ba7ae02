//! The interface to the inputs of a query: relations, and their indexes.
//!
//! Tables in memory and on disk, system relations and the arrangements of views all look the same
//! here. A relation can be scanned, and each of its indexes can be counted and read by [`Span`]s.

use crate::expressions::as_call;
use crate::spans::Span;
use plan::mir::Mir;
use plan::scalar::ScalarExpr;
use repr::{Datum, Diff, GlobalId, Row, RowRef, SqlError};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// Whether the consumer of rows wants more of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    More,
    Enough,
}

/// Takes rows, each with the number of its copies.
pub type RowSink<'a> = &'a mut dyn FnMut(RowRef<'_>, Diff) -> Result<Next, SqlError>;

/// Passes the rows of a read to a sink, until the sink has enough or fails. The read stops when its
/// callback returns false.
pub fn feed(
    sink: RowSink<'_>,
    read: impl FnOnce(&mut dyn FnMut(RowRef<'_>, Diff) -> bool) -> Result<(), SqlError>,
) -> Result<Next, SqlError> {
    let mut next = Ok(Next::More);
    read(&mut |row, count| {
        next = sink(row, count);
        matches!(next, Ok(Next::More))
    })?;
    next
}

/// The relations that a query reads. Its threads may wait for them.
///
/// An error of any method, or of a sink, becomes the query's error.
pub trait Relations {
    /// About how many rows the relation has.
    fn size(&self, id: GlobalId) -> Result<u64, SqlError>;

    /// Shows all rows, in the same order each time. No row is shown twice.
    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next, SqlError>;

    /// The same rows in any order, to be read by several threads; `None`: one after another only.
    fn parts<'a>(&'a self, _id: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>, SqlError> {
        Ok(None)
    }

    /// Shows about so many rows that stand for all.
    fn sample(&self, id: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<(), SqlError> {
        let mut left = rows;
        self.scan(id, &mut |row, diff| {
            sink(row, diff)?;
            left = left.saturating_sub(1);
            Ok(if left == 0 { Next::Enough } else { Next::More })
        })?;
        Ok(())
    }

    /// The indexes of the relation. Other methods name an index by its position here.
    fn indexes(&self, _id: GlobalId) -> Cow<'_, [Index]> {
        Cow::Borrowed(&[])
    }

    /// How many times as much a random read costs as it would in memory, relative to a scan.
    fn random_cost(&self, _id: GlobalId) -> u64 {
        1
    }

    /// Whether a scan costs more than its time, because a commit then depends on the whole table.
    fn records_visits(&self) -> bool {
        false
    }

    /// Opens an index. This must be cheap: work such as sorting waits for the first read.
    fn open<'a>(&'a self, _id: GlobalId, _index: usize) -> Result<OpenedIndex<'a>, SqlError> {
        Ok(OpenedIndex::Unavailable)
    }

    /// Whether only other nodes have the rows. They are then read by [`Relations::fetch`], and at
    /// least one index is [`OpenedIndex::Remote`].
    fn is_remote(&self, _id: GlobalId) -> bool {
        false
    }

    /// Has the nodes with a remote index run a query. If the answer is not there yet, this may note
    /// the query and fail; the caller of [`run`](crate::run) then waits for it, and runs again.
    fn fetch(&self, query: RemoteQuery) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        Err(SqlError::internal(format!("{} is not remote", query.id)))
    }

    /// Whether a [`RemoteQuery`] may aggregate.
    fn can_fetch_groups(&self) -> bool {
        true
    }

    /// Whether [`Relations::fetch`] has failed for want of an answer.
    fn has_pending_fetch(&self) -> bool {
        false
    }
}

/// A query over one relation, to be run where an index of the relation is.
///
/// The index may be spread over several processes. Each then runs the plan over its own rows, and
/// the answer has the results of all.
#[derive(Clone, Debug, PartialEq)]
pub struct RemoteQuery {
    pub id: GlobalId,
    pub index: usize,
    pub plan: Mir,
    /// Any rows will do, if they are at least so many.
    pub rows: Option<u64>,
}

/// A relation whose rows have numbers.
pub trait Parts: Sync {
    /// How many numbers there are. Some may have no row.
    fn count(&self) -> usize;

    /// Shows the rows with these numbers.
    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next, SqlError>;
}

/// A way to find rows of a relation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    /// Expressions over the relation's columns. Keys ascend in SQL's order, with NULLs last. The key
    /// of a view with one row may be empty.
    pub key: Vec<ScalarExpr>,
    /// The conditions of a partial index.
    pub filter: Vec<ScalarExpr>,
    /// Rows that fail the filter are missing. Otherwise they may have NULL in place of a computed
    /// part of their key.
    pub is_sparse: bool,
    pub kind: IndexKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    Ordered,
    /// Ordered, and no two rows have the same key unless a part of it is NULL.
    Unique,
    /// Finds rows by what the only part of the key contains: see [`Search`].
    Inverted,
}

impl Index {
    pub fn of_columns(columns: &[usize], kind: IndexKind) -> Index {
        Index {
            key: columns.iter().copied().map(ScalarExpr::Column).collect(),
            filter: vec![],
            is_sparse: false,
            kind,
        }
    }

    /// The indexes that an arrangement with this key is. The computed parts of a partial index are
    /// `CASE WHEN filter THEN part END`; a query that implies the filter can use them as `part`.
    pub fn of_arrangement(key: &[ScalarExpr]) -> Vec<Index> {
        let whole = Index {
            key: key.to_vec(),
            filter: vec![],
            is_sparse: false,
            kind: IndexKind::Ordered,
        };
        let mut partial = whole.clone();
        for mut part in &mut partial.key {
            if matches!(as_call(part), Some(("key_canonical", _))) {
                part = part.children_mut().remove(0);
            }
            if let ScalarExpr::If { cond, then, els } = part
                && els.as_literal() == Some(Datum::Null)
            {
                partial.filter.extend(cond.clone().into_conjuncts());
                *part = ScalarExpr::clone(then);
            }
        }
        match partial.filter.is_empty() {
            true => vec![whole],
            false => vec![whole, partial],
        }
    }
}

pub enum OpenedIndex<'a> {
    Local(Box<dyn OpenIndex + 'a>),
    /// Other nodes have the index: see [`Relations::fetch`].
    Remote,
    /// The index cannot be read now, for example because it is still being built.
    Unavailable,
}

/// A condition that an inverted index serves.
#[derive(Clone, Copy, Debug)]
pub enum Search<'a> {
    /// `@>`, or `=` of texts
    Contains(Datum<'a>),
    /// `&&`
    Overlaps(Datum<'a>),
    /// `?`
    HasKey(&'a str),
    /// `@@`
    Matches(repr::search::TsQueryRef<'a>),
    /// LIKE or ILIKE
    Like(&'a str),
    /// The key has at least this share of the trigrams of a text.
    Similar(&'a str, f64),
}

/// An index to be read. It shows rows of the relation, each distinct row once.
pub trait OpenIndex: Sync {
    /// Tells the index that only these columns and those of its key will be read. If its entries
    /// have them all, it need not fetch the rows, and shows NULL in the other columns.
    fn select_columns(&mut self, _columns: &dyn Fn() -> BTreeSet<usize>) {}

    /// About how many rows the span has.
    fn count(&self, span: &Span) -> Result<u64, SqlError>;

    /// Shows the rows of the span in order, or backwards.
    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next, SqlError>;

    /// Shows, in any order, the rows whose keys begin with these values. None of them is NULL.
    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        self.scan(&Span::equal(key.to_row()), false, sink)
    }

    /// Whether the rows are stored in this order, so that a span takes no random reads.
    fn is_clustered(&self) -> bool {
        false
    }

    /// About how many rows [`OpenIndex::search`] shows; `None` if the index cannot narrow the
    /// search.
    fn count_search(&self, _search: Search<'_>) -> Result<Option<u64>, SqlError> {
        Ok(None)
    }

    /// Shows the rows that satisfy the condition, and possibly others.
    fn search(&self, search: Search<'_>, _sink: RowSink<'_>) -> Result<Next, SqlError> {
        Err(SqlError::internal(format!("no index serves {search:?}")))
    }
}

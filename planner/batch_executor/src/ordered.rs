//! Reads only the first rows of an order, from an index that has that order.
//!
//! Spans that share the values of the first parts of the key form a *run*, and each run is read up
//! to the number of rows that are wanted. So `customer IN (1, 2) ORDER BY at LIMIT 3` reads three
//! rows of each customer. The caller sorts and cuts the rows again.
//!
//! An index ascends with NULLs last, and can be read backwards. Other orders are pieced together:
//!
//! ```text
//! ORDER BY a NULLS FIRST     the span of NULL, then the span of the other values
//! ORDER BY a, b DESC         seek the next value of a, read its span backwards, and repeat
//! ```
//!
//! Rows that the index does not tell apart from the last wanted row are read, too, because the
//! caller breaks their tie.

use super::access::{Access, IndexSpans, LocalPath, Path, Stored, is_usable, read_spans};
use super::expressions::{as_call, is_constant, peeled};
use super::first::{FirstRows, Term};
use super::relations::{Index, IndexKind, Next, OpenIndex};
use super::spans::{Edge, OuterRow, Span, SpanFinder};
use super::work::Runner;
use super::{AccessPlanner, PathChoice};
use fault_injection::Bug;
use plan::scalar::ScalarExpr;
use repr::{Datum, Diff, Row, RowArena, RowRef, SqlError};

/// How the order of an index serves a demand for first rows.
pub(super) struct Fit<'f> {
    /// The leading parts of the key that have one value in each run.
    fixed: usize,
    /// The terms of the order that the next parts are.
    terms: Vec<&'f Term>,
    /// Whether rows that these terms do not tell apart from the last wanted one are needed.
    needs_ties: bool,
    rows: u64,
}

impl<'f> Fit<'f> {
    /// `None` if all rows of the spans have to be read.
    pub fn of(index: &Index, spans: &[Span], first: &'f FirstRows) -> Option<Fit<'f>> {
        let in_all = match spans {
            [] => index.key.len(),
            [only] => only.fixed(),
            [head, .., tail] => head.start.common_values(&tail.end),
        };
        let in_each = spans.iter().map(Span::fixed).min().unwrap_or(in_all);
        (in_all..=in_each).find_map(|fixed| Fit::after(index, fixed, first))
    }

    /// The fit if so many leading parts have one value in each run.
    pub fn after(index: &Index, fixed: usize, first: &'f FirstRows) -> Option<Fit<'f>> {
        let is_among = |parts: &[ScalarExpr], e: &ScalarExpr| {
            is_constant(e) || parts.iter().any(|part| peeled(part) == peeled(e))
        };
        if !first.group.iter().all(|e| is_among(&index.key[..fixed], e)) {
            return None;
        }
        let (mut terms, mut needs_ties) = (vec![], first.with_ties);
        for term in &first.order {
            let (known, rest) = index.key.split_at(fixed + terms.len());
            if is_among(known, &term.expr) {
                continue;
            }
            // A computed part of a partial index may differ from what its expression gives.
            let can_compute = |part: &ScalarExpr| {
                index.is_sparse || index.filter.is_empty() || peeled(part).as_column().is_some()
            };
            if !matches!(rest, [next, ..] if peeled(next) == peeled(&term.expr) && can_compute(next))
            {
                needs_ties = true;
                break;
            }
            terms.push(term);
        }
        (!terms.is_empty() || !needs_ties).then_some(Fit {
            fixed,
            terms,
            needs_ties,
            rows: first.rows,
        })
    }

    /// How many terms of the order the index has.
    pub fn terms(&self) -> usize {
        self.terms.len()
    }

    fn runs<'s>(&self, spans: &'s [Span]) -> impl Iterator<Item = &'s [Span]> + use<'s> {
        let fixed = self.fixed;
        spans.chunk_by(move |l, r| l.start.common_values(&r.start) >= fixed)
    }

    /// Shows the first rows of each run to `take`, and possibly some more.
    pub fn read(
        &self,
        index: &Index,
        by: &dyn OpenIndex,
        spans: &[Span],
        runner: Runner<'_>,
        take: Take<'_>,
    ) -> Result<Next, SqlError> {
        let mut reader = RunReader {
            fit: self,
            key: &index.key,
            by,
            runner,
            take,
            count: 0,
            next: Next::More,
        };
        for run in self.runs(spans) {
            reader.count = 0;
            let prefix = Row::pack(run[0].start.prefix.iter().take(self.fixed));
            reader.read(run, &prefix, 0)?;
        }
        Ok(reader.next)
    }
}

/// Takes a row of the relation. Returns `None` if the row fails the query's filter.
pub(super) type Take<'a> = &'a mut dyn FnMut(RowRef<'_>, Diff) -> Result<Option<Next>, SqlError>;

struct RunReader<'r, 't> {
    fit: &'r Fit<'r>,
    key: &'r [ScalarExpr],
    by: &'r dyn OpenIndex,
    runner: Runner<'r>,
    take: Take<'t>,
    /// The rows of this run that have passed the filter.
    count: u64,
    /// The last answer of `take`.
    next: Next,
}

impl RunReader<'_, '_> {
    fn is_done(&self) -> bool {
        self.count >= self.fit.rows || self.next == Next::Enough
    }

    /// Reads spans whose keys all begin with `prefix`, which has the values of the first `done`
    /// terms.
    fn read(&mut self, spans: &[Span], prefix: &Row, done: usize) -> Result<(), SqlError> {
        let Some((first, later)) = self.fit.terms[done..].split_first() else {
            return self.scan(spans, false);
        };
        let has_index_nulls = |term: &Term| term.nulls_last != term.desc;
        let like_first = |term: &&&Term| term.desc == first.desc && has_index_nulls(term);
        let end = done + 1 + later.iter().take_while(like_first).count();
        if has_index_nulls(first) {
            return self.read_in_direction(spans, first.desc, end);
        }
        let nulls = Span::equal(Row::pack(prefix.iter().chain([Datum::Null])));
        let values = Span {
            start: Span::all().start,
            end: nulls.start.clone(),
        };
        let mut pieces = [nulls, values];
        if first.nulls_last {
            pieces.reverse();
        }
        let mut pieces = pieces.iter();
        pieces.try_for_each(|of| self.read_in_direction(&clip(spans, of), first.desc, end))
    }

    /// Reads spans in which the first `end` terms follow the index in this direction.
    fn read_in_direction(
        &mut self,
        spans: &[Span],
        backwards: bool,
        end: usize,
    ) -> Result<(), SqlError> {
        if end == self.fit.terms.len() {
            return self.scan(spans, backwards);
        }
        let mut left = spans.to_vec();
        while !self.is_done()
            && let Some(prefix) = self.first_prefix(&left, backwards, self.fit.fixed + end)?
        {
            self.runner.spend(left.len() as u64)?;
            self.read(&clip(&left, &Span::equal(prefix.clone())), &prefix, end)?;
            let (mut beyond, is_after) = (Span::all(), !backwards);
            let passed = Edge { prefix, is_after };
            *(if backwards {
                &mut beyond.end
            } else {
                &mut beyond.start
            }) = passed;
            left = clip(&left, &beyond);
        }
        Ok(())
    }

    /// The first parts of the key of the first row.
    fn first_prefix(
        &self,
        spans: &[Span],
        backwards: bool,
        parts: usize,
    ) -> Result<Option<Row>, SqlError> {
        let mut found = None;
        scan_spans(self.by, spans, backwards, &mut |row, _| {
            found = Some(key_of(&self.key[..parts], row, self.runner)?);
            Ok(Next::Enough)
        })?;
        Ok(found)
    }

    fn scan(&mut self, spans: &[Span], backwards: bool) -> Result<(), SqlError> {
        if self.is_done() {
            return Ok(());
        }
        let (fit, by, runner) = (self.fit, self.by, self.runner);
        let ordering = &self.key[fit.fixed..][..fit.terms.len()];
        let (mut last, mut ticks) = (None::<Row>, runner.ticks());
        let mut see = |row: RowRef<'_>, diff: Diff| {
            if let Some(last) = &last
                && last.iter().ne(key_of(ordering, row, runner)?.iter())
            {
                return Ok(Next::Enough);
            }
            ticks.tick()?;
            let Some(next) = (self.take)(row, diff)? else {
                return Ok(Next::More);
            };
            self.count = self.count.saturating_add(diff.unsigned_abs());
            self.next = next;
            if self.count >= fit.rows && last.is_none() {
                if !fit.needs_ties || Bug::LimitSplitsKey.is_active() {
                    return Ok(Next::Enough);
                }
                last = Some(key_of(ordering, row, runner)?);
            }
            Ok(next)
        };
        if ordering.is_empty() {
            read_spans(by, spans, &mut see)?;
        } else {
            scan_spans(by, spans, backwards, &mut see)?;
        }
        Ok(())
    }
}

fn scan_spans(
    by: &dyn OpenIndex,
    spans: &[Span],
    backwards: bool,
    sink: super::RowSink<'_>,
) -> Result<(), SqlError> {
    for at in 0..spans.len() {
        let at = if backwards { spans.len() - 1 - at } else { at };
        if by.scan(&spans[at], backwards, sink)? == Next::Enough {
            break;
        }
    }
    Ok(())
}

fn key_of(parts: &[ScalarExpr], row: RowRef<'_>, runner: Runner<'_>) -> Result<Row, SqlError> {
    let (columns, arena) = (row.unpack(), RowArena::new());
    let values = parts.iter();
    let values = values.map(|part| part.eval(runner.ctx, &columns, &arena));
    Ok(Row::pack_slice(&values.collect::<Result<Vec<_>, _>>()?))
}

fn clip(spans: &[Span], to: &Span) -> Vec<Span> {
    spans.iter().filter_map(|span| span.intersect(to)).collect()
}

/// An index with the order that is wanted.
pub(super) struct OrderedAccess<'q, 'f> {
    pub index: Index,
    pub fit: Fit<'f>,
    /// The rows and the cost are those up to the last wanted row.
    pub access: Access<'q>,
}

impl<'q> AccessPlanner<'q> {
    /// The cheapest index that gives the first rows. `matching` is about how many rows satisfy the
    /// conditions; they are taken to be spread evenly over the index.
    pub fn ordered_access<'f>(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
        first: &'f FirstRows,
        matching: u64,
    ) -> Result<Option<OrderedAccess<'q, 'f>>, SqlError> {
        if self.env.paths == PathChoice::Scans {
            return Ok(None);
        }
        let size = self.env.relations.size(stored.id)?;
        let mut best = None::<OrderedAccess<'q, 'f>>;
        for (at, index) in self.env.relations.indexes(stored.id).iter().enumerate() {
            if index.kind == IndexKind::Inverted || !is_usable(index, conditions, stored.types) {
                continue;
            }
            let finder = SpanFinder::new(&index.key, stored.types);
            let spans = finder.spans(conditions, OuterRow::NONE).spans;
            let Some(fit) = Fit::of(index, &spans, first) else {
                continue;
            };
            let runs = fit.runs(&spans).count() as u64;
            // Any rows will do then, and a scan finds them as soon.
            if fit.terms() == 0 && fit.fixed == 0 {
                continue;
            }
            let Some(mut access) = self.by_spans(stored.id, at, index, spans, size)? else {
                continue;
            };
            let wanted = runs.saturating_mul(first.rows) as f64;
            let share = (wanted / matching.min(access.rows).max(1) as f64).min(1.0);
            access.rows = (access.rows as f64 * share).ceil() as u64;
            access.cost = (access.cost as f64 * share).ceil() as u64;
            let rank = |fit: &Fit<'_>, access: &Access<'_>| (access.cost, usize::MAX - fit.terms());
            if (best.as_ref()).is_none_or(|of| rank(&fit, &access) < rank(&of.fit, &of.access)) {
                let index = index.clone();
                best = Some(OrderedAccess { index, fit, access });
            }
        }
        Ok(best)
    }
}

impl OrderedAccess<'_, '_> {
    /// `None` if the index is on another node.
    pub fn local(&self) -> Option<(&dyn OpenIndex, &[Span])> {
        match &self.access.path {
            Path::Local(LocalPath::Spans(IndexSpans { by, spans, .. })) => Some((&**by, spans)),
            Path::Local(LocalPath::Search { .. } | LocalPath::Union(_))
            | Path::Scan
            | Path::Remote(_) => None,
        }
    }
}

/// Whether a condition gives the expression one value, which then orders nothing.
pub(super) fn is_fixed(e: &ScalarExpr, conditions: &[ScalarExpr]) -> bool {
    conditions.iter().any(|condition| {
        matches!(as_call(condition), Some(("eq", [left, right]))
            if peeled(left) == peeled(e) && is_constant(right)
                || peeled(right) == peeled(e) && is_constant(left))
    })
}

//! The first rows of an order, of each group or of all.
//!
//! Each group keeps its candidates in memory, and now and then cuts them to the first ones. From then on, a row that
//! sorts after the last of those is not kept. If the candidates do not fit, all rows are sorted on disk by group and
//! order instead, and cut while they are merged.

use super::expressions::{is_constant, is_exact};
use super::first::{FirstRows, Term};
use super::keyed::KeyTable;
use super::memory::Reservation;
use super::pipeline::{Pipeline, Source, split};
use super::restriction::Restriction;
use super::sharing::Consumer;
use super::spill::sort::{SortOrder, Sorter};
use super::spill::spool::Spool;
use super::{AccessPlanner, Next, Query};
use plan::finishing::sorted;
use plan::memory::limit_exceeded;
use plan::mfp::Mfp;
use plan::mir::{ColumnOrder, Mir};
use plan::scalar::ScalarExpr;
use repr::{ColumnType, Datum, Diff, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};

/// Fewer rows than these are not worth looking which of them are the first.
const UNSORTED_ROWS_MIN: usize = 1024;

/// Threads look for the first rows of a relation if at most one in this many is wanted.
const CANDIDATES_PART: u64 = 16;

/// The rows of one group so far.
struct Group {
    rows: Vec<(Row, Diff)>,
    /// The number of leading rows that the last cut has left, in order.
    cut_rows: usize,
    /// How many of them the answer can have; `None`: all.
    wanted: Option<u64>,
    limit: Option<u64>,
}

/// What is left of the OFFSET and the LIMIT of a group.
struct OffsetLimit {
    skip: u64,
    left: u64,
}

impl OffsetLimit {
    fn new(offset: u64, limit: Option<u64>) -> OffsetLimit {
        OffsetLimit {
            skip: offset,
            left: limit.unwrap_or(u64::MAX),
        }
    }

    /// Takes the next row of the order.
    fn push(&mut self, row: RowRef<'_>, diff: Diff, out: &mut Spool<'_>) -> Result<(), SqlError> {
        let available = diff.unsigned_abs();
        let skipped = available.min(self.skip);
        self.skip -= skipped;
        let taken = (available - skipped).min(self.left);
        self.left -= taken;
        if taken > 0 {
            out.push(row, taken as Diff)?;
        }
        Ok(())
    }
}

impl<'q> Query<'q> {
    /// The rows of a plan; with a demand, possibly only a superset of those that it names.
    pub fn first_or_all(
        &mut self,
        plan: &'q Mir,
        first: Option<FirstRows>,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        self.measured(plan, |query| {
            if let Some(first) = first {
                let (block, base) = Mfp::extract_from(plan);
                let block = query.planner.at_this_time(block);
                if let Some(rows) = query.first_rows(base, &block, only, &first)? {
                    return Ok(rows);
                }
            }
            query.build_operator(plan, only)
        })
    }

    pub fn top(
        &self,
        input: &Pipeline<'_>,
        types: &[ColumnType],
        group_key: &[usize],
        order_key: &[ColumnOrder],
        limit: Option<&ScalarExpr>,
        offset: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        let (mut keys, mut groups) = (KeyTable::default(), Vec::<Group>::new());
        let (mut held, mut packer) = (self.memory.held(), RowPacker::new());
        let mut overflow = None::<Sorter<'_>>;
        self.run(input, &mut |row, diff| {
            let diff = checked_multiplicity(diff)?;
            packer.clear();
            if !group_key.is_empty() {
                let (columns, arena) = (row.unpack(), RowArena::new());
                let key = group_key.iter();
                packer.extend(key.map(|c| columns[*c].key_canonical(&types[*c].ty, &arena)));
            }
            if let Some(sorter) = &mut overflow {
                packer.extend_row(row);
                sorter.push(packer.as_row_ref(), diff)?;
                return Ok(Next::More);
            }
            let (at, is_new) = keys.number(packer.as_row_ref());
            if is_new {
                held.grow(packer.byte_len() + KeyTable::ROW_BYTES + size_of::<Group>())?;
                let limit = self.planner.limit_of(packer.as_row_ref(), limit)?;
                groups.push(Group::new(offset, limit));
            }
            groups[at].add(row, diff, order_key, &mut held)?;
            if held.is_full() {
                let order = SortOrder {
                    key: group_key.len(),
                    columns: order_key.to_vec(),
                };
                let (keys, groups) = (std::mem::take(&mut keys), std::mem::take(&mut groups));
                overflow = Some(self.spill_groups(keys, groups, order)?);
                held.clear();
            }
            Ok(Next::More)
        })?;
        if let Some(sorter) = overflow {
            return self.cut_sorted(sorter, group_key.len(), limit, offset);
        }
        let mut top = Spool::new(&self.memory);
        for Group {
            rows,
            wanted,
            limit,
            cut_rows: _,
        } in groups
        {
            let mut cut = OffsetLimit::new(offset, limit);
            for at in sorted(&rows, order_key, wanted) {
                let (row, diff) = &rows[at];
                cut.push(row.as_ref(), *diff, &mut top)?;
            }
        }
        Ok(top.finish()?.into_pipeline())
    }

    /// A superset of the first rows of a consolidated pipeline, found by all threads. `None` if that is not worth it,
    /// or if they do not fit in memory.
    pub fn candidates(
        &self,
        input: &Pipeline<'_>,
        order_key: &[ColumnOrder],
        wanted: u64,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let Source::Relation(id) = input.source else {
            return Ok(None);
        };
        // A profile reports the rows of the plan, and sequences give their numbers in the order of the rows.
        if self.profile.is_some()
            || self.env.ctx.sequences.is_some()
            || wanted.saturating_mul(CANDIDATES_PART) > self.env.relations.size(id)?
        {
            return Ok(None);
        }
        let memory = &self.memory;
        let begin = || (Group::new(0, Some(wanted)), memory.held());
        let take = |(group, held): &mut (Group, Reservation), row: RowRef<'_>, diff| {
            group.add(row, checked_multiplicity(diff)?, order_key, held)?;
            if held.is_full() {
                return Err(limit_exceeded(
                    "The first rows do not fit in memory.".to_owned(),
                ));
            }
            Ok(())
        };
        let consumer = Consumer {
            begin: &begin,
            take: &take,
            block: None,
            keeps_order: false,
            is_divisible: true,
        };
        let groups = match self.share(input, consumer) {
            Err(error) if error.sqlstate == SqlState::OUT_OF_MEMORY => return Ok(None),
            groups => groups?,
        };
        let mut rows = Spool::new(&self.memory);
        for (group, _held) in groups {
            for at in sorted(&group.rows, order_key, Some(wanted)) {
                let (row, diff) = &group.rows[at];
                rows.push(row.as_ref(), *diff)?;
            }
        }
        Ok(Some(rows.finish()?.into_pipeline()))
    }

    /// A sorter with the rows of the groups, each after its key.
    fn spill_groups(
        &self,
        keys: KeyTable,
        groups: Vec<Group>,
        order: SortOrder,
    ) -> Result<Sorter<'q>, SqlError> {
        let wanted = groups[0].wanted.filter(|_| order.key == 0);
        let (mut sorter, mut packer) = (self.sorter(order).limited(wanted), RowPacker::new());
        for (key, group) in keys.rows.iter().zip(groups) {
            for (row, diff) in group.rows {
                packer.clear();
                packer.extend_row(key);
                packer.extend_row(row.as_ref());
                sorter.push(packer.as_row_ref(), diff)?;
            }
        }
        Ok(sorter)
    }

    fn cut_sorted(
        &self,
        sorter: Sorter<'_>,
        key_columns: usize,
        limit: Option<&ScalarExpr>,
        offset: u64,
    ) -> Result<Pipeline<'q>, SqlError> {
        let mut top = Spool::new(&self.memory);
        let (mut last, mut cut) = (None::<Row>, OffsetLimit::new(0, None));
        sorter.drain(&mut |row, diff| {
            let (key, row) = split(row, key_columns);
            if last.as_ref().is_none_or(|last| last.as_ref() != key) {
                last = Some(key.to_row());
                cut = OffsetLimit::new(offset, self.planner.limit_of(key, limit)?);
            }
            cut.push(row, diff, &mut top)?;
            let is_enough = key_columns == 0 && cut.left == 0;
            Ok(if is_enough { Next::Enough } else { Next::More })
        })?;
        Ok(top.finish()?.into_pipeline())
    }
}

impl<'q> AccessPlanner<'q> {
    /// The rows that a top-k needs of its input, if its limit is the same for all groups.
    pub fn top_k_demand(&self, plan: &Mir) -> Option<FirstRows> {
        let Mir::TopK {
            group_key,
            order_key,
            limit,
            offset,
            input,
        } = plan
        else {
            return None;
        };
        let limit = limit.as_ref().filter(|limit| is_constant(limit));
        // A limit that is not valid raises its error with the first group.
        let limit = self.limit_of(Row::empty().as_ref(), limit).ok()??;
        // If the order has all columns, rows that it does not tell apart are identical.
        let is_sorted = |column| {
            group_key.contains(&column) || order_key.iter().any(|term| term.column == column)
        };
        let are_ties_equal =
            (0..input.arity()).all(is_sorted) && input.types().iter().all(|of| is_exact(&of.ty));
        Some(FirstRows {
            group: group_key.iter().copied().map(ScalarExpr::Column).collect(),
            order: order_key.iter().map(Term::of).collect(),
            rows: limit.saturating_add(*offset).max(1),
            with_ties: !are_ties_equal,
        })
    }

    /// The limit of a group: an expression over the columns of its key.
    pub fn limit_of(
        &self,
        key: RowRef<'_>,
        limit: Option<&ScalarExpr>,
    ) -> Result<Option<u64>, SqlError> {
        let Some(limit) = limit else { return Ok(None) };
        let (columns, arena) = (key.unpack(), RowArena::new());
        match limit.eval(self.env.ctx, &columns, &arena)? {
            Datum::Null => Ok(None),
            Datum::Int64(n) => match u64::try_from(n) {
                Ok(n) => Ok(Some(n)),
                Err(_) => Err(SqlError::new(
                    SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "LIMIT must not be negative",
                )),
            },
            other => Err(SqlError::new(
                SqlState::INTERNAL_ERROR,
                format!("a limit is not a bigint: {other:?}"),
            )),
        }
    }
}

fn checked_multiplicity(diff: Diff) -> Result<Diff, SqlError> {
    if diff < 0 {
        return Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            "a row to be limited has a negative multiplicity",
        ));
    }
    Ok(diff)
}

impl Group {
    fn new(offset: u64, limit: Option<u64>) -> Group {
        Group {
            rows: Vec::with_capacity(1),
            cut_rows: 0,
            wanted: limit.map(|limit| limit.saturating_add(offset)),
            limit,
        }
    }

    fn add(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        order_key: &[ColumnOrder],
        held: &mut Reservation,
    ) -> Result<(), SqlError> {
        if let Some((last, _)) = self.rows[..self.cut_rows].last()
            && sorts_after(row, last.as_ref(), order_key)
        {
            return Ok(());
        }
        let wanted = self.wanted.map(usize::try_from);
        if let Some(Ok(wanted)) = wanted
            && self.rows.len() >= UNSORTED_ROWS_MIN.max(wanted.saturating_mul(2))
        {
            self.cut(wanted, order_key, held);
        }
        let row = row.to_row();
        held.grow(size_of::<(Row, Diff)>() + row.heap_bytes())?;
        self.rows.push((row, diff));
        Ok(())
    }

    /// Drops the rows that so many others precede.
    fn cut(&mut self, wanted: usize, order_key: &[ColumnOrder], held: &mut Reservation) {
        let first = sorted(&self.rows, order_key, Some(wanted as u64));
        let mut all = Vec::from_iter(self.rows.drain(..).map(Some));
        (self.rows).extend(first.into_iter().filter_map(|at| all[at].take()));
        self.cut_rows = self.rows.len();
        for (row, _) in all.into_iter().flatten() {
            held.give_back(size_of::<(Row, Diff)>() + row.heap_bytes());
        }
    }
}

/// In the order of [`sorted`]. Most rows are decided by their first term.
fn sorts_after(row: RowRef<'_>, other: RowRef<'_>, order_key: &[ColumnOrder]) -> bool {
    let compare = |by: &ColumnOrder| by.compare(row.column(by.column), other.column(by.column));
    let order = order_key.iter().map(compare).find(|order| order.is_ne());
    order.unwrap_or_else(|| row.cmp(&other)).is_gt()
}

//! Sideways information passing: the inputs of a join that have few rows restrict the others.
//!
//! Subqueries, groups and remote relations are built last, and only for the keys that the inputs
//! before them have. A stored relation in between passes the keys on if few of its rows match.
//!
//! ```text
//! Join on c.region = r.id, c.id = s.customer
//!   Filter name = 'north' (r)        one row
//!   c                                region IN (3): twenty rows
//!   s: Reduce by customer (orders)   customer IN (these twenty)
//! ```
//!
//! The join drops all rows with other keys anyway, so its result is the same.

use super::access::{Access, Path, Stored};
use super::anti::unarranged;
use super::expressions::{as_call, conditions, is_constant, over_input, peeled};
use super::join::Classes;
use super::keyed::KeyTable;
use super::pipeline::{Pipeline, RowBuffer};
use super::restriction::{KeyOrigin, Restriction};
use super::side::{From, Input};
use super::spill::spool::Materialized;
use super::subquery_values::has_bounded_rows;
use super::work::optional_result;
use super::{AccessPlanner, Query};
use plan::KnownFunc;
use plan::mfp::Mfp;
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{ColumnType, RowArena, RowPacker, SqlError, SqlType};
use std::sync::Arc;

/// An input with more rows restricts nothing.
pub(super) const KEYS_MAX: usize = 10_000;
/// The same for the bytes of its keys. They may be sent to another node.
const KEY_BYTES_MAX: usize = 1 << 20;
/// A list of `char(n)` values is not hashed, so each row is compared with all of them.
const PADDED_KEYS_MAX: usize = 64;
/// Before more rows are read for their keys, an input that would get them is tried without keys: it may
/// select few rows by itself. The attempt gets the work of that read divided by [`RIVAL_PART`].
const RIVAL_ROWS_MIN: u64 = 256;
const RIVAL_PART: u64 = 4;
/// The work in which an input has to give its rows, to count as selective.
pub(super) const SELECTIVE_ROWS_MAX: u64 = 512;
const WORK_PER_ROW: u64 = 4;

/// An input of a join that is to be gathered for its keys.
struct KeySource<'q> {
    input: usize,
    stored: Stored<'q>,
    block: Mfp,
    access: Access<'q>,
}

/// Two expressions that a join makes equal: over rows that are known, and over those to be restricted.
pub(super) struct KeyPair {
    known: ScalarExpr,
    restricted: ScalarExpr,
    /// Whether NULL equals NULL.
    is_null_safe: bool,
}

impl KeyPair {
    pub fn new(known: &ScalarExpr, restricted: &ScalarExpr) -> KeyPair {
        // The test for `char(n)` ignores trailing blanks by itself.
        let plain = |e: &ScalarExpr| match peeled(e) {
            ScalarExpr::Call {
                func,
                args,
                ty: SqlType::Char(_),
            } if func.is(KnownFunc::KeyCanonical) => args[0].clone(),
            e => e.clone(),
        };
        let (known, restricted, is_null_safe) = match (as_call(known), as_call(restricted)) {
            (Some(("make_record", [known])), Some(("make_record", [restricted]))) => {
                (known, restricted, true)
            }
            _ => (known, restricted, false),
        };
        KeyPair {
            known: plain(known),
            restricted: plain(restricted),
            is_null_safe,
        }
    }
}

/// Whether a filter in the plan compares something with a constant for equality.
fn selects_by_value(plan: &Mir) -> bool {
    let selects = |e: &ScalarExpr| matches!(as_call(e), Some(("eq" | "any_eq", args)) if args.iter().any(is_constant));
    matches!(plan, Mir::Filter { predicates, .. } if predicates.iter().any(selects))
        || plan.children().into_iter().any(selects_by_value)
}

impl<'q> Query<'q> {
    /// The inputs of a join, each under its restriction. `None` if one of them has no rows.
    pub fn inputs(
        &mut self,
        plans: &'q [Mir],
        only: &[Restriction],
        classes: &Classes<'_>,
    ) -> Result<Option<Vec<Input<'q>>>, SqlError> {
        let mut read = Vec::with_capacity(plans.len());
        for (at, plan) in plans.iter().enumerate() {
            let input = (!self.is_computed(plan)).then(|| self.input(plan, at, &only[at], classes));
            read.push(input.transpose()?);
        }
        let mut tried = vec![];
        loop {
            if read.iter().flatten().any(Input::is_empty) {
                return Ok(None);
            }
            let waiting = Vec::from_iter((0..plans.len()).filter(|at| read[*at].is_none()));
            if waiting.is_empty() {
                return Ok(Some(read.into_iter().flatten().collect()));
            }
            let is_bounded = |at: &&usize| has_bounded_rows(&plans[**at], &self.scope);
            if let Some(&next) = waiting.iter().find(is_bounded) {
                read[next] = Some(self.input(&plans[next], next, &only[next], classes)?);
                continue;
            }
            let has_keys = |at: usize| self.key_sources(at, &read, classes).next().is_some();
            let unrestricted = waiting.iter().filter(|at| !has_keys(**at));
            let unrestricted: Vec<usize> = unrestricted.copied().collect();
            // An input that selects its own rows can be computed first, and spare the others their scans.
            let avoids_scans = self.env.paths.avoids_scans() || self.env.relations.records_visits();
            let may_scan =
                !avoids_scans || !unrestricted.iter().any(|at| selects_by_value(&plans[*at]));
            if !unrestricted.is_empty()
                && let Some(source) = self.key_source(&read, &unrestricted, classes, may_scan)?
            {
                let mut rivals = unrestricted.iter().filter(|at| !tried.contains(*at));
                let rival = rivals.find(|at| !avoids_scans && self.is_local(&plans[**at]));
                if let Some(&at) = rival.filter(|_| source.access.rows > RIVAL_ROWS_MIN) {
                    tried.push(at);
                    let input = |query: &mut Self| query.input(&plans[at], at, &only[at], classes);
                    // With keys, the input may not meet the same error.
                    let rows = self.within_work(source.access.rows / RIVAL_PART, input);
                    read[at] = optional_result(rows)?.flatten();
                    continue;
                }
                let rows = self.read_by(source.stored, source.access, source.block)?;
                let rows = From::Rows(self.gather(&rows)?);
                (read[source.input].as_mut().expect("it has been read")).replace(rows);
                continue;
            }
            let rank = |at: &usize| {
                let is_filtered = !Mfp::extract_from(&plans[*at]).0.predicates.is_empty();
                (
                    unrestricted.contains(at),
                    only[*at].is_empty(),
                    !is_filtered,
                )
            };
            let next = waiting.into_iter().min_by_key(rank).expect("one waits");
            let mut restriction = only[next].clone();
            restriction.extend(self.keys_for(next, &read, classes));
            read[next] = Some(self.input(&plans[next], next, &restriction, classes)?);
        }
    }

    /// Restricts a stored input of a join to the keys of the inputs that have only a few rows, such as
    /// the teams of a user. A page of that input then has only rows that the join keeps.
    pub fn keys_of_selective_inputs(
        &mut self,
        plans: &'q [Mir],
        classes: &Classes<'_>,
        of: usize,
    ) -> Result<Restriction, SqlError> {
        let mut only = Restriction::NONE;
        if self.is_computed(&plans[of]) || self.scope.is_in_recursion() {
            return Ok(only);
        }
        for (at, plan) in plans.iter().enumerate() {
            let pairs = Vec::from_iter(
                classes
                    .pairs(at, of)
                    .map(|(known, restricted)| KeyPair::new(&known, &restricted)),
            );
            if pairs.is_empty()
                || !self.is_local(plan)
                || !self.is_selective(plan, SELECTIVE_ROWS_MAX / WORK_PER_ROW)?
            {
                continue;
            }
            if let Some(rows) = self.few_rows(SELECTIVE_ROWS_MAX / WORK_PER_ROW, |query| {
                query.build(unarranged(plan), &Restriction::NONE)
            })? {
                let (block, base) = Mfp::extract_from(plan);
                let origin = (base, &self.planner.at_this_time(block), &Restriction::NONE);
                only.extend(self.keys_of(
                    &rows,
                    origin,
                    pairs,
                    &classes.types[classes.columns[of].clone()],
                ));
            }
        }
        Ok(only)
    }

    /// Whether the plan has a LIMIT, or an index finds few rows for it.
    pub fn is_selective(&mut self, plan: &'q Mir, rows_max: u64) -> Result<bool, SqlError> {
        let (block, base) = Mfp::extract_from(unarranged(plan));
        let (block, base) = self.with_subquery_values(block, base)?;
        if let Some(stored) = Stored::of(base) {
            let conditions = conditions(&self.planner.at_this_time(block));
            return Ok(!conditions.is_empty()
                && self.planner.access(stored, &conditions)?.rows <= rows_max);
        }
        let mut is_selective = has_bounded_rows(plan, &self.scope);
        if matches!(
            base,
            Mir::Reduce { .. } | Mir::Barrier { .. } | Mir::Join { .. }
        ) {
            for input in base.children() {
                is_selective = is_selective || self.is_selective(input, rows_max)?;
            }
        }
        Ok(is_selective)
    }

    /// The rows of a pipeline; `None` if they take more work than so many rows should, or have an error.
    pub fn few_rows(
        &mut self,
        rows_max: u64,
        build: impl FnOnce(&mut Self) -> Result<Pipeline<'q>, SqlError>,
    ) -> Result<Option<Arc<RowBuffer>>, SqlError> {
        let rows = self.within_work(rows_max * WORK_PER_ROW, |query| {
            let rows = build(query)?;
            query.gathered(query.ensure_consolidated(rows)?)
        });
        Ok(match optional_result(rows)?.flatten() {
            Some(Materialized::Memory(rows)) => Some(rows),
            Some(Materialized::Disk(_)) | None => None,
        })
    }

    /// See [`Restriction::known_keys`].
    pub fn known_distinct_rows(
        &self,
        base: &Mir,
        block: &Mfp,
        only: &Restriction,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let Some((known, then)) = only.known_keys(base, block) else {
            return Ok(None);
        };
        let mut keys = RowBuffer::new(&self.memory);
        (known.keys.iter()).try_for_each(|key| keys.push(key.as_ref(), 1))?;
        Ok(Some(self.then(Pipeline::of_rows(keys), then)))
    }

    /// As [`Query::known_distinct_rows`], for a block whose rows are distinct because it keeps a
    /// unique key of its relation.
    pub fn known_rows(
        &self,
        stored: Stored<'q>,
        block: &Mfp,
        only: &Restriction,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let is_kept = |key: &Vec<usize>| key.iter().all(|c| block.projection.contains(c));
        match stored.get {
            Mir::Get { keys, .. } if keys.iter().any(is_kept) => {
                self.known_distinct_rows(stored.get, block, only)
            }
            _ => Ok(None),
        }
    }

    /// Whether the rows of a plan have to be computed or fetched, so that a restriction saves work.
    pub fn is_computed(&self, plan: &Mir) -> bool {
        match unarranged(Mfp::base_of(unarranged(plan))) {
            Mir::Constant { .. } => false,
            Mir::Get { id, .. } => match id {
                Id::Global(id) => self.env.relations.is_remote(*id),
                Id::Local(id) => self.scope.pending(*id).is_some(),
            },
            _ => true,
        }
    }

    /// Whether the plan names no relation on another node.
    pub fn is_local(&self, plan: &Mir) -> bool {
        (plan.depends_on().into_iter()).all(|id| !self.env.relations.is_remote(id))
    }

    /// A stored relation of which few rows are left. It is scanned for these only if it can then
    /// restrict an input that has no keys yet.
    fn key_source(
        &self,
        read: &[Option<Input<'q>>],
        unrestricted: &[usize],
        classes: &Classes<'_>,
        may_scan: bool,
    ) -> Result<Option<KeySource<'q>>, SqlError> {
        for at in 0..read.len() {
            let Some(From::Relation { stored, block, .. }) = read[at].as_ref().map(|of| &of.from)
            else {
                continue;
            };
            let (stored, keys) = (*stored, self.keys_for(at, read, classes));
            let block = keys.filter(block.clone());
            let access = self.planner.access(stored, &conditions(&block))?;
            if !may_scan && matches!(access.path, Path::Scan) {
                continue;
            }
            let is_tied = |other: &usize| classes.pairs(at, *other).next().is_some();
            if access.rows <= KEYS_MAX as u64
                || unrestricted.iter().any(is_tied) && self.planner.keeps_few(stored, &block)?
            {
                return Ok(Some(KeySource {
                    input: at,
                    stored,
                    block,
                    access,
                }));
            }
        }
        Ok(None)
    }

    /// The inputs with few rows that the join ties to this one.
    fn key_sources<'r>(
        &'r self,
        of: usize,
        read: &'r [Option<Input<'q>>],
        classes: &'r Classes<'_>,
    ) -> impl Iterator<Item = (&'r Input<'q>, &'r RowBuffer)> {
        read.iter().enumerate().filter_map(move |(at, input)| {
            let input = input.as_ref()?;
            let rows = self.inspectable(&input.from)?;
            let is_source = rows.rows.len() <= KEYS_MAX && classes.pairs(at, of).next().is_some();
            is_source.then_some((input, rows))
        })
    }

    fn keys_for(
        &self,
        of: usize,
        read: &[Option<Input<'q>>],
        classes: &Classes<'_>,
    ) -> Restriction {
        let mut only = Restriction::NONE;
        for (input, rows) in self.key_sources(of, read, classes) {
            let pairs = classes.pairs(input.position, of);
            let pairs = pairs.map(|(known, restricted)| KeyPair::new(&known, &restricted));
            let (block, base) = Mfp::extract_from(input.plan);
            let origin = (base, &self.planner.at_this_time(block), &input.only);
            let types = &classes.types[classes.columns[of].clone()];
            only.extend(self.keys_of(rows, origin, pairs.collect(), types));
        }
        only
    }

    /// Restricts a plan with these column types to the keys of some rows, which have come out of a
    /// block over `base` and satisfy `known`.
    pub fn keys_of(
        &self,
        rows: &RowBuffer,
        (base, block, known): (&Mir, &Mfp, &Restriction),
        mut pairs: Vec<KeyPair>,
        types: &[ColumnType],
    ) -> Restriction {
        let is_padded = |pair: &KeyPair| matches!(pair.restricted.typ(types).ty, SqlType::Char(_));
        pairs.retain(|pair| rows.rows.len() <= PADDED_KEYS_MAX || !is_padded(pair));
        pairs.retain(|pair| !is_constant(&pair.restricted));
        let (mut keys, mut packer, mut bytes) = (KeyTable::default(), RowPacker::new(), 0);
        for row in rows.rows.iter() {
            let (columns, arena) = (row.unpack(), RowArena::new());
            let mut can_match = true;
            packer.clear();
            for pair in &pairs {
                // The join raises the error if it needs the row.
                let Ok(value) = pair.known.eval(self.env.ctx, &columns, &arena) else {
                    return Restriction::NONE;
                };
                can_match &= pair.is_null_safe || !value.is_null();
                packer.push(value);
            }
            if can_match && keys.number(packer.as_row_ref()).1 {
                bytes += packer.byte_len();
            }
            if bytes > KEY_BYTES_MAX {
                return Restriction::NONE;
            }
        }
        let mut keys: Vec<_> = keys.rows.iter().map(|key| key.to_row()).collect();
        keys.sort_unstable();
        let origin = || {
            let Mir::Get { id, .. } = unarranged(base) else {
                return None;
            };
            let parts = pairs.iter().map(|pair| over_input(block, &pair.known));
            Some(KeyOrigin {
                relation: *id,
                conditions: conditions(block),
                parts: parts.collect::<Option<_>>()?,
            })
        };
        let parts = pairs.iter().map(|pair| &pair.restricted);
        let parts = parts.map(|part| (part.clone(), part.typ(types).ty));
        let mut only = Restriction::NONE;
        let mut origins = known.origins_of(&Vec::from_iter(pairs.iter().map(|of| &of.known)));
        origins.extend(origin());
        only.push_keys(parts.collect(), keys, origins);
        only
    }
}

impl<'q> AccessPlanner<'q> {
    fn keeps_few(&self, stored: Stored<'q>, block: &Mfp) -> Result<bool, SqlError> {
        if block.predicates.is_empty() {
            return Ok(false);
        }
        let sample = self.sample_stored(stored.id, block, super::side::SAMPLED_ROWS)?;
        Ok(sample.rows.is_empty() || sample.of <= KEYS_MAX as f64)
    }
}

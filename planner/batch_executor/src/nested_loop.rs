//! The first rows of joins that give at most one row for each row of a stored relation, the *driver*.
//!
//! The driver is read in the order of an index. Each of its rows passes the joins at once, by lookups in
//! other indexes, and the read stops when enough rows have come through. This serves EXISTS, NOT EXISTS
//! and joins to a unique key.
//!
//! ```text
//! SELECT .. FROM users u WHERE EXISTS (posts of u) AND NOT EXISTS (orders of u) ORDER BY id LIMIT 50
//!
//! users by id  ->  find the first post  ->  find no order  ->  stop after 50
//! ```
//!
//! The rows that come through may be rare. So the loop is given up when it has cost about as much as the
//! whole plan would. Then, and for all other plans, `paging` takes over.

use super::access::{JUMP_COST, Stored};
use super::anti::{AntiJoin, unarranged, unmatched};
use super::expressions::{conditions, is_exact, over_input, permuted};
use super::first::FirstRows;
use super::join::Classes;
use super::key_lookup::{KeyPairs, is_unique_by, with_duplicates};
use super::pipeline::{Pipeline, Step};
use super::restriction::Restriction;
use super::work::ATTEMPT_ROWS_MIN;
use super::{OpenedIndex, PathChoice, Query};
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::{Id, Mir};
use repr::SqlError;

/// One operator between the driver and the consumer.
enum Link<'q> {
    Block(Mfp),
    Lookup(Lookup<'q>),
}

/// Looks up rows that begin with the values of a key.
struct Lookup<'q> {
    stored: Stored<'q>,
    index: usize,
    key: usize,

    /// Gives the matching rows of the relation.
    found: Mfp,
    /// Whether the rows without a match go on. Otherwise the others do, each with its match.
    is_anti: bool,
}

/// The links that follow a plan, from the last to the first.
type Links<'q> = Vec<Link<'q>>;

impl<'q> Query<'q> {
    /// As [`Query::first_rows`], for a demand without groups.
    pub fn first_by_nested_loop(
        &mut self,
        base: &'q Mir,
        block: &Mfp,
        only: &Restriction,
        first: &FirstRows,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        // A subscription would have to watch a key for each row that the loop has dropped.
        if matches!(self.env.paths, PathChoice::Narrowest | PathChoice::Scans) {
            return Ok(None);
        }
        self.find_driver(base, block.clone(), only, first, vec![])
    }

    /// Follows the order down to the driver, and runs the loop there. `only` and `first` are over the output
    /// of the block.
    fn find_driver(
        &mut self,
        base: &'q Mir,
        block: Mfp,
        only: &Restriction,
        first: &FirstRows,
        mut links: Links<'q>,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        plan::stack::check()?;
        let block = self.planner.at_this_time(block);
        if let Some(driver) = Stored::of(base) {
            return self.run_loop(driver, only.filter(block), first, links);
        }
        let (only, block) = only.below(block);
        let first = first.map(&|e| over_input(&block, e));
        let Some(first) = first.filter(|first| !first.order.is_empty()) else {
            return Ok(None);
        };
        let (plan, scope) = match unarranged(base) {
            Mir::Let { id, value, body } => (&**body, self.scope.with_value(*id, value)),
            Mir::Get {
                id: Id::Local(id), ..
            } => match self.scope.pending(*id) {
                Some((value, outer)) => (value, outer.clone()),
                None => return Ok(None),
            },
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => {
                let classes = Classes::new(inputs, equivalences);
                return self.find_driver_of_join(inputs, &classes, block, only, &first, links);
            }
            Mir::Union { inputs } => {
                let (mut joins, others) = unmatched(inputs);
                let Some(join) = joins
                    .pop()
                    .filter(|_| joins.is_empty() && others.is_empty())
                else {
                    return Ok(None);
                };
                links.push(Link::Block(block));
                return self.find_driver_of_anti_join(join, &only, &first, links);
            }
            _ => return Ok(None),
        };
        links.push(Link::Block(block));
        let (block, base) = Mfp::extract_from(plan);
        self.in_scope(scope, |query| {
            query.find_driver(base, block, &only, &first, links)
        })
    }

    fn find_driver_of_anti_join(
        &mut self,
        AntiJoin {
            base,
            block,
            by,
            key,
            then,
        }: AntiJoin<'q>,
        only: &Restriction,
        first: &FirstRows,
        mut links: Links<'q>,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let (only, then) = only.below(then);
        let first = first.map(&|e| over_input(&then, e));
        let lookup = self.lookup_in(by, &key, block.output_arity())?;
        let Some((first, (keyed, lookup))) = first.zip(lookup) else {
            return Ok(None);
        };
        let lookup = Lookup {
            is_anti: true,
            ..lookup
        };
        links.extend([Link::Block(then), Link::Lookup(lookup), Link::Block(keyed)]);
        self.find_driver(base, block, &only, &first, links)
    }

    /// `only` and `first` are over the columns of the join, and `then` follows it.
    fn find_driver_of_join(
        &mut self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        then: Mfp,
        mut only: Restriction,
        first: &FirstRows,
        mut links: Links<'q>,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let leading = &first.order[0].expr;
        for (at, input) in inputs.iter().enumerate() {
            let over_driver = |e: &_| classes.over_input(e, at);
            let Some(first) = first
                .map(&over_driver)
                .filter(|first| !first.order.is_empty())
            else {
                continue;
            };
            // If another stored relation has the order, too, its own conditions may drop most of the first rows.
            let has_order = |(other, plan): (usize, &Mir)| {
                other != at
                    && Stored::of(Mfp::base_of(unarranged(plan))).is_some()
                    && classes.over_input(leading, other).is_some()
            };
            if inputs.iter().enumerate().any(has_order) {
                continue;
            }
            let Some(joins) = self.join_links(inputs, classes, at)? else {
                continue;
            };
            only.extend(self.restriction_by_subqueries(inputs, classes, &then)?);
            let (own, others) = only.split(&over_driver);
            links.push(Link::Block(
                others.filter(Mfp::identity(then.input_arity)).compose(then),
            ));
            links.extend(joins.into_iter().rev());
            let (block, base) = Mfp::extract_from(unarranged(input));
            return self.find_driver(base, block, &own, &first, links);
        }
        Ok(None)
    }

    /// The links, from the first to the last, that turn the rows of one input into those of the join.
    fn join_links(
        &mut self,
        inputs: &'q [Mir],
        classes: &Classes<'_>,
        driver: usize,
    ) -> Result<Option<Vec<Link<'q>>>, SqlError> {
        // The columns of the join that the rows have so far.
        let mut known = Vec::from_iter(classes.columns[driver].clone());
        let mut waiting = Vec::from_iter((0..inputs.len()).filter(|at| *at != driver));
        let mut links = vec![];
        while !waiting.is_empty() {
            let before = waiting.len();
            for at in std::mem::take(&mut waiting) {
                let (plan, own) = (unarranged(&inputs[at]), &classes.columns[at]);

                let pair = |class| {
                    let outer = classes.member(class, &|column| known.contains(&column))?;
                    let inner = classes.member(class, &|column| own.contains(&column))?;
                    Some((
                        permuted(outer, &|column| place_of(column, &known)),
                        permuted(inner, &|column| column - own.start),
                    ))
                };
                let key = Vec::from_iter((0..classes.members.len()).filter_map(pair));
                if let Some(values) = self.subquery_literals(plan)? {
                    links.push(Link::Block(Mfp::identity(known.len()).map(values)));
                } else if let Some((keyed, lookup)) = self.lookup_in(plan, &key, known.len())? {
                    links.extend([Link::Block(keyed), Link::Lookup(lookup)]);
                } else {
                    waiting.push(at);
                    continue;
                }
                known.extend(own.clone());
            }
            if waiting.len() == before {
                return Ok(None);
            }
        }
        let places = (0..known.len()).map(|column| place_of(column, &known));
        links.push(Link::Block(
            Mfp::identity(known.len())
                .project(places)
                .filter(classes.equalities()),
        ));
        Ok(Some(links))
    }

    /// The lookup of the only row that a plan has for a key, with the block that gives a row its key.
    fn lookup_in(
        &mut self,
        plan: &'q Mir,
        key: &KeyPairs,
        arity: usize,
    ) -> Result<Option<(Mfp, Lookup<'q>)>, SqlError> {
        let types = plan.types();
        // DISTINCT would give the canonical value, and the relation any equal one.
        let changes_values =
            matches!(plan, Mir::Reduce { .. }) && !types.iter().all(|of| is_exact(&of.ty));
        if key.is_empty() || changes_values || !is_unique_by(plan, key) {
            return Ok(None);
        }
        let (block, base) = with_duplicates(plan);
        let rows = self.with_subquery_values(block, base)?;
        Ok(self.planner.index_for_key(rows, key)?.map(|of| {
            let keyed = of.keyed(key, &types, arity);
            let found = self.planner.at_this_time(of.block);
            (
                keyed,
                Lookup {
                    stored: of.stored,
                    index: of.index,
                    key: of.order.len(),
                    found,
                    is_anti: false,
                },
            )
        }))
    }

    fn run_loop(
        &mut self,
        driver: Stored<'q>,
        block: Mfp,
        first: &FirstRows,
        links: Links<'q>,
    ) -> Result<Option<Pipeline<'q>>, SqlError> {
        let conditions = conditions(&block);
        let Some(first) = first.over_relation(&block, &conditions) else {
            return Ok(None);
        };
        let unordered = self.planner.access(driver, &conditions)?;
        let ordered = self
            .planner
            .ordered_if_cheaper(driver, &conditions, &first, &unordered)?;
        let Some(mut ordered) = ordered.filter(|of| of.local().is_some()) else {
            return Ok(None);
        };
        let rows_max = match self.env.paths {
            PathChoice::Indexes => u64::MAX,
            _ => self.work_of_whole_plan(unordered.cost, unordered.rows, &links)?,
        };
        if rows_max < ATTEMPT_ROWS_MIN.max(ordered.access.rows.saturating_mul(2)) {
            return Ok(None);
        }
        ordered.access.select_columns(&block);
        let steps = self.loop_steps(block, links)?;
        self.read_first(driver.id, &ordered, &steps, rows_max)
    }

    /// The cost of the plan without a loop, in rows that are read through an index. It begins with the
    /// driver's rows, or with the few that an index finds of a relation which must match.
    fn work_of_whole_plan(
        &self,
        driver_cost: u64,
        driver_rows: u64,
        links: &[Link<'q>],
    ) -> Result<u64, SqlError> {
        let relations = self.env.relations;
        let (mut from_driver, mut from_other) = (driver_cost / JUMP_COST, u64::MAX);
        for link in links {
            let Link::Lookup(Lookup {
                stored,
                found,
                is_anti,
                ..
            }) = link
            else {
                continue;
            };
            let row_cost = JUMP_COST * relations.random_cost(stored.id);
            let access = self.planner.access(*stored, &conditions(found))?;
            // Without a lookup for each row of the driver, the relation is read and hashed.
            from_driver += u64::min(
                driver_rows.saturating_mul(2),
                access.cost.saturating_mul(2) / row_cost,
            );
            if !is_anti && !access.is_scan() {
                from_other = from_other.min(access.rows.saturating_mul(2));
            }
        }
        Ok(from_driver.min(from_other))
    }

    fn loop_steps(&self, of_driver: Mfp, links: Links<'q>) -> Result<Vec<Step<'q>>, SqlError> {
        let planned =
            |block| MfpPlan::with_ctx(self.planner.at_this_time(block), self.env.ctx.clone());
        let mut steps = vec![Step::Block(planned(of_driver))];
        for link in links.into_iter().rev() {
            steps.push(match link {
                Link::Block(block) if block.is_identity() => continue,
                Link::Block(block) => Step::Block(planned(block)),
                Link::Lookup(Lookup {
                    stored,
                    index,
                    key,
                    found,
                    is_anti,
                }) => {
                    let OpenedIndex::Local(mut from) = self.env.relations.open(stored.id, index)?
                    else {
                        return Err(SqlError::internal("an index of a join is gone"));
                    };
                    let found = if is_anti { found.project([]) } else { found };
                    from.select_columns(&|| found.demand());
                    let found = planned(found);
                    match is_anti {
                        true => Step::IndexAntiJoin { key, from, found },
                        false => Step::IndexSemiJoin { key, from, found },
                    }
                }
            });
        }
        Ok(steps)
    }
}

fn place_of(column: usize, known: &[usize]) -> usize {
    let place = known.iter().position(|of| *of == column);
    place.expect("the column is known")
}

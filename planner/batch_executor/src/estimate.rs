//! The paths that a plan would take, for EXPLAIN. Nothing is read but the counts of spans.
//!
//! Each relation is shown with the path for its own conditions and for a LIMIT directly above it. A
//! join may still look its rows up in another index, or restrict them to a page, because that
//! depends on rows that only a run finds.

use super::access::{Access, Path, Stored};
use super::expressions::conditions;
use super::first::FirstRows;
use super::group::GroupInput;
use super::profile::ReadPath;
use super::{AccessPlanner, Env};
use plan::mfp::Mfp;
use plan::mir::Mir;
use repr::SqlError;

/// The paths of a plan in the order of its text, each with about how many rows it reads.
///
/// # Errors
/// If a relation cannot be read.
pub fn estimate(plan: &Mir, env: &Env<'_>) -> Result<Vec<(ReadPath, u64)>, SqlError> {
    plan::guarded(|| {
        let mut paths = vec![];
        AccessPlanner { env }.estimate_paths(plan, &mut paths)?;
        Ok(paths)
    })
}

impl Access<'_> {
    /// The positions of the indexes that it reads; `None` for a scan.
    pub fn indexes(&self) -> Vec<Option<usize>> {
        match &self.path {
            Path::Scan => vec![None],
            Path::Local(path) => path.indexes().into_iter().map(Some).collect(),
            Path::Remote(index) => vec![Some(*index)],
        }
    }
}

impl<'q> AccessPlanner<'q> {
    fn estimate_paths(
        &self,
        plan: &'q Mir,
        paths: &mut Vec<(ReadPath, u64)>,
    ) -> Result<(), SqlError> {
        plan::stack::check()?;
        let (block, base, first) = if let Mir::TopK { input, .. } = plan {
            let (block, base) = Mfp::extract_from(input);
            (block, base, self.top_k_demand(plan))
        } else if let Mir::Reduce {
            input,
            group_key,
            aggregates,
        } = plan
        {
            let input = GroupInput::new(input, group_key, aggregates);
            let first = input.demands().into_iter().next();
            (input.block, input.base, first)
        } else {
            let (block, base) = Mfp::extract_from(plan);
            (block, base, None)
        };
        let Some(stored) = Stored::of(base) else {
            let inputs = match std::ptr::eq(base, plan) {
                true => plan.children(),
                false => vec![base],
            };
            return (inputs.into_iter()).try_for_each(|of| self.estimate_paths(of, paths));
        };
        let access = self.best_access(stored, &self.at_this_time(block), first.as_ref())?;
        let indexes = access.indexes();
        let rows = access.rows.div_ceil(indexes.len().max(1) as u64);
        paths.extend(indexes.into_iter().map(|index| ((stored.id, index), rows)));
        Ok(())
    }

    /// The cheapest path for a block and a demand on its output.
    pub fn best_access(
        &self,
        stored: Stored<'q>,
        block: &Mfp,
        first: Option<&FirstRows>,
    ) -> Result<Access<'q>, SqlError> {
        let conditions = conditions(block);
        let unordered = self.access(stored, &conditions)?;
        let Some(first) = first.and_then(|first| first.over_relation(block, &conditions)) else {
            return Ok(unordered);
        };
        let ordered = self.ordered_if_cheaper(stored, &conditions, &first, &unordered)?;
        Ok(ordered.map_or(unordered, |ordered| ordered.access))
    }
}

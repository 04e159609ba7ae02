//! Whether a relation is *complete* at a timestamp: each table below it that a source writes has
//! the rows of its source's position. Otherwise the relation may have rows that its query never had
//! upstream.
//!
//! A table is incomplete until its first copy is there, from a REFRESH or a migration until its next
//! copy, and while it has failed. Such a period is a *gap*. The runner records the gaps of a table in
//! the table's row of [`Progress`], in the commits that begin and end them. So a sink that is behind
//! finds them without any history.
//!
//! A commit does not know its own timestamp. So a gap begins just after the source's commit before,
//! and its end is filled in by the commit after.

use crate::State;
use crate::progress::{Progress, TableProgress};
use catalog::Catalog;
use catalog::source::TableOrigin;
use fault_injection::Bug;
use repr::{GlobalId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Beyond this number, the two oldest gaps of a table become one.
const GAPS_MAX: usize = 8;

/// A period in which a table is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub table: GlobalId,
    pub from: Timestamp,
    /// The first complete time. `None` while the gap lasts.
    pub until: Option<Timestamp>,
    pub has_failed: bool,
}

impl Gap {
    /// Names the table. It leaves out the table's error, which only some roles may read.
    pub fn message(&self, catalog: &Catalog) -> String {
        let name = catalog.item(self.table).map_or("", |item| &item.name);
        let cause = if self.has_failed {
            "it no longer follows its source"
        } else {
            "its source has not finished copying it"
        };
        format!("table \"{name}\" is incomplete: {cause}")
    }

    pub fn hint(&self) -> Option<String> {
        let hint = "mz_internal.mz_source_statuses has the error of the table.";
        self.has_failed.then(|| hint.to_owned())
    }
}

/// The earliest gap below a relation that ends after `from`. Valid for times up to the state's.
pub fn first_gap(state: &State, relation: GlobalId, from: Timestamp) -> Option<Gap> {
    let gaps = gaps_below(state, BTreeSet::from([relation])).into_iter();
    gaps.filter(|gap| gap.until.is_none_or(|until| until > from))
        .min_by_key(|gap| gap.from)
}

/// The gaps that last, one for each incomplete table below these objects.
pub fn open_gaps(state: &State, objects: BTreeSet<GlobalId>) -> Vec<Gap> {
    let mut gaps = gaps_below(state, objects);
    gaps.retain(|gap| gap.until.is_none());
    gaps
}

/// All known gaps below these objects.
pub fn gaps_below(state: &State, objects: BTreeSet<GlobalId>) -> Vec<Gap> {
    let catalog = state.catalog();
    let (mut sources, mut found) = (BTreeMap::new(), vec![]);
    let inputs = BTreeSet::from_iter(catalog.with_inputs(objects).iter().map(|item| item.id));
    for &table in &inputs {
        let upstream = catalog.rules.upstream_of(table);
        let Some(upstream) = upstream.filter(|of| of.origin != TableOrigin::Errors) else {
            continue;
        };
        let source = catalog.item(upstream.source);
        let Some(shard) = source.and_then(|source| state.shard(source.shard()?)) else {
            continue;
        };
        let progress = sources
            .entry(upstream.source)
            .or_insert_with(|| Progress::read_tables(state, shard.id(), |id| inputs.contains(&id)));
        let progress = progress.get(&table);
        let has_failed = progress.is_some_and(|of| of.copy == upstream.copy && of.error.is_some());
        let gaps = Gaps::of(progress, upstream.copy, shard.last_write());
        found.extend(gaps.0.iter().map(|(from, end)| Gap {
            table,
            from: *from,
            until: match end {
                GapEnd::At(until) => Some(*until),
                GapEnd::Open | GapEnd::ThisCommit => None,
            },
            has_failed: has_failed && *end == GapEnd::Open,
        }));
    }
    found
}

/// The recorded gaps of one table, oldest first. Always empty below feature level 4.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps(Vec<(Timestamp, GapEnd)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GapEnd {
    Open,
    ThisCommit,
    At(Timestamp),
}

impl Gaps {
    /// The gaps of a table that is to have this copy, also one that no runner has recorded yet.
    /// `last_commit` is the time of the source's last commit.
    pub fn of(progress: Option<&TableProgress>, copy: u64, last_commit: Timestamp) -> Gaps {
        let Some(progress) = progress else {
            return Gaps(vec![(0, GapEnd::Open)]);
        };
        let mut gaps = progress.gaps.clone();
        gaps.settle(last_commit);
        if progress.error.is_some() {
            // Without a record, the time of the failure is unknown.
            gaps.open(0);
        } else if progress.copy != copy && !Bug::UncopiedTableAsComplete.is_active() {
            gaps.open(last_commit + 1);
        }
        gaps
    }

    pub fn is_open(&self) -> bool {
        matches!(self.0.last(), Some((_, GapEnd::Open)))
    }

    /// Whether the last commit has ended a gap.
    pub fn is_unsettled(&self) -> bool {
        matches!(self.0.last(), Some((_, GapEnd::ThisCommit)))
    }

    /// Begins a gap, unless one lasts.
    pub fn open(&mut self, from: Timestamp) {
        if !self.is_open() {
            self.0.push((from, GapEnd::Open));
        }
        if self.0.len() > GAPS_MAX {
            self.0[0].1 = self.0.remove(1).1;
        }
    }

    /// Ends the gap that lasts, with the commit that stores this value.
    pub fn close(&mut self) {
        if let Some((_, end @ GapEnd::Open)) = self.0.last_mut() {
            *end = GapEnd::ThisCommit;
        }
    }

    /// Fills in the time of the commit that has stored this value. The next commit must do so.
    pub fn settle(&mut self, last_commit: Timestamp) {
        if let Some((_, end @ GapEnd::ThisCommit)) = self.0.last_mut() {
            *end = GapEnd::At(last_commit);
        }
    }

    pub(crate) fn parse(text: &str) -> Gaps {
        let gap = |gap: &str| {
            let (from, end) = gap.split_once("..")?;
            let end = match end {
                "" => GapEnd::Open,
                "now" => GapEnd::ThisCommit,
                until => GapEnd::At(until.parse().ok()?),
            };
            Some((from.parse().ok()?, end))
        };
        Gaps(text.split(' ').filter_map(gap).collect())
    }
}

/// The stored form, such as `0..17 25..`.
impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gaps = self.0.iter().map(|(from, end)| match end {
            GapEnd::Open => format!("{from}.."),
            GapEnd::ThisCommit => format!("{from}..now"),
            GapEnd::At(until) => format!("{from}..{until}"),
        });
        f.write_str(&Vec::from_iter(gaps).join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_known_before_a_runner_records_it() {
        let gaps = |stored: &str, error: Option<&str>, copy| {
            let progress = TableProgress {
                copy: 1,
                error: error.map(str::to_owned),
                gaps: Gaps::parse(stored),
                ..TableProgress::default()
            };
            Gaps::of(Some(&progress), copy, 20).to_string()
        };
        assert_eq!(Gaps::of(None, 1, 20).to_string(), "0..");
        assert_eq!(gaps("", None, 1), "");
        assert_eq!(gaps("0..now", None, 1), "0..20");
        assert_eq!(gaps("0..now", None, 2), "0..20 21..");
        assert_eq!(gaps("0..5 9..", Some("e"), 2), "0..5 9..");
        assert_eq!(gaps("", Some("e"), 1), "0..");
    }

    #[test]
    fn old_gaps_are_merged_and_not_forgotten() {
        let mut gaps = Gaps::default();
        for from in (0..100).step_by(10) {
            gaps.open(from);
            gaps.close();
            gaps.settle(from + 5);
        }
        assert_eq!(gaps.0.len(), GAPS_MAX);
        assert!(gaps.to_string().starts_with("0..25 30..35 "));
    }
}

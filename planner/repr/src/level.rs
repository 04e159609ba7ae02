//! Feature levels: what all nodes of an environment understand.
//!
//! Nodes of two releases serve side by side during an upgrade. Anything that a newer release
//! stores, sends or computes differently waits until every member runs that release: then ENV's
//! leader commits the new [`Level`], each node applies it at the same entry of the log, and older
//! binaries are refused from there on.
//!
//! To add such a change: name it in [`Feature`], ask the catalog's level for it, and do without it
//! exactly what the older release does. After a release, the next change of this kind needs a new
//! level: raise [`Level::NEWEST`] and the version in the root `Cargo.toml`, and add a line to
//! `RELEASES`.

mod feature;

use serde::{Deserialize, Serialize};
use std::fmt;

pub use feature::Feature;

/// The feature level that every member of an environment understands. It only rises.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Level(pub u32);

/// The first release of each level.
const RELEASES: [((u64, u64, u64), Level); 5] = [
    ((0, 1, 0), Level(0)),
    ((0, 2, 0), Level(1)),
    ((0, 3, 0), Level(2)),
    ((0, 4, 0), Level(3)),
    ((0, 5, 0), Level(4)),
];

/// Between a version and the level at which the node was told to stay.
const HELD_AT: &str = "+level.";

impl Level {
    /// The highest level that this binary knows.
    pub const NEWEST: Level = Level(4);

    /// The last level that added a function, an operator of plans, a type or a kind of value.
    pub const NEWEST_EXPRESSIONS: Level = Level(4);

    /// Whether an environment at this level may use the feature.
    #[inline]
    pub const fn has(self, feature: Feature) -> bool {
        self.0 >= feature.level().0
    }

    /// Whether all nodes understand every plan and value, so that none needs a check or a rewrite.
    #[inline]
    pub const fn has_all_expressions(self) -> bool {
        self.0 >= Level::NEWEST_EXPRESSIONS.0
    }

    /// The highest level that a node understands, by the version it announces. A release newer than
    /// this one counts as [`Level::NEWEST`]; no version, or one that cannot be read, as level 0.
    pub fn of_version(version: &str) -> Level {
        let (release, held) = match version.split_once(HELD_AT) {
            Some((release, held)) => (release, held.parse().ok().map(Level)),
            None => (version, None),
        };
        let mut numbers = release.split('.').map(|part| part.parse::<u64>().ok());
        let mut number = || numbers.next().flatten();
        let (Some(major), Some(minor), Some(patch)) = (number(), number(), number()) else {
            return Level(0);
        };
        let known = RELEASES
            .iter()
            .rev()
            .find(|(first, _)| (major, minor, patch) >= *first);
        let level = known.map_or(Level(0), |(_, level)| *level);
        held.map_or(level, |held| held.min(level))
    }

    /// The version that a node of this release announces if it is to stay at this level.
    pub fn hold(self, release: &str) -> String {
        if self < Level::of_version(release) {
            format!("{release}{HELD_AT}{self}")
        } else {
            release.to_owned()
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_tells_its_level() {
        for (version, level) in [
            ("", 0),
            ("0.1", 0),
            ("0.1.0", 0),
            ("0.1.9", 0),
            ("0.2.0", 1),
            ("0.2.0+level.0", 0),
            ("0.2.0+level.7", 1),
            ("0.3.0", 2),
            ("0.3.0+level.1", 1),
            ("0.4.0", 3),
            ("0.4.0+level.2", 2),
            ("0.5.0", 4),
            ("0.5.0+level.3", 3),
            ("1.0.0", 4),
            ("nonsense", 0),
        ] {
            assert_eq!(Level::of_version(version), Level(level), "{version:?}");
        }
    }

    /// A new level without a new version would never be reached.
    #[test]
    fn this_release_has_the_newest_level() {
        assert_eq!(Level::of_version(env!("CARGO_PKG_VERSION")), Level::NEWEST);
        assert_eq!(
            RELEASES.last().map(|(_, level)| *level),
            Some(Level::NEWEST)
        );
    }

    #[test]
    fn a_node_that_is_held_back_says_so() {
        assert_eq!(Level(0).hold("0.2.0"), "0.2.0+level.0");
        assert_eq!(Level(1).hold("0.2.0"), "0.2.0");
        assert_eq!(Level(5).hold("0.2.0"), "0.2.0");
    }
}

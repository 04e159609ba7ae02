//! Versions of the protocol between nodes: one for each feature level.
//!
//! A node understands the versions of all releases that it can be upgraded from. It speaks the
//! version of the environment's feature level ([`Level`]), which all members know. Releases that
//! are too old for that level do not know its version, and refuse the node with an error message.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use repr::{Feature, Level};

/// The newest version that this program speaks.
pub const PROTOCOL_VERSION: u16 = PROTOCOL_VERSION_OLDEST + Level::NEWEST.0 as u16;
/// The oldest version that this program speaks: that of feature level 0.
pub const PROTOCOL_VERSION_OLDEST: u16 = 5;

/// The versions that a node speaks and understands. Clones share the version in use.
#[derive(Clone, Debug)]
pub struct Versions {
    known: RangeInclusive<u16>,
    spoken: Arc<AtomicU16>,
}

impl Default for Versions {
    fn default() -> Versions {
        Versions::known(PROTOCOL_VERSION_OLDEST..=PROTOCOL_VERSION)
    }
}

impl Versions {
    /// Speaks the oldest of these versions at first.
    pub fn known(known: RangeInclusive<u16>) -> Versions {
        Versions {
            spoken: Arc::new(AtomicU16::new(*known.start())),
            known,
        }
    }

    /// The version that this node speaks now.
    pub fn spoken(&self) -> u16 {
        self.spoken.load(Ordering::Acquire)
    }

    pub fn newest(&self) -> u16 {
        *self.known.end()
    }

    /// The version of a level, or the nearest one that this node knows.
    pub(crate) fn of_level(&self, level: Level) -> u16 {
        let steps = u16::try_from(level.0).unwrap_or(u16::MAX);
        let version = PROTOCOL_VERSION_OLDEST.saturating_add(steps);
        version.clamp(*self.known.start(), self.newest())
    }

    /// The first version that has the feature.
    pub(crate) fn of_feature(feature: Feature) -> u16 {
        Versions::default().of_level(feature.level())
    }

    /// Speaks the version of this level from now on, on new connections. The version never goes
    /// down.
    pub fn use_level(&self, level: Level) {
        let version = self.of_level(level);
        self.spoken.fetch_max(version, Ordering::AcqRel);
    }

    /// The version to try after a join endpoint has refused this one. After the oldest comes the
    /// newest again: the other side may have been upgraded meanwhile.
    pub(crate) fn after_refusal(&self, refused: u16) -> u16 {
        if refused > *self.known.start() {
            refused - 1
        } else {
            self.newest()
        }
    }

    /// Whether this node understands a peer of that version.
    pub fn understands(&self, version: u16) -> bool {
        self.known.contains(&version)
    }

    /// Whether a node that speaks this version may join: it must know the version in use.
    pub fn admits(&self, version: u16) -> bool {
        (self.spoken()..=self.newest()).contains(&version)
    }
}

#[cfg(test)]
impl Versions {
    /// The protocol versions of the release that introduced this feature level.
    pub(crate) fn of_release(level: u32) -> Versions {
        let newest = Versions::default().of_level(Level(level));
        Versions::known(PROTOCOL_VERSION_OLDEST..=newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Released binaries speak these.
    #[test]
    fn each_level_has_its_version() {
        let versions = Versions::default();
        for (level, version) in [(0, 5), (1, 6), (0, 6), (2, 7), (u32::MAX, PROTOCOL_VERSION)] {
            versions.use_level(Level(level));
            assert_eq!(versions.spoken(), version, "level {level}");
        }
    }
}

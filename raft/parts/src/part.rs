//! The metadata of a part in ENV's state.

use std::fmt;
use std::sync::Arc;

use repr::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::Entry;

/// Computes [`Part::checksum`].
pub type Checksum = xxhash_rust::xxh3::Xxh3;

pub(crate) const FORMAT: u8 = 1;
const BOUND_BYTES_MAX: usize = 256;

/// Names the process that wrote a part. Its text is the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartId {
    /// Tells environments apart: a restored one has the parts of another.
    pub era: u64,
    pub node: NodeId,
    pub incarnation: u64,
    pub number: u64,
}

impl PartId {
    pub fn parse(name: &str) -> Option<PartId> {
        let mut fields = name.strip_suffix(".part")?.split('-');
        let mut field = || u64::from_str_radix(fields.next()?, 16).ok();
        let id = PartId {
            era: field()?,
            node: NodeId(field()?),
            incarnation: field()?,
            number: field()?,
        };
        (id.to_string() == name).then_some(id)
    }

    /// Part of the format, and of what nodes must agree on: it never changes.
    pub fn hash_with(self, seed: u64) -> u64 {
        let PartId {
            era,
            node,
            incarnation,
            number,
        } = self;
        xxh3_64_with_seed(
            [era, node.0, incarnation, number]
                .map(u64::to_le_bytes)
                .as_flattened(),
            seed,
        )
    }
}

impl fmt::Display for PartId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PartId {
            era,
            node,
            incarnation,
            number,
        } = self;
        write!(f, "{era:016x}-{:x}-{incarnation:x}-{number:x}.part", node.0)
    }
}

/// Bytes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub offset: u32,
    pub len: u32,
}

impl Extent {
    pub fn split(self, len_max: u32) -> impl Iterator<Item = Extent> {
        (0..self.len)
            .step_by(len_max as usize)
            .map(move |at| Extent {
                offset: self.offset.saturating_add(at),
                len: len_max.min(self.len - at),
            })
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Part {
    pub id: PartId,
    pub format: u8,
    /// The size of the file.
    pub bytes: u64,
    pub checksum: u64,
    pub root: Extent,
    pub stats: Stats,
    /// The first bytes of the least and of the greatest key.
    pub first: Box<[u8]>,
    pub last: Box<[u8]>,
}

/// As much of a key as [`Part::first`] has.
pub(crate) fn bound(key: &[u8]) -> &[u8] {
    &key[..key.len().min(BOUND_BYTES_MAX)]
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    pub entries: u64,
    /// Entries with a negative difference.
    pub deletions: u64,
    /// Entries with a difference above 1, or with the key of the entry before them in their run.
    pub repeats: u64,
    pub time_min: Timestamp,
    pub time_max: Timestamp,
    pub sums: Sums,
}

/// Totals of values, weighted by their differences. A merge does not change them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sums {
    pub count: i64,
    pub bytes: i64,
    pub hash: u64,
}

impl Sums {
    pub(crate) fn of(entry: &Entry<'_>) -> Sums {
        Sums {
            count: entry.diff,
            bytes: entry.diff.wrapping_mul(entry.value.len() as i64),
            hash: xxh3_64(entry.value).wrapping_mul(entry.diff as u64),
        }
    }

    #[must_use]
    pub fn plus(self, other: Sums) -> Sums {
        Sums {
            count: self.count.wrapping_add(other.count),
            bytes: self.bytes.wrapping_add(other.bytes),
            hash: self.hash.wrapping_add(other.hash),
        }
    }
}

impl std::iter::Sum for Sums {
    fn sum<I: Iterator<Item = Sums>>(all: I) -> Sums {
        all.fold(Sums::default(), Sums::plus)
    }
}

/// A file is kept while a process has a reference to its part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartRef {
    pub part: Arc<Part>,
    /// Replaces the times in the file, which was written before its transaction had a time.
    pub at: Option<Timestamp>,
}

impl PartRef {
    pub fn time_max(&self) -> Timestamp {
        self.at.unwrap_or(self.part.stats.time_max)
    }
}

/// Parts whose entries, one part after the other, are sorted. Clones share the list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run(pub Arc<[PartRef]>);

impl FromIterator<PartRef> for Run {
    fn from_iter<I: IntoIterator<Item = PartRef>>(parts: I) -> Run {
        Run(parts.into_iter().collect())
    }
}

impl Run {
    /// Identifies the run in the log.
    pub fn fingerprint(&self) -> u64 {
        self.parts().fold(0, |hash, part| part.id.hash_with(hash))
    }

    pub fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        self.0.iter().map(|listed| &listed.part)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn bytes(&self) -> u64 {
        self.parts().map(|part| part.bytes).sum()
    }

    pub fn entries(&self) -> u64 {
        self.parts().map(|part| part.stats.entries).sum()
    }

    pub fn sums(&self) -> Sums {
        self.parts().map(|part| part.stats.sums).sum()
    }

    pub fn time_max(&self) -> Timestamp {
        self.0.iter().map(PartRef::time_max).max().unwrap_or(0)
    }

    /// The same entries, all at this time.
    #[must_use]
    pub fn at(&self, ts: Timestamp) -> Run {
        self.parts()
            .map(|part| PartRef {
                part: Arc::clone(part),
                at: Some(ts),
            })
            .collect()
    }
}

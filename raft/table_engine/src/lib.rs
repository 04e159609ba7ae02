//! The table engine: the rows of one table, with their history and their keys.
//!
//! What this is: a [`shard::Shard`] holds updates in immutable batches in memory and, once it is
//! large, in trees of parts. A [`table::Table`] reads both at a timestamp.
//!
//! What this is not: it knows no log and decides no commit (crate `state`). It does not define the
//! format of parts (crate `parts`), and reaches files only through a [`parts::Store`].
//!
//! The life of a row: a commit adds it to a shard in a [`shard::Batch`]. Small batches are merged
//! at once, and large batches by a [`shard::MergeJob`] on another thread. When the shard outgrows
//! memory, its batches are sealed, written as a [`shard::Forest`], and replaced by that forest.
//!
//! Caveats:
//! * The methods of `Shard` that read rows see only the batches. They are for the state machine,
//!   which must not wait for files. All other readers use `Table`.
//! * TRUNCATE does not read the rows, but their memory is freed only when no one can read the old
//!   content any more.
//! * If a key has changed thousands of times in the history that is kept, looking it up is slow
//!   at any time except the latest, because all its versions are examined.

pub mod shard;
pub mod table;

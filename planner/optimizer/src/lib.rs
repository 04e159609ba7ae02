//! From a relational plan to something that can be executed.
//!
//! What this is: the rewrites of [`transform`], the choice of keys and arrangements ([`access`]),
//! the translation to dataflows ([`lower_lir`]), and their driver, [`optimize`]. Each uses only
//! those named before it, and `access`. [`matching`] finds the views that can answer a query,
//! and [`delta`] adds a transaction's own writes to them.
//!
//! What this is not: no SQL text and no names (crate `planner`), no execution (crates
//! `batch_executor` and `compute`). Equal plans and catalogs give equal results.
//!
//! The life of one query: [`optimize::optimize_select`] inlines views, applies the rewrites and
//! chooses a path: a constant, a table read, a peek, the one-shot executor or a temporary dataflow.
//! For a dataflow, temporary or maintained, it then chooses join implementations and lowers the
//! plan to [`plan::Dataflow`].

#![forbid(unsafe_code)]

pub mod access;
pub mod delta;
pub mod lower_lir;
pub mod matching;
pub mod mir_mfp;
pub mod optimize;
pub mod simplify;
pub mod transform;

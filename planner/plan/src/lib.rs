//! The plan languages of clusterd and their reference semantics.
//!
//! What this is: scalar expressions ([`scalar`]), aggregates ([`agg`]), table functions
//! ([`table_func`]), the relational language the optimizer rewrites ([`mir`]), the physical
//! language the dataflow engine renders ([`lir`]), fused map-filter-project blocks ([`mfp`]), and
//! the row-at-a-time interpreter ([`eval`]) that defines what each of them means.
//!
//! What this is not: no parsing (crate `syntax`), no names (crates `catalog` and `planner`), no
//! rewrites (crate `optimizer`), no timely operators (crate `compute`), no I/O, no clock and no
//! randomness.
//!
//! The life of one plan: `planner` lowers SQL to [`mir::Mir`]; `optimizer` rewrites it and lowers
//! it to [`lir::Dataflow`], whose bytes travel in the catalog operation that creates the object;
//! `compute` renders those bytes. Crate `batch_executor` runs the queries that need no dataflow,
//! and [`eval`] folds constants.

pub mod agg;
pub mod budget;
mod computed_index;
pub mod effort;
pub mod eval;
pub mod explain;
pub mod finishing;
pub mod guard;
pub mod libraries;
pub mod lir;
pub mod memory;
pub mod mfp;
pub mod mir;
pub mod numbering;
pub mod outdated;
pub mod routine;
pub mod scalar;
pub mod stack;
pub mod table_func;
pub mod window;

pub use agg::{AggregateExpr, AggregateFunc};
pub use computed_index::{ComputedIndex, KeyOutcome};
pub use effort::{Interrupt, interruptible};
pub use finishing::Finishing;
pub use guard::{guarded, is_guarded};
pub use lir::Dataflow;
pub use mfp::Mfp;
pub use mir::Mir;
pub use scalar::{Func, KnownFunc, ScalarExpr};
pub use table_func::TableFunc;
pub use window::{WindowExpr, WindowFunc};

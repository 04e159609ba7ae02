//! From a relational plan to something that can be executed.
//!
//! [`optimize_select`] serves one-shot queries, [`optimize_dataflow`] everything that is
//! maintained. Both inline views, apply the fixed list of rewrites of [`crate::transform`], then
//! choose: a lookup of whole keys, a run of crate `batch_executor`, or a dataflow
//! ([`crate::lower_lir`]). Everything here is a pure function of the plan and of the answers of
//! [`OptimizerCatalog`].

pub mod bind;
pub mod dataflow;
pub mod explain;
mod inputs;
pub mod known_plan_bugs;
mod row_limit;
mod run_history;
pub mod select;
pub mod shared_indexes;

pub use crate::access::Params;
pub use crate::access::catalog::{
    Arrangement, CatalogOracle, Check, Definitions, OptimizerCatalog, StoredKey, StoredRelation,
    TableIndexDef,
};
pub use crate::access::footprint::{Footprint, UsedColumns};
pub use crate::access::lookup::{KeyColumn, KeyExpr, LookupKeys, key_datum};
pub use crate::transform::Zone;
pub use bind::{BoundPath, BoundSelect, bind_block, bind_dataflow_settings, bind_mir};
pub use dataflow::{DataflowExec, ExportSpec, optimize_dataflow};
pub use explain::{Notes, explain_annotated, explain_optimized, explain_physical};
pub use inputs::{IndexLookup, QueryInput, QueryInputs};
pub use known_plan_bugs::mistake_of;
pub use run_history::RunHistory;
pub use select::{
    Execution, SelectExec, SelectOptions, SelectPath, calls_routine, looks_into_catalog,
    optimize_interpreted, optimize_select, row_by_row, select_size,
};
pub use shared_indexes::{SharedIndex, shared_indexes};

#[cfg(test)]
pub(crate) mod script;
#[cfg(test)]
mod tests;

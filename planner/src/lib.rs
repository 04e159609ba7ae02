//! From parsed statements to plans.
//!
//! What this is: name resolution ([`names`], [`scope`]), PostgreSQL's typing rules ([`types`],
//! [`func`]), the planning of queries ([`query`]) and statements ([`statement`]), privilege checks,
//! and decorrelation ([`lower`]).
//!
//! What this is not: no parsing (crate `syntax`), no optimization (crate `optimizer`), no
//! execution, no I/O, no clock and no randomness. The same catalog version, session view and
//! statement give the same plan.
//!
//! The life of one query: [`plan_statement`] takes a parsed statement and a [`SessionView`]. It
//! resolves names and types into the HIR ([`hir`]), a relational tree whose scalars may hold
//! subqueries, and lowers that to [`plan::Mir`], which has none. It checks the role's privileges
//! and returns a [`Plan`] for the session to carry out.

#![forbid(unsafe_code)]

pub mod builtin;
pub mod callable;
pub mod explain_hir;
pub mod func;
pub mod hir;
pub mod lower;
pub mod mir;
pub mod names;
pub mod params;
pub mod plans;
pub mod query;
pub mod routine;
pub mod scope;
pub mod session;
pub mod signature;
pub mod statement;
pub mod types;

pub use params::ParamTypes;
pub use plans::Plan;
pub use session::{SessionView, Settings};
pub use statement::{bytes_of, plan_statement};

//! From a relational plan to something that can be executed.
//!
//! What this is: the rewrites of [`transform`], the choice of keys and arrangements ([`access`]), the translation to dataflows ([`lower_lir`]), and their driver, [`optimize`]. Each uses only those named before it, and `access`.
//!
//! What this is not: no SQL text and no names (crate `planner`), no execution (crates `once` and `compute`). Equal plans and catalogs give equal results.

#![forbid(unsafe_code)]

pub mod access;
pub mod block;
pub mod lower_lir;
pub mod optimize;
pub mod transform;

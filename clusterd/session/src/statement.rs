//! A session's statements: their plans, parameters and results.

pub mod access;
pub mod calls;
pub mod compiled;
pub(crate) mod control;
pub mod copy;
pub mod cost;
pub mod cursor;
pub mod new_rows;
pub mod output;
pub mod params;
pub mod portal;
pub mod prepared;
pub mod repeatability;
pub mod scan;
pub mod session_params;
pub mod subscription;
pub mod values;
pub mod values_row;
pub mod view_plans;

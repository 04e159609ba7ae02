//! The tables and queries of TPC-H, for the program `tpch` and for benchmarks.

#![forbid(unsafe_code)]

pub mod data;
pub mod queries;

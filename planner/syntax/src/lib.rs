//! From SQL text to statements.
//!
//! What this is: [`parse::parse`] and the tree that it returns ([`ast`]). sqlparser reads queries, expressions, DML and CREATE TABLE. The other statements are parsed here with its building blocks.
//!
//! What this is not: no names are resolved and no types are checked (crate `planner`).

#![forbid(unsafe_code)]

pub mod ast;
pub mod error;
pub mod extension;
pub mod hoist;
pub mod name;
pub mod parse;
pub mod similar;

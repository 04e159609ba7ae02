//! From SQL text to statements.
//!
//! What this is: [`parse::parse`] and the tree that it returns ([`ast`]). sqlparser reads queries,
//! expressions, DML and CREATE TABLE. The other statements are parsed here with its building
//! blocks.
//!
//! What this is not: no names are resolved and no types are checked (crate `planner`).
//!
//! The life of one text: it is split into tokens, each with its position for error messages. One
//! pass takes out the clauses that sqlparser lacks, and records them by position. A statement's
//! first words select the function that parses it. The result is an [`ast::Statement`] with its
//! [`ast::clauses::Clauses`].

#![forbid(unsafe_code)]

pub mod ast;
pub mod error;
pub mod extension;
pub mod hoist;
pub mod name;
pub mod normalize;
pub mod parse;
pub mod scan;
pub mod similar;

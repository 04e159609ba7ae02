//! Runs sqllogictest files against a server, as the dialect `postgresql`.
//!
//! What this is: a client that sends each statement, formats each answer as the files expect it,
//! and compares. With `maintained` every query also becomes a materialized view whose rows must be
//! those of the one-shot answer; views of the first queries are made before the file's first
//! INSERT, so that they are maintained through all of it.
//! What this is not: an editor of the files. Where an answer rightly differs, `exceptions.txt`
//! names file, line and reason.
//!
//! A statement that the server refuses with 0A000 (not supported yet) is counted, not failed: the
//! caller decides how many there may be.

#![forbid(unsafe_code)]

pub mod parse;
pub mod run;

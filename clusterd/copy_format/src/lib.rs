//! The data formats of COPY (PostgreSQL 15, COPY, "File Formats"), and the places that hold such
//! data.
//!
//! What this is: [`decode`] turns text, CSV, JSON and binary input into rows, [`encode`] rows into
//! output; [`store`] is the interface to files and S3.
//!
//! The life of a COPY FROM: data arrives in pieces, from the client or a store. The decoder finds
//! the end of each record, splits it into fields and converts them to the types of the columns. The
//! caller writes the rows.
//!
//! What this is not: no session and no transaction. The statement is in `frontend::run::copy`.

#![forbid(unsafe_code)]

mod adjustments;
mod binary;
mod compression;
mod csv;
pub mod decode;
mod detect;
pub mod encode;
pub mod files;
mod header;
mod hints;
mod json;
mod json_array;
mod line_end;
#[cfg(feature = "objects")]
pub mod objects;
#[cfg(not(feature = "objects"))]
#[path = "no_objects.rs"]
pub mod objects;
pub mod origins;
pub mod store;
mod text;
pub mod value;

//! The lowest layer: rows, keys and differences, and the lists in which they are packed.

pub mod chunked_vec;
pub mod diff;
pub mod error_row;
pub mod key;
pub mod ordered;
pub mod packed;
pub mod rows;
pub mod shape;
pub mod types;
pub mod updates;

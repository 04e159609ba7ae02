//! Types on the wire, on disk and in views.

mod collations;
mod inet;
mod json;
mod level_2_types;
mod numerics;
mod ranges;
mod text_search;
mod types;
mod user_types;

//! Changes of the schema, and constraints.

mod alter;
mod columns;
mod constraints_in_time;
mod create_as;
mod foreign_keys;
mod indexes;
mod overlapping_ddl;
mod retyped_readers;
mod rules;
mod sequences;
mod swaps;
mod templates;
mod temporary;
mod unique_indexes;

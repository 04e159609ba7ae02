//! Nodes, commands and checks that the tests share.

pub mod command;
pub mod copy_checks;
pub mod copy_files;
pub mod mesh;
pub mod node;
pub mod part_checks;
pub mod plans;
pub mod small_disk;
pub mod source_checks;
pub mod wait;
pub mod warnings;

//! A session's own record of its locks: those in the [lock manager](held), and those in the
//! [log](durable).

pub mod durable;
pub mod held;

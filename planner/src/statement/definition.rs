//! Definitions as the catalog keeps them and as clients are shown them.

pub mod declared;
pub mod keys;
pub(super) mod method;
pub mod shown;
pub mod stored;
pub(crate) mod time_columns;
pub mod unique;

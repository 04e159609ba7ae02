//! How stored rows can be read: what the catalog knows of tables and arrangements, and the keys by
//! which a filter finds its rows.

pub mod catalog;
pub mod extract;
pub mod footprint;
pub mod lookup;

use repr::{Row, SqlType};

/// The values of a statement's parameters, one in each row.
pub type Params<'a> = &'a [(Row, SqlType)];

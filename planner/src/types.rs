//! PostgreSQL's typing rules: which type a name in SQL means, and how one type becomes another.

pub mod cast;
pub mod coerce;
pub mod collation;
pub mod declared;
pub mod equality;
pub mod fields;
pub(crate) mod missing;
pub mod name;
pub mod scale;
pub(crate) mod text_object;
pub mod text_order;

pub use cast::{CastContext, cast_context};
pub use coerce::{Typed, common_type};
pub use declared::DeclaredType;
pub use name::{interval_type, precision, resolve_type};

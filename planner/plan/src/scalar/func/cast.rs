//! Conversions between types.

pub(super) mod array;
pub(super) mod number;
pub(super) mod text;
pub(super) mod time;
pub(super) mod typmod;

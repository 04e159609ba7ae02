//! What aggregates and windows compute from values that were collected first.

pub(crate) mod fraction;
pub(super) mod hypothetical;
pub(crate) mod ordered;
pub(super) mod reach;
pub(super) mod regression;

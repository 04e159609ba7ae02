//! What aggregates and windows compute from values that were collected first.

pub(super) mod fraction;
pub(super) mod hypothetical;
pub(super) mod ordered;
pub(super) mod reach;
pub(super) mod regression;

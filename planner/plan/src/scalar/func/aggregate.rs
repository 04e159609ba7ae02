//! Functions that compute the results of aggregates and windows from collected values.

pub(crate) mod fraction;
pub(super) mod hypothetical;
pub(crate) mod ordered;
pub(super) mod reach;
pub(super) mod regression;

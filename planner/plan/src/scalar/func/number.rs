//! Numbers.

pub(super) mod band;
pub(super) mod bucket;
pub(super) mod degrees;
pub(super) mod float;
pub(super) mod integer;
pub(super) mod numeric;
pub(super) mod random;
pub(super) mod to_number;

//! The error of a feature that PostgreSQL has, but clusterd does not.

mod instead;

use repr::SqlError;

/// 0A000: the feature exists in PostgreSQL but not here. Has a hint, which a more precise one may
/// replace.
pub fn unsupported_feature(feature: impl std::fmt::Display) -> SqlError {
    let feature = feature.to_string();
    SqlError::unsupported(&feature, instead::instead_of(&feature))
}

//! Types whose values cannot be compared: `json`, `jsonpath`, and what is made of them.

use repr::{SqlError, SqlState, SqlType};

/// Whether values of the type can be compared and put in order.
pub fn is_comparable(ty: &SqlType) -> bool {
    match ty {
        SqlType::Json | SqlType::JsonPath => false,
        SqlType::Array(element) => is_comparable(element),
        other => other.fields().unwrap_or_default().iter().all(is_comparable),
    }
}

fn missing(what: &str, ty: &SqlType) -> SqlError {
    let ty = ty.base_name();
    let message = format!("could not identify {what} for type {ty}");
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
}

/// For GROUP BY, DISTINCT, set operations and functions that look for equal elements.
pub fn check_equality(ty: &SqlType, position: usize) -> Result<(), SqlError> {
    if is_comparable(ty) {
        Ok(())
    } else {
        Err(missing("an equality operator", ty).at(position))
    }
}

/// For ORDER BY.
pub fn check_order(ty: &SqlType, position: usize) -> Result<(), SqlError> {
    if is_comparable(ty) {
        Ok(())
    } else {
        Err(missing("an ordering operator", ty)
            .at(position)
            .with_hint("Use an explicit ordering operator or modify the query."))
    }
}

/// For GREATEST and LEAST.
pub fn check_comparison(ty: &SqlType) -> Result<(), SqlError> {
    if is_comparable(ty) {
        Ok(())
    } else {
        Err(missing("a comparison function", ty))
    }
}

/// For keys and indexes.
pub fn check_index(ty: &SqlType) -> Result<(), SqlError> {
    if is_comparable(ty) {
        Ok(())
    } else {
        let message = format!(
            "data type {} has no default operator class for access method \"btree\"",
            ty.base_name()
        );
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
                "You must specify an operator class for the index or define a default operator class for the data type.",
            ))
    }
}

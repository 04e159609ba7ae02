//! Comments on objects.

use crate::CatalogOpError;
use catalog::grants::Grants;
use catalog::{Catalog, Subject};
use std::collections::BTreeMap;
use std::sync::Arc;

pub fn set_comment(
    catalog: &mut Catalog,
    on: &Subject,
    text: Option<&String>,
) -> Result<(), CatalogOpError> {
    if !catalog.has(on) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let comments = Arc::make_mut(&mut catalog.comments);
    match text {
        Some(text) => comments.insert(*on, text.clone()),
        None => comments.remove(on),
    };
    Ok(())
}

/// Removes the comments and privileges on objects that no longer exist.
pub fn forget_comments(catalog: &mut Catalog) {
    if !catalog.grants.are_all(|subject| catalog.has(subject)) {
        let mut grants = Grants::clone(&catalog.grants);
        grants.retain(|subject| catalog.has(subject));
        catalog.grants = Arc::new(grants);
    }
    if !catalog.comments.keys().all(|subject| catalog.has(subject)) {
        let mut comments = BTreeMap::clone(&catalog.comments);
        comments.retain(|subject, _| catalog.has(subject));
        catalog.comments = Arc::new(comments);
    }
}

//! Selects the objects that a COPY FROM reads.

use std::collections::{BTreeMap, BTreeSet};

use connect::is_hidden;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};

use super::manifest::{self, Layout, Manifest};
use super::{Bucket, KEY_BYTES_MAX, Object, REQUEST_BYTES_MAX, failure, is_word};
use crate::Error;

/// The most keys below a prefix, whether they match or not. They are in memory together, and
/// listing them takes a request for each thousand.
pub const KEYS_MAX: usize = 100_000;

/// Folders in which Delta Lake and Hudi note which files belong to a table. The others have old
/// versions of its rows.
const TABLE_LOGS: [&str; 2] = ["_delta_log", ".hoodie"];

/// The statement's options that select objects, apart from the address.
pub struct Selection<'a> {
    /// Keys below the prefix. If there are any, nothing is listed.
    pub files: &'a [String],
    /// Gets the part of a key after the prefix.
    pub pattern: Option<&'a (dyn Fn(&str) -> bool + Sync)>,
    /// How the objects will be read. Exports must have been written that way.
    pub layout: &'a Layout,
}

impl Bucket {
    /// The object with the statement's key, or else those below it, in the order of their keys. At
    /// least one.
    pub async fn select(&self, selection: &Selection<'_>) -> Result<Vec<Object>, Error> {
        if !selection.files.is_empty() {
            let mut objects = vec![];
            for name in selection.files {
                objects.push(as_data(self.head(&self.below(name)?).await?)?);
            }
            return Ok(objects);
        }
        let mut empty = None;
        if !self.is_prefix && selection.pattern.is_none() {
            match self.head(&self.key).await {
                Ok(object) if object.size > 0 => return Ok(vec![as_data(object)?]),
                // Some servers show a folder as an empty object.
                Ok(object) => empty = Some(object),
                // An answer to HEAD has no code. That to the listing will say more.
                Err(Error::NoObject { .. } | Error::Denied { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let listed = self.list().await?;
        let mut parts = listed.keys().flat_map(|name| name.split('/'));
        if selection.pattern.is_none() && parts.any(|part| TABLE_LOGS.contains(&part)) {
            return Err(Error::LakeTable {
                url: self.prefix_url(),
            });
        }
        let mut objects = self.by_manifests(listed, selection).await?;
        objects.extend(empty.filter(|_| objects.is_empty()));
        if objects.is_empty() {
            Err(Error::NoMatch {
                url: self.url(&self.key),
            })
        } else {
            Ok(objects)
        }
    }

    pub(super) async fn head(&self, key: &Path) -> Result<Object, Error> {
        let meta = self.store.head(key).await;
        self.object(meta.map_err(|error| failure(&error, self.url(key)))?)
    }

    fn object(&self, meta: ObjectMeta) -> Result<Object, Error> {
        let e_tag = meta.e_tag.filter(|tag| !tag.is_empty());
        let is_usable = |tag: &str| is_word(tag) && tag.len() <= KEY_BYTES_MAX;
        if meta.location.as_ref().len() > KEY_BYTES_MAX || !e_tag.as_deref().is_none_or(is_usable) {
            return Err(self.unexpected_answer());
        }
        Ok(Object {
            url: self.url(&meta.location),
            size: meta.size,
            key: meta.location,
            e_tag,
        })
    }

    fn unexpected_answer(&self) -> Error {
        Error::Request {
            url: self.prefix_url(),
            cause: "the answer has an invalid key, ETag or token".to_owned(),
        }
    }

    async fn list(&self) -> Result<BTreeMap<String, Object>, Error> {
        let prefix = self.prefix();
        let (mut objects, mut seen, mut page_token) = (BTreeMap::new(), 0, None);
        loop {
            let options = PaginatedListOptions {
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.store.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(|error| failure(&error, self.prefix_url()))?;
            // Empty pages count, too: a listing must end.
            seen += page.result.objects.len().max(1);
            if seen > KEYS_MAX {
                return Err(Error::TooManyKeys {
                    url: self.prefix_url(),
                    max: KEYS_MAX,
                });
            }
            for meta in page.result.objects {
                // The marker of the folder itself has lost its slash.
                if let Some(name) = meta.location.as_ref().strip_prefix(&prefix)
                    // So has that of a folder `x/`, which must not hide the object `x`.
                    && (meta.size > 0 || !objects.contains_key(name))
                {
                    objects.insert(name.to_owned(), self.object(meta.clone())?);
                }
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            match &page_token {
                None => return Ok(objects),
                Some(token) if !is_word(token) => return Err(self.unexpected_answer()),
                Some(_) => {}
            }
        }
    }

    /// Keeps what matches. A file of an export counts only if the manifest beside it names it.
    async fn by_manifests(
        &self,
        listed: BTreeMap<String, Object>,
        selection: &Selection<'_>,
    ) -> Result<Vec<Object>, Error> {
        let matches = |name: &str| selection.pattern.is_none_or(|matches| matches(name));
        let (mut complete, mut exported) = (BTreeSet::new(), BTreeSet::new());
        for (name, object) in &listed {
            let (folder, manifest::NAME) = split(name) else {
                continue;
            };
            if folder.split('/').any(is_hidden) {
                continue;
            }
            complete.insert(folder);
            let manifest = self.manifest(object).await?;
            for file in &manifest.files {
                let name = format!("{folder}{}", file.name);
                if !matches(&name) {
                    continue;
                }
                let url = format!("{}{name}", self.prefix_url());
                if manifest.layout != *selection.layout {
                    let Layout { format, header } = manifest.layout;
                    let header = if header { " and" } else { " without" };
                    let options = format!("FORMAT {format}{header} HEADER");
                    return Err(Error::OtherLayout { url, options });
                }
                if listed.get(&name).map(|found| found.size) != Some(file.bytes) {
                    return Err(Error::Tampered { url });
                }
                exported.insert(name);
            }
        }
        let mut objects = vec![];
        for (name, object) in listed.iter().filter(|(name, _)| matches(name)) {
            let (folder, file) = split(name);
            if file == manifest::NAME || name.split('/').any(is_hidden) {
                continue;
            }
            let is_data = match manifest::is_file_name(file) {
                true if !complete.contains(folder) => {
                    let url = object.url.clone();
                    return Err(Error::Unfinished { url });
                }
                // Files that no manifest lists are left over from failed exports.
                true => exported.contains(name),
                // Empty objects mark folders, or the end of other programs' exports.
                false => object.size > 0,
            };
            objects.extend(is_data.then(|| object.clone()));
        }
        Ok(objects)
    }

    pub(super) async fn manifest(&self, object: &Object) -> Result<Manifest, Error> {
        let invalid = || Error::Manifest {
            url: object.url.clone(),
        };
        if object.size > REQUEST_BYTES_MAX as u64 {
            return Err(invalid());
        }
        let bytes = self.read(object, 0..object.size).await?;
        let found = serde_json::from_slice::<Manifest>(&bytes).ok();
        let found = found.filter(|found| found.version == manifest::VERSION);
        found.ok_or_else(invalid)
    }
}

/// The folder with its slash, and the last part.
fn split(name: &str) -> (&str, &str) {
    name.split_at(name.rfind('/').map_or(0, |slash| slash + 1))
}

fn as_data(object: Object) -> Result<Object, Error> {
    if object.key.filename() == Some(manifest::NAME) {
        Err(Error::NotData { url: object.url })
    } else {
        Ok(object)
    }
}

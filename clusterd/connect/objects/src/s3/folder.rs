//! The objects below a prefix, used like the files of a directory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use host::Clock;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt};

use super::http::has_stalled;
use super::{Bucket, REQUEST_BYTES_MAX, failure};
use crate::Error;

/// A listing must end, and fit into memory.
const NAMES_MAX: usize = 1_000_000;

pub struct Folder {
    pub bucket: Bucket,
    pub clock: Arc<dyn Clock>,
    /// For each request, with its retries.
    pub timeout: Duration,
}

impl Folder {
    /// The names and sizes of the objects in a subfolder.
    pub async fn list(&self, subfolder: &str) -> Result<BTreeMap<String, u64>, Error> {
        let key = self.bucket.below(subfolder)?;
        let (mut listing, prefix) = (self.bucket.store.list(Some(&key)), format!("{key}/"));
        let mut sizes = BTreeMap::new();
        for _ in 0..=NAMES_MAX {
            let Some(meta) = self.request(&key, listing.try_next()).await? else {
                return Ok(sizes);
            };
            if let Some(name) = meta.location.as_ref().strip_prefix(&prefix) {
                sizes.insert(name.to_owned(), meta.size);
            }
        }
        Err(Error::TooManyKeys {
            url: self.bucket.url(&key),
            max: NAMES_MAX,
        })
    }

    pub async fn size(&self, name: &str) -> Result<u64, Error> {
        let key = self.bucket.below(name)?;
        Ok(self.request(&key, self.bucket.store.head(&key)).await?.size)
    }

    /// As much of the range as one request reads.
    pub async fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let key = self.bucket.below(name)?;
        let range = range.start..range.end.min(range.start + REQUEST_BYTES_MAX as u64);
        self.request(&key, self.bucket.store.get_range(&key, range))
            .await
    }

    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        let key = self.bucket.below(name)?;
        match self.request(&key, self.bucket.store.delete(&key)).await {
            Err(Error::NoObject { .. }) => Ok(()),
            removed => removed,
        }
    }

    pub fn upload(&self, name: &str) -> Result<Upload<'_>, Error> {
        Ok(Upload {
            folder: self,
            key: self.bucket.below(name)?,
            buffer: vec![],
            multipart: None,
        })
    }

    async fn request<T>(
        &self,
        key: &Path,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Error> {
        let url = self.bucket.url(key);
        match host::within(&*self.clock, self.timeout, request).await {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) if !has_stalled(&error) => Err(failure(&error, url)),
            Some(Err(_)) | None => {
                let cause = format!("S3 did not answer within {:?}", self.timeout);
                Err(Error::Request { url, cause })
            }
        }
    }
}

/// An object that appears, or is replaced, only with [`Upload::finish`].
pub struct Upload<'a> {
    folder: &'a Folder,
    key: Path,
    buffer: Vec<u8>,
    multipart: Option<Box<dyn MultipartUpload>>,
}

impl Upload<'_> {
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let Upload {
            folder,
            key,
            buffer,
            multipart,
        } = self;
        buffer.extend_from_slice(bytes);
        // Some servers want all pieces but the last to be of one size. The last is never empty.
        while buffer.len() > REQUEST_BYTES_MAX {
            let rest = buffer.split_off(REQUEST_BYTES_MAX);
            let piece = std::mem::replace(buffer, rest);
            let multipart = match &mut *multipart {
                Some(multipart) => multipart,
                none => none.insert(
                    folder
                        .request(key, folder.bucket.store.put_multipart(key))
                        .await?,
                ),
            };
            folder
                .request(key, multipart.put_part(piece.into()))
                .await?;
        }
        Ok(())
    }

    pub async fn finish(&mut self) -> Result<(), Error> {
        let Upload {
            folder,
            key,
            buffer,
            multipart,
        } = self;
        let rest = std::mem::take(buffer).into();
        match multipart {
            None => {
                folder
                    .request(key, folder.bucket.store.put(key, rest))
                    .await?
            }
            Some(multipart) => {
                folder.request(key, multipart.put_part(rest)).await?;
                folder.request(key, multipart.complete()).await?
            }
        };
        *multipart = None;
        Ok(())
    }

    /// Frees what was sent of an unfinished object, as far as that is possible.
    pub async fn abort(&mut self) {
        if let Some(mut multipart) = self.multipart.take() {
            let _ = self.folder.request(&self.key, multipart.abort()).await;
        }
    }
}

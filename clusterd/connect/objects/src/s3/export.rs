//! Writes files below a prefix, and then their manifest.

use std::sync::Arc;

use host::Host;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutMode};

use super::manifest::{self, File, Layout, Manifest};
use super::{Bucket, REQUEST_BYTES_MAX, failure};
use crate::Error;

/// So that a manifest is read with one request, and several exports can be listed together.
const FILES_MAX: usize = 10_000;

/// An export that is being written. If it is dropped before [`Export::finish`], a task removes its
/// files.
pub struct Export {
    bucket: Bucket,
    spawn: Arc<dyn host::Spawn>,
    id: u128,
    layout: Layout,
    files: Vec<File>,
    /// The unsent bytes of the current file. `bytes` is that file's size so far.
    buffer: Vec<u8>,
    bytes: u64,
    written: Written,
}

/// The objects and the upload that this export may have left in the bucket.
#[derive(Default)]
struct Written {
    keys: Vec<Path>,
    upload: Option<Box<dyn MultipartUpload>>,
}

impl Export {
    /// Refuses a prefix that has an export.
    pub async fn begin(bucket: Bucket, layout: Layout, host: &Host) -> Result<Export, Error> {
        match bucket.head(&bucket.below(manifest::NAME)?).await {
            Ok(_) => {
                let url = bucket.prefix_url();
                return Err(Error::Exported { url });
            }
            // The keys may be good for writing only. The manifest's condition decides then.
            Err(Error::NoObject { .. } | Error::Denied { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(Export {
            bucket,
            spawn: Arc::clone(&host.spawn),
            id: u128::from(host.rng.next_u64()) << 64 | u128::from(host.rng.next_u64()),
            layout,
            files: vec![],
            buffer: vec![],
            bytes: 0,
            written: Written::default(),
        })
    }

    /// Appends to the current file.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.bytes += bytes.len() as u64;
        self.buffer.extend_from_slice(bytes);
        // Some servers want all parts but the last to be of one size.
        while self.buffer.len() >= REQUEST_BYTES_MAX {
            let rest = self.buffer.split_off(REQUEST_BYTES_MAX);
            let part = std::mem::replace(&mut self.buffer, rest);
            self.send_part(part).await?;
        }
        Ok(())
    }

    /// Completes the current file. The next write begins another.
    pub async fn end_file(&mut self) -> Result<(), Error> {
        let (name, key) = self.current()?;
        let rest = std::mem::take(&mut self.buffer);
        self.written.keys.push(key.clone());
        let sent = match &mut self.written.upload {
            None => self.bucket.store.put(&key, rest.into()).await,
            Some(upload) => {
                let complete = async {
                    if !rest.is_empty() {
                        upload.put_part(rest.into()).await?;
                    }
                    upload.complete().await
                };
                complete.await
            }
        };
        sent.map_err(|error| write_failure(&error, self.bucket.url(&key)))?;
        self.written.upload = None;
        let bytes = std::mem::take(&mut self.bytes);
        self.files.push(File { name, bytes });
        Ok(())
    }

    /// Writes the manifest, unless another export has been faster.
    pub async fn finish(&mut self, rows: u64) -> Result<(), Error> {
        let ours = Manifest {
            version: manifest::VERSION,
            layout: self.layout.clone(),
            rows,
            files: self.files.clone(),
        };
        let body = serde_json::to_vec_pretty(&ours).expect("a manifest is JSON");
        let (bucket, url) = (&self.bucket, self.bucket.prefix_url());
        let key = bucket.below(manifest::NAME)?;
        // From here on a manifest may name the files. They stay unless it is certain that none
        // does.
        let written = std::mem::take(&mut self.written);
        let put = bucket
            .store
            .put_opts(&key, body.into(), PutMode::Create.into());
        let Err(error) = put.await else {
            return Ok(());
        };
        // A request that was repeated may have failed on the manifest that its first attempt wrote.
        let found = async { bucket.manifest(&bucket.head(&key).await?).await };
        let error = match (found.await, write_failure(&error, bucket.url(&key))) {
            (Ok(found), _) if found == ours => return Ok(()),
            (Ok(_) | Err(Error::Manifest { .. }), _) => Error::Exported { url },
            (Err(_), refused @ (Error::Denied { .. } | Error::NoBucket { .. })) => refused,
            (Err(_), cause) => {
                let cause = Box::new(cause);
                return Err(Error::Undecided { url, cause });
            }
        };
        self.written = written;
        Err(error)
    }

    /// Removes the files of an export that has failed, as far as that is possible.
    pub async fn abandon(&mut self) {
        self.written.remove(&self.bucket).await;
    }

    fn current(&self) -> Result<(String, Path), Error> {
        if self.files.len() >= FILES_MAX {
            return Err(Error::TooManyFiles { max: FILES_MAX });
        }
        let name = manifest::file_name(self.id, self.files.len() + 1, &self.layout);
        let key = self.bucket.below(&name)?;
        Ok((name, key))
    }

    async fn send_part(&mut self, part: Vec<u8>) -> Result<(), Error> {
        let (_, key) = self.current()?;
        let failed = |error| write_failure(&error, self.bucket.url(&key));
        let upload = match &mut self.written.upload {
            Some(upload) => upload,
            none => none.insert(
                self.bucket
                    .store
                    .put_multipart(&key)
                    .await
                    .map_err(failed)?,
            ),
        };
        upload.put_part(part.into()).await.map_err(failed)
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        let mut written = std::mem::take(&mut self.written);
        if !written.keys.is_empty() || written.upload.is_some() {
            let bucket = self.bucket.clone();
            let remove = async move { written.remove(&bucket).await };
            self.spawn.spawn("export-cleanup", Box::pin(remove));
        }
    }
}

impl Written {
    async fn remove(&mut self, bucket: &Bucket) {
        if let Some(upload) = &mut self.upload {
            // The export's own error is the one to report.
            let _ = upload.abort().await;
            self.upload = None;
        }
        while let Some(key) = self.keys.last() {
            match bucket.store.delete(key).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => drop(self.keys.pop()),
                // The remaining deletes would fail in the same way, each after its retries.
                Err(_) => self.keys.clear(),
            }
        }
    }
}

fn write_failure(error: &object_store::Error, url: String) -> Error {
    match failure(error, url) {
        Error::NoObject { url } => Error::Request {
            url,
            cause: "the bucket or the upload does not exist".to_owned(),
        },
        error => error,
    }
}

//! A repository in S3.
//!
//! S3 has no lock that ends with its process. So a writer puts a random token into the object
//! `lock`, and checks it before it completes a backup and before each removal: the later of two
//! writers wins, and a killed one blocks nobody.

use super::{Backend, LOCK, NewFile};
use crate::blocking::{Waiter, read_pieces};
use anyhow::{Result, ensure};
use host::Host;
use objects::s3::WebIdentity;
use objects::s3::{Bucket, Folder, Login, Upload};
use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

/// Size of the first read of a backup file. Usually only its list of parts is needed.
const FIRST_READ_BYTES: u64 = 512 << 10;

pub(super) struct S3 {
    folder: Folder,
    waiter: Waiter,
    token: String,
}

impl S3 {
    pub fn open(url: &str, timeout: Duration, waiter: &Waiter) -> Result<S3> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let endpoint = |of_service| variable(of_service).or_else(|| variable("AWS_ENDPOINT_URL"));
        let identity = variable("AWS_WEB_IDENTITY_TOKEN_FILE").zip(variable("AWS_ROLE_ARN"));
        let login = Login {
            access_key_id: variable("AWS_ACCESS_KEY_ID"),
            secret_access_key: variable("AWS_SECRET_ACCESS_KEY"),
            session_token: variable("AWS_SESSION_TOKEN"),
            region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")),
            endpoint: endpoint("AWS_ENDPOINT_URL_S3"),
            web_identity: identity.map(|(token_file, role_arn)| WebIdentity {
                token_file,
                role_arn,
                session_name: variable("AWS_ROLE_SESSION_NAME"),
                sts_endpoint: endpoint("AWS_ENDPOINT_URL_STS"),
            }),
            timeout: Some(timeout),
            ..Login::default()
        };
        ensure!(
            login.access_key_id.is_some() && login.secret_access_key.is_some()
                || login.web_identity.is_some(),
            "S3 needs the environment variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
             or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"
        );
        let (bucket, host) = (waiter.wait(Bucket::open(&login, url))??, Host::real());
        Ok(S3 {
            folder: Folder {
                bucket,
                clock: host.clock.clone(),
                timeout,
            },
            waiter: waiter.clone(),
            token: format!("{:016x}", host.rng.next_u64()),
        })
    }
}

impl Backend for S3 {
    fn lock(&mut self) -> Result<()> {
        let mut lock = self.create(LOCK)?;
        lock.append(self.token.as_bytes())?;
        lock.finish()
    }

    fn check_lock(&self) -> Result<()> {
        let found = self
            .waiter
            .wait(self.folder.read(LOCK, 0..self.token.len() as u64))??;
        ensure!(
            found == self.token,
            "another backup is writing to this repository"
        );
        Ok(())
    }

    fn list(&self, folder: &str) -> Result<BTreeMap<String, u64>> {
        Ok(self.waiter.wait(self.folder.list(folder))??)
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>> {
        let size = self.waiter.wait(self.folder.size(name))??;
        let (name, mut at) = (name.to_owned(), 0);
        Ok(Box::new(read_pieces(move || {
            if at >= size {
                return Ok(None);
            }
            let end = if at == 0 {
                size.min(FIRST_READ_BYTES)
            } else {
                size
            };
            let piece = self.waiter.wait(self.folder.read(&name, at..end))??;
            ensure!(!piece.is_empty(), "S3 has sent no data of {name}");
            at += piece.len() as u64;
            Ok(Some(piece))
        })))
    }

    fn create(&self, name: &str) -> Result<Box<dyn NewFile + '_>> {
        Ok(Box::new(NewObject {
            upload: self.folder.upload(name)?,
            waiter: &self.waiter,
        }))
    }

    fn remove(&self, name: &str) -> Result<()> {
        Ok(self.waiter.wait(self.folder.remove(name))??)
    }
}

struct NewObject<'a> {
    upload: Upload<'a>,
    waiter: &'a Waiter,
}

impl NewFile for NewObject<'_> {
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.waiter.wait(self.upload.write(bytes))??)
    }

    fn finish(mut self: Box<Self>) -> Result<()> {
        Ok(self.waiter.wait(self.upload.finish())??)
    }
}

impl Drop for NewObject<'_> {
    fn drop(&mut self) {
        // With a waiter of its own, because this has to run after a signal, too.
        let _ = Waiter::default().wait(self.upload.abort());
    }
}

//! Identifies this build. Timely's bytes have no version, and all workers must render a plan to the
//! same operators, so a version number would not do.

use host::Host;
use std::io::{self, BufRead, BufReader};
use std::sync::OnceLock;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::Xxh3;

static BUILD_ID: OnceLock<u64> = OnceLock::new();

/// The hash of the executable, which is read at the first call.
pub async fn get(host: &Host) -> io::Result<u64> {
    if let Some(id) = BUILD_ID.get() {
        return Ok(*id);
    }
    let (sender, hashed) = oneshot::channel();
    drop(
        host.spawn
            .spawn_blocking("build-id", Box::new(|| drop(sender.send(get_blocking())))),
    );
    hashed.await.map_err(io::Error::other)?
}

pub fn get_blocking() -> io::Result<u64> {
    let id = BUILD_ID.get().copied().map_or_else(hash_executable, Ok);
    let id = id.map_err(|error| io::Error::other(format!("reading the executable: {error}")))?;
    Ok(*BUILD_ID.get_or_init(|| id))
}

fn hash_executable() -> io::Result<u64> {
    let file = host::os::open_executable()?;
    let (mut file, mut hash) = (BufReader::with_capacity(1 << 18, file), Xxh3::new());
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hash.digest())
}

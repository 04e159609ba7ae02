//! The Unix sockets of a node: where psql connects without `-h`. The kernel tells which account is
//! at the other end, so that its role needs no password.

use anyhow::{Context, Result};
use session::adapter::Account;
use std::ffi::CStr;
use std::fs::Permissions;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::net::{TcpStream, UnixListener, UnixStream};

/// Where libpq looks: on Debian and Red Hat, and elsewhere.
const USUAL_DIRS: [&str; 2] = ["/var/run/postgresql", "/tmp"];
/// The value of `--socket-dir` for no socket.
const NONE: &str = "none";
/// Room for the texts of one entry of the user database.
const ENTRY_BYTES_MAX: usize = 16 * 1024;

/// A listening socket. Its file goes with it.
pub(super) struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    /// Listens in `dir`, or in those of the usual directories that allow it. `port` is part of the
    /// name.
    ///
    /// # Errors
    /// If `dir` does not allow it.
    pub async fn open(dir: Option<&Path>, port: u16) -> Result<Vec<Socket>> {
        let mut sockets = vec![];
        match dir {
            Some(dir) if dir == Path::new(NONE) => {}
            Some(dir) => {
                let socket = Socket::bind(dir, port).await;
                let what = || format!("cannot listen in --socket-dir {}", dir.display());
                sockets.push(socket.with_context(what)?);
            }
            None => {
                for dir in USUAL_DIRS {
                    match Socket::bind(Path::new(dir), port).await {
                        Ok(socket) => sockets.push(socket),
                        Err(error) => tracing::debug!(dir, %error, "no Unix socket there"),
                    }
                }
            }
        }
        Ok(sockets)
    }

    async fn bind(dir: &Path, port: u16) -> io::Result<Socket> {
        let path = std::path::absolute(dir)?.join(format!(".s.PGSQL.{port}"));
        if is_left_over(&path).await {
            std::fs::remove_file(&path)?;
        }
        let listener = UnixListener::bind(&path)?;
        let socket = Socket { listener, path };
        // Every account may try to log in, as with PostgreSQL. The directory can restrict that.
        std::fs::set_permissions(&socket.path, Permissions::from_mode(0o777))?;
        Ok(socket)
    }

    pub fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// The next connection, and the number of its account.
    ///
    /// Sessions only read and write their connections, which is the same for all stream sockets. So
    /// they get this one as a `TcpStream`, and their hot path has one type less. It has no
    /// addresses.
    pub async fn accept(&self) -> io::Result<(TcpStream, u32)> {
        let (stream, _) = self.listener.accept().await?;
        let uid = stream.peer_cred()?.uid();
        let stream = std::net::TcpStream::from(OwnedFd::from(stream.into_std()?));
        Ok((TcpStream::from_std(stream)?, uid))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The next start removes what stays.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Whether the file is the socket of a process that was killed.
async fn is_left_over(path: &Path) -> bool {
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket())
        && UnixStream::connect(path).await.is_err_and(is_refused)
}

/// The account with this number. The system may have to ask a directory service for its name.
pub(super) fn account(uid: u32) -> Account {
    Account {
        name: name_of(uid),
        runs_node: uid == rustix::process::geteuid().as_raw(),
    }
}

fn name_of(uid: u32) -> Option<String> {
    let mut entry = MaybeUninit::<libc::passwd>::uninit();
    let mut texts: Vec<libc::c_char> = vec![0; ENTRY_BYTES_MAX];
    let mut found = std::ptr::null_mut();
    // SAFETY: getpwuid_r(3) writes only to `entry`, `found` and at most `texts.len()` bytes of
    // `texts`. If `found` is not null it points to `entry`, whose name is a terminated text in
    // `texts`.
    let name = unsafe {
        let (entry, size) = (entry.as_mut_ptr(), texts.len());
        libc::getpwuid_r(uid, entry, texts.as_mut_ptr(), size, &raw mut found);
        CStr::from_ptr(found.as_ref()?.pw_name)
    };
    name.to_str().ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_have_their_names() {
        assert_eq!(name_of(0).as_deref(), Some("root"));
        assert_eq!(name_of(3_999_999_999), None);
    }

    #[tokio::test]
    async fn a_socket_in_use_stays_and_one_that_is_left_over_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let first = Socket::bind(dir.path(), 1).await.unwrap();
        let second = Socket::bind(dir.path(), 1).await.map(drop);
        assert_eq!(second.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let path = first.path.clone();
        drop(first);
        assert!(!path.exists());
        drop(UnixListener::bind(&path).unwrap());
        assert!(Socket::bind(dir.path(), 1).await.is_ok());
        std::fs::write(&path, "not a socket").unwrap();
        assert!(Socket::bind(dir.path(), 1).await.is_err());
    }
}

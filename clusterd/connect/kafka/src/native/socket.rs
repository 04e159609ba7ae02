//! Makes every connection of a client, so that the guard sees the very address that is used, and
//! consumers get their relays.

use std::ffi::{c_char, c_int, c_void};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock};

use connect::{AddressFilter, Failure, Tls};
use rdkafka::ClientContext;
use socket2::SockAddr;
use tokio::net::TcpSocket;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::relay::Relay;
use super::tls::Encryption;
use crate::{permanent, transient};

pub(super) struct Context {
    guard: AddressFilter,
    /// The first broker that was refused, and its address.
    refused: OnceLock<(String, SocketAddr)>,
    relays: Option<Relays>,
}

/// The relays of a client. They end with it.
pub(super) struct Relays {
    encryption: Option<Encryption>,
    runtime: Handle,
    tasks: Mutex<JoinSet<()>>,
    /// Why the last one has failed.
    trouble: Arc<Mutex<Option<String>>>,
    /// Why a broker cannot be used. librdkafka would try again in silence.
    unusable: Arc<OnceLock<String>>,
}

impl Relays {
    pub(super) fn new(tls: Option<&Tls>, runtime: Handle) -> Result<Relays, Failure> {
        let encryption = tls.map(Encryption::new).transpose();
        let encryption = encryption
            .map_err(|error| permanent(format!("cannot use the settings for TLS: {error}")))?;
        Ok(Relays {
            encryption,
            runtime,
            tasks: Mutex::default(),
            trouble: Arc::default(),
            unusable: Arc::default(),
        })
    }

    /// Gives librdkafka's socket, with its options, to a new relay. librdkafka finds a connection
    /// to that relay under the same number.
    ///
    /// # Safety
    /// `socket` is open, and nobody else uses it during the call.
    unsafe fn start(&self, socket: c_int, host: &str, address: SocketAddr) -> io::Result<()> {
        // SAFETY: it is open.
        let broker = unsafe { BorrowedFd::borrow_raw(socket) }.try_clone_to_owned()?;
        let (theirs, ours) = UnixStream::pair()?;
        theirs.set_nonblocking(true)?;
        ours.set_nonblocking(true)?;
        // SAFETY: both are open, and `socket` stays so.
        let has_failed = unsafe {
            libc::dup2(theirs.as_raw_fd(), socket) < 0
                || libc::fcntl(socket, libc::F_SETFD, libc::FD_CLOEXEC) < 0
        };
        if has_failed {
            return Err(io::Error::last_os_error());
        }
        let relay = Relay {
            consumer: ours,
            broker: TcpSocket::from_std_stream(broker.into()),
            host: host.trim_matches(['[', ']']).to_owned(),
            address,
            encryption: self.encryption.clone(),
        };
        let (trouble, unusable) = (Arc::clone(&self.trouble), Arc::clone(&self.unusable));
        let broker = format!("{host}:{}", address.port());
        let report = move |error: io::Error| {
            let why = format!("the connection to {broker} failed: {error}");
            tracing::debug!(why, "relay of a Kafka consumer");
            if error.kind() == io::ErrorKind::InvalidData {
                unusable.get_or_init(|| why.clone());
            }
            *trouble.lock().expect("no panic") = Some(why);
        };
        let mut tasks = self.tasks.lock().expect("no panic");
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(relay.run(report), &self.runtime);
        Ok(())
    }
}

impl ClientContext for Context {}

impl Context {
    pub(super) fn new(guard: AddressFilter, relays: Option<Relays>) -> Context {
        Context {
            guard,
            refused: OnceLock::new(),
            relays,
        }
    }

    pub(super) fn take_trouble(&self) -> Option<String> {
        self.relays
            .as_ref()?
            .trouble
            .lock()
            .expect("no panic")
            .take()
    }

    /// Fails once an address was refused, or a relay has refused its broker.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if let Some(why) = self.relays.as_ref().and_then(|all| all.unusable.get()) {
            return Err(transient(why));
        }
        match self.refused.get().cloned() {
            Some((host, address)) => Err(connect::Error::ForbiddenAddress { host, address }.into()),
            None => Ok(()),
        }
    }
}

/// Begins to connect a socket that does not block. Returns zero or an error number.
///
/// # Safety
/// `address` has `length` bytes, `broker` is a C string, and `context` is a [`Context`].
pub(super) unsafe extern "C" fn connect(
    socket: c_int,
    address: *const libc::sockaddr,
    length: c_int,
    broker: *const c_char,
    context: *mut c_void,
) -> c_int {
    let Ok(length) = libc::socklen_t::try_from(length) else {
        return libc::EINVAL;
    };
    // SAFETY: the copy has as many bytes as the address, and no more than there is room for.
    let copied = unsafe {
        SockAddr::try_init(|storage, room| {
            *room = length.min(*room);
            let (from, to) = (address.cast::<u8>(), storage.cast::<u8>());
            std::ptr::copy_nonoverlapping(from, to, *room as usize);
            Ok(())
        })
    };
    let Some(wanted) = copied.ok().and_then(|((), copy)| copy.as_socket()) else {
        return libc::EAFNOSUPPORT;
    };
    // SAFETY: as the caller has promised.
    let (context, broker) = unsafe { (&*context.cast::<Context>(), super::text(broker)) };
    let host = broker.rsplit_once(':').map_or(&*broker, |(host, _)| host);
    if !context.guard.allows(wanted) {
        context.refused.get_or_init(|| (host.to_owned(), wanted));
        return libc::EACCES;
    }
    if let Some(relays) = &context.relays {
        // SAFETY: the socket belongs to the thread that calls.
        let started = unsafe { relays.start(socket, host, wanted) };
        return started.map_or_else(|error| error.raw_os_error().unwrap_or(libc::EIO), |()| 0);
    }
    // SAFETY: the address has that length.
    if unsafe { libc::connect(socket, address, length) } == 0 {
        return 0;
    }
    match io::Error::last_os_error().raw_os_error() {
        Some(libc::EINPROGRESS) => 0,
        number => number.unwrap_or(libc::EIO),
    }
}

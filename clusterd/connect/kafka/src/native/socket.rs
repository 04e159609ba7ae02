//! Makes every connection of a client, so that the guard sees the very address that is used.

use std::ffi::{c_char, c_int, c_void};
use std::net::SocketAddr;
use std::sync::OnceLock;

use connect::{Failure, Guard};
use rdkafka::ClientContext;
use socket2::SockAddr;

pub(super) struct Context {
    guard: Guard,
    /// The first broker that was refused, and its address.
    refused: OnceLock<(String, SocketAddr)>,
}

impl ClientContext for Context {}

impl Context {
    pub(super) fn new(guard: Guard) -> Context {
        Context {
            guard,
            refused: OnceLock::new(),
        }
    }

    /// Fails once an address was refused.
    pub(super) fn check(&self) -> Result<(), Failure> {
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
    if !context.guard.allows(wanted) {
        let host = broker.rsplit_once(':').map_or(&*broker, |(host, _)| host);
        context.refused.get_or_init(|| (host.to_owned(), wanted));
        return libc::EACCES;
    }
    // SAFETY: the address has that length.
    if unsafe { libc::connect(socket, address, length) } == 0 {
        return 0;
    }
    match std::io::Error::last_os_error().raw_os_error() {
        Some(libc::EINPROGRESS) => 0,
        number => number.unwrap_or(libc::EIO),
    }
}

//! Notices that a client has left while its statement computes.
//!
//! The task of a connection also runs its statements, and reads from the socket only when they
//! wait. So a statement that computes asks the operating system itself, without consuming anything.

use std::os::fd::{AsRawFd, RawFd};
use tokio::net::TcpStream;

const TERMINATE: &[u8] = b"X\0\0\0\x04";

/// The TLS records of a Terminate and of a close_notify take less than this.
const TLS_FAREWELL_BYTES_MAX: usize = 80;

/// The socket of a client. It is only asked while the task that owns it runs a statement.
#[derive(Clone, Copy, Debug)]
pub struct ClientSocket {
    descriptor: RawFd,
    encrypted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Connected, or it has sent more requests before it left.
    Present,
    /// The client has ended the session cleanly, and may count on its last write.
    Terminated,
    Gone,
}

impl ClientSocket {
    pub fn of(stream: &TcpStream, encrypted: bool) -> ClientSocket {
        ClientSocket {
            descriptor: stream.as_raw_fd(),
            encrypted,
        }
    }

    pub fn presence(self) -> Presence {
        let mut unread = [0u8; TLS_FAREWELL_BYTES_MAX];
        let (buffer, flags) = (unread.as_mut_ptr().cast(), libc::MSG_PEEK);
        // SAFETY: the buffer has the given length. The socket does not block.
        let count = unsafe { libc::recv(self.descriptor, buffer, unread.len(), flags) };
        let Ok(count) = usize::try_from(count) else {
            return match std::io::Error::last_os_error().kind() {
                std::io::ErrorKind::WouldBlock | std::io::ErrorKind::Interrupted => {
                    Presence::Present
                }
                _ => Presence::Gone,
            };
        };
        let unread = &unread[..count];
        match after_statement(unread) {
            [] if count == 0 || self.is_closed() => Presence::Gone,
            TERMINATE => Presence::Terminated,
            _ if self.encrypted && count < TLS_FAREWELL_BYTES_MAX && self.is_closed() => {
                Presence::Terminated
            }
            _ => Presence::Present,
        }
    }

    /// Whether the end of the stream follows the unread bytes.
    fn is_closed(self) -> bool {
        let mut asked = libc::pollfd {
            fd: self.descriptor,
            events: host::os::POLL_PEER_CLOSED,
            revents: 0,
        };
        // SAFETY: the pointer is to one valid `pollfd`.
        unsafe { libc::poll(&raw mut asked, 1, 0) > 0 }
    }
}

/// The input after the messages that finish a statement whose Execute has been read.
pub fn after_statement(input: &[u8]) -> &[u8] {
    after_messages(input, b"CHS")
}

/// Skips messages of these kinds, each at most once and in this order.
pub fn after_messages<'a>(input: &'a [u8], kinds: &[u8]) -> &'a [u8] {
    let mut rest = input;
    for kind in kinds {
        if let Some((&[first, a, b, c, d], _)) = rest.split_first_chunk()
            && first == *kind
        {
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            rest = rest.get(1 + length..).unwrap_or_default();
        }
    }
    rest
}

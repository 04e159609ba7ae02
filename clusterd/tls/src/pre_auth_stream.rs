//! A TCP connection that takes only so much from a client who has not logged in.

use bytes::Bytes;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Maximum number of bytes that a client may send until it has logged in, TLS handshake included.
const BYTES_MAX: usize = 10 * 1024;

pub struct PreAuthStream {
    tcp: TcpStream,
    /// `None`: the client has logged in.
    left: Option<usize>,
    /// Comes before what `tcp` has.
    unread: Bytes,
}

impl PreAuthStream {
    pub fn new(tcp: TcpStream) -> PreAuthStream {
        PreAuthStream {
            tcp,
            left: Some(BYTES_MAX),
            unread: Bytes::new(),
        }
    }

    pub fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    pub fn into_tcp(self) -> TcpStream {
        self.tcp
    }

    /// Puts back what was read. It does not count again.
    pub(super) fn unread(&mut self, bytes: Bytes) {
        self.unread = bytes;
    }

    /// From now on the client may send as much as it likes.
    pub fn unlimit(&mut self) {
        self.left = None;
    }
}

impl AsyncRead for PreAuthStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let count = self.unread.len().min(buffer.remaining());
            buffer.put_slice(&self.unread.split_to(count));
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.tcp).poll_read(context, buffer))?;
        if let Some(left) = &mut self.left {
            match left.checked_sub(buffer.filled().len() - before) {
                Some(still_left) => *left = still_left,
                None => {
                    let reason = "the client sends too much before it has logged in";
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, reason)));
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PreAuthStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match parts {
            // Most answers are one TLS record, and send(2) takes a shorter way through the kernel.
            [only] => Pin::new(&mut self.tcp).poll_write(context, only),
            _ => Pin::new(&mut self.tcp).poll_write_vectored(context, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_stranger_may_send_little() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(at).await.unwrap();
        let (tcp, _) = listener.accept().await.unwrap();
        let mut limited = PreAuthStream::new(tcp);
        let mut received = vec![0; BYTES_MAX];
        client.write_all(&received).await.unwrap();
        limited.read_exact(&mut received).await.unwrap();
        client.write_all(b"x").await.unwrap();
        let refused = limited.read_u8().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
        limited.unlimit();
        client.write_all(&received).await.unwrap();
        limited.read_exact(&mut received).await.unwrap();
    }
}

//! The PROXY protocol, version 2: a load balancer reports the client's address for a connection.
//!
//! The header precedes everything else, also the TLS handshake. It is trusted only from the
//! addresses in `--proxy-protocol-from`, and required from them: otherwise a client that gets
//! through without a header would have the load balancer's address.

use repr::Network;
use std::io;
use std::net::{IpAddr, SocketAddr};
use tokio::io::{AsyncRead, AsyncReadExt};

const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
const VERSION: u8 = 2;
/// Longest accepted part after the fixed one. Addresses take 36 bytes at most; the rest is
/// additional information, which is ignored.
const BYTES_MAX: usize = 2_048;

const LOCAL: u8 = 0;
const PROXY: u8 = 1;
const TCP_OVER_IPV4: u8 = 0x11;
const TCP_OVER_IPV6: u8 = 0x21;

/// Both ends of a connection, as its client sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoints {
    pub client: SocketAddr,
    pub server: SocketAddr,
}

impl Endpoints {
    /// The ends of an accepted connection. Reads the header if it comes from one of `proxies`.
    ///
    /// # Errors
    /// If the connection is broken, or the header is missing.
    pub async fn of(
        stream: &mut tokio::net::TcpStream,
        proxies: &[Network],
    ) -> io::Result<Endpoints> {
        let own = Endpoints {
            client: stream.peer_addr()?,
            server: stream.local_addr()?,
        };
        if !proxies.iter().any(|from| from.contains(own.client.ip())) {
            return Ok(own);
        }
        Ok(read(stream).await?.unwrap_or(own))
    }
}

/// Reads a header, and nothing after it. `None`: the load balancer speaks for itself, as in health
/// checks, or the client has not come by TCP.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Endpoints>> {
    let invalid = |reason| Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    let mut fixed = [0; 16];
    stream.read_exact(&mut fixed).await?;
    let [.., command, transport, high, low] = fixed;
    if !fixed.starts_with(&SIGNATURE) || command >> 4 != VERSION {
        return invalid("no header of the PROXY protocol, version 2");
    }
    let length = usize::from(u16::from_be_bytes([high, low]));
    if length > BYTES_MAX {
        return invalid("the header of the PROXY protocol is too long");
    }
    let mut rest = vec![0; length];
    stream.read_exact(&mut rest).await?;
    match (command & 0xf, transport) {
        (LOCAL, _) => Ok(None),
        (PROXY, TCP_OVER_IPV4) => Ok(Some(ends::<4>(&rest)?)),
        (PROXY, TCP_OVER_IPV6) => Ok(Some(ends::<16>(&rest)?)),
        (PROXY, _) => Ok(None),
        _ => invalid("unknown command of the PROXY protocol"),
    }
}

/// Two addresses, then their ports.
fn ends<const N: usize>(rest: &[u8]) -> io::Result<Endpoints>
where
    IpAddr: From<[u8; N]>,
{
    let parse = || {
        let (client, rest) = rest.split_first_chunk::<N>()?;
        let (server, rest) = rest.split_first_chunk::<N>()?;
        let (client_port, rest) = rest.split_first_chunk::<2>()?;
        let server_port = rest.first_chunk::<2>()?;
        let end = |ip: &[u8; N], port: &[u8; 2]| {
            SocketAddr::new(IpAddr::from(*ip), u16::from_be_bytes(*port))
        };
        Some(Endpoints {
            client: end(client, client_port),
            server: end(server, server_port),
        })
    };
    parse().ok_or_else(|| {
        let reason = "the header of the PROXY protocol has no addresses";
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn header(command: u8, transport: u8, rest: &[u8]) -> Vec<u8> {
        let length = u16::try_from(rest.len()).unwrap().to_be_bytes();
        [&SIGNATURE[..], &[command, transport], &length, rest].concat()
    }

    /// The parsed header and the remaining bytes.
    fn parse(mut bytes: &[u8]) -> (io::Result<Option<Endpoints>>, &[u8]) {
        let read = read(&mut bytes).now_or_never().expect("it does not wait");
        (read, bytes)
    }

    #[test]
    fn addresses_are_read_and_nothing_after_them() {
        let four = [10, 0, 0, 1, 10, 0, 0, 2, 0x12, 0x34, 0x1a, 0xdb, 3, 0, 1, 9];
        let bytes = [header(0x21, TCP_OVER_IPV4, &four), b"more".to_vec()].concat();
        let (read, rest) = parse(&bytes);
        let ends = read.unwrap().unwrap();
        assert_eq!(ends.client, "10.0.0.1:4660".parse().unwrap());
        assert_eq!(ends.server, "10.0.0.2:6875".parse().unwrap());
        assert_eq!(rest, b"more");
        let mut six = [0; 36];
        (six[15], six[31], six[33]) = (1, 2, 7);
        let ends = parse(&header(0x21, TCP_OVER_IPV6, &six)).0.unwrap();
        assert_eq!(ends.unwrap().client, "[::1]:7".parse().unwrap());
        for own in [header(0x20, 0, &[]), header(0x21, 0, &[1; 9])] {
            assert_eq!(parse(&own).0.unwrap(), None);
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        let short = header(0x21, TCP_OVER_IPV4, &[0; 11]);
        for bytes in [
            &b"PROXY TCP4 1.1.1.1 1.1.1.2 1 2\r\n"[..],
            b"\r\n\r\n",
            &header(0x11, TCP_OVER_IPV4, &[0; 12]),
            &header(0x22, TCP_OVER_IPV4, &[0; 12]),
            &header(0x21, TCP_OVER_IPV4, &[0; BYTES_MAX + 1]),
            &short,
            &short[..20],
        ] {
            assert!(parse(bytes).0.is_err(), "{bytes:?}");
        }
    }
}

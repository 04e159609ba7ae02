//! The first packets of a connection: start of TLS, protocol version, cancel requests, startup
//! parameters.

use super::stream::Stream;
use bytes::{Buf, BytesMut};
use futures::FutureExt;
use repr::SqlState;
use std::collections::BTreeMap;
use std::io;
use tls::pre_auth_stream::PreAuthStream;
use tls::{POSTGRESQL, Port, Tls, begins_with_handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Maximum length of the startup packet, as in PostgreSQL.
const STARTUP_BYTES_MAX: usize = 10_000;
const CANCEL_CODE: u32 = 80_877_102;
const SSL_CODE: u32 = 80_877_103;
const GSS_CODE: u32 = 80_877_104;
const PROTOCOL_MAJOR: u32 = 3;
/// The newest supported version is 3.2, which differs from 3.0 in the length of cancel keys.
const MINOR_NEWEST: u16 = 2;
/// The minor version since which cancel keys may have more than four bytes.
pub const LONG_KEYS_SINCE: u16 = 2;

/// The request with which a client opens a connection.
#[derive(Debug)]
pub enum Startup {
    Session(StartParameters),
    Cancel { pid: i32, secret: Vec<u8> },
}

/// The contents of the startup packet.
#[derive(Debug, Default)]
pub struct StartParameters {
    pub values: BTreeMap<String, String>,
    /// Requested minor protocol version. If it is not supported, a lower one is negotiated.
    pub minor: u16,
    /// Protocol options (`_pq_.`). None is supported.
    pub unknown_options: Vec<String>,
}

impl StartParameters {
    /// The version to send in NegotiateProtocolVersion, encoded as in the startup packet. `None`:
    /// the message is not needed, because the client requested a supported version and no protocol
    /// options.
    pub fn negotiated(&self) -> Option<i32> {
        let as_asked = self.minor <= MINOR_NEWEST && self.unknown_options.is_empty();
        let minor = self.minor.min(MINOR_NEWEST);
        (!as_asked).then_some((PROTOCOL_MAJOR as i32) << 16 | i32::from(minor))
    }
}

/// Why a client cannot start a session.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub sqlstate: SqlState,
    pub message: String,
}

fn refused(message: impl Into<String>) -> Refusal {
    Refusal {
        sqlstate: SqlState::PROTOCOL_VIOLATION,
        message: message.into(),
    }
}

/// A connection whose client has asked for something, or has to be refused.
pub struct Opened {
    pub stream: Stream,
    pub startup: Result<Startup, Refusal>,
}

/// Reads packets until the client starts a session or asks to cancel one, and changes to TLS if the
/// client wants that. Without `tls` it is declined, as PostgreSQL does on its Unix socket.
///
/// # Errors
/// If the client disconnects, or the TLS handshake fails.
pub async fn open(stream: TcpStream, tls: Option<&Tls>) -> io::Result<Opened> {
    let mut stream = match (begins_with_handshake(&stream).await?, tls) {
        (true, Some(tls)) => Box::pin(direct_tls(PreAuthStream::new(stream), tls)).await?,
        (_, _) => Stream::Plain(PreAuthStream::new(stream)),
    };
    // One TLS and one GSS request may precede the startup packet, in either order.
    for _ in 0..3 {
        let Some(mut packet) = read_packet(&mut stream).await? else {
            let startup = Err(refused("invalid length of startup packet"));
            return Ok(Opened { stream, startup });
        };
        let code = packet.get_u32();
        if code == SSL_CODE
            && let Some(tls) = tls
            && let Stream::Plain(plain) = stream
        {
            if has_sent_more(plain.tcp()) {
                return Ok(Opened {
                    stream: Stream::Plain(plain),
                    startup: Err(refused("received unencrypted data after SSL request")),
                });
            }
            stream = Box::pin(requested_tls(plain, tls)).await?;
            continue;
        }
        let startup = match code {
            SSL_CODE | GSS_CODE => {
                stream.write_all(b"N").await?;
                stream.flush().await?;
                continue;
            }
            CANCEL_CODE => read_cancel(&packet),
            _ => read_parameters(code, packet),
        };
        return Ok(Opened { stream, startup });
    }
    let startup = Err(refused("too many negotiation requests"));
    Ok(Opened { stream, startup })
}

/// TLS without a request before it. Such a client has to name the protocol, as in PostgreSQL 17, so
/// that nobody can redirect clients of another protocol to this port.
async fn direct_tls(stream: PreAuthStream, tls: &Tls) -> io::Result<Stream> {
    let stream = tls.accept(stream, Port::Sql).await?;
    if stream.speaks(POSTGRESQL) {
        Ok(Stream::Tls(Box::new(stream)))
    } else {
        Err(io::Error::other(
            "direct TLS without the ALPN protocol name postgresql",
        ))
    }
}

async fn requested_tls(mut stream: PreAuthStream, tls: &Tls) -> io::Result<Stream> {
    stream.write_all(b"S").await?;
    let stream = tls.accept(stream, Port::Sql).await?;
    Ok(Stream::Tls(Box::new(stream)))
}

/// Whether there are bytes behind the request for TLS, although the client has to wait for the
/// answer. Somebody between client and server may have added them, and they would seem to come from
/// the client if they were used after the handshake. Bytes that arrive later make the handshake
/// fail.
fn has_sent_more(stream: &TcpStream) -> bool {
    let peeked = stream.peek(&mut [0]).now_or_never();
    matches!(peeked, Some(Ok(1..)))
}

/// The next packet without its length. `None` if the length is invalid.
async fn read_packet(stream: &mut Stream) -> io::Result<Option<BytesMut>> {
    let length = stream.read_u32().await? as usize;
    if !(8..=STARTUP_BYTES_MAX).contains(&length) {
        return Ok(None);
    }
    let mut packet = BytesMut::zeroed(length - 4);
    stream.read_exact(&mut packet).await?;
    Ok(Some(packet))
}

fn read_cancel(packet: &[u8]) -> Result<Startup, Refusal> {
    if packet.len() < 8 || packet.len() > 4 + 256 {
        return Err(refused("invalid length of cancel request packet"));
    }
    let pid = i32::from_be_bytes([packet[0], packet[1], packet[2], packet[3]]);
    Ok(Startup::Cancel {
        pid,
        secret: packet[4..].to_vec(),
    })
}

fn read_parameters(code: u32, packet: BytesMut) -> Result<Startup, Refusal> {
    let (major, minor) = (code >> 16, (code & 0xffff) as u16);
    if major != PROTOCOL_MAJOR {
        return Err(Refusal {
            sqlstate: SqlState::FEATURE_NOT_SUPPORTED,
            message: format!(
                "unsupported frontend protocol {major}.{minor}: server supports 3.0 to 3.{MINOR_NEWEST}"
            ),
        });
    }
    let mut parameters = StartParameters {
        minor,
        ..Default::default()
    };
    let mut rest = &packet[..];
    loop {
        let key = take_string(&mut rest)?;
        if key.is_empty() {
            break;
        }
        let value = take_string(&mut rest)?;
        if key.starts_with("_pq_.") {
            parameters.unknown_options.push(key);
        } else {
            parameters.values.insert(key, value);
        }
    }
    if !rest.is_empty() {
        return Err(refused(
            "invalid startup packet layout: expected terminator as last byte",
        ));
    }
    Ok(Startup::Session(parameters))
}

fn take_string(rest: &mut &[u8]) -> Result<String, Refusal> {
    let end = rest
        .iter()
        .position(|b| *b == 0)
        .ok_or_else(|| refused("invalid startup packet layout"))?;
    let text = std::str::from_utf8(&rest[..end])
        .map_err(|_| refused("start-up parameters must be UTF-8"))?;
    let text = text.to_owned();
    *rest = &rest[end + 1..];
    Ok(text)
}

/// The settings in the `options` parameter: `-c name=value` and `--name=value`, with spaces escaped
/// by a backslash.
pub fn parse_options(options: &str) -> Result<Vec<(String, String)>, Refusal> {
    let mut words = split_words(options).into_iter();
    let mut settings = vec![];
    while let Some(word) = words.next() {
        let pair = if word == "-c" {
            words
                .next()
                .ok_or_else(|| refused("option -c requires an argument"))?
        } else if let Some(rest) = word.strip_prefix("-c").or_else(|| word.strip_prefix("--")) {
            rest.to_owned()
        } else {
            return Err(refused(format!(
                "invalid command-line argument for server process: {word}"
            )));
        };
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| refused(format!("-c {pair} requires a value")))?;
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

fn split_words(text: &str) -> Vec<String> {
    let mut words = vec![];
    let mut word = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.extend(chars.next()),
            c if c.is_whitespace() => {
                if !word.is_empty() {
                    words.push(std::mem::take(&mut word));
                }
            }
            c => word.push(c),
        }
    }
    if !word.is_empty() {
        words.push(word);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_split_like_a_command_line() {
        let options = parse_options("-c datestyle=ISO,DMY --search-path=a\\ b -cgeqo=off").unwrap();
        let pairs: Vec<_> = options
            .iter()
            .map(|(k, v)| (k.as_str(), v.as_str()))
            .collect();
        assert_eq!(
            pairs,
            [
                ("datestyle", "ISO,DMY"),
                ("search_path", "a b"),
                ("geqo", "off")
            ]
        );
        assert!(parse_options("-x").is_err());
    }

    #[test]
    fn a_version_that_is_too_new_is_negotiated_down() {
        let asked = |minor, options: &[&str]| StartParameters {
            minor,
            unknown_options: options.iter().map(|o| (*o).to_owned()).collect(),
            ..StartParameters::default()
        };
        for (parameters, spoken) in [
            (asked(0, &[]), None),
            (asked(2, &[]), None),
            (asked(3, &[]), Some(196_610)),
            (asked(9999, &["_pq_.x"]), Some(196_610)),
            (asked(0, &["_pq_.x"]), Some(196_608)),
        ] {
            assert_eq!(parameters.negotiated(), spoken, "{parameters:?}");
        }
    }

    #[test]
    fn layout_of_the_start_packet_is_checked() {
        let good = BytesMut::from(&b"user\0me\0database\0db\0\0"[..]);
        let Ok(Startup::Session(p)) = read_parameters(3 << 16, good) else {
            panic!()
        };
        assert_eq!(p.values["user"], "me");
        for bad in [&b"user\0me\0"[..], b"user\0me\0\0x", b"user"] {
            assert!(read_parameters(3 << 16, BytesMut::from(bad)).is_err());
        }
        assert!(read_parameters(2 << 16, BytesMut::from(&b"\0"[..])).is_err());
    }
}

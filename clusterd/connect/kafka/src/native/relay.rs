//! Stands between a consumer and a broker, so that their fetches have no leader hints.
//!
//! A broker that refuses a fetch may name the partition's leader in its answer (KIP-951). Two such
//! answers crash librdkafka 2.16:
//!
//! * The topic's id is zero. It then looks for the topic by a name that is null. tansu answers so
//!   for a deleted topic.
//! * One hint names a broker and another says that there is no leader. It then takes the number of
//!   a partition from memory that it has not filled. Apache Kafka can answer so.
//!
//! Answers up to version 11 have no room for hints. librdkafka has no setting for versions: it
//! takes the newest that the broker offers in the first answer of a connection. So the relay lowers
//! that offer, and then copies bytes in both directions. The offer is encrypted like everything
//! else, so the relay also does the consumer's TLS.
//!
//! A hint only saves a round trip: the error that comes with it makes librdkafka ask for the
//! leaders anyway.

use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::tls::Encryption;

const FETCH: i16 = 1;
const API_VERSIONS: i16 = 18;
/// The last version without tagged fields. Kafka has it since 2.3.
const FETCH_VERSION_MAX: i16 = 11;
/// From this version of ApiVersions on, its answer has counts of variable length, and tagged
/// fields.
const FLEXIBLE_VERSION_MIN: i16 = 3;
/// A list of versions has about 1 KiB.
const GREETING_BYTES_MAX: u32 = 64 << 10;
const REQUEST_BUFFER_BYTES: usize = 8 << 10;
const ANSWER_BUFFER_BYTES: usize = 128 << 10;

/// One connection of a consumer.
pub(super) struct Relay {
    /// The socket whose other end librdkafka holds.
    pub consumer: UnixStream,
    /// Not connected yet.
    pub broker: TcpSocket,
    pub host: String,
    pub address: SocketAddr,
    pub encryption: Option<Encryption>,
}

impl Relay {
    /// Ends when either side closes the connection. `report` hears of an error before librdkafka
    /// sees its socket close. [`io::ErrorKind::InvalidData`] says that the broker has answered, but
    /// cannot be used.
    pub(super) async fn run(self, report: impl FnOnce(io::Error)) {
        let mut consumer = match tokio::net::UnixStream::from_std(self.consumer) {
            Ok(consumer) => consumer,
            Err(error) => return report(error),
        };
        let relayed = async {
            let request = read_frame(&mut consumer).await?;
            let broker = while_waiting(&mut consumer, self.broker.connect(self.address)).await?;
            let Some(tls) = &self.encryption else {
                return relay(request, &mut consumer, broker).await;
            };
            let broker = while_waiting(&mut consumer, tls.connect(&self.host, broker)).await?;
            relay(request, &mut consumer, broker).await
        };
        if let Err(error) = relayed.await {
            report(error);
        }
    }
}

/// Runs a step while the consumer waits for versions. It sends nothing meanwhile, and closes its
/// socket when it gives up.
async fn while_waiting<T>(
    consumer: &mut tokio::net::UnixStream,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        done = step => done,
        _ = consumer.read_u8() => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn relay(
    first_request: Vec<u8>,
    consumer: &mut tokio::net::UnixStream,
    mut broker: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<()> {
    greet(first_request, consumer, &mut broker).await?;
    let (requests, mut to_consumer) = consumer.split();
    let (answers, mut to_broker) = tokio::io::split(broker);
    let mut requests = tokio::io::BufReader::with_capacity(REQUEST_BUFFER_BYTES, requests);
    let mut answers = tokio::io::BufReader::with_capacity(ANSWER_BUFFER_BYTES, answers);
    // Kafka has no half-closed connections, and a broker that hangs must not keep the relay alive.
    tokio::select! {
        biased;
        copied = tokio::io::copy_buf(&mut requests, &mut to_broker) => copied.map(drop),
        copied = tokio::io::copy_buf(&mut answers, &mut to_consumer) => copied.map(drop),
    }
}

/// Passes on requests for versions until one succeeds: a broker refuses a request that is too new,
/// and librdkafka then sends an older one.
async fn greet(
    mut request: Vec<u8>,
    consumer: &mut tokio::net::UnixStream,
    broker: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> io::Result<()> {
    loop {
        let mut header = Fields(&mut request);
        let (Some(API_VERSIONS), Some(version)) = (header.int16(), header.int16()) else {
            return Err(unusable("the client has not asked for versions"));
        };
        write_frame(broker, &request).await?;
        let mut answer = while_waiting(consumer, read_frame(broker)).await?;
        match lower_offer(&mut answer, version).ok_or_else(not_kafka)? {
            Offer::Lowered => return write_frame(consumer, &answer).await,
            Offer::Refused => write_frame(consumer, &answer).await?,
            Offer::TooNew => {
                return Err(unusable(format!(
                    "the broker offers no version of Fetch up to {FETCH_VERSION_MAX}"
                )));
            }
        }
        request = read_frame(consumer).await?;
    }
}

enum Offer {
    /// The answer is an error.
    Refused,
    Lowered,
    TooNew,
}

/// Changes the answer to ApiVersions in place. `None`: it is malformed.
fn lower_offer(answer: &mut [u8], version: i16) -> Option<Offer> {
    let is_flexible = version >= FLEXIBLE_VERSION_MIN;
    let mut fields = Fields(answer);
    let _correlation_id = fields.take(4)?;
    if fields.int16()? != 0 {
        return Some(Offer::Refused);
    }
    let count = if is_flexible {
        fields.varint()?.checked_sub(1)?
    } else {
        u32::from_be_bytes(*fields.take(4)?.first_chunk()?) as usize
    };
    for _ in 0..count {
        let (api, oldest, newest) = (fields.int16()?, fields.int16()?, fields.take(2)?);
        if api == FETCH {
            if oldest > FETCH_VERSION_MAX {
                return Some(Offer::TooNew);
            }
            let lowered = i16::from_be_bytes(*newest.first_chunk()?).min(FETCH_VERSION_MAX);
            newest.copy_from_slice(&lowered.to_be_bytes());
        }
        if is_flexible {
            fields.skip_tags()?;
        }
    }
    Some(Offer::Lowered)
}

/// The rest of a frame.
struct Fields<'a>(&'a mut [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a mut [u8]> {
        self.0.split_off_mut(..bytes)
    }

    fn int16(&mut self) -> Option<i16> {
        Some(i16::from_be_bytes(*self.take(2)?.first_chunk()?))
    }

    fn varint(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in (0..32).step_by(7) {
            let byte = self.take(1)?[0];
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn skip_tags(&mut self) -> Option<()> {
        for _ in 0..self.varint()? {
            let (_tag, bytes) = (self.varint()?, self.varint()?);
            self.take(bytes)?;
        }
        Some(())
    }
}

async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let bytes = from.read_u32().await?;
    if bytes > GREETING_BYTES_MAX {
        return Err(not_kafka());
    }
    let mut frame = vec![0; bytes as usize];
    from.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn write_frame(to: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = (frame.len() as u32).to_be_bytes();
    to.write_all(&[&length, frame].concat()).await?;
    to.flush().await
}

fn not_kafka() -> io::Error {
    unusable("the answer is not one of Kafka's protocol")
}

pub(super) fn unusable(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

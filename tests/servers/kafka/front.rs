//! A proxy in front of tansu that adds what it lacks: TLS, logins, the list of aborted transactions
//! in fetches, the search by time, compaction, a limit on batches, ACLs for settings, and requests
//! that hang.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use rdkafka::types::RDKafkaApiKey as Api;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;

use crate::scram::Scram;

#[derive(Clone, Default)]
pub struct Demands {
    pub tls: Option<TlsAcceptor>,
    /// Mechanism, user and password.
    pub login: Option<(&'static str, &'static str, &'static str)>,
}

pub struct Front {
    listener: std::net::TcpListener,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    trap: Option<Trap>,
    connections: usize,
    keeps_answers: bool,
    times_ms: Vec<Vec<i64>>,
    next_tls: Option<TlsAcceptor>,
    removed: BTreeSet<i64>,
    hides_settings: bool,
    batch_bytes_max: Option<usize>,
    refused_batches: usize,
    fetch_versions: BTreeSet<i64>,
}

struct Trap {
    api: i16,
    before: usize,
    is_delivered: bool,
    sprung: oneshot::Sender<oneshot::Sender<()>>,
}

impl Front {
    pub fn bind() -> Front {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("a socket");
        Front {
            listener,
            shared: Arc::default(),
        }
    }

    pub fn socket(&self) -> SocketAddr {
        self.listener.local_addr().expect("an address")
    }

    pub fn address(&self) -> String {
        self.socket().to_string()
    }

    pub fn connections(&self) -> usize {
        self.shared.lock().expect("no panic").connections
    }

    /// Leaves versions and answers as tansu has them, so aborted messages show. Call it before the
    /// first client connects.
    pub fn keep_answers(&self) {
        self.shared.lock().expect("no panic").keeps_answers = true;
    }

    /// Answers searches by time from these timestamps: one list for each partition, and one entry
    /// for each offset.
    pub fn set_times(&self, times_ms: Vec<Vec<i64>>) {
        self.shared.lock().expect("no panic").times_ms = times_ms;
    }

    /// Further connections get another certificate.
    pub fn replace_tls(&self, tls: TlsAcceptor) {
        self.shared.lock().expect("no panic").next_tls = Some(tls);
    }

    /// Leaves out the batch that begins at this offset, as compaction does.
    pub fn remove(&self, offset: i64) {
        self.shared.lock().expect("no panic").removed.insert(offset);
    }

    /// Whether questions about the settings of a topic are refused, as without the ACL
    /// DescribeConfigs.
    pub fn hide_settings(&self, hides: bool) {
        self.shared.lock().expect("no panic").hides_settings = hides;
    }

    /// Refuses larger batches, as `max.message.bytes` does.
    pub fn limit_batches(&self, bytes: usize) {
        self.shared.lock().expect("no panic").batch_bytes_max = Some(bytes);
    }

    pub fn refused_batches(&self) -> usize {
        self.shared.lock().expect("no panic").refused_batches
    }

    /// Those of all fetches so far.
    pub fn fetch_versions(&self) -> BTreeSet<i64> {
        self.shared.lock().expect("no panic").fetch_versions.clone()
    }

    /// Holds the request of a kind that has `before` others before it, or its answer if it
    /// `is_delivered`. It goes on when the result is sent to, and is lost when that is dropped.
    pub fn trap(
        &self,
        api: Api,
        before: usize,
        is_delivered: bool,
    ) -> oneshot::Receiver<oneshot::Sender<()>> {
        let (sprung, held) = oneshot::channel();
        self.shared.lock().expect("no panic").trap = Some(Trap {
            api: api.into(),
            before,
            is_delivered,
            sprung,
        });
        held
    }

    /// Until the test ends.
    pub fn serve(&self, broker: String, demands: Demands) {
        let listener = self.listener.try_clone().and_then(TcpListener::from_std);
        let (listener, shared) = (listener.expect("a socket"), self.shared.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                shared.lock().expect("no panic").connections += 1;
                let (broker, demands, shared) = (broker.clone(), demands.clone(), shared.clone());
                tokio::spawn(async move {
                    let broker = TcpStream::connect(broker).await?;
                    client.set_nodelay(true).and(broker.set_nodelay(true))?;
                    let replaced = shared.lock().expect("no panic").next_tls.clone();
                    match replaced.as_ref().or(demands.tls.as_ref()) {
                        Some(tls) => {
                            relay(tls.accept(client).await?, broker, &demands, &shared).await
                        }
                        None => relay(client, broker, &demands, &shared).await,
                    }
                });
            }
        });
    }
}

async fn relay(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    mut broker: TcpStream,
    demands: &Demands,
    shared: &Mutex<Shared>,
) -> io::Result<()> {
    let (mechanism, user, password) = demands.login.unwrap_or_default();
    let (mut is_logged_in, mut scram) = (demands.login.is_none(), None);
    let keeps_answers = shared.lock().expect("no panic").keeps_answers;
    loop {
        let request = read(&mut client).await?;
        let (api, id) = (number(&request, 0, 2) as i16, &request[4..8]);
        let is = |kind: Api| api == i16::from(kind);
        let answer = if is(Api::SaslHandshake) {
            let name = mechanism.as_bytes();
            let code = if request.ends_with(name) { 0 } else { 33 };
            [id, &[0, code, 0, 0, 0, 1, 0, name.len() as u8], name].concat()
        } else if is(Api::SaslAuthenticate) {
            let message = String::from_utf8_lossy(&request[behind_text(&request, 8) + 4..]);
            let reply = match (mechanism, scram.take()) {
                ("PLAIN", _) => (message == format!("\0{user}\0{password}")).then(String::new),
                (_, None) => Scram::begin(mechanism, user, &message).map(|(begun, reply)| {
                    scram = Some(begun);
                    reply
                }),
                (_, Some(begun)) => begun.finish(password, &message),
            };
            is_logged_in = reply.is_some() && scram.is_none();
            [id, &verdict(reply)].concat()
        } else if !is_logged_in && !is(Api::ApiVersion) {
            return Ok(());
        } else if let Some(refusal) = refusal(api, &request, shared) {
            [id, &refusal].concat()
        } else {
            if is(Api::Fetch) {
                let versions = &mut shared.lock().expect("no panic").fetch_versions;
                versions.insert(number(&request, 2, 2));
            }
            let mut trap = spring(shared, api);
            hold(trap.take_if(|trap| !trap.is_delivered)).await?;
            write(&mut broker, &request).await?;
            let answer = read(&mut broker).await?;
            hold(trap).await?;
            match () {
                () if keeps_answers => answer,
                () if is(Api::ApiVersion) => with_old_versions(answer),
                () if is(Api::ListOffsets) => with_times(&request, answer, shared),
                () if is(Api::Fetch) => {
                    with_aborted(&answer, &shared.lock().expect("no panic").removed)
                }
                () => answer,
            }
        };
        write(&mut client, &answer).await?;
    }
}

/// The answer to a step of a login. Without a reply it is a refusal.
fn verdict(reply: Option<String>) -> Vec<u8> {
    let error: &[u8] = match reply {
        Some(_) => b"\0\0\xff\xff",
        None => b"\0\x3a\0\x0ewrong password",
    };
    let reply = reply.unwrap_or_default();
    let length = (reply.len() as u32).to_be_bytes();
    // The login has no time limit.
    [error, &length, reply.as_bytes(), &[0; 8]].concat()
}

/// The answer to a request that Kafka would refuse. Each request is about one topic.
fn refusal(api: i16, request: &[u8], shared: &Mutex<Shared>) -> Option<Vec<u8>> {
    const ONE: &[u8] = &[0, 0, 0, 1];
    const NO_THROTTLE: &[u8] = &[0; 4];
    let mut shared = shared.lock().expect("no panic");
    let body = behind_text(request, 8);
    if api == i16::from(Api::DescribeConfigs) && shared.hides_settings {
        // The kind of the resource and its name.
        let resource = &request[body + 4..behind_text(request, body + 5)];
        let unauthorized = b"\0\x1d\xff\xff";
        return Some([NO_THROTTLE, ONE, unauthorized, resource, &[0; 4]].concat());
    }
    let bytes_max = (shared.batch_bytes_max).filter(|_| api == i16::from(Api::Produce))?;
    // Between the transactional id and the count of topics are the acks and a timeout.
    let topics = behind_text(request, body) + 6;
    let batch = behind_text(request, topics + 4) + 8;
    if number(request, batch, 4) as usize <= bytes_max {
        return None;
    }
    shared.refused_batches += 1;
    let (partition, too_large) = (&request[topics..batch], &[0, 10]);
    Some([partition, too_large, &[0xff; 24], NO_THROTTLE].concat())
}

fn spring(shared: &Mutex<Shared>, api: i16) -> Option<Trap> {
    let trap = &mut shared.lock().expect("no panic").trap;
    trap.take_if(|trap| {
        let is_it = trap.api == api && trap.before == 0;
        trap.before -= usize::from(trap.api == api && !is_it);
        is_it
    })
}

async fn hold(trap: Option<Trap>) -> io::Result<()> {
    let Some(trap) = trap else { return Ok(()) };
    let (release, released) = oneshot::channel();
    drop(trap.sprung.send(release));
    released.await.map_err(io::Error::other)
}

async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = from.read_u32().await? as usize;
    // The greeting of TLS looks like a huge frame.
    if length > 64 << 20 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; length];
    from.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn write(to: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = (frame.len() as u32).to_be_bytes();
    to.write_all(&[&length, frame].concat()).await?;
    to.flush().await
}

fn number(bytes: &[u8], at: usize, width: usize) -> i64 {
    let digits = bytes[at..at + width].iter();
    digits.fold(0, |number, byte| number << 8 | i64::from(*byte))
}

fn behind_text(bytes: &[u8], at: usize) -> usize {
    at + 2 + number(bytes, at, 2) as usize
}

/// Offers the requests whose answers are changed in only one simple version. Each entry of the
/// answer has a key, two versions and an empty list of tags.
fn with_old_versions(mut answer: Vec<u8>) -> Vec<u8> {
    let count = usize::from(answer[6]).saturating_sub(1);
    for entry in answer[7..].as_chunks_mut::<7>().0.iter_mut().take(count) {
        for (api, version) in [
            (Api::Fetch, 4),
            (Api::ListOffsets, 2),
            (Api::Produce, 7),
            (Api::DescribeConfigs, 1),
        ] {
            if entry[..2] == i16::from(api).to_be_bytes() {
                entry[2..6].copy_from_slice(&[0, version, 0, version]);
            }
        }
    }
    answer
}

/// Finds the first message that is not older than the time that is asked for, as Kafka does. The
/// request is about one topic.
fn with_times(request: &[u8], mut answer: Vec<u8>, shared: &Mutex<Shared>) -> Vec<u8> {
    let times_ms = &shared.lock().expect("no panic").times_ms;
    // Between the client's id and the topic are a replica, the isolation level and a count.
    let asked = behind_text(request, behind_text(request, 8) + 9) + 4;
    let answered = behind_text(&answer, 12) + 4;
    for question in request[asked..].as_chunks::<12>().0 {
        let (partition, wanted_ms) = (&question[..4], number(question, 4, 8));
        // Negative times stand for the two ends.
        let times_ms = times_ms.get(number(partition, 0, 4) as usize);
        let Some(times_ms) = times_ms.filter(|_| wanted_ms >= 0) else {
            continue;
        };
        let offset = times_ms.iter().position(|ms| *ms >= wanted_ms);
        let offset = offset.map_or(-1, |offset| offset as i64);
        // Each entry has a partition, an error, a time and an offset.
        let entries = answer[answered..].as_chunks_mut::<22>().0;
        let entry = entries.iter_mut().find(|entry| entry[..4] == *partition);
        entry.expect("an answer")[14..].copy_from_slice(&offset.to_be_bytes());
    }
    answer
}

/// Lists the aborted transactions in the answer to a fetch, as Kafka does. It sees only those whose
/// mark is in the same answer. It also leaves out the batches that were removed.
fn with_aborted(answer: &[u8], removed: &BTreeSet<i64>) -> Vec<u8> {
    let count = |at| (number(answer, at, 4) as i32).max(0) as usize;
    let (mut changed, mut copied, mut at) = (vec![], 0, 12);
    for _ in 0..count(8) {
        at += 2 + number(answer, at, 2) as usize + 4;
        for _ in 0..count(at - 4) {
            // The partition, its error and two offsets.
            at += 22;
            changed.extend(&answer[copied..at]);
            at += 4 + 16 * count(at);
            let all = batches(&answer[at + 4..][..count(at)]);
            let kept: Vec<_> = all
                .filter(|batch| !removed.contains(&number(batch, 0, 8)))
                .collect();
            at += 4 + count(at);
            copied = at;
            let aborted = aborted(&kept);
            changed.extend((aborted.len() as u32).to_be_bytes());
            for (producer, offset) in aborted {
                changed.extend([producer.to_be_bytes(), offset.to_be_bytes()].concat());
            }
            let kept = kept.concat();
            changed.extend((kept.len() as u32).to_be_bytes());
            changed.extend(kept);
        }
    }
    changed.extend(&answer[copied..]);
    changed
}

fn batches(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = (!bytes.is_empty()).then(|| 12 + number(bytes, 8, 4) as usize)?;
        bytes.split_off(..length)
    })
}

/// The producer and the first offset of each aborted transaction in a sequence of record batches.
fn aborted(batches: &[&[u8]]) -> Vec<(i64, i64)> {
    const TRANSACTIONAL: i64 = 0x10;
    const CONTROL: i64 = 0x20;
    let (mut open, mut aborted) = (std::collections::BTreeMap::new(), vec![]);
    for batch in batches {
        let (offset, flags) = (number(batch, 0, 8), number(batch, 21, 2));
        let producer = number(batch, 43, 8);
        if flags & CONTROL != 0 {
            let first = open.remove(&producer);
            let is_abort = number(batch, 68, 2) == 0;
            aborted.extend(first.filter(|_| is_abort).map(|first| (producer, first)));
        } else if flags & TRANSACTIONAL != 0 {
            open.entry(producer).or_insert(offset);
        }
    }
    aborted
}

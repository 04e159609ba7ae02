//! Connects to a peer, and explains failures.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::Lane;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};

use super::Link;
use crate::quic::Shared;
use crate::quic::hello::{self, CLOSED_REJECTED, CLOSED_REMOVED, Hello, ReadHelloError, Rejection};
use crate::{CallError, Identity, round_trips};

/// The server name in TLS. The peer is identified by the URI in its certificate instead.
const SERVER_NAME: &str = "clusterd";

/// The most frequent reason for having no connection.
const SILENT: &str = "it does not answer";

/// QUIC's codes 0x100 to 0x1ff are TLS alerts.
const TLS_ALERTS: std::ops::RangeInclusive<u64> = 0x100..=0x1ff;
const ALERT_UNKNOWN_CA: u64 = 48;
/// The other side does not offer the mesh protocol, like a node that is not part of an environment
/// yet.
const ALERT_NO_APPLICATION_PROTOCOL: u64 = 120;

/// Why a connection ended, or could not be made.
#[derive(Debug)]
pub(in crate::quic) enum Reason {
    /// One side has refused the other.
    Rejected(String),
    /// The other side has refused this node because it was removed from the environment.
    Removed(String),
    Ended(String),
}

impl Reason {
    /// Of the reasons at two addresses, the one to report: a refusal tells more than no answer.
    fn or(self, other: Option<Reason>) -> Reason {
        match other {
            Some(other) if other.weight() > self.weight() => other,
            Some(_) | None => self,
        }
    }

    fn weight(&self) -> u8 {
        match self {
            Reason::Ended(_) => 0,
            Reason::Rejected(_) => 1,
            Reason::Removed(_) => 2,
        }
    }
}

impl From<String> for Reason {
    fn from(reason: String) -> Reason {
        Reason::Ended(reason)
    }
}

impl From<Rejection> for Reason {
    fn from(rejection: Rejection) -> Reason {
        let text = rejection.to_string();
        match rejection {
            // Not a refusal, only an outdated address: a node that has joined anew still has its
            // former id, at its own address, among its peers; and the address that a node has left
            // may belong to another one.
            Rejection::Itself | Rejection::OtherNode { .. } => Reason::Ended(text),
            // This node learns of the other one soon, and a third one relays for them until then.
            Rejection::Unknown(_) => Reason::Ended(text),
            Rejection::Magic
            | Rejection::Version { .. }
            | Rejection::Malformed
            | Rejection::Certificate(_)
            | Rejection::NotWhoItSays { .. }
            | Rejection::Environment { .. }
            | Rejection::Generation { .. }
            | Rejection::Recovered { .. }
            | Rejection::Twice(_)
            | Rejection::OlderStart { .. }
            | Rejection::OtherKey(_)
            | Rejection::Removed(_) => Reason::Rejected(text),
        }
    }
}

impl From<ConnectionError> for Reason {
    fn from(error: ConnectionError) -> Reason {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                let text = String::from_utf8_lossy(&close.reason);
                let text = format!("the other side says: {text}");
                match close.error_code {
                    CLOSED_REJECTED => Reason::Rejected(text),
                    CLOSED_REMOVED => Reason::Removed(text),
                    _ => Reason::Ended(text),
                }
            }
            ConnectionError::ConnectionClosed(close) => {
                alert(u64::from(close.error_code), "it does not trust", "its")
                    .unwrap_or_else(|| Reason::Ended(close.to_string()))
            }
            ConnectionError::TransportError(error) => {
                let code = u64::from(error.code);
                alert(code, "this node does not trust", "this node's")
                    .unwrap_or_else(|| Reason::Ended(error.to_string()))
            }
            ConnectionError::TimedOut => Reason::Ended("idle timeout".to_owned()),
            // Also if this node was suspended or cut off for so long that the peer has dropped the
            // connection.
            ConnectionError::Reset => {
                Reason::Ended("it has restarted, or had dropped the connection".to_owned())
            }
            ConnectionError::LocallyClosed => {
                Reason::Ended("this node closed it, for example after an idle timeout".to_owned())
            }
            error @ (ConnectionError::VersionMismatch | ConnectionError::CidsExhausted) => {
                Reason::Ended(error.to_string())
            }
        }
    }
}

/// The text for a TLS alert. `whose`: the environment whose authority should have signed the
/// certificate.
fn alert(code: u64, who: &str, whose: &str) -> Option<Reason> {
    let alert = TLS_ALERTS.contains(&code).then_some(code & 0xff)?;
    if alert == ALERT_NO_APPLICATION_PROTOCOL {
        let text = "it is in no environment yet, or is no clusterd node";
        return Some(Reason::Ended(text.to_owned()));
    }
    Some(Reason::Rejected(match alert {
        ALERT_UNKNOWN_CA => {
            format!("{who} the certificate: it is not signed by {whose} environment's authority")
        }
        alert => format!("{who} the certificate (TLS alert {alert})"),
    }))
}

/// The time limit of one attempt to connect.
#[derive(Default)]
pub(in crate::quic) struct ConnectTimer {
    /// The round trip of QUIC's handshake, once the peer has answered that.
    round_trip: OnceLock<Duration>,
}

impl ConnectTimer {
    pub(in crate::quic) async fn expired(&self, shared: &Shared) -> Reason {
        let clock = &shared.host.clock;
        clock.sleep(shared.config.timing.connect_timeout).await;
        if let Some(round_trip) = self.round_trip.get() {
            clock.sleep(round_trips::allowance(*round_trip)).await;
        }
        Reason::Ended(SILENT.to_owned())
    }
}

impl Link {
    /// Connects to the peer, and does the handshake.
    pub(super) async fn dial(&self) -> Result<(Connection, SendStream, RecvStream), CallError> {
        let timer = ConnectTimer::default();
        let mut why = None;
        let dialed = tokio::select! {
            biased;
            dialed = self.try_dial(&timer, &mut why) => dialed,
            reason = timer.expired(&self.shared) => Err(reason),
        };
        // A refusal at one address tells more than no answer at another.
        let dialed = dialed.map_err(|reason| reason.or(why));
        let to = self.to;
        dialed.map_err(|reason| match reason {
            Reason::Rejected(reason) => CallError::Rejected { to, reason },
            Reason::Removed(reason) => {
                self.shared.note_removal(&reason);
                CallError::Rejected { to, reason }
            }
            Reason::Ended(reason) => CallError::Unreachable { to, reason },
        })
    }

    /// Tries all addresses at which the peer may be, at once: an old one may not answer, or belong
    /// to another node now. `why` collects the reasons for failures.
    async fn try_dial(
        &self,
        timer: &ConnectTimer,
        why: &mut Option<Reason>,
    ) -> Result<(Connection, SendStream, RecvStream), Reason> {
        let shared = &*self.shared;
        shared.peers.check_not_removed(self.to)?;
        let met_at = shared.peers.met_at(self.to);
        let mut look_up = pin!(self.look_up());
        let mut looked_up = false;
        let mut tries = FuturesUnordered::new();
        tries.extend(met_at.map(|at| greet(shared, at, self.lane, timer)));
        loop {
            let greeted = tokio::select! {
                biased;
                found = &mut look_up, if !looked_up => {
                    looked_up = true;
                    match found {
                        Ok(found) => {
                            let others = found.into_iter().filter(|at| Some(*at) != met_at);
                            tries.extend(others.map(|at| greet(shared, at, self.lane, timer)));
                        }
                        Err(error) => *why = Some(Reason::Ended(error).or(why.take())),
                    }
                    continue;
                }
                Some(greeted) = tries.next() => greeted,
                else => break,
            };
            let met = match greeted {
                Ok(greeted) => self.meet(greeted).await,
                Err(reason) => Err(reason),
            };
            match met {
                Ok(met) => return Ok(met),
                Err(reason) => *why = Some(reason.or(why.take())),
            }
        }
        let why = why.take();
        Err(why.unwrap_or_else(|| Reason::Ended("it has no address".to_owned())))
    }

    /// Resolves the address that was set for the peer.
    async fn look_up(&self) -> Result<Vec<SocketAddr>, String> {
        match self.shared.peers.address(self.to) {
            Some(address) => self.shared.families.look_up(&address).await,
            None => Err("its address is not known".to_owned()),
        }
    }

    /// Takes the connection if the expected peer is at its other end. If another node is, its
    /// address is noted for its own link.
    async fn meet(
        &self,
        greeted: EstablishedConnection,
    ) -> Result<(Connection, SendStream, RecvStream), Reason> {
        let met = greeted.meet(&self.shared).await?;
        let (expected, found) = (self.to, met.them.name.node);
        if found != expected {
            let rejection = Rejection::OtherNode { expected, found };
            met.connection
                .close(rejection.code(), rejection.to_string().as_bytes());
            return Err(rejection.into());
        }
        Ok((met.connection, met.send, met.recv))
    }
}

/// A connection on which both sides have exchanged hellos.
pub(in crate::quic) struct EstablishedConnection {
    pub connection: Connection,
    /// The identity of the other side, as its hello and its certificate state it.
    pub them: Identity,
    lane: Lane,
    send: SendStream,
    recv: RecvStream,
}

impl EstablishedConnection {
    /// Notes the other side as connected, unless this is an older start of its node.
    pub(in crate::quic) async fn meet(
        self,
        shared: &Shared,
    ) -> Result<EstablishedConnection, Reason> {
        let clock = &*shared.host.clock;
        let met = shared
            .peers
            .meet(clock, &self.them, self.lane, &self.connection)
            .await;
        match met {
            Ok(()) => {
                let peer = self.them.name.node;
                shared.watchdog.watch(peer, self.lane, &self.connection);
                Ok(self)
            }
            Err(error) => Err(refused(&self.connection, error).await),
        }
    }
}

/// Connects to whichever node of the environment is at `at`.
pub(in crate::quic) async fn greet(
    shared: &Shared,
    at: SocketAddr,
    lane: Lane,
    timer: &ConnectTimer,
) -> Result<EstablishedConnection, Reason> {
    let client = shared.client(lane);
    let connecting = shared.endpoint.connect_with(client, at, SERVER_NAME);
    let connecting = connecting.map_err(|error| error.to_string())?.await;
    let connection = connecting.map_err(|error| match error {
        ConnectionError::TimedOut => Reason::Ended(SILENT.to_owned()),
        error => error.into(),
    })?;
    timer.round_trip.get_or_init(|| connection.rtt());
    match exchange_hellos(shared, &connection, lane).await {
        Ok((them, send, recv)) => Ok(EstablishedConnection {
            connection,
            them,
            lane,
            send,
            recv,
        }),
        Err(error) => Err(refused(&connection, error).await),
    }
}

/// Closes a connection whose other side was refused, and returns the reason.
async fn refused(connection: &Connection, error: ReadHelloError) -> Reason {
    match error {
        ReadHelloError::Rejected(rejection) => {
            connection.close(rejection.code(), rejection.to_string().as_bytes());
            rejection.into()
        }
        ReadHelloError::Ended => connection.closed().await.into(),
    }
}

/// Exchanges hellos.
async fn exchange_hellos(
    shared: &Shared,
    connection: &Connection,
    lane: Lane,
) -> Result<(Identity, SendStream, RecvStream), ReadHelloError> {
    let proven = hello::proven(connection).map_err(ReadHelloError::Rejected)?;
    let versions = &shared.config.versions;
    let mine = Hello {
        version: versions.spoken(),
        identity: shared.config.identity,
        lane,
    };
    let opened = connection.open_bi().await;
    let (mut send, mut recv) = opened.map_err(|_| ReadHelloError::Ended)?;
    hello::write(&mut send, &mine).await?;
    let theirs = hello::read(&mut recv, versions).await?;
    let checked = mine.check(&theirs, proven.name);
    let checked = checked.and_then(|()| shared.peers.check_key(&proven));
    checked.map_err(ReadHelloError::Rejected)?;
    if theirs.lane == lane {
        Ok((theirs.identity, send, recv))
    } else {
        Err(ReadHelloError::Rejected(Rejection::Malformed))
    }
}

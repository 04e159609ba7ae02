//! Connections of the HTTP port, with or without TLS, limited in number and idle time.
//!
//! Orchestrators probe this port, and restart a node that does not answer. So when the limit is
//! reached, the connection that has been idle for longest is closed for a new one, and POST /sql
//! may occupy only part of the connections (`RouteState::statements`).

use axum::Router;
use axum::http::Request;
use frontend::pgwire::stream::Stream;
use frontend::proxy::Endpoints;
use host::Host;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use repr::Network;
use session::socket::ClientSocket;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tls::pre_auth_stream::PreAuthStream;
use tls::{Port, Tls, begins_with_handshake};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// Time for a client to send the head of its next request. Metrics collectors keep their connection
/// and poll at least once a minute.
const HEAD_WITHIN: Duration = Duration::from_secs(90);
/// Time for the TLS handshake.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// How much of a request is kept in memory at a time; the head has to fit.
const BUFFER_BYTES_MAX: usize = 64 * 1024;
/// Pause after a connection could not be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// Marks the requests of encrypted connections.
#[derive(Clone, Copy)]
pub(super) struct OverTls;

/// Accepts connections for ever, at most `places_max` at a time.
pub async fn run(
    host: Host,
    (listener, tls, proxies): (TcpListener, Arc<Tls>, Arc<[Network]>),
    router: Router,
    places_max: usize,
) {
    let places = Arc::new(ConnectionLimiter::new(places_max));
    loop {
        let place = places.enter().await;
        match listener.accept().await {
            Ok((stream, _)) => {
                // The slot was taken before the client connected, so its idle time begins now.
                place.asks(false);
                let (tls, proxies) = (Arc::clone(&tls), Arc::clone(&proxies));
                let opened = open(host.clone(), stream, tls, proxies);
                let work = serve(opened, router.clone(), place);
                drop(host.spawn.spawn("http-connection", Box::pin(work)));
            }
            Err(error) => {
                tracing::warn!(%error, "could not accept an HTTP connection");
                host.clock.sleep(ACCEPT_AGAIN).await;
            }
        }
    }
}

/// Waits for the first byte of a client, and for the TLS handshake if it begins one. `None` if the
/// client disconnects or takes too long.
async fn open(
    host: Host,
    mut stream: TcpStream,
    tls: Arc<Tls>,
    proxies: Arc<[Network]>,
) -> Option<(Stream, Endpoints)> {
    // Streams send small messages, which must not wait for the acknowledgement of the one before.
    let _ = stream.set_nodelay(true);
    let begins = async {
        let ends = Endpoints::of(&mut stream, &proxies).await?;
        Ok::<_, std::io::Error>((ends, begins_with_handshake(&stream).await?))
    };
    let (ends, begins_with_handshake) = tokio::select! {
        biased;
        begins = begins => begins.ok()?,
        () = host.clock.sleep(HEAD_WITHIN) => return None,
    };
    let stream = PreAuthStream::new(stream);
    let mut stream = if begins_with_handshake {
        tokio::select! {
            biased;
            encrypted = tls.accept(stream, Port::Http) => Stream::Tls(Box::new(encrypted.ok()?)),
            () = host.clock.sleep(HANDSHAKE_WITHIN) => return None,
        }
    } else {
        Stream::Plain(stream)
    };
    // The parts of a request have limits of their own.
    stream.unlimit();
    Some((stream, ends))
}

/// Serves a connection until it ends, is idle for too long, or has to make room.
async fn serve(
    opened: impl Future<Output = Option<(Stream, Endpoints)>>,
    router: Router,
    place: ConnectionPermit,
) {
    let place = Arc::new(place);
    let (busy, router) = (Arc::clone(&place), TowerToHyperService::new(router));
    let connection = async {
        let (stream, ends) = opened.await?;
        let is_encrypted = matches!(stream, Stream::Tls(_));
        let socket = ClientSocket::of(stream.tcp(), is_encrypted);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(socket);
            request.extensions_mut().insert(ends);
            if is_encrypted {
                request.extensions_mut().insert(OverTls);
            }
            let asks = Arc::new(ActiveRequest::new(&busy));
            request.extensions_mut().insert(Arc::clone(&asks));
            let answer = router.call(request);
            async move {
                let answer = answer.await;
                drop(asks);
                answer
            }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_WITHIN)
            .max_buf_size(BUFFER_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        connection.await.ok()
    };
    tokio::select! {
        biased;
        // The client has disconnected or violated the protocol, so the error is ignored.
        _ = connection => {}
        () = place.needed.notified() => {}
    }
}

/// The connections, and their limit.
struct ConnectionLimiter {
    max: usize,
    taken: Mutex<OpenConnections>,
    /// Notified when a connection ends or becomes idle.
    changed: Notify,
}

#[derive(Default)]
struct OpenConnections {
    /// Incremented with every event, to order them.
    now: u64,
    by: BTreeMap<u64, Holder>,
}

struct Holder {
    /// When it became idle; `None` while a request is being answered.
    silent_since: Option<u64>,
    needed: Arc<Notify>,
}

impl OpenConnections {
    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    /// Closes the connection that has been idle for longest; false if none is idle.
    fn make_room(&mut self) -> bool {
        let silent = self.by.iter();
        let silent = silent.filter_map(|(id, holder)| Some((holder.silent_since?, *id)));
        let Some((_, id)) = silent.min() else {
            return false;
        };
        if let Some(holder) = self.by.remove(&id) {
            holder.needed.notify_one();
        }
        true
    }
}

impl ConnectionLimiter {
    fn new(max: usize) -> ConnectionLimiter {
        ConnectionLimiter {
            max,
            taken: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// A slot for the next connection. Waits only while all connections have a request in progress.
    async fn enter(self: &Arc<Self>) -> ConnectionPermit {
        loop {
            let changed = self.changed.notified();
            {
                let mut taken = self.taken.lock();
                while taken.by.len() >= self.max && taken.make_room() {}
                if taken.by.len() < self.max {
                    return self.take(&mut taken);
                }
            }
            changed.await;
        }
    }

    fn take(self: &Arc<Self>, taken: &mut OpenConnections) -> ConnectionPermit {
        let (id, needed) = (taken.tick(), Arc::new(Notify::new()));
        let holder = Holder {
            silent_since: Some(id),
            needed: Arc::clone(&needed),
        };
        taken.by.insert(id, holder);
        ConnectionPermit {
            places: Arc::clone(self),
            id,
            needed,
        }
    }
}

/// The slot of one connection, released on drop.
struct ConnectionPermit {
    places: Arc<ConnectionLimiter>,
    id: u64,
    /// Notified when the connection has to make room.
    needed: Arc<Notify>,
}

impl ConnectionPermit {
    fn asks(&self, asks: bool) {
        let mut taken = self.places.taken.lock();
        let now = taken.tick();
        if let Some(holder) = taken.by.get_mut(&self.id) {
            holder.silent_since = (!asks).then_some(now);
        }
        drop(taken);
        if !asks {
            self.places.changed.notify_one();
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.places.taken.lock().by.remove(&self.id);
        self.places.changed.notify_one();
    }
}

/// A request in progress.
pub(super) struct ActiveRequest(Arc<ConnectionPermit>);

impl ActiveRequest {
    /// Frees the connection's slot.
    pub fn begin_stream(&self) -> StreamingConnection {
        let places = &self.0.places;
        places.taken.lock().by.remove(&self.0.id);
        places.changed.notify_one();
        StreamingConnection(Arc::clone(&self.0))
    }

    fn new(place: &Arc<ConnectionPermit>) -> ActiveRequest {
        place.asks(true);
        ActiveRequest(Arc::clone(place))
    }
}

/// A connection that has a stream. Afterwards it is an idle one again, which may have to make room.
pub(super) struct StreamingConnection(Arc<ConnectionPermit>);

impl Drop for StreamingConnection {
    fn drop(&mut self) {
        let mut taken = self.0.places.taken.lock();
        let holder = Holder {
            silent_since: Some(taken.tick()),
            needed: Arc::clone(&self.0.needed),
        };
        taken.by.insert(self.0.id, holder);
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.asks(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn is_needed(place: &ConnectionPermit) -> bool {
        place.needed.notified().now_or_never().is_some()
    }

    #[tokio::test]
    async fn the_longest_idle_connection_makes_room_and_busy_ones_do_not() {
        let places = Arc::new(ConnectionLimiter::new(3));
        let enter = async || Arc::new(places.enter().await);
        let (a, b, c) = (enter().await, enter().await, enter().await);
        let asks = ActiveRequest::new(&a);
        drop(ActiveRequest::new(&b));
        let d = enter().await;
        let needed = [&a, &b, &c, &d].map(|place| is_needed(place));
        assert_eq!(needed, [false, false, true, false]);
        // When a connection that already had to make room ends, it does not free another slot.
        drop(c);
        let (_b, _d) = (ActiveRequest::new(&b), ActiveRequest::new(&d));
        assert!(places.enter().now_or_never().is_none());
        drop(asks);
        assert!(places.enter().now_or_never().is_some());
        assert!(is_needed(&a));
    }
}

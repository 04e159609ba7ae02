//! TCP keepalive: detects clients that are no longer reachable, with the intervals of the session's
//! settings.
//!
//! A client that loses power or its network does not close its connection. Its session would stay
//! open for ever, and an open transaction prevents the compaction of history.

use super::stream::Reader;
use session::settings::{Settings, TcpSettings};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// The keepalive options of a session's socket.
pub(super) struct Keepalive {
    /// The operating system's defaults, used where a setting is 0.
    system: TcpSettings,
    current: TcpSettings,
    /// The generation of the settings that was applied last.
    seen: Option<u64>,
}

impl Keepalive {
    /// Enables keepalive with the operating system's defaults.
    pub fn start(stream: &TcpStream) -> Keepalive {
        let socket = SockRef::from(stream);
        let system = turn_on(&socket).unwrap_or_else(|error| {
            tracing::debug!(%error, "TCP keepalive is not available");
            TcpSettings::default()
        });
        Keepalive {
            system,
            current: system,
            seen: None,
        }
    }

    /// The operating system's defaults, used where a setting is 0.
    pub fn system(&self) -> TcpSettings {
        self.system
    }

    /// Applies the session's settings if they have changed. Called before each message, so this
    /// check must be cheap.
    pub fn follow(&mut self, settings: &Settings, client: &Reader) {
        if self.seen == Some(settings.generation()) {
            return;
        }
        self.seen = Some(settings.generation());
        let wanted = settings.tcp();
        // The Unix socket has no such options.
        if wanted != self.current && self.system != TcpSettings::default() {
            self.current = wanted;
            let applied = client.with_tcp(|stream| apply(&SockRef::from(stream), &wanted));
            if let Err(error) = applied {
                tracing::warn!(%error, ?wanted, "setting the TCP keepalive options failed");
            }
        }
    }
}

fn turn_on(socket: &SockRef<'_>) -> io::Result<TcpSettings> {
    socket.set_keepalive(true)?;
    Ok(TcpSettings {
        idle_s: socket.tcp_keepalive_time()?.as_secs(),
        interval_s: socket.tcp_keepalive_interval()?.as_secs(),
        count: socket.tcp_keepalive_retries()?.into(),
        user_timeout_ms: 0,
    })
}

fn apply(socket: &SockRef<'_>, wanted: &TcpSettings) -> io::Result<()> {
    let TcpSettings {
        idle_s,
        interval_s,
        count,
        user_timeout_ms,
    } = *wanted;
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(idle_s))
        .with_interval(Duration::from_secs(interval_s))
        .with_retries(u32::try_from(count).unwrap_or(u32::MAX));
    socket.set_tcp_keepalive(&keepalive)?;
    let timeout = Duration::from_millis(user_timeout_ms);
    host::os::set_tcp_user_timeout(socket, (!timeout.is_zero()).then_some(timeout))
}

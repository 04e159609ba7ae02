//! Opens the data directory. If it is empty and the configuration says so, forms or joins an
//! environment with other nodes.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bootstrap::{Invitation, JoinFailed, Member, PrintHook, Token};
use config::{Config, OnRemoval};
use host::Host;
use web::serving::StartupStatus;

use crate::log::printable;

const READ_EVERY: Duration = Duration::from_millis(200);
/// A refusal may come from a node that has not heard of a new authority yet.
const RETRY_AFTER: Duration = Duration::from_secs(10);

pub(super) async fn join(
    config: &Config,
    host: &Host,
    serving: &StartupStatus,
    socket: &UdpSocket,
    advertised: &str,
) -> Result<Member> {
    serving.waits("opening the data directory");
    let serving = serving.clone();
    let say: PrintHook = Arc::new(move |text: &str| {
        // The text may come from other nodes.
        let text = printable(text);
        host::print::err(format_args!("clusterd: {text}\n"));
        serving.waits(&text);
    });
    let attempt = |token, expect| {
        let invitation = Invitation {
            addresses: config.join.clone(),
            expect,
            token,
            advertise: advertised.to_owned(),
            held_at: config.hold_level.map(repr::Level),
        };
        Member::join(host, &config.data_dir, socket, invitation, Arc::clone(&say))
    };
    let path = match (
        attempt(config.join_token.clone(), config.bootstrap_expect).await,
        &config.join_token_file,
    ) {
        (Err(JoinFailed::NoToken { .. }), Some(path)) => path,
        (joined, _) => return Ok(joined?),
    };
    if read_token(path)?.is_empty() {
        say(&format!("waiting for a token in {}", path.display()));
    }
    let mut token = next_token(host, path, "").await?;
    loop {
        // Founders and later nodes may share their flags, as the pods of a StatefulSet do.
        let expect = config
            .bootstrap_expect
            .filter(|_| !matches!(token.parse(), Ok(Token::Join { .. })));
        let attempts = async {
            loop {
                match attempt(Some(token.clone()), expect).await {
                    Err(error @ (JoinFailed::Refused { .. } | JoinFailed::AllRefused(_)))
                        if config.on_removal == OnRemoval::Wait =>
                    {
                        say(&format!(
                            "{error}; waiting for another token in {}",
                            path.display()
                        ))
                    }
                    joined => return joined,
                }
                host.clock.sleep(RETRY_AFTER).await;
            }
        };
        token = tokio::select! {
            biased;
            joined = attempts => return Ok(joined?),
            next = next_token(host, path, &token) => next?,
        };
    }
}

/// Waits until the file has another token than `old`.
async fn next_token(host: &Host, path: &Path, old: &str) -> Result<String> {
    loop {
        let token = read_token(path)?;
        if !token.is_empty() && token != old {
            return Ok(token);
        }
        host.clock.sleep(READ_EVERY).await;
    }
}

/// Empty if there is no file.
fn read_token(path: &Path) -> Result<String> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => {
            Err(error).with_context(|| format!("reading --join-token-file {}", path.display()))
        }
    }
}

//! The certificate of the SQL and HTTP ports: from the files that the configuration names, or
//! issued by this node with the environment's server authority.

use anyhow::{Context, Result};
use config::Config;
use host::Host;
use node::env::Env;
use node::membership::keys::{KeyManager, KeysError};
use repr::Feature;
use state::State;
use std::sync::Arc;
use std::time::Duration;
use tls::{Files, Tls, issue};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Interval between looks at the files and at the certificate's age.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// How long a start waits for the authority, and how often it looks.
const AUTHORITY_WITHIN: Duration = Duration::from_secs(5);
const AUTHORITY_EVERY: Duration = Duration::from_millis(20);

/// Reads the files, or makes a temporary certificate.
pub(super) fn open(config: &Config, host: &Host) -> Result<Tls> {
    let files = Files {
        certificate: config.tls_cert.clone(),
        key: config.tls_key.clone(),
        client_authorities: config.tls_client_ca.clone(),
    };
    let tls = Tls::open(files, names(config), seconds(host));
    tls.context("the TLS certificates of the SQL and HTTP ports cannot be used")
}

/// Waits a moment for the server authority of a new environment, or for its key on a new node:
/// clients should be able to verify this node from the first connection on.
pub(super) async fn await_authority(env: &Env, keys: &KeyManager, host: &Host) {
    let until = host.clock.now() + AUTHORITY_WITHIN;
    let is_missing = |state: &State| {
        state.catalog().level.has(Feature::SealedKeys)
            && !matches!(keys.server_authority(state), Ok(Some(_)))
    };
    while is_missing(&env.storage().view()) && host.clock.now() < until {
        host.clock.sleep(AUTHORITY_EVERY).await;
        keys.work().await;
    }
}

/// Replaces the certificate by one of the server authority if it is temporary, old, or of an
/// earlier authority.
pub(super) fn renew(tls: &Tls, env: &Env, keys: &KeyManager, host: &Host) {
    let (state, own) = (env.storage().view(), env.node());
    let issued = match keys.server_authority(&state) {
        Ok(None) => return,
        Ok(Some(authority)) => tls
            .issue(state.environment(), &authority, seconds(host))
            .map_err(Into::into),
        // The node asks the others for it.
        Err(KeysError::Missing(number)) if state.members().keys().of(own).secrets < number => {
            return;
        }
        Err(error) => Err(error),
    };
    if let Err(error) = issued {
        tracing::error!(%error, "issuing a certificate for the SQL and HTTP ports failed. If the key is lost: ALTER SYSTEM ROTATE SERVER AUTHORITY");
    }
}

/// Keeps the certificate up to date. Reads the files again after SIGHUP, and when they change.
pub(super) async fn follow(tls: Arc<Tls>, env: Arc<Env>, keys: Arc<KeyManager>, host: Host) {
    let mut hang_up = signal(SignalKind::hangup()).ok();
    let (_, mut changes) = env.storage().listen_for(|changes| changes.nodes_changed);
    loop {
        renew(&tls, &env, &keys, &host);
        let signaled = async {
            match &mut hang_up {
                Some(hang_up) => drop(hang_up.recv().await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = signaled => {}
            () = changes.wait() => drop(changes.drain()),
            () = host.clock.sleep(LOOK_EVERY) => {}
        }
        reload(&tls, &host).await;
    }
}

/// Reads the files on a thread for blocking work, because they may be on a slow disk.
async fn reload(tls: &Arc<Tls>, host: &Host) {
    let (done, is_done) = oneshot::channel();
    let tls = Arc::clone(tls);
    let read = move || {
        tls.reload();
        let _ = done.send(());
    };
    drop(
        host.spawn
            .spawn_blocking("certificate-files", Box::new(read)),
    );
    let _ = is_done.await;
}

/// The time in seconds since the Unix epoch.
fn seconds(host: &Host) -> u64 {
    host.clock.wall_us() / 1_000_000
}

/// The names and addresses by which clients may reach this node.
fn names(config: &Config) -> Vec<String> {
    let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let host = whoami::hostname().ok().filter(|name| issue::is_name(name));
    let addresses = [config.sql_addr.ip(), config.http_addr.ip()];
    let addresses = addresses.into_iter().filter(|ip| !ip.is_unspecified());
    let mut names: Vec<String> = local.into_iter().chain(host).collect();
    names.extend(addresses.map(|ip| ip.to_string()));
    names.extend(config.tls_names.iter().cloned());
    names.sort();
    names.dedup();
    names
}

//! The keys of the issuers that rules name. Each node fetches them itself, and keeps the old ones
//! while an issuer is down.

use super::keys::{self, Key};
use crate::adapter::Adapter;
use catalog::Catalog;
use catalog::logins::{JwtKeys, JwtOptions, LoginRule};
use connect::http::{self, HttpError};
use host::{Instant, within};
use parking_lot::Mutex;
use repr::error::{Cause, Result};
use repr::{SqlError, SqlState};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Or sooner, if the key set has a shorter `max-age`.
const REFRESH_EVERY: Duration = Duration::from_secs(600);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Anybody can send a token with an unknown key id, so such tokens cause few requests.
const UNKNOWN_KEY_EVERY: Duration = Duration::from_secs(60);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Issuers(Mutex<BTreeMap<Arc<JwtOptions>, Arc<Issuer>>>);

#[derive(Default)]
struct Issuer {
    keys: Mutex<Arc<[Key]>>,
    /// Locked during a fetch.
    schedule: Arc<tokio::sync::Mutex<Schedule>>,
}

#[derive(Default)]
struct Schedule {
    refresh_at: Option<Instant>,
    unknown_key_at: Option<Instant>,
    is_failing: bool,
}

#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the answer is not JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the OpenID configuration names another issuer, or no jwks_uri")]
    Configuration,
    #[error("the answer is no key set")]
    NoKeySet,
    #[error("no answer within {ANSWER_WITHIN:?}")]
    Timeout,
}

impl Issuers {
    /// The keys for a token that names this key id.
    pub(super) async fn keys(
        &self,
        adapter: &Adapter,
        options: &Arc<JwtOptions>,
        id: Option<&str>,
    ) -> Result<Arc<[Key]>> {
        if let JwtKeys::Secret(secret) = options.keys {
            let keys = keys::of_secret(
                &adapter
                    .upstream_context(&adapter.env().storage().view())
                    .secret(secret)?,
            );
            if keys.is_empty() {
                return Err(SqlError::fatal(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "the secret of the authentication rule is no usable key",
                )
                .with_hint(keys::KEY_SECRET_HINT));
            }
            return Ok(keys.into());
        }
        let issuer = self.issuer(options);
        let known = || {
            Some(Arc::clone(&issuer.keys.lock()))
                .filter(|keys| keys.iter().any(|key| key.has_id(id)))
        };
        if let Some(keys) = known() {
            return Ok(keys);
        }
        let mut schedule = issuer.schedule.lock().await;
        let now = adapter.host().clock.now();
        if known().is_none() && schedule.unknown_key_at.is_none_or(|at| now >= at) {
            schedule.unknown_key_at = schedule.refresh_at.map(|_| now + UNKNOWN_KEY_EVERY);
            issuer.refresh(adapter, options, &mut schedule).await;
        }
        match known() {
            None if schedule.is_failing => Err(SqlError::fatal(
                SqlState::CANNOT_CONNECT_NOW,
                "the keys of the token's issuer cannot be fetched",
            )
            .with_hint("Try again later. The node's log has the reason.")
            .with_cause(Cause::RetryAfter(RETRY_AFTER.as_secs() as u32))),
            keys => Ok(keys.unwrap_or_default()),
        }
    }

    /// Begins the fetches that are due, and forgets the issuers of dropped rules.
    pub(in crate::login) fn maintain(&self, adapter: &Arc<Adapter>, catalog: &Catalog) {
        let fetched = || {
            catalog
                .logins
                .rules
                .values()
                .filter_map(LoginRule::jwt)
                .filter(|of| !matches!(of.keys, JwtKeys::Secret(_)))
        };
        self.0
            .lock()
            .retain(|options, _| fetched().any(|of| of == options));
        for options in fetched() {
            let issuer = self.issuer(options);
            if let Ok(mut schedule) = Arc::clone(&issuer.schedule).try_lock_owned()
                && schedule
                    .refresh_at
                    .is_none_or(|at| adapter.host().clock.now() >= at)
            {
                let (own, options) = (Arc::clone(adapter), Arc::clone(options));
                drop(adapter.host().spawn.spawn(
                    "issuer-keys",
                    Box::pin(async move { issuer.refresh(&own, &options, &mut schedule).await }),
                ));
            }
        }
    }

    fn issuer(&self, options: &Arc<JwtOptions>) -> Arc<Issuer> {
        Arc::clone(self.0.lock().entry(Arc::clone(options)).or_default())
    }
}

impl Issuer {
    async fn refresh(&self, adapter: &Adapter, options: &JwtOptions, schedule: &mut Schedule) {
        let clock = &*adapter.host().clock;
        let fetched = within(clock, ANSWER_WITHIN, fetch(adapter, options))
            .await
            .unwrap_or(Err(FetchError::Timeout));
        let was_failing = std::mem::replace(&mut schedule.is_failing, fetched.is_err());
        let pause = fetched
            .as_ref()
            .map_or(RETRY_AFTER, |(_, max_age)| max_age.unwrap_or(REFRESH_EVERY));
        schedule.refresh_at = Some(clock.now() + pause.clamp(RETRY_AFTER, REFRESH_EVERY));
        match fetched {
            Ok((keys, _)) => *self.keys.lock() = keys.into(),
            Err(_) if was_failing => {}
            Err(error) => {
                tracing::warn!(%error, issuer = ?options.issuer, "could not fetch the keys of a token issuer")
            }
        }
    }
}

/// Keys, and for how long they may be cached.
type KeySet = (Vec<Key>, Option<Duration>);

fn fetch<'a>(
    adapter: &Adapter,
    options: &'a JwtOptions,
) -> host::BoxFuture<'a, Result<KeySet, FetchError>> {
    let guard = adapter
        .upstream_context(&adapter.env().storage().view())
        .guard();
    Box::pin(async move {
        let url = if let JwtKeys::Jwks(url) = &options.keys {
            url.clone()
        } else {
            let url = format!(
                "{}/.well-known/openid-configuration",
                options.issuer.trim_end_matches('/')
            );
            let configuration: Value =
                serde_json::from_slice(&http::get(&url, &guard).await?.body)?;
            configuration["jwks_uri"]
                .as_str()
                .filter(|_| configuration["issuer"] == options.issuer)
                .ok_or(FetchError::Configuration)?
                .to_owned()
        };
        let document = http::get(&url, &guard).await?;
        let key_set: Value = serde_json::from_slice(&document.body)?;
        let keys = match key_set["keys"].is_array() {
            true => keys::of_json(&key_set),
            false => keys::of_certificates(&key_set).ok_or(FetchError::NoKeySet)?,
        };
        Ok((keys, document.max_age))
    })
}

//! CREATE and ALTER of secrets and connections. The values of secrets are encrypted here, before
//! anybody else sees them.

use crate::ingest::try_connection;
use catalog::Catalog;
use catalog::external::{External, ExternalKind};
use catalog::logins::{JwtKeys, LoginRule};
use executor::prepare::compile::evaluate_constant;
use executor::transaction::snapshot::known_point;
use planner::statement::{ExternalPlan, SecretValue};
use repr::error::Result;
use repr::{Datum, GlobalId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::login::jwt::check_key_secret;
use session::secrecy;
use session::statement::values::with_values;
use state::command::CatalogOp;
use std::sync::Arc;
use std::time::Duration;

/// As in Materialize.
const VALUE_BYTES_MAX: usize = 512 * 1024;
/// A new environment gets its first key within a second.
const KEY_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn put_external(
    attempt: &Attempt<'_>,
    plan: &ExternalPlan,
    point: &ReadPoint,
    catalog: &Arc<Catalog>,
) -> Result<CatalogOp> {
    let mut external = External::clone(&plan.external);
    if let Some(value) = &plan.value {
        let value = secret_value(attempt, value, catalog);
        let value = value.map_err(secrecy::without_quoted)?;
        if catalog
            .logins
            .rules
            .values()
            .any(|rule| key_secret(rule) == Some(external.id))
        {
            check_key_secret(&external.name, &value, catalog.level)?;
        }
        has_key(attempt.adapter).await?;
        let keys = attempt.adapter.keys().ok_or_else(no_key)?;
        let state = attempt.adapter.env().storage().view();
        let sealed = keys.seal(&state, &external.purpose(), &value);
        let sealed = sealed.map_err(|error| no_key().with_detail(error.to_string()))?;
        external.kind = ExternalKind::Secret(sealed);
    }
    if plan.is_tried {
        try_connection(attempt, point, &external).await?;
    }
    Ok(CatalogOp::PutExternal(Arc::new(external)))
}

/// Checks the KEY SECRET of a new rule. A secret that cannot be read, as after a restore without
/// secrets, is checked when it gets its value.
pub(super) fn check_rule_key(adapter: &Adapter, catalog: &Catalog, rule: &LoginRule) -> Result<()> {
    let Some(secret) = key_secret(rule).and_then(|id| catalog.externals.get(id)) else {
        return Ok(());
    };
    let sealed = adapter.keys().zip(secret.as_secret());
    let value = sealed.and_then(|(keys, sealed)| keys.open(&secret.purpose(), sealed).ok());
    value.map_or(Ok(()), |value| {
        check_key_secret(&secret.name, &value, catalog.level)
    })
}

fn key_secret(rule: &LoginRule) -> Option<GlobalId> {
    match rule.jwt()?.keys {
        JwtKeys::Secret(id) => Some(id),
        JwtKeys::Discovered | JwtKeys::Jwks(_) => None,
    }
}

fn secret_value(
    attempt: &Attempt<'_>,
    value: &SecretValue,
    catalog: &Arc<Catalog>,
) -> Result<Vec<u8>> {
    let mut value = value.0.clone();
    with_values(attempt, catalog, |values| {
        values.put_into_scalar(&mut value);
    });
    let eval = attempt.context.eval_context(catalog);
    let now = known_point(attempt.adapter, attempt.txn).ts;
    evaluate_constant(&value, &[], now, &eval, |datum| match datum {
        Datum::Bytes(bytes) if bytes.len() <= VALUE_BYTES_MAX => Ok(bytes.to_vec()),
        Datum::Bytes(_) => {
            let message = format!("a secret can have at most {VALUE_BYTES_MAX} bytes");
            Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
        }
        _ => Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "a secret cannot be null",
        )),
    })
}

/// Waits until the environment has a key for secrets.
async fn has_key(adapter: &Adapter) -> Result<()> {
    let storage = adapter.env().storage();
    let mut applied = storage.watch_applied();
    let has_one = async {
        while storage.view().members().keys().current == 0 && applied.changed().await.is_ok() {}
    };
    tokio::select! {
        biased;
        () = has_one => Ok(()),
        () = adapter.host().clock.sleep(KEY_WITHIN) => Err(no_key()),
    }
}

fn no_key() -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "this node has no key for secrets yet",
    )
    .with_hint("It gets one when more than half of the nodes can be reached.")
}

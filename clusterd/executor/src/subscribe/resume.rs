//! Decides whether a subscriber's rows are still those of its statement.
//!
//! The changes after a time fit only rows that were computed in the same way. The *identity*
//! hashes the role, the columns, and the query with its views, functions, parameters, settings and
//! values such as `now()` written out. It does not depend on indexes, constraints or the node.
//! Materialized views of the subscription's CLUSTER stay as they are: their history has the
//! difference of a replacement, or else begins after it.
//!
//! A token has a [`Fingerprint`] of the identity, which only a node can make. So a client cannot
//! use a token to read times before it subscribed, which a policy may forbid.

use crate::prepare::compile::{ViewDefinitions, plan_check};
use hmac::{Hmac, KeyInit, Mac};
use optimizer::optimize::CatalogOracle;
use optimizer::transform::inline_views::{KeepViews, inline_views};
use plan::Mir;
use planner::mir::bind_settings;
use planner::plans::{Fingerprint, ResumeToken};
use repr::codec::encode;
use repr::error::Result;
use repr::{RelationDesc, SqlError, Timestamp};
use session::adapter::Adapter;
use session::adapter::subscriptions::{Digest, digest};
use session::settings::Settings;
use session::statement::values::StatementValues;
use sha2::Sha256;
use state::State;

/// The settings that decide the text of values. A client finds retracted rows by their text.
const OUTPUT_SETTINGS: [&str; 5] = [
    "timezone",
    "datestyle",
    "intervalstyle",
    "extra_float_digits",
    "bytea_output",
];

/// `query` relies on no constraint, and has the statement's values and parameters.
pub(super) fn identity(
    query: &Mir,
    desc: &RelationDesc,
    settings: &Settings,
    values: &StatementValues<'_>,
) -> Result<Digest> {
    let (catalog, cluster) = (values.view.catalog, values.view.cluster(None)?.id);
    let (definitions, check) = (ViewDefinitions::of(values, true), plan_check(values.cancel));
    let mut oracle = CatalogOracle::new(catalog, &definitions);
    oracle.check = &check;
    let inputs = catalog.with_inputs(query.depends_on());
    let indexes = inputs.iter().flat_map(|input| catalog.indexes_on(input.id));
    oracle.skipped = indexes.map(|(index, _)| index.id).collect();
    let keep = KeepViews::In { cluster };
    let (mut query, _) = inline_views(query.clone(), &oracle, keep).or_else(|_| {
        // The query is too large without its indexes, so the subscription reads them in any case.
        oracle.skipped.clear();
        inline_views(query.clone(), &oracle, keep)
    })?;
    bind_settings(&mut query, &values.view.eval.format);
    Ok(identity_of(digest(&query), desc, settings))
}

/// `rows` identifies the rows of the query.
pub(super) fn identity_of(rows: Digest, desc: &RelationDesc, settings: &Settings) -> Digest {
    digest(&(
        rows,
        &desc.names,
        settings.role(),
        OUTPUT_SETTINGS.map(|name| settings.known(name)),
    ))
}

/// For a subscriber that gets all changes from `since` on.
pub(super) fn fingerprint(state: &State, identity: Digest, since: Timestamp) -> Fingerprint {
    let mut mac = Hmac::<Sha256>::new_from_slice(state.members().shared_secret())
        .expect("HMAC takes keys of any length");
    mac.update(&encode(0, &("subscription", identity, since)));
    Fingerprint {
        since,
        tag: u64::from_be_bytes(
            *mac.finalize()
                .into_bytes()
                .first_chunk()
                .expect("it has 32 bytes"),
        ),
    }
}

/// Whether a node has issued the token for this identity.
pub(super) fn is_genuine(state: &State, identity: Digest, token: ResumeToken) -> bool {
    token.fingerprint.is_some_and(|shown| {
        shown.since <= token.time && shown == fingerprint(state, identity, shown.since)
    })
}

/// # Errors
/// 22023, as for history that is gone: the client has to start again.
pub(super) async fn check(
    adapter: &Adapter,
    token: ResumeToken,
    identity: Option<Digest>,
) -> Result<()> {
    let is_genuine = identity
        .is_some_and(|identity| is_genuine(&adapter.env().storage().view(), identity, token));
    let reason = if token.fingerprint.is_some() && !is_genuine {
        "its definition, or a value such as now(), has changed"
    } else if token.time > adapter.read_points().join().await?.ts {
        "the token is from another environment"
    } else {
        return Ok(());
    };
    Err(
        SqlError::compacted(format!("cannot resume the subscription: {reason}"))
            .with_hint("Forget the rows, and subscribe without RESUME."),
    )
}

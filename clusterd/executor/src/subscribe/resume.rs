//! Decides whether a subscriber's rows are still those of its statement.
//!
//! The changes after a time fit only rows that were computed in the same way. The *fingerprint*
//! hashes the columns, and the query with its views, functions, parameters, settings and values
//! such as `now()` written out. It does not depend on indexes, constraints or the node.
//! Materialized views of the subscription's CLUSTER stay as they are: their history has the
//! difference of a replacement, or else begins after it.

use crate::prepare::compile::{ViewDefinitions, plan_check};
use optimizer::optimize::CatalogOracle;
use optimizer::transform::inline_views::{KeepViews, inline_views};
use plan::Mir;
use planner::mir::bind_settings;
use planner::plans::ResumeToken;
use repr::codec::encode;
use repr::error::Result;
use repr::{RelationDesc, SqlError};
use session::adapter::Adapter;
use session::settings::Settings;
use session::statement::values::StatementValues;
use xxhash_rust::xxh3::xxh3_64;

/// The settings that decide the text of values. A client finds retracted rows by their text.
const OUTPUT_SETTINGS: [&str; 5] = [
    "timezone",
    "datestyle",
    "intervalstyle",
    "extra_float_digits",
    "bytea_output",
];

/// `query` relies on no constraint, and has the statement's values and parameters.
pub(super) fn fingerprint(
    query: &Mir,
    desc: &RelationDesc,
    settings: &Settings,
    values: &StatementValues<'_>,
) -> Result<u64> {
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
    Ok(xxh3_64(&encode(
        0,
        &(
            &query,
            &desc.names,
            OUTPUT_SETTINGS.map(|name| settings.known(name)),
        ),
    )))
}

/// # Errors
/// 22023, as for history that is gone: the client has to start again.
pub(super) async fn check(
    adapter: &Adapter,
    token: ResumeToken,
    fingerprint: Option<u64>,
) -> Result<()> {
    let reason = if token.fingerprint.is_some() && token.fingerprint != fingerprint {
        "its definition, or a value such as now(), has changed"
    } else if token.time > adapter.read_points.join().await?.ts {
        "the token is from another environment"
    } else {
        return Ok(());
    };
    Err(
        SqlError::compacted(format!("cannot resume the subscription: {reason}"))
            .with_hint("Forget the rows, and subscribe without RESUME."),
    )
}

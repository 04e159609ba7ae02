//! The paths by which a query reads its relations, for EXPLAIN.

use super::arranged::ArrangedInputs;
use super::arranged::PeekContext;
use super::relations::{GatewayRelations, ReadingSession};
use super::{ANY_ANSWER, own_view};
use batch_executor::Relations;
use optimizer::optimize::{BoundPath, SelectExec};
use repr::GlobalId;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use std::time::Duration;

/// How long EXPLAIN waits for views, which may still be being built.
const SNAPSHOTS_WITHIN: Duration = Duration::from_secs(1);

/// One way in which a query reads a table or a view.
#[derive(Clone, Debug)]
pub struct ReadPath {
    pub relation: GlobalId,
    pub method: ReadMethod,
    /// The rows that are expected, unless they cannot be counted on this node.
    pub estimate: Option<u64>,
    /// The rows that a run has read.
    pub rows: Option<u64>,
}

#[derive(Clone, Debug)]
pub enum ReadMethod {
    Scan,
    /// With the name of the index or constraint, unless it is a view's own key.
    Index(Option<String>),
    /// The same on other nodes.
    RemoteIndex(Option<String>),
}

/// The paths that a query would take now, without running it. A lookup of whole keys has none: its
/// plan says all.
pub async fn estimated_paths(
    attempt: &Attempt<'_>,
    exec: &SelectExec,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<ReadPath>> {
    // EXPLAIN needs no values for the parameters.
    let Ok(mut bound) = exec.bind(params, &attempt.context.eval) else {
        return Ok(vec![]);
    };
    bound.fix_time(point.ts);
    let BoundPath::Batch { mir, inputs } = &bound.path else {
        return Ok(vec![]);
    };
    // Only a run has the rows of system relations.
    if mir.depends_on().iter().any(|id| !inputs.contains_key(id)) {
        return Ok(vec![]);
    }
    let opened = tokio::select! {
        biased;
        opened = ArrangedInputs::open(PeekContext::of(attempt), inputs, point.state.catalog(), point.ts) => opened.ok(),
        () = attempt.adapter.host().clock.sleep(SNAPSHOTS_WITHIN) => None,
    };
    let arranged = opened.unwrap_or_else(|| ArrangedInputs::unopened(inputs));
    let (view, check) = (own_view(attempt.txn, point), || attempt.cancel.check());
    let relations = GatewayRelations::new(
        ReadingSession::of(attempt),
        &view,
        inputs,
        &arranged,
        &ANY_ANSWER,
        &check,
    );
    let env = batch_executor::Env {
        relations: &relations as &dyn Relations,
        ctx: &attempt.context.eval_context(view.state.catalog()),
        limits: batch_executor::Limits {
            check: &check,
            ..batch_executor::Limits::NONE
        },
        threads: &batch_executor::Alone,
        time: Some(view.ts),
        paths: attempt.context.settings.path_choice(),
    };
    let paths = host::block_in_place(|| batch_executor::estimate(mir, &env))?;
    let described = paths.into_iter();
    let described = described.filter_map(|(path, rows)| relations.describe(path, Some(rows), None));
    Ok(described.collect())
}

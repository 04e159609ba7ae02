//! Has all nodes index a table's rows in memory for keys that are about to be committed.
//!
//! Otherwise the first write after the commit would build these indexes while it is applied, and
//! the node would answer nobody meanwhile. A node that misses the call still does that.

use super::Env;
use super::transfer::blocking;
use bytes::Bytes;
use futures::future::join_all;
use host::BoxFuture;
use mesh::{Message, Refusal, Request};
use protocol::cluster::{CALL_BYTES_MAX, decode, encode};
use protocol::{Kind, Lane};
use repr::Feature;
use state::NewKeys;
use state::NodeStatus;
use std::sync::Arc;
use std::time::Duration;

/// The largest tail is indexed in about a second.
const INDEXED_WITHIN: Duration = Duration::from_secs(10);

/// Returns when the nodes that answer have the indexes.
pub fn index_everywhere<'a>(env: &'a Env, keys: &'a NewKeys) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let state = env.storage.view();
        if !state.catalog().level.has(Feature::TableLocks) || !keys.are_slow_to_index(&state) {
            return;
        }
        let message = || Message::new(Lane::Control, Kind::NEW_KEYS, encode(keys));
        let nodes = state
            .members()
            .nodes()
            .values()
            .filter(|node| node.status != NodeStatus::Removed);
        let calls = Vec::from_iter(
            nodes.map(|node| env.request_report(node.id, message(), INDEXED_WITHIN)),
        );
        join_all(calls).await;
    })
}

/// Registers the handler.
pub(super) fn serve(env: &Arc<Env>) {
    let served = Arc::clone(env);
    let handle = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
        let env = Arc::clone(&served);
        Box::pin(async move {
            let keys: NewKeys = decode(CALL_BYTES_MAX, &request.body)
                .map_err(|error| Refusal::Malformed(error.to_string()))?;
            let state = env.storage.view();
            let index = move || {
                keys.index(&state);
                Ok(Bytes::new())
            };
            blocking(&env, index).await.map_err(|_| Refusal::Stopping)
        })
    };
    (env.transport).serve_calls(Lane::Control, Kind::NEW_KEYS, Arc::new(handle));
}

//! Passes [requests for recency](connect::recency) to the runners of sources, on any node.

use super::Adapter;
use crate::weak_map::WeakMap;
use bytes::Bytes;
use catalog::session::Session;
use connect::StatusSender;
use host::BoxFuture;
use mesh::{Message, Refusal, Request, Transport};
use protocol::cluster::{CALL_BYTES_MAX, decode, encode};
use protocol::{Kind, Lane};
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which a request is kept. It may have lost its caller.
const REQUEST_WITHIN: Duration = Duration::from_secs(600);

/// The runners of this node, by the sessions of their commits.
#[derive(Default)]
pub struct Runners(WeakMap<Session, StatusSender>);

impl Runners {
    /// The runner gets requests until the result is dropped.
    pub fn register(&self, runner: Session, status: &StatusSender) -> Arc<StatusSender> {
        self.0.get_or_insert(runner, |_| false, || status.clone())
    }
}

impl Adapter {
    /// Whether this runner has confirmed within the time that it has all earlier upstream commits.
    pub async fn request_recency(&self, runner: Session, limit: Duration) -> bool {
        let limit = limit.min(REQUEST_WITHIN);
        if runner.gateway.node != self.gateway.node {
            let message = Message::new(Lane::Peek, Kind::RECENCY, encode(&(runner, limit)));
            let answer = self
                .env
                .transport()
                .call(runner.gateway.node, message, limit)
                .await;
            return answer.is_ok_and(|answer| decode(CALL_BYTES_MAX, &answer).unwrap_or(false));
        }
        let Some(status) = self.runners.0.get(&runner) else {
            return false;
        };
        host::within(&*self.host.clock, limit, connect::recency::request(&status))
            .await
            .is_some()
    }

    pub(super) fn serve_recency(self: &Arc<Self>, transport: &dyn Transport) {
        let adapter = Arc::downgrade(self);
        let handle = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            let adapter = adapter.clone();
            Box::pin(async move {
                let (runner, limit) = decode(CALL_BYTES_MAX, &request.body)
                    .map_err(|error| Refusal::Malformed(error.to_string()))?;
                let adapter = adapter.upgrade().ok_or(Refusal::Stopping)?;
                Ok(encode(&adapter.request_recency(runner, limit).await).into())
            })
        };
        transport.serve_calls(Lane::Peek, Kind::RECENCY, Arc::new(handle));
    }
}

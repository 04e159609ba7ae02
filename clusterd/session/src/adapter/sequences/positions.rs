//! How far sequences have come, as users see it. ENV's state has only the end of the last
//! reservation; the node that holds it knows which number was given out last.

use super::Sequences;
use bytes::Bytes;
use catalog::SequencePosition;
use host::BoxFuture;
use host::Instant;
use mesh::{Message, Refusal, Request};
use protocol::sequences::{RangesCall, RangesReport};
use protocol::{Kind, Lane};
use repr::{Feature, GlobalId};
use state::state::SequenceValue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long ENV's leader may take for a report.
const REPORT_WITHIN: Duration = Duration::from_secs(2);

/// The last report of ENV's leader; empty if it did not answer.
#[derive(Default)]
pub(super) struct LeaderPositions {
    requested: Option<Instant>,
    values: BTreeMap<GlobalId, SequenceValue>,
}

impl Sequences {
    /// The position of the number given out last, if this node or ENV's leader holds the last
    /// reservation; otherwise the end of that reservation. A statement first has to call
    /// [`Sequences::refresh_positions`] or [`Sequences::release`].
    pub fn position(&self, id: GlobalId, value: &SequenceValue) -> SequencePosition {
        let at_leader = || {
            let reported = self.leader_positions.lock().values.get(&id).copied();
            reported.filter(|reported| reported.changed_at >= value.changed_at)
        };
        let used = self.used_here(id, value).or_else(at_leader);
        used.unwrap_or(*value).position
    }

    /// As in [`RangesReport`].
    fn used_here(&self, id: GlobalId, value: &SequenceValue) -> Option<SequenceValue> {
        let held = self.held.read().get(&id).cloned()?;
        let mut held = held.lock();
        held.given.make_final();
        held.forget_before(value.set_at);
        let (first, last) = (held.ranges.front()?, held.ranges.back()?);
        (held.tail(value)? == 0).then_some(SequenceValue {
            position: first.before,
            set_at: last.set_at,
            changed_at: last.reserved_at,
        })
    }

    pub fn refresh_positions(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.ask_leader(RangesCall::Report).await;
        })
    }

    /// Has this node and ENV's leader give their unused numbers of a sequence back.
    pub async fn release(&self, id: GlobalId) {
        self.release_here(id).await;
        if self.ask_leader(RangesCall::Release(id)).await {
            // Without a read point the position is the end of the reservation, which is safe.
            let _ = self.env.read_index().await;
        }
    }

    /// Keeps the leader's report. Returns whether another node leads and has answered.
    async fn ask_leader(&self, call: RangesCall) -> bool {
        let requested = Some(self.host.clock.now());
        let report = self.request_report(call).await;
        let has_answered = report.is_some();
        let mut kept = self.leader_positions.lock();
        // An earlier request of another statement must not replace the answer to a later one.
        if kept.requested <= requested {
            let values = report.unwrap_or_default().0.into_iter().collect();
            *kept = LeaderPositions { requested, values };
        }
        has_answered
    }

    pub(super) async fn request_report(&self, call: RangesCall) -> Option<RangesReport> {
        let env = &self.env;
        if !env.has_feature(Feature::OrderedSequences) {
            return None;
        }
        let leader = env.leader().filter(|leader| *leader != env.node())?;
        let message = Message::new(
            Lane::Control,
            Kind::NUMBER_RANGES,
            Bytes::from(call.encode()),
        );
        let answer = env.request_report(leader, message, REPORT_WITHIN).await?;
        RangesReport::decode(&answer).ok()
    }

    pub(super) async fn serve_ranges(self: Arc<Self>, request: Request) -> Result<Bytes, Refusal> {
        let call = RangesCall::decode(&request.body)
            .map_err(|error| Refusal::Malformed(error.to_string()))?;
        match call {
            RangesCall::Report => {}
            RangesCall::Release(id) => self.release_here(id).await,
            RangesCall::TakeBack(spare) => {
                self.receive_spare(spare);
                return Ok(RangesReport::default().encode().into());
            }
        }
        let view = self.env.storage().view();
        let used = |id| Some((id, self.used_here(id, view.sequence(id)?)?));
        let report = RangesReport(self.held_sequences().into_iter().filter_map(used).collect());
        Ok(report.encode().into())
    }
}

//! Sends heartbeats at a steady rate, however long their answers take.
//!
//! openraft has one heartbeat per follower in flight. So the request is repeated after each
//! heartbeat interval, and the first answer to any of the copies counts.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use openraft::network::RPCTypes;
use openraft::raft::AppendEntriesRequest;

use super::{Appended, Client};
use crate::rpc::{self, RpcKind};
use crate::types::Types;

impl Client {
    pub(super) async fn send_heartbeat(
        &mut self,
        request: AppendEntriesRequest<Types>,
    ) -> Appended {
        let sent = self.admit(&request)?;
        let term = sent.leader.leader_id.term;
        let (clock, timeouts) = (&self.shared.host.clock, &self.shared.timeouts);
        let (interval, timeout) = (timeouts.heartbeat(), timeouts.check_quorum());
        let body = rpc::encode_append(request);
        let send = || {
            let kind = RpcKind::AppendEntries;
            let answer = self.call(kind, body.clone(), timeout, rpc::decode_appended);
            let sent_at = clock.now();
            async move { (sent_at, answer.await) }
        };
        let begun = clock.now();
        let mut copies = FuturesUnordered::from_iter([send()]);
        let mut terms = FuturesUnordered::new();
        let mut repeat = clock.sleep(interval);
        let (sent_at, answer) = loop {
            tokio::select! {
                biased;
                Some(answer) = copies.next() => break answer,
                Some(voted) = terms.next() => {
                    if voted == Ok(term) {
                        self.note_contact(term);
                    }
                }
                () = &mut repeat => {
                    repeat = clock.sleep(interval);
                    self.may_append(term)?;
                    copies.push(send());
                    // A follower answers a heartbeat when its log is synced. While its disk is
                    // slow, it can still say whom it follows.
                    if clock.now().since(begun) > 2 * self.peers.round_trip(self.target) {
                        let kind = RpcKind::VotedTerm;
                        terms.push(self.call(kind, Bytes::new(), interval, rpc::decode_number));
                    }
                }
            }
        };
        let answer = answer.map_err(|e| self.rpc_error(RPCTypes::AppendEntries, timeout, e))?;
        self.shared
            .check_quorum
            .note_heartbeat(self.target, sent_at);
        sent.result(self.accept(sent, answer)?)
    }
}

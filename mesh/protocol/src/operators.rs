//! Measurements of the operators of dataflows. They are sent only when somebody asks for them.
//!
//! These messages are encoded like those of [`cluster`](crate::cluster). Retrying is always safe.

use crate::cluster::PeekAnswer;
use plan::lir::Dataflow;
use repr::{ClusterId, GlobalId, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The most dataflows of one [`MeasureCall`], so that the answer fits into a message.
pub const MEASURED_DATAFLOWS_MAX: usize = 128;

/// Body of a call of [`Kind::MEASURE`](crate::Kind::MEASURE). The answer is a `Vec` with a
/// [`DataflowReport`] for each of these dataflows that the replica runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasureCall {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub dataflows: Vec<GlobalId>,
}

/// The work that a dataflow has done since a replica began to build it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataflowReport {
    pub dataflow: GlobalId,
    /// The hash of the plan that the operators' numbers refer to.
    pub plan_hash: u64,
    /// The dataflow has processed its inputs as they were when it began.
    pub hydrated: bool,
    /// For each worker, its operators by the numbers of [`plan::numbering`]. Operators that run as
    /// a part of another one are missing.
    pub workers: Vec<Vec<OperatorFigures>>,
}

/// One operator on one worker, without its inputs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorFigures {
    pub operator: u32,
    /// Insertions and deletions that it has emitted; `None` if its output is only an arrangement.
    pub rows: Option<u64>,
    /// Updates that its arrangements hold now.
    pub arranged_rows: u64,
    pub busy_ns: u64,
    /// Memory that it holds now.
    pub bytes: u64,
}

/// Body of a call of [`Kind::ANALYZE`](crate::Kind::ANALYZE); the fields are those of
/// [`PeekCall::Query`](crate::cluster::PeekCall::Query). The answer is an [`AnalyzeAnswer`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AnalyzeCall {
    pub cluster: ClusterId,
    pub dataflow: Arc<Dataflow>,
    pub ts: Timestamp,
    pub arity: u64,
    pub bytes_max: u64,
    pub catalog_version: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AnalyzeAnswer {
    pub answer: PeekAnswer,
    /// The report of a replica that has computed the rows, if one has answered in time.
    pub report: Option<(ReplicaId, DataflowReport)>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::encode;
    use std::collections::BTreeMap;

    fn hex(message: &impl Serialize) -> String {
        encode(message).iter().map(|b| format!("{b:02x}")).collect()
    }

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let measure = MeasureCall {
            cluster: ClusterId(7),
            replica: ReplicaId(8),
            dataflows: vec![GlobalId(9)],
        };
        assert_eq!(hex(&measure), "0107080109");
        let dataflow = Dataflow {
            name: String::new(),
            sources: BTreeMap::new(),
            indexes: BTreeMap::new(),
            objects: vec![],
            exports: vec![],
            as_of: None,
            until: None,
        };
        let analyze = AnalyzeCall {
            cluster: ClusterId(7),
            dataflow: Arc::new(dataflow),
            ts: 1,
            arity: 2,
            bytes_max: 3,
            catalog_version: 4,
        };
        assert_eq!(hex(&analyze), "01070000000000000001020304");
        let report = DataflowReport {
            dataflow: GlobalId(9),
            plan_hash: 10,
            hydrated: true,
            workers: vec![vec![OperatorFigures {
                operator: 2,
                rows: Some(3),
                arranged_rows: 4,
                busy_ns: 5,
                bytes: 6,
            }]],
        };
        let answer = AnalyzeAnswer {
            answer: PeekAnswer::Kept { ticket: 3 },
            report: Some((ReplicaId(8), report)),
        };
        assert_eq!(hex(&answer), "0101030108090a010101020103040506");
    }
}

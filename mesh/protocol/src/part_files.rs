//! Messages about the files of parts. They are sent from feature level 2 on.

use std::sync::Arc;

use parts::{Extent, Part, PartId};
use serde::{Deserialize, Serialize};

/// Maximum size of a call or an answer.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// In one [`PartCall::Unused`].
pub const PARTS_MAX: usize = 4096;

/// The answer is a 0 and the result, or a 1 and an encoded `SqlError`.
#[derive(Debug, Serialize, Deserialize)]
pub enum PartCall {
    /// The result is these bytes of the file. The caller checks them.
    Read { id: PartId, extent: Extent },
    /// Succeeds when the node has an intact and durable copy. It fetches one if necessary.
    Store(Arc<Part>),
    /// Asks which of `parts` the node will never read again. The state at index `applied` neither
    /// has nor can get any of them. The result is an encoded `Vec<PartId>`.
    Unused { applied: u64, parts: Vec<PartId> },
}

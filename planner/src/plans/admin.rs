//! Plans of statements about nodes, keys, files and other systems.

use crate::plans::text_column;
use repr::{GlobalId, RelationDesc};
use repr::{Notice, ShardId};
use syntax::ast::{ChangeNode, RotateKeys};

/// A statement about nodes, keys, files or other systems.
#[derive(Clone, Debug, PartialEq)]
pub enum AdminPlan {
    /// DRAIN, UNDRAIN or DROP of a node.
    ChangeNode(ChangeNode),
    RotateKeys(RotateKeys),
    /// The answer is one row: the token.
    CreateJoinToken {
        valid_for_us: u64,
    },
    /// The answer is the file of a backup.
    Backup,
    /// VALIDATE CONNECTION
    Validate(GlobalId),
    Vacuum {
        tables: Vec<GlobalId>,
        is_full: bool,
        notices: Vec<Notice>,
    },
    Reindex(Vec<ShardId>),
}

impl AdminPlan {
    /// The columns of the answer, if the statement returns rows.
    pub fn desc(&self) -> Option<RelationDesc> {
        match self {
            AdminPlan::CreateJoinToken { .. } => Some(text_column("join_token")),
            AdminPlan::ChangeNode(_)
            | AdminPlan::RotateKeys(_)
            | AdminPlan::Backup
            | AdminPlan::Vacuum { .. }
            | AdminPlan::Reindex(_)
            | AdminPlan::Validate(_) => None,
        }
    }
}

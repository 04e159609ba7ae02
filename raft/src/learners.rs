//! Makes the learners of ENV's group cheap for its leader.
//!
//! openraft's leader serves every learner, and it keeps doing so: membership, votes and progress are
//! its own. Only the way of the entries changes:
//! - A learner that is not [in use](usage) gets them in [batches].
//! - A large append is [delivered](delivery) by the learner's [parent](parents), from that node's log.
//!
//! Both affect only cost. A lost message or a failed parent delays a learner, and nothing else.

pub(crate) mod batches;
pub(crate) mod delivery;
pub(crate) mod parents;
pub(crate) mod usage;

pub use usage::InUse;

use crate::machine::Shared;
use crate::{GroupClass, Peers};

/// Whether this node, as a leader, treats the member as this module says.
pub(crate) fn applies_to(shared: &Shared, peers: &dyn Peers, member: u64) -> bool {
    shared.config.class == GroupClass::Env
        && !shared.check_quorum.is_voter(member)
        && peers.accept_learner_requests()
}

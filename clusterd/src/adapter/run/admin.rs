//! Statements about nodes, keys, backups and other systems.

use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::read_point::ReadPoint;
use host::BoxFuture;
use planner::plans::AdminPlan;
use repr::error::Result;

impl Session {
    /// The future is boxed here, so that its code is generated in this crate and not in that of queries.
    pub(crate) fn run_admin<'a>(
        &'a mut self,
        plan: &'a AdminPlan,
        point: &'a ReadPoint,
    ) -> BoxFuture<'a, Result<Output>> {
        Box::pin(async move {
            match plan {
                AdminPlan::Backup => Ok(Output::Backup(self.backup(point)?)),
                AdminPlan::ChangeNode(change) => self.change_node(change, point).await,
                AdminPlan::Validate(connection) => {
                    self.validate_connection(*connection, point).await
                }
                AdminPlan::RenewKeys(renew) => self.renew_keys(*renew, point).await,
                AdminPlan::CreateJoinToken { valid_for_us } => {
                    self.create_join_token(*valid_for_us, plan, point).await
                }
            }
        })
    }
}

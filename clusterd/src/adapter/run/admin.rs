//! Statements about nodes, keys, backups and other systems.

use crate::adapter::run::backup;
use crate::adapter::run::ingest::validate_connection;
use crate::adapter::run::nodes::{change_node, create_join_token, renew_keys};
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::read_point::ReadPoint;
use host::BoxFuture;
use planner::plans::AdminPlan;
use repr::error::Result;

/// The future is boxed here, so that its code is generated in this crate and not in that of queries.
pub(crate) fn run_admin<'a>(
    session: &'a mut Session,
    plan: &'a AdminPlan,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        match plan {
            AdminPlan::Backup => Ok(Output::Backup(backup::backup(&session.adapter, point)?)),
            AdminPlan::ChangeNode(change) => change_node(session, change, point).await,
            AdminPlan::Validate(connection) => {
                validate_connection(session, *connection, point).await
            }
            AdminPlan::RenewKeys(renew) => renew_keys(session, *renew, point).await,
            AdminPlan::CreateJoinToken { valid_for_us } => {
                create_join_token(session, *valid_for_us, plan, point).await
            }
        }
    })
}

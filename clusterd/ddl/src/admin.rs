//! Statements about nodes, keys, files, backups and other systems.

mod maintenance;
pub(crate) mod nodes;

use crate::ingest::validate_connection;
use host::BoxFuture;
use nodes::{change_node, create_join_token, rotate_keys};
use planner::plans::AdminPlan;
use repr::error::Result;
use session::Attempt;
use session::adapter::backup;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::transaction::failure::Failure;

/// The future is boxed here, so that its code is generated in this crate and not in that of
/// queries.
pub fn run_admin<'a>(
    attempt: &'a mut Attempt<'_>,
    plan: &'a AdminPlan,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Result<Output, Failure>> {
    Box::pin(async move {
        Ok(match plan {
            AdminPlan::Backup => Output::Backup(backup::backup(attempt, point)?),
            AdminPlan::ChangeNode(change) => change_node(attempt, change, point).await?,
            AdminPlan::Validate(connection) => {
                validate_connection(attempt, *connection, point).await?
            }
            AdminPlan::RotateKeys(renew) => rotate_keys(attempt, *renew, point).await?,
            AdminPlan::CreateJoinToken { valid_for_us } => {
                create_join_token(attempt, *valid_for_us, plan, point).await?
            }
            AdminPlan::Vacuum {
                tables,
                is_full,
                notices,
            } => {
                attempt.messages.planner_notices(notices);
                maintenance::vacuum(attempt, tables, *is_full, point).await?
            }
            AdminPlan::Reindex(shards) => maintenance::reindex(attempt, shards).await?,
        })
    })
}

//! ALTER NODE, DROP NODE, CREATE JOIN TOKEN, ALTER SYSTEM ROTATE. Nodes are not in the catalog:
//! whether there is such a node is known when the change is made.

use crate::plans::{AdminPlan, Plan};
use crate::session::SessionView;
use crate::statement::ddl::create::duration_us;
use crate::statement::rights::check_superuser;
use repr::{SqlError, SqlState};
use syntax::ast::{ChangeNode, CreateJoinToken, NodeChange, RotateKeys};

const DAY_US: u64 = 24 * 3600 * 1_000_000;
/// How long a join token is valid if nothing is said.
const VALID_FOR_US: u64 = DAY_US;
const VALID_FOR_US_MAX: u64 = 365 * DAY_US;

pub(super) fn change_node(
    session: &SessionView<'_>,
    change: &ChangeNode,
) -> Result<Plan, SqlError> {
    check_superuser(
        session,
        match change.change {
            NodeChange::Drain | NodeChange::Undrain => "alter a node",
            NodeChange::Drop { .. } => "drop a node",
        },
    )?;
    Ok(Plan::Admin(AdminPlan::ChangeNode(change.clone())))
}

pub(super) fn rotate_keys(session: &SessionView<'_>, renew: RotateKeys) -> Result<Plan, SqlError> {
    check_superuser(session, "replace keys of the environment")?;
    Ok(Plan::Admin(AdminPlan::RotateKeys(renew)))
}

pub(super) fn create_join_token(
    session: &SessionView<'_>,
    create: &CreateJoinToken,
) -> Result<Plan, SqlError> {
    check_superuser(session, "create a join token")?;
    let valid_for_us = match &create.valid_for {
        None => VALID_FOR_US,
        Some((text, position)) => {
            let us = duration_us(session, "VALID FOR", text);
            let us = us.map_err(|error| error.at(*position))?;
            if us > VALID_FOR_US_MAX {
                let message = "a join token is valid for at most 365 days";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).at(*position));
            }
            us
        }
    };
    Ok(Plan::Admin(AdminPlan::CreateJoinToken { valid_for_us }))
}

#[cfg(test)]
mod tests {
    use crate::session::NoSettings;
    use crate::{ParamTypes, SessionView, plan_statement};
    use catalog::Role;
    use plan::scalar::EvalCtx;
    use state::{Command, State};
    use std::sync::Arc;
    use syntax::parse::parse;

    #[test]
    fn only_superusers_change_what_concerns_everybody() {
        let mut state = State::new();
        let superusers = vec!["root".to_owned()];
        state.apply(
            1,
            &Command::Init {
                environment: 1,
                generation: 0,
                wall_us: 1,
                superusers,
            },
        );
        let mut catalog = state.catalog().as_ref().clone();
        let id = repr::RoleId(20_000);
        let role = Role {
            id,
            name: "guest".into(),
            superuser: false,
        };
        catalog.roles.insert(id, Arc::new(role));
        let eval = EvalCtx::default();
        let plan = |user: &str, sql: &str| {
            let view = SessionView {
                catalog: &catalog,
                database: "clusterd",
                search_path: &[],
                temporary: None,
                current_user: user,
                session_user: user,
                cluster: "quickstart",
                backend_pid: 1,
                version: "",
                eval: &eval,
                settings: &NoSettings,
            };
            let parsed = parse(sql).unwrap().remove(0);
            plan_statement(
                &view,
                &parsed.statement,
                &parsed.clauses,
                &mut ParamTypes::forbidden(),
            )
        };
        for sql in [
            "create cluster c",
            "alter cluster quickstart set (replication factor 2)",
            "alter cluster quickstart rename to c",
            "drop cluster quickstart",
            "alter node 1 drain",
            "drop node 1",
            "create join token",
            "alter system rotate secrets key",
            "alter system rotate mesh authority",
            "backup to stdout",
        ] {
            assert!(plan("root", sql).is_ok(), "{sql}");
            assert_eq!(
                plan("guest", sql).unwrap_err().sqlstate,
                repr::SqlState::INSUFFICIENT_PRIVILEGE,
                "{sql}"
            );
        }
    }
}

//! CREATE and ALTER of secrets and connections. The values of secrets are encrypted here, before
//! anybody else sees them.

use crate::adapter::prepare::compile::evaluate_constant;
use crate::adapter::session::{Session, secrecy};
use crate::adapter::transaction::read_point::ReadPoint;
use catalog::Catalog;
use catalog::external::{External, ExternalKind};
use planner::statement::{ExternalPlan, SecretValue};
use repr::error::Result;
use repr::{Datum, SqlError, SqlState};
use state::command::CatalogOp;
use std::sync::Arc;
use std::time::Duration;

/// As in Materialize.
const VALUE_BYTES_MAX: usize = 512 * 1024;
/// A new environment gets its first key within a second.
const KEY_WITHIN: Duration = Duration::from_secs(5);

impl Session {
    pub(super) async fn put_external(
        &self,
        plan: &ExternalPlan,
        point: &ReadPoint,
        catalog: &Arc<Catalog>,
    ) -> Result<CatalogOp> {
        let mut external = External::clone(&plan.external);
        if let Some(value) = &plan.value {
            let value = self.secret_value(value, catalog);
            let value = value.map_err(secrecy::without_quoted)?;
            self.has_key().await?;
            let keys = self.adapter.keys.get().ok_or_else(no_key)?;
            let state = self.adapter.env.storage().view();
            let sealed = keys.seal(&state, &external.purpose(), &value);
            let sealed = sealed.map_err(|error| no_key().with_detail(error.to_string()))?;
            external.kind = ExternalKind::Secret(sealed);
        }
        if plan.is_tried {
            self.try_connection(point, &external).await?;
        }
        Ok(CatalogOp::PutExternal(Arc::new(external)))
    }

    fn secret_value(&self, value: &SecretValue, catalog: &Arc<Catalog>) -> Result<Vec<u8>> {
        let mut value = value.0.clone();
        let planner = self.planner();
        planner.with_values(catalog, |values| {
            values.put_into_scalar(&mut value);
        });
        let eval = self.context.eval_context(catalog);
        let now = self.known_point().ts;
        evaluate_constant(&value, &[], now, &eval, |datum| match datum {
            Datum::Bytes(bytes) if bytes.len() <= VALUE_BYTES_MAX => Ok(bytes.to_vec()),
            Datum::Bytes(_) => {
                let message = format!("a secret can have at most {VALUE_BYTES_MAX} bytes");
                Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
            }
            _ => Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "a secret cannot be null",
            )),
        })
    }

    /// Waits until the environment has a key for secrets.
    async fn has_key(&self) -> Result<()> {
        let storage = self.adapter.env.storage();
        let mut applied = storage.watch_applied();
        let has_one = async {
            while storage.view().keys().current == 0 && applied.changed().await.is_ok() {}
        };
        tokio::select! {
            biased;
            () = has_one => Ok(()),
            () = self.adapter.host.clock.sleep(KEY_WITHIN) => Err(no_key()),
        }
    }
}

fn no_key() -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "this node has no key for secrets yet",
    )
    .with_hint("It gets one when more than half of the nodes can be reached.")
}

//! Carries out the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bootstrap::Token;
use host::metrics::{IntCounter, counter};
use host::{BoxFuture, Host};
use orchestrator::{Call, CoreChange, Orchestrator, Service, ServiceId, TokenText};
use repr::error::Result;
use repr::{NodeId, SqlError};
use state::{Command, NodeOp, State};

use crate::decide::{Health, Observation, Step, decide, usable_hash};
use crate::{pool, slots};

const CALL_WITHIN: Duration = Duration::from_secs(15);
/// An unused token is replaced after ten minutes.
const TOKEN_VALID_US: u64 = 600_000_000;
const NO_ORCHESTRATOR: &str = "the environment's leader runs without --orchestrator";

/// The operations of ENV's leader that a round needs.
pub trait Leader: Send + Sync {
    /// A state with all that was committed before the call.
    fn read(&self) -> BoxFuture<'_, Result<Arc<State>>>;

    fn health(&self) -> Health;

    /// Fails if this node no longer leads. The state machine may still refuse the command.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<()>>;

    /// Returns at once. [`Health`] has the progress.
    fn drop_node(&self, node: NodeId);
}

pub struct Provisioner {
    host: Host,
    leader: Arc<dyn Leader>,
    orchestrator: Option<Arc<dyn Orchestrator>>,
    /// Used again while they are valid, so that failing calls do not fill the state with tokens.
    tokens: BTreeMap<Invitee, TokenText>,
    apply_errors: BTreeMap<ServiceId, String>,
    /// The errors of the last round, which are not logged again.
    logged: BTreeSet<String>,
    failures: IntCounter,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Invitee {
    Service(ServiceId),
    Slot(String),
}

impl Provisioner {
    /// Without an orchestrator it only says why pooled replicas wait, and removes unused nodes.
    pub fn new(
        host: Host,
        leader: Arc<dyn Leader>,
        orchestrator: Option<Arc<dyn Orchestrator>>,
    ) -> Provisioner {
        Provisioner {
            host,
            leader,
            orchestrator,
            tokens: BTreeMap::new(),
            apply_errors: BTreeMap::new(),
            logged: BTreeSet::new(),
            failures: counter(
                "clusterd_orchestrator_failed_rounds_total",
                "rounds of ENV's leader in which a call of the orchestrator failed",
            ),
        }
    }

    /// Returns whether something is pending, so that the next round should come soon.
    ///
    /// # Errors
    /// If this node no longer leads. Failed calls of the orchestrator are logged.
    pub async fn round(&mut self) -> Result<bool> {
        let state = self.leader.read().await?;
        let listing = self
            .call(self.orchestrator.as_ref().map(|o| o.list()))
            .await;
        let (health, errors) = (self.leader.health(), std::mem::take(&mut self.apply_errors));
        let steps = decide(&Observation {
            state: &state,
            listing: listing.as_ref(),
            health: &health,
            errors: &errors,
        });
        let mut slots = listing
            .iter()
            .flat_map(|of| &of.core)
            .flat_map(|core| core.slots.values());
        let is_pending = !steps.is_empty()
            || listing.is_err()
            || health.dropping.is_some()
            || slots.any(slots::is_pending)
            || pool::wanted_services(&state)
                .keys()
                .any(|id| pool::node_of(&state, *id).is_none());
        self.tokens
            .retain(|_, token| usable_hash(&state, token).is_some());
        let mut errors = BTreeSet::from_iter(listing.err());
        for step in steps {
            errors.extend(self.carry_out(&state, step).await?);
        }
        for error in errors.difference(&self.logged) {
            tracing::warn!(error, "a call of the orchestrator failed");
        }
        self.failures.inc_by(u64::from(!errors.is_empty()));
        self.logged = errors;
        Ok(is_pending)
    }

    /// Returns the error of the orchestrator, if there is one.
    async fn carry_out(&mut self, state: &State, step: Step) -> Result<Option<String>> {
        Ok(match step {
            Step::Propose(command) => self.leader.propose(command).await.map(|()| None)?,
            Step::Apply(service) => self.apply(&service).await,
            Step::InviteService(service) => {
                let token = Some(self.token(state, Invitee::Service(service.id)).await?);
                self.apply(&Service { token, ..service }).await
            }
            Step::Delete(id) => {
                tracing::debug!(service = %id, "deleting a pool node");
                self.call(self.orchestrator.as_ref().map(|o| o.delete(id)))
                    .await
                    .err()
            }
            Step::InviteSlot(slot) => {
                let token = Some(self.token(state, Invitee::Slot(slot.clone())).await?);
                self.change_core(&CoreChange::SetToken { slot, token })
                    .await
            }
            Step::ChangeCore(change) => self.change_core(&change).await,
            Step::DropNode(node) => {
                self.leader.drop_node(node);
                None
            }
        })
    }

    async fn apply(&mut self, service: &Service) -> Option<String> {
        let error = self
            .call(self.orchestrator.as_ref().map(|o| o.apply(service)))
            .await
            .err()?;
        self.apply_errors.insert(service.id, error.clone());
        Some(error)
    }

    async fn change_core(&self, change: &CoreChange) -> Option<String> {
        if let CoreChange::DeleteVolume { slot, uid } = change {
            tracing::info!(slot, uid, "deleting the volume of a removed node");
        }
        self.call(self.orchestrator.as_ref().map(|o| o.change_core(change)))
            .await
            .err()
    }

    async fn token(&mut self, state: &State, invitee: Invitee) -> Result<TokenText> {
        if let Some(token) = self.tokens.get(&invitee) {
            return Ok(token.clone());
        }
        let authority = state
            .members()
            .authority_certificate()
            .ok_or_else(|| SqlError::internal("the environment has no authority yet"))?;
        let (token, hash) = Token::join(&self.host, authority);
        let expires_us = state.last_ts() + TOKEN_VALID_US;
        let op = match &invitee {
            &Invitee::Service(service) => {
                tracing::info!(%service, "starting a pool node");
                NodeOp::ServiceToken {
                    service,
                    hash,
                    expires_us,
                }
            }
            Invitee::Slot(slot) => {
                tracing::info!(slot, "offering a join token");
                NodeOp::Token { hash, expires_us }
            }
        };
        self.leader.propose(Command::Node(op)).await?;
        let token = TokenText(token.to_string());
        self.tokens.insert(invitee, token.clone());
        Ok(token)
    }

    /// The error is the text that users see.
    async fn call<T>(&self, call: Option<Call<'_, T>>) -> Result<T, String> {
        let call = call.ok_or(NO_ORCHESTRATOR)?;
        tokio::select! {
            biased;
            result = call => result.map_err(|error| error.to_string()),
            () = self.host.clock.sleep(CALL_WITHIN) => Err("the orchestrator does not answer".to_owned()),
        }
    }
}

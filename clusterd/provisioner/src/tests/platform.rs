//! The simulated orchestrator, and a leader's connection to it and to ENV.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;

use futures::future::poll_fn;
use host::BoxFuture;
use orchestrator::{
    Call, Core, CoreChange, Error, Listing, Orchestrator, Service, ServiceId, ServiceStatus,
};
use parking_lot::Mutex;
use repr::{NodeId, SqlError};
use state::{Command, NodeStatus, State};

use super::world::World;
use crate::{Health, Leader};

#[derive(Clone, Debug, Default)]
pub struct Platform {
    pub services: BTreeMap<ServiceId, ServiceStatus>,
    pub core: Core,
    /// The node whose data is on the volume of a service or slot, by the name of that.
    pub data: BTreeMap<String, NodeId>,
}

#[derive(Clone)]
pub enum Request {
    Apply(Service),
    Delete(ServiceId),
    ChangeCore(CoreChange),
}

impl Platform {
    /// A service consists of several objects, so a request may take effect in part.
    pub fn handle(&mut self, request: Request, is_complete: bool, state: &State) {
        match request {
            Request::Apply(service) => {
                let status = self.services.entry(service.id).or_default();
                status.token = service.token.or(status.token.take());
                status.is_complete |= is_complete;
            }
            Request::Delete(id) => {
                for cluster in state.catalog().clusters.values() {
                    assert!(!cluster.replicas.contains(&id.replica), "{id} is wanted");
                    assert!(
                        state
                            .members()
                            .replica_nodes(cluster.id, id.replica)
                            .is_empty(),
                        "{id} serves"
                    );
                }
                self.delete_data(&id.to_string(), state);
                if self.services.remove(&id).is_some() && !is_complete {
                    self.services.insert(id, ServiceStatus::default());
                }
            }
            Request::ChangeCore(change) => self.change_core(change, state),
        }
    }

    fn change_core(&mut self, change: CoreChange, state: &State) {
        let slots = &mut self.core.slots;
        match change {
            CoreChange::SetToken { slot, token } => slots.get_mut(&slot).unwrap().token = token,
            CoreChange::SetVolumeOwner { slot, uid, owner } => {
                if let Some(volume) = slots
                    .get_mut(&slot)
                    .unwrap()
                    .volume
                    .as_mut()
                    .filter(|of| of.uid == uid)
                {
                    volume.owner = Some(owner);
                }
            }
            CoreChange::DeleteVolume { slot, uid } => {
                if slots
                    .get_mut(&slot)
                    .unwrap()
                    .volume
                    .take_if(|of| of.uid == uid)
                    .is_some()
                {
                    self.delete_data(&slot, state);
                }
            }
            CoreChange::Publish(status) => self.core.published = Some(status),
        }
    }

    fn delete_data(&mut self, name: &str, state: &State) {
        if let Some(node) = self.data.remove(name) {
            assert_eq!(
                state.members().nodes()[&node].status,
                NodeStatus::Removed,
                "{name} is deleted"
            );
        }
    }
}

pub struct SimClient {
    pub world: Arc<Mutex<World>>,
    pub term: u64,
}

impl SimClient {
    fn between_pauses<'a, T: Send>(
        &'a self,
        effect: impl FnOnce(&mut World) -> T + Send + 'a,
    ) -> BoxFuture<'a, T> {
        Box::pin(async move {
            pause().await;
            let result = effect(&mut self.world.lock());
            pause().await;
            result
        })
    }

    fn send(&self, request: Request) -> Call<'_, ()> {
        self.between_pauses(|world| {
            let (is_lost, is_complete) = (world.fault(), !world.fault());
            if world.fault() {
                world.late.push(request.clone());
            }
            if !is_lost {
                world.platform.handle(request, is_complete, &world.state);
            }
            if is_lost || !is_complete || world.fault() {
                Err(failure())
            } else {
                Ok(())
            }
        })
    }

    fn check_term(&self, world: &World) -> Result<(), SqlError> {
        (world.term == self.term)
            .then_some(())
            .ok_or_else(SqlError::conflict)
    }
}

impl Orchestrator for SimClient {
    fn list(&self) -> Call<'_, Listing> {
        self.between_pauses(|world| {
            let Platform { services, core, .. } = world.platform.clone();
            if world.fault() {
                Err(failure())
            } else {
                Ok(Listing {
                    services,
                    core: Some(core),
                })
            }
        })
    }

    fn apply<'a>(&'a self, service: &'a Service) -> Call<'a, ()> {
        self.send(Request::Apply(service.clone()))
    }

    fn delete(&self, id: ServiceId) -> Call<'_, ()> {
        self.send(Request::Delete(id))
    }

    fn change_core<'a>(&'a self, change: &'a CoreChange) -> Call<'a, ()> {
        self.send(Request::ChangeCore(change.clone()))
    }
}

impl Leader for SimClient {
    fn read(&self) -> BoxFuture<'_, Result<Arc<State>, SqlError>> {
        self.between_pauses(|world| {
            self.check_term(world)
                .map(|()| Arc::new(world.state.clone()))
        })
    }

    fn health(&self) -> Health {
        self.world.lock().health.clone()
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<(), SqlError>> {
        self.between_pauses(move |world| {
            self.check_term(world).map(|()| _ = world.commit(&command))
        })
    }

    fn drop_node(&self, node: NodeId) {
        let mut world = self.world.lock();
        if self.check_term(&world).is_ok() {
            world.health.dropping = Some(node);
        }
    }
}

fn pause() -> impl Future<Output = ()> {
    let mut poll = Poll::Pending;
    poll_fn(move |_| std::mem::replace(&mut poll, Poll::Ready(())))
}

fn failure() -> Error {
    Error {
        action: "call".to_owned(),
        source: "an injected fault".into(),
    }
}

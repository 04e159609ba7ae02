//! Forms an environment with other founders: [`crate::formation`] decides, this communicates and
//! writes.

use crate::apart::too_far_ahead;
use crate::data_dir::ClaimedDir;
use crate::formation::{Formation, Step};
use crate::hex;
use crate::invitation::{Invitation, JoinFailed, PrintHook, SAY_EVERY, label, settle};
use crate::keys::{KeyFiles, Promise, PromisedFounder, Record};
use crate::member;
use crate::token::Secret;
use crate::wire::{
    self, Admitted, Authenticated, BootstrapRequest, Founder, FounderHello, MeetReply, Reply,
};
use bytes::Bytes;
use host::{BoxFuture, Host, Instant, TaskHandle};
use mesh::ca::NodeKey;
use mesh::join::{JoinHandler, JoinListener, JoinRequest, Role};
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// Pause between two requests to one node.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// Pause between two lookups of a name.
const LOOK_UP_EVERY: Duration = Duration::from_secs(1);
/// Limit on the names that are tried, including those that other founders have told.
const ADDRESSES_MAX: usize = 128;
/// A node that gives up still answers for this long, so that the others learn the reason.
const LINGER: Duration = Duration::from_secs(2);

/// Runs until this node is a member of a new environment. `expect` founders have `secret`.
pub(crate) async fn form(
    host: &Host,
    dir: &mut ClaimedDir,
    socket: UdpSocket,
    invitation: &Invitation,
    (secret, expect): (Secret, u32),
    say: PrintHook,
) -> Result<(), JoinFailed> {
    let files = KeyFiles::of(host, dir.path())?;
    let key = files.node_key(host)?;
    let agreed = promised(host, dir, &files, &secret, expect)?;
    let me = Founder {
        public_key: key.public_key().to_vec(),
        address: invitation.advertise.clone(),
    };
    let formation = Formation::new(me, host.rng.next_u64(), expect, agreed);
    let founder = Arc::new(FormationContext {
        host: host.clone(),
        hash: secret.hash(),
        state: Mutex::new(State {
            formation,
            outcome: None,
            unresolved: BTreeMap::new(),
            troubles: BTreeMap::new(),
        }),
        changed: Notify::new(),
    });
    let handler: Arc<dyn JoinHandler> = Arc::new(Answers(founder.clone()));
    let listener = JoinListener::start(socket, &key, host, handler)?;
    let listener = Arc::new(listener.held_at(invitation.held_at));
    let mut asking = ContactTasks::default();
    let formed = run(
        &founder,
        dir,
        (&files, &key),
        &listener,
        invitation,
        &mut asking,
        say,
    )
    .await;
    if formed.is_err() {
        host.clock.sleep(LINGER).await;
    }
    drop(asking);
    listener.close().await;
    formed
}

/// The set that an earlier start has agreed to.
fn promised(
    host: &Host,
    dir: &ClaimedDir,
    files: &KeyFiles,
    secret: &Secret,
    expect: u32,
) -> Result<Option<Vec<Founder>>, JoinFailed> {
    let Some(Record { token, promise }) = files.record(host)? else {
        return Ok(None);
    };
    let other = || JoinFailed::OtherPromise {
        path: dir.path().to_owned(),
    };
    let members = match promise {
        Promise::Form(members) => members,
        Promise::Join => return Err(other()),
    };
    if token != hex::encode(&secret.hash()) || members.len() != expect as usize {
        return Err(other());
    }
    let founder = |member: PromisedFounder| {
        Some(Founder {
            public_key: hex::decode(&member.public_key).ok()?,
            address: member.address,
        })
    };
    let members: Option<_> = members.into_iter().map(founder).collect();
    members.ok_or_else(other).map(Some)
}

fn record(hash: &[u8], members: &[Founder]) -> Record {
    let promised = |founder: &Founder| PromisedFounder {
        public_key: hex::encode(&founder.public_key),
        address: founder.address.clone(),
    };
    Record {
        token: hex::encode(hash),
        promise: Promise::Form(members.iter().map(promised).collect()),
    }
}

async fn run(
    context: &Arc<FormationContext>,
    dir: &mut ClaimedDir,
    (files, key): (&KeyFiles, &NodeKey),
    listener: &Arc<JoinListener>,
    invitation: &Invitation,
    asking: &mut ContactTasks,
    say: PrintHook,
) -> Result<(), JoinFailed> {
    let host = &context.host;
    let mut said: Option<Instant> = None;
    loop {
        asking.begin(context, listener, &invitation.addresses);
        let now = host.clock.now();
        let (outcome, step) = {
            let mut state = context.state();
            (state.outcome.take(), state.formation.step(now))
        };
        match outcome {
            Some(Outcome::Admitted(admitted, address)) => {
                return settle(host, dir, key, &admitted, &address);
            }
            Some(Outcome::Void(reason, address)) => {
                return Err(JoinFailed::Refused { address, reason });
            }
            None => {}
        }
        match step {
            Step::Wait => {}
            Step::Agree(members) => {
                files.keep_record(host, &record(&context.hash, &members))?;
                context.state().formation.agree(members);
                continue;
            }
            Step::Found(members) => return Ok(member::found(host, dir, key, &members)?),
            Step::Fail(failure) => return Err(failure.into()),
        }
        if said.is_none_or(|said| now.since(said) >= SAY_EVERY) {
            said = Some(now);
            say(&context.state().status(now));
        }
        tokio::select! {
            biased;
            () = context.changed.notified() => {}
            () = host.clock.sleep(ASK_EVERY) => {}
        }
    }
}

/// Shared by the listener, the tasks that send requests, and the decision.
struct FormationContext {
    host: Host,
    hash: [u8; 32],
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    formation: Formation,
    outcome: Option<Outcome>,
    /// Names that could not be looked up, with the errors.
    unresolved: BTreeMap<String, String>,
    /// Nodes that gave no answer or refused, with the reasons.
    troubles: BTreeMap<String, String>,
}

/// The final answer of another founder, and that founder's address.
enum Outcome {
    Admitted(Admitted, String),
    Void(String, String),
}

impl State {
    fn status(&self, now: Instant) -> String {
        let mut text = self.formation.waits_for(now);
        for (address, trouble) in self.unresolved.iter().chain(&self.troubles) {
            text.push_str(&format!("\n  {address}: {trouble}"));
        }
        text
    }
}

impl FormationContext {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record_hello(&self, hello: FounderHello) {
        let clock = &self.host.clock;
        let ahead = too_far_ahead(hello.wall_us, clock.wall_us());
        self.state()
            .formation
            .record_hello(clock.now(), hello, ahead);
        self.changed.notify_one();
    }

    fn hello(&self) -> FounderHello {
        let clock = &self.host.clock;
        self.state().formation.hello(clock.now(), clock.wall_us())
    }

    fn answer(&self, request: JoinRequest) -> Result<Bytes, String> {
        let JoinRequest { binding, body, .. } = request;
        let ask = wire::decode(&body).map_err(|error| error.to_string())?;
        match ask {
            BootstrapRequest::Meet(said) => {
                if !said.is_proven(binding, &self.hash, Role::Asking) {
                    return Err("its token is not the one of this node".to_owned());
                }
                let hello = said.decode().map_err(|error| error.to_string())?;
                self.record_hello(hello);
                let reply = MeetReply::Hello(self.hello());
                let said = Authenticated::new(&reply, binding, &self.hash, Role::Answering);
                Ok(wire::encode(&Reply::Met(said)).into())
            }
            BootstrapRequest::Authority | BootstrapRequest::Join(_) => {
                Ok(wire::encode(&Reply::Busy(
                    "this node is in no environment yet, it waits for other founders".to_owned(),
                ))
                .into())
            }
        }
    }

    fn note_look_up(&self, name: &str, found: Result<(), String>) {
        note(&mut self.state().unresolved, name, found);
    }

    fn note(&self, address: &str, asked: Result<(), String>) {
        note(&mut self.state().troubles, address, asked);
    }

    /// Sends one request to the node at `at`, which the user knows as `address`. `Err` is a message
    /// for the user.
    async fn ask(
        &self,
        listener: &JoinListener,
        at: SocketAddr,
        address: &str,
    ) -> Result<(), String> {
        let connection = listener.dial(at).await;
        let connection = connection.map_err(|error| error.to_string())?;
        let binding = connection.binding();
        let said = Authenticated::new(&self.hello(), binding, &self.hash, Role::Asking);
        let answer = connection
            .ask(&wire::encode(&BootstrapRequest::Meet(said)))
            .await;
        let answer = answer.map_err(|error| error.to_string())?;
        let unreadable = |error| format!("its answer cannot be read: {error}");
        let said = match wire::decode(&answer).map_err(unreadable)? {
            Reply::Met(said) => said,
            Reply::Busy(reason) | Reply::Refused(reason) => return Err(reason),
            Reply::Authority(_) | Reply::Admitted(_) => {
                return Err("its answer is unexpected".to_owned());
            }
        };
        if !said.is_proven(binding, &self.hash, Role::Answering) {
            connection.reject("its token is not the one of the node that asks");
            return Err("its token is not the one of this node".to_owned());
        }
        let outcome = match said.decode().map_err(unreadable)? {
            MeetReply::Hello(hello) => {
                self.record_hello(hello);
                return Ok(());
            }
            MeetReply::Admitted(admitted) => Outcome::Admitted(admitted, address.to_owned()),
            MeetReply::Void(reason) => Outcome::Void(reason, address.to_owned()),
        };
        self.state().outcome = Some(outcome);
        self.changed.notify_one();
        Ok(())
    }
}

fn note(troubles: &mut BTreeMap<String, String>, of: &str, outcome: Result<(), String>) {
    match outcome {
        Ok(()) => troubles.remove(of),
        Err(trouble) => troubles.insert(of.to_owned(), trouble),
    };
}

/// Answers other founders.
struct Answers(Arc<FormationContext>);

impl JoinHandler for Answers {
    fn answer(&self, request: JoinRequest) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(std::future::ready(self.0.answer(request)))
    }
}

/// A task for each name. Dropping this ends them.
#[derive(Default)]
struct ContactTasks(BTreeMap<String, TaskHandle>);

impl ContactTasks {
    fn begin(
        &mut self,
        context: &Arc<FormationContext>,
        listener: &Arc<JoinListener>,
        addresses: &[String],
    ) {
        let named = context.state().formation.addresses();
        for address in addresses.iter().chain(&named) {
            if self.0.contains_key(address) || self.0.len() >= ADDRESSES_MAX {
                continue;
            }
            let task = keep_looking(context.clone(), listener.clone(), address.clone());
            let task = context.host.spawn.spawn("join-look-up", Box::pin(task));
            self.0.insert(address.clone(), task);
        }
    }
}

impl Drop for ContactTasks {
    fn drop(&mut self) {
        self.0.values().for_each(TaskHandle::abort);
    }
}

/// A task for each node that a name stands for. Dropping this ends them.
struct Resolved {
    context: Arc<FormationContext>,
    name: String,
    nodes: BTreeMap<SocketAddr, TaskHandle>,
}

impl Resolved {
    /// Starts and ends tasks, so that there is one for each node in `found`.
    fn follow(&mut self, found: &[SocketAddr], listener: &Arc<JoinListener>) {
        let gone: Vec<SocketAddr> = self.nodes.keys().copied().collect();
        for at in gone.into_iter().filter(|at| !found.contains(at)) {
            self.end(at);
        }
        for at in found {
            if !self.nodes.contains_key(at) {
                let task = keep_asking(
                    self.context.clone(),
                    listener.clone(),
                    *at,
                    label(&self.name, *at),
                );
                let spawn = &self.context.host.spawn;
                let task = spawn.spawn("join-ask", Box::pin(task));
                self.nodes.insert(*at, task);
            }
        }
    }

    fn end(&mut self, at: SocketAddr) {
        if let Some(task) = self.nodes.remove(&at) {
            task.abort();
            self.context.note(&label(&self.name, at), Ok(()));
        }
    }
}

impl Drop for Resolved {
    fn drop(&mut self) {
        self.nodes.values().for_each(TaskHandle::abort);
    }
}

/// Sends requests to all nodes that a name stands for: it may be one name for all founders, and
/// more of them may appear.
async fn keep_looking(context: Arc<FormationContext>, listener: Arc<JoinListener>, name: String) {
    let mut resolved = Resolved {
        context: context.clone(),
        name: name.clone(),
        nodes: BTreeMap::new(),
    };
    loop {
        let found = listener.look_up(&name).await;
        // If the lookup fails, the nodes that were found before may still be there.
        if let Ok(found) = &found {
            resolved.follow(found, &listener);
        }
        context.note_look_up(&name, found.map(drop).map_err(|error| error.to_string()));
        context.host.clock.sleep(LOOK_UP_EVERY).await;
    }
}

async fn keep_asking(
    context: Arc<FormationContext>,
    listener: Arc<JoinListener>,
    at: SocketAddr,
    address: String,
) {
    loop {
        let asked = context.ask(&listener, at, &address).await;
        context.note(&address, asked);
        context.host.clock.sleep(ASK_EVERY).await;
    }
}

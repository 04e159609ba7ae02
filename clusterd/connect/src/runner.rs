//! Keeps a source running: connects, copies if nothing was copied yet, follows the changes, and begins again when the connection breaks.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use crate::postgres::{self, Followed, Source, Surroundings};
use crate::{Claim, Error, State, StatusSender, TableId, Target, TargetError};

/// The first pause after an error. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// How a run ended.
#[derive(Debug)]
pub enum Ended {
    /// The source has no tables.
    Idle,
    /// See [`TargetError::Deposed`].
    Deposed,
    /// A person has to do something first: see [`Error::hint`].
    Failed(Error),
}

/// Runs a source until another run takes over, or nothing but a person can help. Errors that may pass only interrupt it: `status` shows them.
///
/// It is a single future: whoever drops it ends everything that it does, at any point. The next run continues exactly where the last commit was.
pub async fn run(
    source: Source,
    target: Arc<dyn Target>,
    clock: Arc<dyn Clock>,
    status: StatusSender,
) -> Ended {
    let surroundings = Surroundings {
        source: &source,
        target: &*target,
        status: &status,
        clock: &clock,
    };
    match work(surroundings).await {
        Ok(()) => {
            status.send_modify(|status| {
                status.enter(State::Idle);
                status.behind_since_us = None;
            });
            Ended::Idle
        }
        Err(Error::Target(TargetError::Deposed)) => Ended::Deposed,
        Err(error) => {
            show(surroundings, State::Failed, &error);
            Ended::Failed(error)
        }
    }
}

/// Works until there is nothing to do, or until a final error.
async fn work(surroundings: Surroundings<'_>) -> Result<(), Error> {
    let mut pause = PAUSE_MIN;
    let mut claim = loop {
        match surroundings.target.claim().await {
            Ok(claim) => break claim,
            Err(error) => interrupted(surroundings, error.into(), &mut pause).await?,
        }
    };
    loop {
        let before = claim.position;
        let error = match postgres::follow(surroundings, &mut claim).await {
            Ok(Followed::Copied) => continue,
            Ok(Followed::Nothing) if claim.failed.is_empty() => return Ok(()),
            Ok(Followed::Nothing) => return Err(Error::AllTablesFailed),
            Err(error) => error,
        };
        surroundings.target.unstage().await;
        if claim.position != before {
            pause = PAUSE_MIN;
        }
        if let Err(error) = give_up(surroundings, &mut claim, error).await {
            interrupted(surroundings, error, &mut pause).await?;
        }
    }
}

/// Gives up the tables that an error has spoiled, so that the others can go on. Returns the error if it concerns no tables.
async fn give_up(
    surroundings: Surroundings<'_>,
    claim: &mut Claim,
    error: Error,
) -> Result<(), Error> {
    let awaits_copy = surroundings.source.tables.len() > claim.copied.len() + claim.failed.len();
    let tables: Vec<TableId> = match &error {
        Error::Changed { id, .. } | Error::Diverged { id, .. } => vec![*id],
        Error::NotCopied { tables, .. } => tables.clone(),
        // Changes are not sent meanwhile, so they are missing also when the publication is mended.
        Error::NoPublication(_) | Error::EmptyPublication(_) | Error::Unpublished { .. } => {
            claim.copied.iter().copied().collect()
        }
        // A copy needs a new slot then, from which the other tables cannot go on.
        Error::SlotGone { .. } | Error::SlotLost { .. } | Error::SlotAhead { .. }
            if awaits_copy =>
        {
            claim.copied.iter().copied().collect()
        }
        _ => vec![],
    };
    if tables.is_empty() {
        return Err(error);
    }
    surroundings.target.give_up(&tables, &error).await?;
    claim.copied.retain(|id| !tables.contains(id));
    claim.failed.extend(tables);
    Ok(())
}

/// Waits before the next attempt. Returns the error if there is none.
async fn interrupted(
    surroundings: Surroundings<'_>,
    error: Error,
    pause: &mut Duration,
) -> Result<(), Error> {
    if error.is_final() {
        return Err(error);
    }
    let state = match matches!(error, Error::Target(TargetError::Full(_))) {
        true => State::Paused,
        false => State::Stalled,
    };
    show(surroundings, state, &error);
    surroundings.clock.sleep(*pause).await;
    *pause = (*pause * 2).min(PAUSE_MAX);
    Ok(())
}

fn show(surroundings: Surroundings<'_>, state: State, error: &Error) {
    let now = surroundings.clock.wall_us();
    surroundings.status.send_modify(|status| {
        status.state = state;
        status.error = Some(error.with_causes());
        status.hint = error.hint();
        status.errors += 1;
        status.behind_since_us.get_or_insert(now);
    });
}

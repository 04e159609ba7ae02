//! Runs the only process of a replica.

use super::ReplicaContext;
use super::checkpoints::OpenCheckpoints;
use super::process::ProcessGuard;
use compute::ProcessConfig;
use host::TaskHandle;
use std::io;
use std::sync::Arc;
use std::time::Duration;

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The process starts at once, unless it may get a checkpoint from another replica. It halts when the task
/// is aborted.
pub(super) fn start(context: &Arc<ReplicaContext>) -> io::Result<TaskHandle> {
    let open = context.open_checkpoints();
    let may_copy = open.is_empty()
        && context.checkpoints.is_some()
        && !context.checkpoint_sources().is_empty();
    let started = (!may_copy).then(|| start_from(context, open)).transpose()?;
    let (spawn, context) = (&context.host.spawn, Arc::clone(context));
    let run = async move {
        let process = match started {
            Some(process) => process,
            None => copy_and_start(&context).await,
        };
        process.0.take_checkpoints(&context.env, vec![]).await;
    };
    Ok(spawn.spawn("replica-checkpoints", Box::pin(run)))
}

fn start_from(context: &ReplicaContext, open: OpenCheckpoints) -> io::Result<ProcessGuard> {
    let newest = open
        .iter()
        .max_by_key(|(_, checkpoint)| checkpoint.time())
        .map(|(id, _)| *id);
    Ok(context
        .start_process(ProcessConfig::default(), (open, newest))?
        .0)
}

async fn copy_and_start(context: &ReplicaContext) -> ProcessGuard {
    for sibling in context.checkpoint_sources() {
        if let Some(mut offer) = context
            .request_checkpoint(sibling.nodes[0], sibling.copy_call(None))
            .await
        {
            context.copy_checkpoint(&mut offer).await;
            offer.finish(&context.env);
            if !context.open_checkpoints().is_empty() {
                break;
            }
        }
    }
    loop {
        match start_from(context, context.open_checkpoints()) {
            Ok(process) => return process,
            Err(error) => tracing::error!(%error, "starting a replica failed"),
        }
        context.host.clock.sleep(RETRY_AFTER).await;
    }
}

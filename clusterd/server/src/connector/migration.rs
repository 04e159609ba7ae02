//! Lets a source follow the migrations of its upstream, in a session of the source's owner.
//!
//! A runner reports the tables that it finds changed. Some changes are not its business: a new
//! table, or the end of whatever has blocked a table. The node looks for those beside the runner.

use super::target::Tables;
use catalog::Origin;
use catalog::source::TableOrigin;
use connect::{Failure, FailureKind, State as Stage, Status, TableId, TargetError};
use ddl::MigrationOutcome;
use repr::error::Result;
use repr::{Feature, GlobalId, SqlError, SqlState};
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::Proof;
use state::State;
use state::progress::Progress;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The pause is at least this many times as long as a look, which reads the whole upstream catalog.
const REST_FACTOR: u32 = 10;

pub(super) struct Migrator {
    adapter: Arc<Adapter>,
    source: GlobalId,
    /// The version of the source that the runner was made for.
    version: u64,
    /// The warnings of the last look, which are logged only once. Locked during a look.
    warnings: Mutex<Vec<String>>,
}

impl Migrator {
    pub fn new(adapter: &Arc<Adapter>, source: GlobalId, version: u64) -> Migrator {
        Migrator {
            adapter: Arc::clone(adapter),
            source,
            version,
            warnings: Mutex::default(),
        }
    }

    /// The failure of each reported table, unless the catalog has changed for another runner.
    pub async fn report(
        &self,
        tables: &Tables,
        reported: &[TableId],
        why: &Failure,
    ) -> Result<Vec<(TableId, Failure)>, TargetError> {
        let level = self.adapter.env().storage().view().catalog().level;
        if !matches!(why.kind, FailureKind::Migration(_)) || !level.has(Feature::UpstreamMigrations)
        {
            return Ok(reported.iter().map(|id| (*id, why.clone())).collect());
        }
        tracing::info!(
            source = tables.name(),
            change = why.message,
            "following an upstream migration"
        );
        match self.look(tables, reported.to_vec()).await {
            Ok(MigrationOutcome::Changed) => Err(TargetError::Deposed),
            Ok(MigrationOutcome::Unchanged(refusals)) => {
                let failure = |id| refusals.get(id).map_or_else(|| why.clone(), blocked);
                Ok(reported.iter().map(|id| (*id, failure(id))).collect())
            }
            // The upstream cannot be followed at all, for example without its publication.
            Err(error) if error.sqlstate == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                Ok(reported.iter().map(|id| (*id, blocked(&error))).collect())
            }
            Err(error) => Err(TargetError::Unavailable(Box::new(error))),
        }
    }

    /// Looks for changes that the runner does not report.
    pub async fn watch(&self, tables: &Tables, mut status: watch::Receiver<Status>) -> Infallible {
        let clock = &self.adapter.host().clock;
        // Another runner would begin a copy again.
        let is_steady = |status: &Status| {
            matches!(status.state, Stage::Streaming | Stage::Idle | Stage::Failed)
        };
        loop {
            let stage = status.wait_for(is_steady).await.map(|status| status.state);
            let began = clock.now();
            if stage.is_ok_and(|stage| self.has_reason(&self.adapter.env().storage().view(), stage))
            {
                match self.look(tables, vec![]).await {
                    Ok(MigrationOutcome::Changed) => {}
                    Ok(MigrationOutcome::Unchanged(refusals)) => {
                        let failures = refusals.iter().map(|(id, error)| (*id, blocked(error)));
                        // If this fails, the next look repeats it.
                        let _ = tables.update_blocked(failures.collect()).await;
                    }
                    Err(error) => {
                        tracing::debug!(source = tables.name(), %error, "cannot look for upstream migrations")
                    }
                }
            }
            clock
                .sleep(LOOK_EVERY.max(clock.now().since(began) * REST_FACTOR))
                .await;
        }
    }

    fn has_reason(&self, state: &State, stage: Stage) -> bool {
        let catalog = state.catalog();
        let source = catalog.item(self.source).filter(|source| {
            catalog.level.has(Feature::UpstreamMigrations)
                && matches!(
                    source.origin(),
                    Some(Origin::Postgres(_) | Origin::MySql { .. })
                )
        });
        let Some(shard) = source.and_then(|source| source.shard()) else {
            return false;
        };
        let progress = Progress::read(state, shard);
        let failed = progress
            .tables
            .values()
            .filter(|table| table.error.is_some())
            .count();
        let mut tables = connector_config::tables(catalog, self.source);
        if stage == Stage::Failed {
            // Otherwise the source itself has failed, and may be connected to another server.
            return failed == tables.count();
        }
        let settings = catalog.rules.settings_of(self.source);
        failed > 0
            || settings.is_some_and(|settings| settings.adds_tables || settings.adds_columns)
            || tables.any(|(_, table)| {
                !matches!(
                    table.origin,
                    TableOrigin::TrackedPostgres(..) | TableOrigin::TrackedMySql(..)
                )
            })
    }

    async fn look(&self, tables: &Tables, reported: Vec<TableId>) -> Result<MigrationOutcome> {
        let mut logged = self.warnings.lock().await;
        let (source, version, known) = (self.source, self.version, logged.clone());
        let name = tables.name().to_owned();
        // The task outlives this runner, which its commit ends.
        let look = tables.at_env(move |adapter| async move {
            let mut session = session_of_owner(&adapter, source).await?;
            let mut attempt = session.attempt();
            let followed = ddl::follow_upstream(&mut attempt, source, version, reported).await?;
            let warnings = attempt.messages.notices_since(0);
            for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
                tracing::warn!(
                    source = name,
                    warning,
                    "an upstream migration needs attention"
                );
            }
            Ok((followed, warnings))
        });
        let (followed, warnings) = look.await?;
        *logged = warnings;
        Ok(followed)
    }
}

fn blocked(error: &SqlError) -> Failure {
    let detail = error.detail.as_ref().map(|detail| format!(" ({detail})"));
    Failure {
        message: format!("{}{}", error.message, detail.unwrap_or_default()),
        hint: error.hint.clone(),
        kind: FailureKind::Migration(vec![]),
    }
}

async fn session_of_owner(adapter: &Arc<Adapter>, source: GlobalId) -> Result<Session> {
    let mut login = adapter.login().await?;
    login.proof = Proof::Node;
    let catalog = &login.catalog;
    let start = catalog.item(source).and_then(|source| {
        let database = catalog.schemas.get(&source.schema)?.database;
        Some(SessionStart {
            user: catalog.role(source.owner)?.name.clone(),
            database: Some(catalog.databases.get(&database)?.name.clone()),
            settings: [(
                "application_name".to_owned(),
                format!("source {}", source.name),
            )]
            .into(),
            is_polling: true,
            ..SessionStart::default()
        })
    });
    Session::enter(
        Arc::clone(adapter),
        login,
        start.ok_or_else(SqlError::conflict)?,
    )
}

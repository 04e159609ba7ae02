//! The table with the answers of calls that had an idempotency key.
//!
//! It is an ordinary table, so its rows commit with the call, are replicated and backed up, and expire by its
//! TTL. The first such call in a database creates it. Sessions use it as its owner.

use super::{run_in_request, run_script};
use bytes::Bytes;
use catalog::{Catalog, DEFAULT_ROLE};
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::SessionStart;
use session::adapter::subscriptions::Digest;
use session::login::Proof;
use session::statement::output::Output;
use std::sync::Arc;

const SCHEMA: &str = "clusterd_internal";
const TABLE: &str = "call_answers";
/// Row-level security hides the rows from roles that get the table by default privileges.
const CREATE: &str = "CREATE SCHEMA IF NOT EXISTS clusterd_internal;
    CREATE TABLE clusterd_internal.call_answers (
      key bytea PRIMARY KEY, request bytea NOT NULL, answer text NOT NULL, at timestamptz NOT NULL DEFAULT now()
    ) WITH (TTL = '1 hour', TTL_COLUMN = 'at');
    ALTER TABLE clusterd_internal.call_answers ENABLE ROW LEVEL SECURITY";
const FIND: &str = "SELECT request, answer FROM clusterd_internal.call_answers WHERE key = $1";
const INSERT: &str =
    "INSERT INTO clusterd_internal.call_answers (key, request, answer) VALUES ($1, $2, $3)";

pub(super) struct AnswerTable {
    owner: String,
}

impl AnswerTable {
    /// The table of the session's database.
    pub async fn open(session: &mut Session) -> Result<AnswerTable> {
        let (adapter, database) = (
            Arc::clone(session.adapter()),
            session.context().database.clone(),
        );
        if let Some(table) =
            AnswerTable::find_in(adapter.env().storage().view().catalog(), &database)?
        {
            return Ok(table);
        }
        let mut login = adapter.login().await?;
        login.proof = Proof::Node;
        let start = SessionStart {
            user: login
                .catalog
                .role(DEFAULT_ROLE)
                .map(|role| role.name.clone())
                .unwrap_or_default(),
            database: Some(database.clone()),
            is_polling: true,
            ..SessionStart::default()
        };
        let created = run_script(
            &mut Session::enter(Arc::clone(&adapter), login, start)?,
            CREATE,
        )
        .await;
        // Another session may have been faster.
        let found = AnswerTable::find_in(&adapter.login().await?.catalog, &database)?;
        found.ok_or_else(|| created.err().unwrap_or_else(SqlError::conflict))
    }

    /// # Errors
    /// If the schema or the table is that of an ordinary role, which could read or forge the answers.
    fn find_in(catalog: &Catalog, database: &str) -> Result<Option<AnswerTable>> {
        let schema = catalog
            .database_by_name(database)
            .and_then(|of| catalog.schema_by_name(of.id, SCHEMA));
        let superuser = |id| {
            let owner = catalog
                .role(id)
                .filter(|role| role.superuser)
                .ok_or_else(|| {
                    let message =
                        format!("schema {SCHEMA} and its table {TABLE} must belong to a superuser");
                    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                })?;
            Ok(AnswerTable {
                owner: owner.name.clone(),
            })
        };
        let Some(schema) = schema else {
            return Ok(None);
        };
        superuser(schema.owner)?;
        catalog
            .item_by_name(schema.id, TABLE)
            .map(|table| superuser(table.owner))
            .transpose()
    }

    /// The request and the answer that are stored for a key.
    pub async fn find(
        &self,
        session: &mut Session,
        key: Digest,
    ) -> Result<Option<(Vec<u8>, String)>> {
        let Output::Rows(rows) = self.run(session, FIND, &[bytea(key)]).await? else {
            return Err(SqlError::internal("a query has no rows"));
        };
        let row = rows.remaining().first();
        Ok(row.map(|row| {
            (
                row.column(0).unwrap_bytes().to_vec(),
                row.column(1).unwrap_str().to_owned(),
            )
        }))
    }

    pub async fn insert(
        &self,
        session: &mut Session,
        key: Digest,
        request: Digest,
        answer: &str,
    ) -> Result<()> {
        let params = [bytea(key), bytea(request), Some(answer.to_owned().into())];
        self.run(session, INSERT, &params).await.map(drop)
    }

    async fn run(
        &self,
        session: &mut Session,
        text: &str,
        params: &[Option<Bytes>],
    ) -> Result<Output> {
        let context = session.context_mut();
        let caller = context
            .settings
            .enter_routine(Some(&self.owner), true, std::iter::empty())?;
        context.derive();
        let output = run_in_request(session, text, params).await;
        session.context_mut().settings.leave_routine(caller);
        session.context_mut().derive();
        output
    }
}

fn bytea(digest: Digest) -> Option<Bytes> {
    let digits = digest.iter().map(|byte| format!("{byte:02x}"));
    Some(format!("\\x{}", String::from_iter(digits)).into())
}

//! The subscriptions of a socket. Unlike SUBSCRIBE, they add up the changes of several timestamps
//! and queue nothing: the socket asks for changes when it can send them. After an [`Interruption`]
//! it starts a subscription again.

use super::definition::Definition;
use super::follower::{Follower, Interruption, Rows, Timestamps, sharing_key};
use super::resume;
use super::shared_plan::SharedPlan;
use super::sorted;
use super::subscriber::Subscriber;
use crate::prepare::authorize::check_usage;
use crate::prepare::params::{decode_params, named_params};
use crate::prepare::settings::complete_params;
use crate::prepare::{self, Sources};
use crate::query::failed_views::is_of_expression;
use batch_executor::is_out_of_work;
use bytes::Bytes;
use catalog::Catalog;
use host::BoxFuture;
use parking_lot::Mutex;
use plan::memory::Reservation;
use plan::mir::ColumnOrder;
use planner::Plan;
use planner::plans::{Fingerprint, QueryPlan, ResumeToken, SubscribePlan};
use planner::statement::rights::Needs;
use repr::error::{ErrorKind, Result};
use repr::{RelationDesc, Row, SqlError, SqlState, SqlType, Timestamp};
use session::adapter::read_point::ReadPoint;
use session::adapter::subscriptions::{Digest, Step, digest};
use session::rights::{self, Admission};
use session::statement::prepared::Source;
use session::statement::session_params::{Lifted, SessionParams};
use session::statement::values::{StatementValues, with_values};
use session::weak_map::WeakMap;
use session::{Attempt, limits};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The size of the first rows of a subscription, and of the memory for computing them.
pub const FIRST_ROWS_BYTES_MAX: usize = 64 << 20;

/// The plans that the sockets of a node use, by text, session settings, versions of the catalog and of
/// the usable indexes, and whether rows have sort keys.
#[derive(Default)]
pub struct LivePlans(WeakMap<(Arc<str>, [u64; 4]), LivePlan>);

pub struct LivePlan {
    pub text: Arc<str>,
    pub desc: RelationDesc,
    /// See [`SubscribePlan::order_by`].
    pub order_by: Vec<ColumnOrder>,
    /// The order of [`LivePlan::sort_key`], over the columns of `shared`.
    key_order: Vec<ColumnOrder>,
    pub needs: Needs,
    shared: Arc<SharedPlan>,
    param_types: Vec<SqlType>,
    session_params: Option<Arc<SessionParams>>,
    admission: Mutex<Admission>,
    /// The plan contains a value such as `now()`, so no other subscription may use it.
    is_volatile: bool,
    /// The digest of the query as the planner gave it.
    meaning: Digest,
    /// The last version of the catalog in which the text had that meaning.
    verified_at: AtomicU64,
    is_outdated: AtomicBool,
    _memory: Option<Reservation>,
}

/// A plan with the parameters and settings of one subscriber.
pub struct BoundLiveQuery {
    plan: Arc<LivePlan>,
    params: Vec<(Row, SqlType)>,
    identity: Digest,
}

/// A subscription with its first rows.
pub struct Started {
    pub query: LiveQuery,
    /// The whole result, or if `is_resumed` the changes since the client's token.
    pub rows: Rows,
    pub is_resumed: bool,
    pub fingerprint: Fingerprint,
    pub memory: Option<Reservation>,
}

pub struct LiveQuery {
    plan: Arc<LivePlan>,
    follower: Follower,
    identity: Digest,
}

impl LivePlans {
    /// Plans a query unless another socket has, and binds parameters in text format.
    pub fn bind(
        &self,
        attempt: &mut Attempt<'_>,
        text: &Arc<str>,
        values: &[Option<Bytes>],
        has_keys: bool,
        point: &ReadPoint,
    ) -> Result<BoundLiveQuery> {
        let catalog = point.state.catalog();
        let key = (
            Arc::clone(text),
            [
                attempt.context.plan_key(catalog),
                catalog.version,
                attempt.adapter.clusters().indexes_version(),
                u64::from(has_keys),
            ],
        );
        let mut plan = match self.0.get(&key) {
            Some(plan) => plan,
            None => match LivePlan::new(attempt, text, has_keys, point, true)? {
                plan if plan.is_volatile => Arc::new(plan),
                plan => self.0.get_or_insert(key, |_| true, || plan),
            },
        };
        if values.len() != plan.param_types.len() {
            let message = format!(
                "{} parameters are given, but {} are required",
                values.len(),
                plan.param_types.len()
            );
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message));
        }
        let given = limits::statement_limits(attempt)
            .compute(|| decode_params(attempt, &plan.param_types, &[], values))?;
        let given = named_params(attempt.context, attempt.txn, &given, point)?;
        let params = match complete_params(attempt, plan.session_params.as_ref(), &given) {
            Some(all) => all.to_vec(),
            None => {
                plan = Arc::new(LivePlan::new(attempt, text, has_keys, point, false)?);
                given.to_vec()
            }
        };
        let identity = resume::identity_of(
            digest(&(sharing_key(&plan.shared, &params), &plan.key_order)),
            &plan.desc,
            &attempt.context.settings,
        );
        Ok(BoundLiveQuery {
            plan,
            params,
            identity,
        })
    }
}

impl LivePlan {
    /// A text that sorts as the row does, if the client has asked for it and the query has an order.
    pub fn sort_key(&self, row: &Row) -> Option<String> {
        (!self.key_order.is_empty()).then(|| sorted::key_of(row, &self.key_order))
    }

    /// The error of a view may quote rows that the role cannot see.
    fn redact(&self, interruption: Interruption) -> Interruption {
        let Interruption::Failed(error) = interruption else {
            return interruption;
        };
        Interruption::Failed(self.admission.lock().policies().redact(error))
    }

    /// `lifts_values`: expressions over settings become parameters instead of constants.
    fn new(
        attempt: &Attempt<'_>,
        text: &Arc<str>,
        has_keys: bool,
        point: &ReadPoint,
        lifts_values: bool,
    ) -> Result<LivePlan> {
        let _running = attempt.cancel.running(limits::statement_timeout(attempt));
        let (prepared, mut is_volatile) =
            prepare::preparer(attempt).plan(point, parse(attempt, text)?, Sources::Any)?;
        let Some(Plan::Query(QueryPlan::Subscribe(plan))) = prepared.compiled.plan() else {
            return Err(not_a_query());
        };
        let (catalog, mut session_params) = (
            point.state.catalog(),
            SessionParams::after(prepared.param_types.len()),
        );
        let sorted = has_keys.then(|| sorted::with_whole_order(plan));
        let optimize = |values: &StatementValues<'_>| {
            let definition =
                Definition::new(sorted.as_ref().unwrap_or(plan), catalog, values, |query| {
                    if lifts_values {
                        session_params.lift(query, Lifted::Settings);
                    }
                    is_volatile |= values.put_into_subscription(query);
                })?;
            check_usage(definition.cluster, values.view)?;
            SharedPlan::new(
                definition,
                attempt.context.execution(),
                attempt.adapter,
                &point.state,
            )
        };
        let (shared, memory) = host::block_in_place(|| {
            plan::budget::within(Arc::clone(attempt.cancel) as _, || {
                with_values(attempt, catalog, optimize).0
            })
        })?;
        // If the evaluation of a constant was cancelled, the plan has an error in its place.
        attempt.cancel.check()?;
        let shared = shared?.ok_or_else(|| {
            SqlError::unsupported(
                "a subscription to the catalog",
                "Query system relations with POST /sql.",
            )
        })?;
        Ok(LivePlan {
            text: Arc::clone(text),
            desc: plan.desc.clone(),
            order_by: plan.order_by.clone(),
            key_order: sorted.map(|plan| plan.order_by).unwrap_or_default(),
            needs: prepared.needs.clone(),
            shared: Arc::new(shared),
            param_types: prepared.param_types.clone(),
            session_params: (!session_params.is_empty()).then(|| Arc::new(session_params)),
            admission: rights::admission(
                attempt.context,
                attempt.txn,
                plan.mir.depends_on(),
                &prepared.needs,
                point,
            )?
            .into(),
            is_volatile,
            meaning: meaning(plan),
            verified_at: catalog.version.into(),
            is_outdated: false.into(),
            _memory: memory,
        })
    }

    /// Plans the text again, once for each version of the catalog. A name in it may mean another
    /// object or function now, or one that the role may not use. [`LiveQuery::check`] fails then.
    pub fn verify(&self, attempt: &Attempt<'_>, point: &ReadPoint) {
        let version = point.state.catalog().version;
        if version <= self.verified_at.load(Ordering::Acquire) {
            return;
        }
        let _running = attempt.cancel.running(limits::statement_timeout(attempt));
        let planned = parse(attempt, &self.text)
            .and_then(|source| prepare::preparer(attempt).plan(point, source, Sources::Any));
        let is_same = planned.is_ok_and(|(prepared, _)| {
            let Some(Plan::Query(QueryPlan::Subscribe(plan))) = prepared.compiled.plan() else {
                return false;
            };
            meaning(plan) == self.meaning
        });
        self.is_outdated.fetch_or(!is_same, Ordering::Relaxed);
        self.verified_at.fetch_max(version, Ordering::Release);
    }
}

fn meaning(plan: &SubscribePlan) -> Digest {
    digest(&(&plan.mir, &plan.desc, &plan.order_by, &plan.with_sort_keys))
}

/// The text as a SUBSCRIBE statement.
fn parse(attempt: &Attempt<'_>, text: &str) -> Result<Source> {
    let Ok([parsed]) = <[_; 1]>::try_from(prepare::parse(attempt, text)?) else {
        return Err(not_a_query());
    };
    let statement = parsed.statement.plain_subscription();
    let statement = statement.ok_or_else(not_a_query)?;
    Ok(Source::new(statement, parsed.clauses, text, vec![]))
}

fn not_a_query() -> SqlError {
    SqlError::unsupported(
        "this statement on a socket",
        "Send one query without AS OF. GET /subscribe takes SUBSCRIBE with options, and POST /sql other statements.",
    )
}

impl BoundLiveQuery {
    pub fn plan(&self) -> &LivePlan {
        &self.plan
    }

    /// Starts at the read point `now`. If the client's token cannot be used, it gets the whole
    /// result.
    pub fn start(
        self,
        subscriber: Arc<Subscriber>,
        token: Option<ResumeToken>,
        now: Timestamp,
    ) -> BoxFuture<'static, Result<Started, Interruption>> {
        Box::pin(async move {
            let (token, fingerprint) = {
                let state = subscriber.adapter().env().storage().view();
                (
                    token.filter(|token| {
                        token.time <= now && resume::is_genuine(&state, self.identity, *token)
                    }),
                    resume::fingerprint(&state, self.identity, now),
                )
            };
            let _lease = subscriber
                .adapter()
                .leases()
                .subscribe(token.map_or(now, |token| token.time));
            let query_at = |time| LiveQuery {
                plan: Arc::clone(&self.plan),
                follower: Follower::new(&subscriber, &self.plan.shared, self.params.clone(), time),
                identity: self.identity,
            };
            // A new dataflow is admitted only after the query has run within its limits.
            if let Some(token) = token.filter(|_| self.plan.shared.needs_dataflow.is_none()) {
                let mut query = query_at(token.time);
                if let Ok((rows, memory)) = query.catch_up(now).await {
                    return Ok(Started {
                        query,
                        rows,
                        is_resumed: true,
                        fingerprint,
                        memory,
                    });
                }
            }
            let mut query = query_at(now);
            let mut first = query.follower.start(Some(FIRST_ROWS_BYTES_MAX)).await;
            if let Err(Interruption::Failed(error)) = &first
                && let Some(other) = query.follower.around_error(error).await
            {
                query.follower = other;
                first = query.follower.start(Some(FIRST_ROWS_BYTES_MAX)).await;
            }
            let (rows, memory) = first.map_err(|why| explain_limit(self.plan.redact(why)))?;
            Ok(Started {
                query,
                rows,
                is_resumed: false,
                fingerprint,
                memory,
            })
        })
    }
}

fn explain_limit(interruption: Interruption) -> Interruption {
    let detail = match &interruption {
        Interruption::Unavailable(error) if is_out_of_work(error) => {
            Some("It handles many more rows than its inputs have.".to_owned())
        }
        Interruption::Unavailable(error) if error.kind() == ErrorKind::OutOfMemory => {
            error.detail.clone()
        }
        Interruption::Outdated | Interruption::Unavailable(_) | Interruption::Failed(_) => {
            return interruption;
        }
    };
    let error = SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "the query is too large for a socket",
    );
    Interruption::Failed(
        error
            .with_detail(detail.unwrap_or_default())
            .with_hint("Add WHERE or LIMIT, or subscribe to a materialized view."),
    )
}

impl LiveQuery {
    pub fn plan(&self) -> &LivePlan {
        &self.plan
    }

    /// Whether the two have the same rows at every time.
    pub fn is_same(&self, other: &BoundLiveQuery) -> bool {
        self.identity == other.identity
    }

    /// The changes before this time have been returned.
    pub fn upper(&self) -> Timestamp {
        self.follower.upper()
    }

    /// The time of the first change that may concern the result, and has not been returned.
    pub fn first_hit(&self) -> Option<Timestamp> {
        self.follower.first_hit()
    }

    /// The time before which a costly query with changes should not be asked for them.
    pub fn rests_until(&self) -> Option<host::Instant> {
        self.follower.rests_until()
    }

    /// Whether a new start may get around this error, because it may be that of a view's other rows.
    pub fn may_avoid(&self, error: &SqlError) -> bool {
        is_of_expression(error) && self.follower.plan().reads_views()
    }

    /// Waits until the changes through `time` can be computed. Returns the time before which all
    /// can. Cancel-safe.
    pub async fn reach(&self, time: Timestamp) -> Result<Timestamp, Interruption> {
        self.follower
            .reach(time)
            .await
            .map_err(|why| self.plan.redact(why))
    }

    /// # Errors
    /// If the relations, or the role's rights to them, have changed.
    pub fn check(&self, catalog: &Catalog) -> Result<(), Interruption> {
        let is_valid = !self.plan.is_outdated.load(Ordering::Relaxed)
            && self.plan.shared.is_current(catalog)
            && self.plan.admission.lock().check(catalog).is_ok();
        if is_valid {
            Ok(())
        } else {
            Err(Interruption::Outdated)
        }
    }

    /// The next changes before `until`, which [`LiveQuery::reach`] has returned. `None`: there are
    /// no more.
    pub async fn step(&mut self, until: Timestamp) -> Result<Option<Arc<Step>>, Interruption> {
        self.follower
            .step(until, Timestamps::Merged)
            .await
            .map_err(|why| self.plan.redact(why))
    }

    async fn catch_up(
        &mut self,
        now: Timestamp,
    ) -> Result<(Rows, Option<Reservation>), Interruption> {
        self.follower.start(None).await?;
        self.reach(now).await?;
        let mut rows = vec![];
        while let Some(step) = self.step(now + 1).await? {
            rows.extend_from_slice(&step.changes);
        }
        self.follower.consolidated(rows)
    }
}

//! POST /call: runs a function by its name. The format is described in docs/reference/calls.md.

mod arguments;

use crate::answer::Answer;
use crate::request::AdmittedRequest;
use crate::{Ready, RouteState, check_texts, refusal};
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use frontend::script::call::{Call, run_call, run_call_once};
use planner::callable::Callable;
use repr::error::Result;
use repr::{SqlError, SqlState};
use serde::Deserialize;
use session::Session;
use session::adapter::read_point::{ReadPoint, latest_state};
use session::subject::paced;
use std::sync::Arc;

pub(crate) use arguments::Arguments;

/// The size of an answer that is stored for an idempotency key.
const STORED_BYTES_MAX: usize = 16 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallRequest {
    function: String,
    #[serde(default)]
    args: Arguments,
    idempotency_key: Option<String>,
    user: Option<String>,
    database: Option<String>,
}

/// A call as a query with parameters.
pub(crate) struct BoundCall {
    pub text: String,
    pub params: Vec<Option<Bytes>>,
    may_write: bool,
}

impl BoundCall {
    pub fn new(
        session: &Session,
        point: &ReadPoint,
        function: &str,
        args: &Arguments,
    ) -> Result<BoundCall> {
        let resolve = |view: &planner::SessionView<'_>| {
            Callable::resolve(view, session.function_schemas(), function)
        };
        let callable = session
            .context()
            .with_view(point.state.catalog(), resolve)?;
        let (given, params): (Vec<_>, _) = args.bind(&callable.parameters)?.into_iter().unzip();
        Ok(BoundCall {
            text: callable.query(&given),
            params,
            may_write: callable.may_write,
        })
    }
}

/// The caller has not written the SQL text to which the position and the context of an error refer.
pub(crate) fn without_text(error: SqlError) -> SqlError {
    let mut error = error.without_position();
    error.context = None;
    error
}

pub(super) async fn call(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    request: Request,
) -> Response {
    let (mut admitted, body) =
        match AdmittedRequest::read::<CallRequest>(&adapter, &site, request, true).await {
            Ok(admitted) => admitted,
            Err(refusal) => return *refusal,
        };
    let subject = admitted.subject();
    let work = async {
        check_texts([None, body.user.as_ref(), body.database.as_ref()])?;
        let (login, start) = admitted.log_in(&adapter, body.user, body.database).await?;
        let mut session = Session::enter(Arc::clone(&adapter), login, start)?;
        // The login has brought this node's catalog up to date.
        let bound = BoundCall::new(
            &session,
            &latest_state(&adapter),
            &body.function,
            &body.args,
        )?;
        let call = Call {
            text: &bound.text,
            params: &bound.params,
        };
        if let Some(key) = body.idempotency_key.filter(|_| bound.may_write) {
            let encode = |output| {
                Answer::new(vec![output])?
                    .small_text(STORED_BYTES_MAX)
                    .ok_or_else(too_large)
            };
            let answer = run_call_once(&mut session, call, &key, &encode).await?;
            return Ok(([(CONTENT_TYPE, "application/json")], answer).into_response());
        }
        let answer = Answer::new(vec![run_call(&mut session, call).await?])?;
        drop(session);
        Ok(answer
            .respond(adapter.host(), admitted.into_permits())
            .await)
    };
    let done: Result<Response> = paced(subject, std::pin::pin!(work)).await;
    done.unwrap_or_else(|error| refusal(&without_text(error)))
}

fn too_large() -> SqlError {
    let message = format!(
        "the answer of a call with an idempotency key can have at most {STORED_BYTES_MAX} bytes"
    );
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_detail("The call has had no effect.")
        .with_hint("Return only an id, and read the rest with another function.")
}

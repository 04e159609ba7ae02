//! The admission of a POST with a JSON body. The client is checked and counted by the head of its request,
//! so that a refused one costs no memory for its body.

use crate::{RouteState, error_body, refusal};
use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use repr::error::Result;
use serde::de::DeserializeOwned;
use session::adapter::{Adapter, SessionStart};
use session::login::Login;
use session::subject::{Resource, Subject, SubjectPermit, paced};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Time for a client to send the body.
pub(crate) const BODY_WITHIN: Duration = Duration::from_secs(60);

pub(crate) struct AdmittedRequest {
    /// `None`: it depends on the role and the database in the body.
    login: Option<Login>,
    start: SessionStart,
    permits: RequestPermits,
}

/// Counts a request towards the limits of the node and of its user.
pub(crate) struct RequestPermits {
    _node: OwnedSemaphorePermit,
    _user: Option<SubjectPermit>,
    pub subject: Option<Arc<Subject>>,
}

impl AdmittedRequest {
    /// `offers_calls`: see [`SessionStart::offers_calls`].
    pub async fn read<B: DeserializeOwned>(
        adapter: &Adapter,
        site: &RouteState,
        request: Request,
        offers_calls: bool,
    ) -> Result<(AdmittedRequest, B), Box<Response>> {
        let start = site
            .start_for_host(adapter, &request, false)
            .map_err(|refused| (StatusCode::FORBIDDEN, refused).into_response())?;
        let mut start = SessionStart {
            socket: request.extensions().get().copied(),
            is_request: true,
            offers_calls,
            ..start
        };
        // The node's permit comes last, so that the refused requests of one user take none. The limit
        // of connections bounds those that are being checked.
        let login = adapter
            .admit_head(&mut start)
            .await
            .map_err(|error| refusal(&error))?;
        let subject = login.as_ref().and_then(Login::subject).cloned();
        let user = subject
            .as_ref()
            .map(|of| of.permit(Resource::Request))
            .transpose()
            .map_err(|error| refusal(&error))?;
        let node = site.request_permit().map_err(|error| {
            (StatusCode::SERVICE_UNAVAILABLE, Json(error_body(&error))).into_response()
        })?;
        let body = tokio::select! {
            biased;
            body = paced(subject.clone(), Box::pin(Json::<B>::from_request(request, &()))) => body,
            () = adapter.host().clock.sleep(BODY_WITHIN) => return Err(StatusCode::REQUEST_TIMEOUT.into_response().into()),
        };
        let Json(body) = body.map_err(IntoResponse::into_response)?;
        let permits = RequestPermits {
            _node: node,
            _user: user,
            subject,
        };
        Ok((
            AdmittedRequest {
                login,
                start,
                permits,
            },
            body,
        ))
    }

    pub fn subject(&self) -> Option<Arc<Subject>> {
        self.permits.subject.clone()
    }

    /// Completes the login with the role and the database of the body.
    pub async fn log_in(
        &mut self,
        adapter: &Adapter,
        user: Option<String>,
        database: Option<String>,
    ) -> Result<(Login, SessionStart)> {
        let mut start = std::mem::take(&mut self.start);
        let login = adapter
            .admit_rest(self.login.take(), &mut start, user, database)
            .await?;
        Ok((login, start))
    }

    pub fn into_permits(self) -> RequestPermits {
        self.permits
    }
}

//! Subscriptions of the page. Those to a query use the protocol of GET /live, with the console's
//! cookie. A SUBSCRIBE statement with options needs every timestamp, so it runs as a job of the
//! main socket.

use crate::auth;
use crate::job::JobContext;
use crate::protocol::{Reply, RequestId};
use axum::extract::{Request, State};
use axum::response::Response;
use host::BoxFuture;
use repr::error::Result;
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::Login;
use session::login::ticket::Ticket;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;
use web::feed::{Event, EventFeed};
use web::live::{Authenticator, Credentials};
use web::{Ready, RouteState};

pub async fn live(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    request: Request,
) -> Response {
    let cookie = Cookie {
        ticket: auth::ticket(&adapter, request.headers()),
        client: web::anonymous_start(&request),
        database: OnceLock::new(),
    };
    web::live::accept(adapter, &site, request, Box::new(cookie))
}

struct Cookie {
    ticket: Result<Ticket>,
    client: SessionStart,
    database: OnceLock<Option<String>>,
}

impl Cookie {
    fn redeem(&self, adapter: &Adapter, login: Login) -> Result<(Login, SessionStart)> {
        let settings = vec![("application_name".to_owned(), "console".to_owned())];
        let mut start = SessionStart {
            database: self.database.get().cloned().flatten(),
            settings,
            is_stream: true,
            ..self.client.clone()
        };
        Ok((
            self.ticket.clone()?.redeem(adapter, login, &mut start)?,
            start,
        ))
    }
}

impl Authenticator for Cookie {
    fn log_in(
        &self,
        adapter: Arc<Adapter>,
        credentials: Credentials,
    ) -> BoxFuture<'_, Result<Session>> {
        self.database.get_or_init(|| credentials.database);
        Box::pin(async move {
            let (login, start) = self.redeem(&adapter, adapter.login().await?)?;
            Session::enter(adapter, login, start)
        })
    }

    fn check(&self, adapter: &Adapter) -> Result<()> {
        self.redeem(adapter, Login::local(adapter)).map(drop)
    }
}

pub async fn statement(job: JobContext, id: RequestId, sql: String) {
    let open = async {
        EventFeed::open(
            job.attach(job.client.session(job.client.login().await?)?),
            &sql,
            None,
        )
        .await
    };
    let feed = match open.await {
        Ok(feed) => feed,
        Err(error) => return job.send(Reply::error(error).to(id)).await,
    };
    let (sender, mut events) = mpsc::channel(1);
    let forward = async {
        while let Some(event) = events.recv().await {
            job.send(reply(event).to(id)).await;
        }
    };
    tokio::join!(forward, feed.run(sender));
}

fn reply(event: Event) -> Reply {
    match event {
        Event::Start {
            columns,
            order,
            resumed: _,
        } => Reply::Start { columns, order },
        Event::Changes(changes, memory) => Reply::Changes {
            changes,
            _memory: memory,
        },
        Event::Progress(token) => Reply::Progress {
            timestamp: token.time.to_string(),
        },
        Event::End => Reply::End,
        Event::Failure(error) => Reply::error(error),
    }
}

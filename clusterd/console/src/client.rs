//! The signed-in user of one socket, for whom sessions are opened.

use repr::RoleId;
use repr::error::Result;
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::Login;
use session::login::ticket::Ticket;
use std::sync::Arc;

pub struct Client {
    pub adapter: Arc<Adapter>,
    pub database: String,
    ticket: Ticket,
    start: SessionStart,
}

impl Client {
    /// Also returns the editor's session, by which the socket counts as a connection of its role.
    pub async fn admit(
        adapter: Arc<Adapter>,
        ticket: Ticket,
        mut start: SessionStart,
    ) -> Result<(Client, Session)> {
        start.settings = owned(&[("application_name", "console")]);
        let login = ticket.redeem(&adapter, adapter.login().await?, &mut start)?;
        let session = Session::enter(Arc::clone(&adapter), login, start.clone())?;
        session.set_idle();
        let client = Client {
            adapter,
            database: session.context().database.clone(),
            ticket,
            start,
        };
        Ok((client, session))
    }

    /// The same user in another database, whose login rules and privileges apply to each session.
    pub fn in_database(&self, database: String) -> Client {
        Client {
            adapter: Arc::clone(&self.adapter),
            ticket: self.ticket.clone(),
            start: SessionStart {
                database: Some(database.clone()),
                ..self.start.clone()
            },
            database,
        }
    }

    pub fn role(&self) -> RoleId {
        self.ticket.role()
    }

    pub fn user(&self) -> &str {
        &self.start.user
    }

    /// Checks the ticket again, by what this node knows.
    pub fn local_login(&self) -> Result<Login> {
        self.redeem(Login::local(&self.adapter))
    }

    /// The same at a read point.
    pub async fn login(&self) -> Result<Login> {
        self.redeem(self.adapter.login().await?)
    }

    /// A session for the user's own statements.
    pub fn session(&self, login: Login) -> Result<Session> {
        Session::enter(Arc::clone(&self.adapter), login, self.start.clone())
    }

    pub fn polling_session(&self, login: Login, settings: &[(&str, &str)]) -> Result<Session> {
        let start = SessionStart {
            settings: owned(settings),
            is_polling: true,
            ..self.start.clone()
        };
        Session::enter(Arc::clone(&self.adapter), login, start)
    }

    fn redeem(&self, login: Login) -> Result<Login> {
        self.ticket
            .redeem(&self.adapter, login, &mut self.start.clone())
    }
}

fn owned(settings: &[(&str, &str)]) -> Vec<(String, String)> {
    settings
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

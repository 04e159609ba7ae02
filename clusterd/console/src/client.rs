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
    pub role: RoleId,
    pub database: String,
    ticket: Ticket,
    start: SessionStart,
}

impl Client {
    /// Fails unless the client could open a session now.
    pub async fn admit(
        adapter: Arc<Adapter>,
        ticket: Ticket,
        mut start: SessionStart,
    ) -> Result<Client> {
        let login = ticket.redeem(&adapter, adapter.login().await?, &mut start)?;
        let session = Session::enter(Arc::clone(&adapter), login, start.clone())?;
        Ok(Client {
            adapter,
            role: ticket.role(),
            database: session.context.database.clone(),
            ticket,
            start,
        })
    }

    pub fn user(&self) -> &str {
        &self.start.user
    }

    /// Checks the ticket again, by what this node knows.
    pub fn local_login(&self) -> Result<Login> {
        self.redeem(Login::local(&self.adapter))
    }

    /// A session for the user's own statements.
    pub async fn session(&self) -> Result<Session> {
        let login = self.redeem(self.adapter.login().await?)?;
        self.session_with(login, &[("application_name", "console")])
    }

    pub fn session_with(&self, login: Login, settings: &[(&str, &str)]) -> Result<Session> {
        let settings = settings
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()));
        let start = SessionStart {
            settings: settings.collect(),
            ..self.start.clone()
        };
        Session::enter(Arc::clone(&self.adapter), login, start)
    }

    fn redeem(&self, login: Login) -> Result<Login> {
        self.ticket
            .redeem(&self.adapter, login, &mut self.start.clone())
    }
}

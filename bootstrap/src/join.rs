//! A start with `--join`: how an empty data directory becomes that of a member, with the help of
//! other nodes.

use crate::data_dir::ClaimedDir;
use crate::enter;
use crate::form;
use crate::invitation::{Invitation, JoinFailed, PrintHook};
use crate::member::Member;
use crate::token::Token;
use host::Host;
use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::path::Path;

impl Member {
    /// Opens the directory. If it has no identity, the node forms an environment with others, joins
    /// one, or gets one of its own, as `invitation` says; this waits until the others are there.
    /// `socket` is the bound mesh port, which the transport may use afterwards. If the directory
    /// has an identity, that stays as it is.
    ///
    /// # Errors
    /// If the directory cannot be used, or the others have refused the node for good.
    pub async fn join(
        host: &Host,
        path: &Path,
        socket: &UdpSocket,
        invitation: Invitation,
        say: PrintHook,
    ) -> Result<Member, JoinFailed> {
        let mut dir = ClaimedDir::claim(host, path)?;
        if dir.identity().is_some() || invitation.addresses.is_empty() {
            return Ok(Member::alone(host, dir, &invitation.advertise)?);
        }
        let path = path.to_owned();
        let token = invitation.token.as_ref().filter(|token| !token.is_empty());
        let token: Token = token.ok_or(JoinFailed::NoToken { path })?.parse()?;
        let socket = socket.try_clone()?;
        match (token, invitation.expect) {
            (Token::Bootstrap(_), None) => return Err(JoinFailed::NoExpect),
            (Token::Join { .. }, Some(_)) => return Err(JoinFailed::Expect),
            (Token::Bootstrap(secret), Some(expect)) => {
                let addresses: BTreeSet<&String> = invitation.addresses.iter().collect();
                let addresses = addresses.len();
                if 2 * expect as usize <= addresses {
                    return Err(JoinFailed::Halves { expect, addresses });
                }
                form::form(host, &mut dir, socket, &invitation, (secret, expect), say).await?;
            }
            (Token::Join { authority, secret }, None) => {
                enter::enter(
                    host,
                    &mut dir,
                    socket,
                    &invitation,
                    (authority, secret),
                    say,
                )
                .await?;
            }
        }
        Ok(Member::of(host, dir, &invitation.advertise)?)
    }
}

//! The client's side of authentication in the Postgres protocol, without I/O.

use std::io;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

/// Answers the messages that a server sends between the startup message and ReadyForQuery.
pub struct Login<'a> {
    user: &'a str,
    password: Option<&'a str>,
    privacy: Privacy,
    /// The exchange that has begun. The server has proved nothing until it ends.
    scram: Option<ScramSha256>,
}

/// Whether others can read the connection.
pub enum Privacy {
    Exposed,
    /// The connection is encrypted, or does not leave the machine.
    Private,
    /// The connection is encrypted, and SCRAM is bound to this hash of the server's certificate.
    Bound(Vec<u8>),
}

/// In the messages, "it" is the server.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    #[error("it asks for a password, and there is none")]
    NoPassword,
    #[error("it asks for the password in clear text, without TLS")]
    ExposedPassword,
    #[error("it asks for an unknown kind of login")]
    UnknownMethod,
    #[error("SCRAM was interrupted")]
    Interrupted,
    #[error("it does not know the password itself")]
    Impostor,
    #[error("it does not keep to the protocol")]
    Protocol(#[from] io::Error),
}

impl<'a> Login<'a> {
    pub fn new(user: &'a str, password: Option<&'a str>, privacy: Privacy) -> Login<'a> {
        Login {
            user,
            password,
            privacy,
            scram: None,
        }
    }

    /// Appends the answer to `message`, if it needs one. The caller passes every message but notices
    /// and parameters, so that a server cannot skip its proof.
    pub fn answer(&mut self, message: &Message, output: &mut BytesMut) -> Result<(), LoginError> {
        let password = self.password.map(str::as_bytes);
        let password = password.ok_or(LoginError::NoPassword);
        match (message, self.scram.take()) {
            (Message::AuthenticationSaslContinue(challenge), Some(mut scram)) => {
                scram.update(challenge.data())?;
                frontend::sasl_response(scram.message(), output)?;
                self.scram = Some(scram);
            }
            (Message::AuthenticationSaslFinal(proof), Some(mut scram)) => {
                let verified = scram.finish(proof.data());
                verified.map_err(|_| LoginError::Impostor)?;
            }
            (_, Some(_)) => return Err(LoginError::Interrupted),
            (Message::AuthenticationSasl(offer), None) => {
                let can_bind = offer
                    .mechanisms()
                    .any(|name| Ok(name == SCRAM_SHA_256_PLUS))?;
                let (mechanism, binding) = match &self.privacy {
                    Privacy::Bound(hash) if can_bind => (
                        SCRAM_SHA_256_PLUS,
                        ChannelBinding::tls_server_end_point(hash.clone()),
                    ),
                    Privacy::Bound(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                    Privacy::Exposed | Privacy::Private => {
                        (SCRAM_SHA_256, ChannelBinding::unsupported())
                    }
                };
                let scram = self.scram.insert(ScramSha256::new(password?, binding));
                frontend::sasl_initial_response(mechanism, scram.message(), output)?;
            }
            (Message::AuthenticationCleartextPassword, None) => {
                if matches!(self.privacy, Privacy::Exposed) {
                    return Err(LoginError::ExposedPassword);
                }
                frontend::password_message(password?, output)?;
            }
            (Message::AuthenticationMd5Password(request), None) => {
                let hash = md5_hash(self.user.as_bytes(), password?, request.salt());
                frontend::password_message(hash.as_bytes(), output)?;
            }
            (
                Message::AuthenticationOk | Message::BackendKeyData(_) | Message::ReadyForQuery(_),
                None,
            ) => {}
            (_, None) => return Err(LoginError::UnknownMethod),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: &[u8] = b"\0\0\0\0";
    const CLEAR_TEXT: &[u8] = b"\0\0\0\x03";
    const SASL: &[u8] = b"\0\0\0\x0aSCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0";

    fn answer(login: &mut Login<'_>, request: &[u8]) -> Result<String, LoginError> {
        let length = (request.len() as u32 + 4).to_be_bytes();
        let mut input = BytesMut::from(&[b"R", &length[..], request].concat()[..]);
        let mut output = BytesMut::new();
        login.answer(&Message::parse(&mut input).unwrap().unwrap(), &mut output)?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    #[test]
    fn a_server_cannot_skip_its_proof() {
        let mut login = Login::new("ann", Some("secret"), Privacy::Bound(vec![1]));
        let begun = answer(&mut login, SASL).unwrap();
        assert!(begun.contains("p=tls-server-end-point"), "{begun}");
        let skipped = answer(&mut login, OK);
        assert!(matches!(skipped, Err(LoginError::Interrupted)));
    }

    #[test]
    fn a_password_is_sent_in_clear_text_only_in_private() {
        let login = |privacy| Login::new("ann", Some("secret"), privacy);
        let exposed = answer(&mut login(Privacy::Exposed), CLEAR_TEXT);
        assert!(matches!(exposed, Err(LoginError::ExposedPassword)));
        let private = answer(&mut login(Privacy::Private), CLEAR_TEXT).unwrap();
        assert!(private.ends_with("secret\0"), "{private}");
    }
}

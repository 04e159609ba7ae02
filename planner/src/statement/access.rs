//! Statements about roles, privileges and logins. The check of privileges is in [`super::rights`].

mod grant;
pub(crate) mod jwt;
pub(super) mod login;
mod owned;
pub(crate) mod role;

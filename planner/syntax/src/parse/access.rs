//! Roles, privileges and logins.

pub(super) mod grant;
pub(super) mod login;
pub(super) mod policy;
pub(super) mod role;

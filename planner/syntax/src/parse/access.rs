//! Roles, privileges and logins.

mod grant;
mod login;
mod role;

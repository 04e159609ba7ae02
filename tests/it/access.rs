//! Logins, privileges, keys and secrets.

mod authentication;
mod calls;
mod definers;
mod issuers;
mod jwt;
pub mod keys;
mod login;
pub mod rights;
mod row_security;
mod secrets;
mod strangers;
mod subjects;
mod tenants;
pub mod tls;

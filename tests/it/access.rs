//! Logins, privileges, keys and secrets.

mod authentication;
mod definers;
mod jwt;
pub mod keys;
mod login;
pub mod rights;
mod row_security;
mod secrets;
mod strangers;
mod tenants;
pub mod tls;

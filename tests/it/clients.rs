//! The Postgres protocol, HTTP, and the habits of drivers and tools.

pub mod connections;
mod console;
mod dumps;
pub mod events;
mod habits;
mod introspection;
pub mod live;
mod pages;
pub mod ports;
pub mod proxies;
mod shell;
mod terraform;
pub mod wire;

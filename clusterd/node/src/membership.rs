//! This node's relation to the other nodes: services shared by everything that uses the mesh.
//!
//! [`members`], [`placement`] and [`leases`] are duties of ENV's leader: the members of ENV's
//! group, the placement of CLUSTERs, and the leases of dead gateways. [`neighbours`] tracks the
//! health of the other nodes; [`keys`] tells the mesh which key each of them has; [`level`] enables
//! the features of a new release once all nodes run it; [`seek`] finds nodes whose address has
//! changed; [`zones`] reports whether a zone could be lost.

pub mod keys;
pub mod leadership;
pub mod leases;
pub mod level;
pub mod members;
pub mod neighbours;
pub mod placement;
pub mod seek;
pub mod zones;

pub use neighbours::Neighbours;

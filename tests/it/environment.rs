//! Several nodes: membership, placement and failover.

mod addresses;
mod clocks;
mod clusters;
mod failover;
mod formation;
mod handover;
mod lagging;
mod membership;
mod networks;
mod nodes;
mod placement;
mod platforms;
mod pool;
mod processes;
mod processes_placement;
mod relay;
mod zones;

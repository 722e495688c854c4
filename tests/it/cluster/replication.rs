//! Nodes in this process that replicate over real connections, on real stores: how peers and telemetry behave when
//! addresses don't answer, are swapped, or belong to other clusters.

mod endpoint;
mod flips;
mod node;
mod state;
mod traces;
mod ways;
mod window;

//! Whether clients should use this node, for health checks and load balancers.

use super::{CatchUp, NodeHandle};

/// If several states apply, a node is in the last of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceState {
    /// The node accepts writes, and has caught up or can't.
    Serving,
    /// The node accepts writes, but may lack writes from before its start.
    CatchingUp,
    Draining,
    /// A commit failed, the node's id has no incarnation left, or the disk reserve is reached.
    ReadOnly,
}

impl ServiceState {
    pub const ALL: [Self; 4] = [Self::Serving, Self::CatchingUp, Self::Draining, Self::ReadOnly];

    pub fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::CatchingUp => "catching-up",
            Self::Draining => "draining",
            Self::ReadOnly => "read-only",
        }
    }
}

impl NodeHandle {
    pub fn service_state(&self) -> ServiceState {
        let view = self.view();
        if view.read_only || view.out_of_incarnations || self.has_room().is_err() {
            ServiceState::ReadOnly
        } else if self.is_draining() {
            ServiceState::Draining
        } else if self.catch_up() == CatchUp::UnderWay || self.is_joining() {
            ServiceState::CatchingUp
        } else {
            ServiceState::Serving
        }
    }
}

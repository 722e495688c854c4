//! The one answer to "should clients come here?". Sentinel, the role in `INFO` and the checks of load balancers all give it.
//!
//! | the node | Redis clients | clients that need no quorum |
//! |---|---|---|
//! | is serving | yes | yes |
//! | rejects ordered writes, because it has no quorum or is far behind | no | yes |
//! | is a [last resort](Fitness::LastResort), as with a full disk | if no peer is serving | if no peer is serving |
//! | is draining, removed, catching up, or has the wrong slots | no | no |

use causeway_node::{Fitness, SentinelDemand};

use crate::Inspector;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    pub for_redis: bool,
    /// For the clients of HTTP, and of databases that are not ordered.
    pub without_quorum: bool,
}

impl Inspector {
    pub fn availability(&self) -> Availability {
        let roles = self.node.roles();
        if roles.report().takes_part() {
            let directory = roles.directory(SentinelDemand::None);
            return Availability { for_redis: directory.is_available, without_quorum: directory.serves_locally };
        }
        // This node gets no role reports. The node reports tell it the same about its peers, some seconds later.
        let is_available = match self.node.health().fitness() {
            Fitness::LastResort => !self.reaches_serving_peer(),
            fitness => fitness == Fitness::Serving,
        };
        Availability { for_redis: is_available, without_quorum: is_available }
    }
}

//! The error with which a node rejects requests while it is still loading the cluster's data.

use causeway_protocol::replica::{LinkView, View};

use crate::peers::catch_up::{CatchUp, StalledJoin};
use crate::peers::contacts::peer_name;

/// A request needs data that this node may still lack. Nothing changed.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "this node has a new data directory, and waits for the data of {awaited}. {}If a new cluster must start without some of its \
     hosts, run 'causeway bootstrap' at one node",
    stalled.map_or(String::new(), |stalled| format!("So far, {stalled}. "))
)]
pub struct Loading {
    /// The names of the peers whose data this node waits for.
    pub awaited: String,
    stalled: Option<StalledJoin>,
}

impl Loading {
    /// Returns an error that names the peers with which this node has not caught up. Any other peer must be loading, too, or this
    /// node would have finished loading. Such a peer can't supply the data, so the error leaves it out.
    pub(crate) fn of(view: &View, addresses: &[String], catch_up: CatchUp) -> Self {
        let peers = || view.links.iter().zip(addresses);
        let is_awaited = |link: &LinkView| {
            link.unreachable_since.is_some() || link.contact.awaits_since.is_some() || !link.has_answered
        };
        let names = Vec::from_iter(
            peers().filter(|(link, _)| is_awaited(link)).map(|(link, address)| peer_name(link, address)),
        );
        let stalled = if let CatchUp::Stalled(peer) = catch_up { Some(StalledJoin { peer }) } else { None };
        Self { awaited: if names.is_empty() { "its peers".to_owned() } else { names.join(" or ") }, stalled }
    }
}

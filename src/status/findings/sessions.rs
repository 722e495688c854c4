//! The symptoms of session databases in which a delete does not win over concurrent writes yet, because a peer has not confirmed
//! that they are session databases.

use causeway_node::{NodeHandle, peer_name};
use causeway_protocol::format::report::Symptom;
use causeway_protocol::replica::{LinkView, View};

use super::FindingKind;

pub(super) fn symptoms(node: &NodeHandle, view: &View) -> Vec<Symptom> {
    let own = node.members().own.0;
    let mut symptoms = Vec::new();
    for (link, address) in view.links.iter().zip(node.members().addresses.iter()) {
        for database in view.named_sessions.without(link.sessions).numbers() {
            let Some(obstacle) = obstacle(link) else { continue };
            let text = format!("sessions are not protected, because {} {obstacle}", peer_name(link, address));
            symptoms
                .push(Symptom { database: Some(database as u32), ..FindingKind::SessionsUnprotected.at(own, text) });
        }
    }
    symptoms
}

/// Returns why a peer has not confirmed a session database, as text for the symptom. Returns `None` while the first push to the
/// peer is in flight.
fn obstacle(link: &LinkView) -> Option<&'static str> {
    match link.protocol {
        Some(_) => Some("lacks the database in CAUSEWAY_REDIS_SESSIONS"),
        None => link.unreachable_since.map(|_| "has never reported this setting"),
    }
}

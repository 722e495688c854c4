//! The symptoms of session databases: a setting that can't work yet, and expired sessions that wait for an absent member.

use std::sync::atomic::Ordering::Relaxed;

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::report::Symptom;
use causeway_protocol::replica::{LinkView, MonoMs, Protocol, View};
use causeway_protocol::types::{Removal, RemovalWait};
use causeway_storage::StorageError;

use super::FindingKind;
use crate::NodeHandle;

pub(super) fn symptoms(node: &NodeHandle, view: &View) -> Vec<Symptom> {
    let own = node.members().own.0;
    let mut symptoms = Vec::new();
    for (link, address) in view.links.iter().zip(node.members().addresses.iter()) {
        let peer = || link.node.map_or_else(|| format!("the peer at {address}"), |peer| format!("node {peer}"));
        for database in view.named_sessions.without(link.sessions).numbers() {
            let Some(obstacle) = obstacle(link) else { continue };
            let text = format!("sessions are not protected, because {} {obstacle}", peer());
            symptoms
                .push(Symptom { database: Some(database as u32), ..FindingKind::SessionsUnprotected.at(own, text) });
        }
        if node.shared.findings.has_overdue_sessions.load(Relaxed) && is_overdue(node, view, link) {
            let text = format!("expired sessions pile up, because the writes of {} may renew them", peer());
            symptoms.push(FindingKind::SessionsPileUp.at(own, text));
        }
    }
    symptoms
}

/// Says why a peer has not named a session database. Returns `None` while the first push to it is under way.
fn obstacle(link: &LinkView) -> Option<&'static str> {
    match link.protocol {
        Some(spoken) if !Protocol::has_births(spoken.newest) => Some("runs an older release"),
        Some(_) => Some("lacks the database in CAUSEWAY_REDIS_SESSIONS"),
        None => link.away_since.map(|_| "has never been heard with this setting"),
    }
}

/// Whether the node has lacked the writes of a peer for longer than other expired values wait for a silent member.
fn is_overdue(node: &NodeHandle, view: &View, link: &LinkView) -> bool {
    node.views().mono_time().since(link.contact.horizon.unwrap_or(MonoMs(0))) > view.silent_wait_ms
}

/// Looks for a session that should have been removed, while a peer is overdue. It may read from the disk.
pub(crate) fn look_for_overdue_sessions(node: &NodeHandle) -> Result<(), StorageError> {
    let view = node.view();
    let mut is_found = false;
    if view.links.iter().any(|link| is_overdue(node, &view, link)) {
        let snapshot = node.snapshot()?;
        let at = WallMs(node.cluster_time().0.saturating_sub(view.silent_wait_ms));
        for writer in view.writers() {
            is_found |=
                !snapshot.removals(Removal { wait: RemovalWait::Sessions, writer, at }, 1, &|_| true)?.is_empty();
        }
    }
    node.shared.findings.has_overdue_sessions.store(is_found, Relaxed);
    Ok(())
}

//! The tracking of one connection.

use std::collections::HashSet;
use std::sync::Arc;

use causeway_net::security::auth::{Grant, Scope};
use causeway_protocol::causality::Dot;
use causeway_util::budget::Budget;
use parking_lot::Mutex;

use super::{KeyName, TrackingMode, TrackingOptions};
use crate::ServerState;
use crate::call::ClientSession;
use crate::clients::ClientEntry;
use crate::commands::CommandSpec;
use crate::notices::Notice;
use crate::pipeline::{Invocation, Step};

/// If a tracker holds more names during one batch, it invalidates all keys instead.
const MAX_HELD_NAMES: usize = 4_096;

/// The side that the table calls, on any thread.
pub(crate) struct Tracker {
    client: Arc<ClientEntry>,
    pub(super) options: Arc<TrackingOptions>,
    grant: Option<Arc<Grant>>,
    budget: Arc<Budget>,
    /// Set while the connection runs a batch.
    held: Mutex<Option<HeldInvalidations>>,
}

#[derive(Default)]
struct HeldInvalidations {
    /// Each with the op that has caused it.
    of_keys: Vec<(Vec<KeyName>, Option<Dot>)>,
    names: usize,
    is_for_all: bool,
}

impl Tracker {
    pub(super) fn id(&self) -> u64 {
        self.client.id
    }

    /// Whether the client's token allows it to hear of a stored key.
    pub(super) fn may_read(&self, key: &str) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(Scope::Read) && grant.is_for(key))
    }

    /// `None` stands for all keys.
    pub(super) fn invalidate(&self, names: Option<Vec<KeyName>>, writer: Option<Dot>) {
        match (&mut *self.held.lock(), names) {
            (None, names) => self.send(names),
            (Some(held), Some(names)) if held.names + names.len() <= MAX_HELD_NAMES => {
                held.names += names.len();
                held.of_keys.push((names, writer));
            }
            (Some(held), _) => held.is_for_all = true,
        }
    }

    fn send(&self, names: Option<Vec<KeyName>>) {
        let target = self.options.redirect.as_ref().unwrap_or(&self.client);
        if target.has_ended() {
            self.client.notify(Notice::BrokenRedirect(target.id), &self.budget);
            return;
        }
        let notices = match names {
            // Redis names one key in each message, unless it broadcasts.
            Some(names) if self.options.mode != TrackingMode::Broadcast => {
                names.into_iter().map(|name| Some(vec![name])).collect()
            }
            names => vec![names],
        };
        if !notices.into_iter().all(|names| target.notify(Notice::Invalidation(names), &self.budget)) {
            target.notify(Notice::Invalidation(None), &self.budget);
        }
    }
}

/// The side of the connection. The tracking ends when it is dropped.
pub(crate) struct Tracking<'a> {
    server: &'a ServerState,
    tracker: Arc<Tracker>,
}

impl<'a> Tracking<'a> {
    /// Begins, changes or ends the tracking of a connection, as its session says.
    pub(crate) fn follow(
        present: &mut Option<Self>,
        server: &'a ServerState,
        client: &Arc<ClientEntry>,
        session: &ClientSession,
    ) {
        let Some(options) = &session.tracking else { return *present = None };
        let has_other_token = present.as_ref().is_some_and(|present| present.tracker.grant != session.grant);
        if !has_other_token && present.as_ref().is_some_and(|present| Arc::ptr_eq(&present.tracker.options, options)) {
            return;
        }
        let (client, options, budget) = (client.clone(), options.clone(), server.unread_notices.clone());
        let tracker = Arc::new(Tracker { client, options, grant: session.grant.clone(), budget, held: None.into() });
        server.tracking.insert(&tracker);
        if has_other_token {
            // The client may have copies of keys of which it hears no more.
            tracker.send(None);
        }
        match present {
            Some(present) => present.tracker = tracker,
            None => *present = Some(Self { server, tracker }),
        }
    }

    /// Call before the next batch, with all steps that it may run.
    pub(crate) fn before_batch(&self, steps: &[Step], session: &ClientSession) {
        *self.tracker.held.lock() = Some(HeldInvalidations::default());
        let mut has_chosen = session.has_chosen_caching;
        for step in steps {
            // `CLIENT CACHING` may stand in a transaction. An invalidation too many does no harm.
            let may_choose = step.has(|spec| spec.name == "client");
            let is_tracked = match self.tracker.options.mode {
                TrackingMode::Reads => true,
                TrackingMode::OptIn => has_chosen || may_choose,
                TrackingMode::OptOut => !has_chosen,
                TrackingMode::Broadcast => false,
            };
            let reads = step.commands().iter().filter(|command| is_tracked && command.spec.is_tracked());
            reads.flat_map(Invocation::keys).for_each(|name| self.server.tracking.note_read(self.tracker.id(), name));
            has_chosen &= step.keeps_choice_of_caching();
        }
    }

    /// Passes on the invalidations that must precede the replies of these steps, which have written the op `own`.
    pub(crate) async fn before_replies(&self, steps: &[Step], own: Option<Dot>) {
        let node = &self.server.node;
        if let Ok(position) = node.snapshot().map(|snapshot| snapshot.position()) {
            node.views().until_published(position).await;
        }
        let mut held = self.tracker.held.lock();
        let Some(HeldInvalidations { of_keys, is_for_all, .. }) = held.as_mut() else { return };
        // It concerns other keys and those of the batch, so it comes twice. A flush of the client itself comes only afterwards.
        if *is_for_all && !steps.iter().any(|step| step.has(CommandSpec::flushes)) {
            self.tracker.send(None);
        }
        if of_keys.is_empty() {
            return;
        }
        let named: HashSet<&[u8]> = steps.iter().flat_map(Step::commands).flat_map(Invocation::keys).collect();
        of_keys.retain(|(_, writer)| !(self.tracker.options.skips_own_writes && own.is_some() && *writer == own));
        for (names, _) in of_keys {
            let others = Vec::from_iter(names.extract_if(.., |name| !named.contains(&**name)));
            if !others.is_empty() {
                self.tracker.send(Some(others));
            }
        }
    }

    pub(crate) fn after_replies(&self) {
        let mut held = self.tracker.held.lock();
        let Some(HeldInvalidations { of_keys, is_for_all, .. }) = held.take() else { return };
        for (names, _) in of_keys.into_iter().filter(|(names, _)| !names.is_empty()) {
            self.tracker.send(Some(names));
        }
        if is_for_all {
            self.tracker.send(None);
        }
    }
}

impl Drop for Tracking<'_> {
    fn drop(&mut self) {
        self.server.tracking.remove(self.tracker.id());
    }
}

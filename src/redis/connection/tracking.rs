//! The part of [tracking](crate::tracking) that a connection performs before and after each batch.

use std::collections::HashSet;
use std::sync::Arc;

use causeway_protocol::causality::Dot;

use crate::clients::ClientEntry;
use crate::clients::session::ClientSession;
use crate::clients::tracking_options::{KeyName, TrackingMode};
use crate::commands::{CommandSpec, Flag, Invocation, Step};
use crate::server::ServerState;
use crate::tracking::{DeferredInvalidations, Tracker};

/// A connection's handle to its [`Tracker`]. Dropping the handle ends the tracking.
pub(crate) struct Tracking<'a> {
    server: &'a ServerState,
    tracker: Arc<Tracker>,
    /// The steps of the running batch whose reads are tracked, by their index in it.
    tracked_steps: Vec<usize>,
}

impl<'a> Tracking<'a> {
    /// Starts, changes or stops the tracking of a connection, to match its session.
    pub(crate) fn update(
        current: &mut Option<Self>,
        server: &'a ServerState,
        client: &Arc<ClientEntry>,
        session: &ClientSession,
    ) {
        let Some(options) = &session.tracking else { return *current = None };
        let has_other_token = current.as_ref().is_some_and(|current| current.tracker.grant != session.grant);
        if !has_other_token && current.as_ref().is_some_and(|current| Arc::ptr_eq(&current.tracker.options, options)) {
            return;
        }
        let client = client.clone();
        let options = options.clone();
        let budget = server.unread_notices.clone();
        let tracker =
            Arc::new(Tracker { client, options, grant: session.grant.clone(), budget, deferred: None.into() });
        server.tracking.insert(&tracker);
        if has_other_token {
            // The client may have cached keys that its new token can't read. It would get no invalidations for them, so invalidate
            // all keys now.
            tracker.send_for_all();
        }
        match current {
            Some(current) => current.tracker = tracker,
            None => *current = Some(Self { server, tracker, tracked_steps: Vec::new() }),
        }
    }

    /// Records in the tracking table that the client reads the keys of the next batch, and starts to defer its invalidations.
    /// `steps` are all steps that the batch may run.
    pub(crate) fn before_batch(&mut self, steps: &[Step], session: &ClientSession) {
        *self.tracker.deferred.lock() = Some(DeferredInvalidations::default());
        let mut has_chosen = session.has_chosen_caching;
        for (index, step) in steps.iter().enumerate() {
            // The step may be a transaction that contains `CLIENT CACHING`. Its subcommands are not inspected here, so assume that
            // any `CLIENT` command is one. At worst, the client gets a needless invalidation, which does no harm.
            let may_choose = step.has(|spec| spec.has(Flag::ChoosesCaching));
            let is_tracked = match self.tracker.options.mode {
                TrackingMode::Reads => true,
                TrackingMode::OptIn => has_chosen || may_choose,
                TrackingMode::OptOut => !has_chosen,
                TrackingMode::Broadcast => false,
            };
            if is_tracked {
                self.tracked_steps.push(index);
                read_keys(step).for_each(|name| self.server.tracking.record_read(self.tracker.id(), name));
            }
            has_chosen &= step.keeps_caching_choice();
        }
    }

    /// Sends the invalidations that the client must get before the replies of these steps. `own` is the op that the steps have
    /// written, if any.
    pub(crate) async fn before_replies(&mut self, steps: &[Step], own: Option<Dot>) {
        let node = &self.server.node;
        if let Ok(position) = node.snapshot().map(|snapshot| snapshot.position()) {
            node.views().until_published(position).await;
        }
        let tracked_steps = std::mem::take(&mut self.tracked_steps);
        let mut guard = self.tracker.deferred.lock();
        let Some(deferred) = guard.as_mut() else { return };
        // An invalidation of all keys was deferred during the batch. The replies may be older or newer than that invalidation, so
        // the client gets the invalidation both before and after the replies.
        if deferred.is_for_all && !steps.iter().any(|step| step.has(CommandSpec::flushes)) {
            self.tracker.send_for_all();
        }
        if deferred.of_keys.is_empty() {
            return;
        }
        let read: HashSet<&[u8]> = steps.iter().flat_map(read_keys).collect();
        let tracked: HashSet<&[u8]> = tracked_steps.into_iter().flat_map(|index| read_keys(&steps[index])).collect();
        let mut forgotten = Vec::new();
        for (names, writer) in &mut deferred.of_keys {
            if self.tracker.options.skips_own_writes && own.is_some() && *writer == own {
                forgotten.extend(names.drain(..).filter(|name| !tracked.contains(&**name)));
            } else {
                let unread = Vec::from_iter(names.extract_if(.., |name| !read.contains(&**name)));
                forgotten.extend_from_slice(&unread);
                self.tracker.send(unread);
            }
        }
        drop(guard);
        self.forget_reads(&forgotten);
    }

    pub(crate) fn after_replies(&self) {
        let mut guard = self.tracker.deferred.lock();
        let Some(deferred) = guard.take() else { return };
        let mut forgotten = Vec::new();
        for (names, _) in deferred.of_keys {
            forgotten.extend_from_slice(&names);
            self.tracker.send(names);
        }
        if deferred.is_for_all {
            self.tracker.send_for_all();
        }
        drop(guard);
        self.forget_reads(&forgotten);
    }

    /// Stops tracking these keys for the client. That is needed only with `NOLOOP`, where a write during the batch [leaves the
    /// client in the tracking table](Tracker::stays_reader). The caller must not hold the tracker's lock, because the table takes
    /// that lock while it holds its own.
    fn forget_reads(&self, names: &[KeyName]) {
        if self.tracker.stays_reader() {
            names.iter().for_each(|name| self.server.tracking.forget_read(self.tracker.id(), name));
        }
    }
}

/// Iterates over the keys of which the client may keep a copy after this step.
fn read_keys(step: &Step) -> impl Iterator<Item = &[u8]> {
    step.commands().iter().filter(|command| command.spec.is_tracked()).flat_map(Invocation::keys)
}

impl Drop for Tracking<'_> {
    fn drop(&mut self) {
        self.server.tracking.remove(self.tracker.id());
    }
}

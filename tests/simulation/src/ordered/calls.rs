//! Calls between nodes. Each ends with one answer or one failure. A cut delays a call until it heals, or makes it fail.

use std::time::Duration;

use causeway_checker::data_types::Millis;
use causeway_protocol::causality::VersionVector;
use causeway_protocol::format::role::{RoleReport, Tenure};
use causeway_protocol::replica::{LinkId, Push, PushAnswer};

use super::{OrderedCluster, SiteEvent};

/// As in the node's `replication`.
const ROLE_PAUSE_MS: Millis = 250;
const ROLE_TIMEOUT_MS: Millis = 1_000;
const PUSH_TIMEOUT_MS: Millis = 2_000;
const BUNDLE_TIMEOUT_MS: Millis = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallPurpose {
    Role,
    Push,
    Bundle,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PeerCall {
    pub(super) id: u64,
    pub(super) from: usize,
    pub(super) boot: u64,
    pub(super) to: usize,
    pub(super) link: LinkId,
    purpose: CallPurpose,
    deadline: Millis,
}

pub(super) enum CallRequest {
    Role,
    Push(Push),
    /// Without a write, it asks a witness.
    Bundle {
        tenure: Tenure,
        vector: VersionVector,
        write: Option<usize>,
    },
}

pub(super) enum CallAnswer {
    Role(RoleReport),
    Push(PushAnswer),
    Accepted(VersionVector),
    NoMajority,
    /// By the node, or by its closed port.
    Declined,
    Lost,
}

impl OrderedCluster {
    /// Makes a call after a pause, and returns its id.
    pub(super) fn call(&mut self, from: usize, link: LinkId, pause: Millis, request: CallRequest) -> u64 {
        let (purpose, max_wait) = match request {
            CallRequest::Role => (CallPurpose::Role, ROLE_TIMEOUT_MS),
            CallRequest::Push(_) => (CallPurpose::Push, PUSH_TIMEOUT_MS),
            CallRequest::Bundle { .. } => (CallPurpose::Bundle, BUNDLE_TIMEOUT_MS),
        };
        self.calls += 1;
        let to = link.0 + usize::from(link.0 >= from);
        let deadline = self.now + pause + max_wait;
        let call = PeerCall { id: self.calls, from, boot: self.process(from).boot, to, link, purpose, deadline };
        // Some ops are much slower than the answers that name them.
        let queued = if purpose == CallPurpose::Push && self.rng.u8(..6) == 0 { self.rng.u64(..100) } else { 0 };
        let arrival = self.now + pause + queued + self.latency();
        self.agenda.add(arrival, SiteEvent::Request(call, request));
        call.id
    }

    fn latency(&mut self) -> Millis {
        self.rng.u64(1..=self.max_latency)
    }

    pub(super) fn answer(&mut self, call: PeerCall, answer: CallAnswer) {
        let is_late = call.purpose == CallPurpose::Role && self.now < self.sites[call.from].late_until;
        let arrival = self.now + if is_late { self.rng.u64(..900) } else { self.latency() };
        self.agenda.add(arrival, SiteEvent::Answer(call, answer));
    }

    /// Ends a call that its receiver will never answer. A machine resets the connection when it has power.
    pub(super) fn lose(&mut self, call: PeerCall) {
        let reset = self.sites[call.to].powerless_until;
        let is_unnoticed = self.now < reset && call.purpose != CallPurpose::Bundle;
        let at = if is_unnoticed { call.deadline } else { reset };
        self.agenda.add(at.max(self.now + 1), SiteEvent::Answer(call, CallAnswer::Lost));
    }

    /// Lets a message wait, or its call fail. TCP may send it again too late, even if the way is free in time.
    fn hold(&mut self, call: PeerCall, until: Millis, message: SiteEvent) {
        if until < call.deadline && (call.purpose == CallPurpose::Bundle || self.rng.bool()) {
            self.agenda.add(until + self.rng.u64(..20), message);
        } else {
            self.agenda.add(call.deadline.max(self.now), SiteEvent::Answer(call, CallAnswer::Lost));
        }
    }

    pub(super) fn request_arrives(&mut self, call: PeerCall, request: CallRequest) {
        if !self.runs(call.from, call.boot) && call.purpose != CallPurpose::Bundle {
            return;
        }
        let site = &self.sites[call.to];
        let blocked_until = self.cut_until[call.from][call.to].max(site.frozen_until);
        if self.now < blocked_until {
            return self.hold(call, blocked_until, SiteEvent::Request(call, request));
        } else if self.now < site.powerless_until {
            return self.lose(call);
        } else if site.process.is_none() {
            return self.answer(call, CallAnswer::Declined);
        }
        match request {
            CallRequest::Role => {
                self.decide(call.to);
                let report = self.process(call.to).choice.report().clone();
                self.answer(call, CallAnswer::Role(report));
            }
            CallRequest::Push(push) => self.push_arrives(call, push),
            CallRequest::Bundle { tenure, vector, write } => self.bundle_arrives(call, tenure, vector, write),
        }
        self.advance(call.to);
    }

    pub(super) fn answer_arrives(&mut self, call: PeerCall, answer: CallAnswer) {
        let cut_until = self.cut_until[call.from][call.to];
        if self.now < cut_until && !matches!(answer, CallAnswer::Lost) {
            return self.hold(call, cut_until, SiteEvent::Answer(call, answer));
        }
        match call.purpose {
            CallPurpose::Role => self.role_call_ends(call, answer),
            CallPurpose::Push => self.push_ends(call, answer),
            CallPurpose::Bundle => self.bundle_ends(call, answer),
        }
    }

    fn role_call_ends(&mut self, PeerCall { from, link, .. }: PeerCall, answer: CallAnswer) {
        let report = if let CallAnswer::Role(report) = answer { Some((report, Duration::ZERO)) } else { None };
        let process = self.process(from);
        let had_failed = std::mem::replace(&mut process.has_failed[link.0], report.is_none());
        if report.is_none() && !had_failed {
            // A real node also decides by a timer. Without this, one that is cut off would seem to have been frozen.
            self.decide(from);
            self.call(from, link, 0, CallRequest::Role);
        } else {
            process.choice.hear(link, report);
            self.decide(from);
            self.call(from, link, ROLE_PAUSE_MS, CallRequest::Role);
        }
    }
}

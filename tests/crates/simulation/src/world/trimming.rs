//! Decides what a node trims from its log, and when.

use causeway_protocol::replica::View;

use super::state_transfer::ABANDONED;
use super::{ProcessEvent, World};
use crate::Micros;
use crate::machine::Machine;
use crate::recorder::short_dots;
use crate::volume::Section;

/// How often a node checks whether it can trim its log.
const TRIM: Micros = 200_000;
/// How long ops stay in the log although every peer has them.
const KEEP: Micros = 1_000_000;

impl World {
    /// Trims a node's log if that is due. Returns whether the disk is busy with it.
    pub(super) fn trim(&mut self, machine: usize) -> bool {
        let Some(most) = self.settings.log_runs else { return false };
        let now = self.now;
        let Machine { process, volume, remembers_since, unsynced, .. } = &mut self.machines[machine];
        let process = process.as_mut().expect("the caller checked that it runs");
        if now < process.next_trim {
            return false;
        }
        process.next_trim = now + TRIM;
        process.incoming.take_if(|incoming| now - incoming.heard >= ABANDONED);
        for slot in &mut process.outgoing {
            slot.take_if(|outgoing| now - outgoing.used >= ABANDONED);
        }
        let view = process.replica.view();
        let Some(through) = through(volume.closed_sections(), most, &view, now) else { return false };
        let outgoing = process.outgoing.iter().flatten().map(|outgoing| outgoing.position);
        let incoming = process.incoming.iter().map(|incoming| incoming.builder.position());
        let installing = process
            .installation
            .iter()
            .flat_map(|installation| &installation.incoming)
            .map(|incoming| incoming.builder.position());
        let held = outgoing.chain(incoming).chain(installing).min();
        let (log_start_vector, ended) = volume.trim(held.map_or(through, |held| held.min(through)));
        let Some(ended) = ended else { return false };
        // A node trims only what it has flushed, and a flush syncs the log.
        unsynced.clear();
        // Idempotency keys are stored in the log.
        *remembers_since = ended.max(*remembers_since);
        self.record.coverage.count("log trimmed");
        self.record.coverage.count_if(!view.all_have(&log_start_vector), "log trimmed of what a peer lacks");
        process.is_committing = true;
        self.record.say(now, || format!("node{machine} trims its log of {}", short_dots(log_start_vector.entries())));
        self.wake_after(20, machine, ProcessEvent::Trimmed(log_start_vector));
        true
    }
}

/// The position up to which the log can be trimmed, if any: sections that are old and that all peers have, and sections beyond
/// the limit.
fn through<'a>(sections: impl Iterator<Item = &'a Section>, most: usize, view: &View, now: Micros) -> Option<u64> {
    let sections: Vec<&Section> = sections.collect();
    let is_too_much = |index: usize| sections.len() - index > most;
    let is_done = |section: &Section| now.saturating_sub(section.ended) >= KEEP && view.all_have(&section.vector);
    let gone = sections.iter().enumerate().take_while(|(index, section)| is_too_much(*index) || is_done(section));
    gone.last().map(|(_, section)| section.last)
}

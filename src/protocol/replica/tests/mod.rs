//! Tests of the replica as a whole: scripts that show every message and effect, and random schedules.

#![allow(clippy::unwrap_used)]

mod crowd;
mod damaged;
mod duplicate_ids;
mod faults;
mod full_disks;
mod members;
mod mesh;
mod messages;
mod random;
mod restarts;
mod script;
mod two_primaries;
mod window;
mod world;

//! Tests of the replica as a whole: scripts that show every message and effect, and random schedules.

mod crowd;
mod duplicate_ids;
mod faults;
mod horizons;
mod members;
mod mesh;
mod messages;
mod random;
mod restarts;
mod script;
mod single;
mod state_requests;
mod steps;
mod tentative;
mod two_primaries;
mod window;
mod world;

#[test]
#[ignore = "takes long"]
fn properties_hold_in_more_cases() {
    crate::cases::run_again("replica::duplicate_ids::", 2_000);
    crate::cases::run_again("replica::mesh::", 200);
    crate::cases::run_again("replica::random::", 400);
    crate::cases::run_again("replica::two_primaries::", 256);
}

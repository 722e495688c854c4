//! Schedules with messages: extended schedules whose clients also publish.

use fastrand::Rng;

use super::{Action, ClientCall, ClientStep, Command, ContextFrom, Schedule, Step};

/// Returns the extended schedule of the seed, with messages in transactions and after other requests.
pub fn generate_with_messages(seed: u64) -> Schedule {
    let mut schedule = super::generate_extended(seed);
    let mut rng = Rng::with_seed(seed ^ 0x0070_7562);
    schedule.settings.has_messages = true;
    for mut step in std::mem::take(&mut schedule.steps) {
        let mut follower = None;
        if let Action::Client(client) = &mut step.action
            && rng.bool()
        {
            let publish = (0..rng.usize(1..4)).map(|_| (0, Command::Publish));
            match &mut client.call {
                ClientCall::Transaction(commands) => commands.extend(publish),
                _ => {
                    let call = ClientCall::Transaction(publish.collect());
                    let action = Action::Client(ClientStep { call, context: ContextFrom::Nowhere, ..client.clone() });
                    follower = Some(Step { at: step.at, action });
                }
            }
        }
        schedule.steps.extend([step].into_iter().chain(follower));
    }
    schedule
}

//! Extended schedules: clients use bytes, times to live, touches, counters and transactions, clocks are wrong, and much
//! time passes. In schedules with messages, clients also publish.
//!
//! Wall clocks jump by up to a day. At the end ten years pass, and every expired value must be reaped. Counters get only adds here.

use causeway_protocol::types::{Add, Change, ExpiryChange, Ttl, Value};
use fastrand::Rng;

use super::{Action, ClientCall, ClientStep, Command, ContextFrom, Fault, SECOND, Schedule, Step, pick, push};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// The typical time to live of a schedule. Its grace period is the shortest, the same again, or the longest.
const SCALES_MS: [u64; 6] = [2_000, 30_000, 30_000, 2 * MINUTE_MS, 60 * MINUTE_MS, 5 * DAY_MS];

/// Errors of wall clocks: within the minute in which clocks agree, just beyond it, and far beyond it.
const SKEWS_MS: [i64; 6] = [0, 700, 45_000, 90_000, 7_200_000, 86_400_000];

/// How clients use a key.
#[derive(Clone, Copy)]
enum Usage {
    /// Only adds, without a time to live.
    ElementCounts,
    /// Bytes that clients write, renew and delete. The schedules for data types do all that to counters.
    Session,
}

/// Returns the plain schedule of the seed with other writes and more faults.
pub fn generate_extended(seed: u64) -> Schedule {
    let mut schedule = super::generate(seed);
    let mut rng = Rng::with_seed(seed ^ 0x0074_746c);
    schedule.settings.is_extended = true;
    let scale_ms = *pick(&mut rng, &SCALES_MS);
    replace_writes(&mut rng, scale_ms, &mut schedule);
    add_wrong_clocks(&mut rng, &mut schedule);
    for _ in 0..rng.usize(3..14) {
        let skip = Fault::Skip(rng.u64(1..2 * scale_ms.max(MINUTE_MS)));
        push(&mut schedule.steps, &[(rng.u64(SECOND / 5..schedule.end), skip)]);
    }
    schedule.steps.sort_by_key(|step| step.at);
    schedule
}

/// Returns the extended schedule of the seed, with messages in transactions and after other requests.
pub fn generate_with_messages(seed: u64) -> Schedule {
    let mut schedule = generate_extended(seed);
    let mut rng = Rng::with_seed(seed ^ 0x0070_7562);
    schedule.settings.has_messages = true;
    for mut step in std::mem::take(&mut schedule.steps) {
        let mut next_step = None;
        if let Action::Client(client) = &mut step.action
            && rng.bool()
        {
            let publish = (0..rng.usize(1..4)).map(|_| (0, Command::Publish));
            match &mut client.call {
                ClientCall::Transaction(commands) => commands.extend(publish),
                _ => {
                    let call = ClientCall::Transaction(publish.collect());
                    let action = Action::Client(ClientStep { call, context: ContextFrom::Nowhere, ..client.clone() });
                    next_step = Some(Step { at: step.at, action });
                }
            }
        }
        schedule.steps.extend([step].into_iter().chain(next_step));
    }
    schedule
}

fn replace_writes(rng: &mut Rng, scale_ms: u64, schedule: &mut Schedule) {
    let all = [Usage::ElementCounts, Usage::Session, Usage::Session];
    let usages: Vec<Usage> = (0..schedule.settings.keys).map(|_| *pick(rng, &all)).collect();
    for Step { action, .. } in &mut schedule.steps {
        if let Action::Client(step) = action
            && let ClientCall::Write { keys, deletes, held } = &step.call
        {
            let keys = keys.iter().chain(deletes).take(3);
            step.call = if rng.u8(0..4) == 0 {
                // Each key gets two commands, so that their effects combine.
                let twice = keys.flat_map(|key| [*key; 2]);
                ClientCall::Transaction(twice.map(|key| (key, command(rng, usages[key], scale_ms))).collect())
            } else {
                let changes = keys.map(|key| (*key, change(rng, usages[*key], scale_ms))).collect();
                ClientCall::Change { changes, held: *held }
            };
        }
    }
}

fn ttl(rng: &mut Rng, scale_ms: u64) -> Ttl {
    match rng.u8(0..10) {
        0 => Ttl::Unlimited,
        1 | 2 => Ttl::Millis(rng.u64(1..500)),
        _ => Ttl::Millis(rng.u64(scale_ms / 4..2 * scale_ms)),
    }
}

fn command(rng: &mut Rng, usage: Usage, scale_ms: u64) -> Command {
    // Few values, so that a write often has the bytes that the key holds.
    let (ttl, bytes) = (ttl(rng, scale_ms), pick(rng, &[&b"7"[..], b"\xff"]).to_vec());
    match (usage, rng.u8(0..8)) {
        (Usage::ElementCounts, _) => Command::Increment(rng.i64(-100..1_000)),
        (_, 0) => Command::Delete,
        (_, 1 | 2) => Command::Expire(ttl),
        (_, 3) => Command::SetKeepingTtl(bytes),
        (_, _) => Command::Set(bytes, ttl),
    }
}

fn change(rng: &mut Rng, usage: Usage, scale_ms: u64) -> Change {
    let ttl = ttl(rng, scale_ms);
    let amount = if rng.u8(0..20) == 0 { *pick(rng, &[i64::MIN, i64::MAX, 0]) } else { rng.i64(-100..1_000) };
    match (usage, rng.u8(0..12)) {
        (Usage::ElementCounts, _) => Change::Add(Add::new(amount, None)),
        (_, 0) => Change::Delete,
        (_, 1..7) => Change::Touch(ttl),
        (_, _) => {
            let prefix: &[u8] = if rng.bool() { b"\xff\0" } else { b"" };
            Change::Set(
                Value::from_bytes(&[prefix, rng.u32(..).to_string().as_bytes()].concat()),
                ExpiryChange::Set(ttl),
            )
        }
    }
}

/// Lets the clocks of a minority jump, or in one schedule of eight, those of all nodes.
fn add_wrong_clocks(rng: &mut Rng, Schedule { settings, steps, end, .. }: &mut Schedule) {
    let mut wrong: Vec<usize> = (0..settings.nodes).collect();
    if rng.u8(0..8) > 0 {
        rng.shuffle(&mut wrong);
        wrong.truncate((settings.nodes - 1) / 2);
    }
    for step in steps.iter_mut() {
        if let Action::Fault(Fault::Clock(node, _) | Fault::Freeze(node)) = &mut step.action {
            *node = wrong[*node % wrong.len()];
        }
    }
    for _ in 0..rng.usize(0..5 * wrong.len()) {
        let at = if rng.u8(0..8) == 0 { 0 } else { rng.u64(0..*end) };
        let skew_ms = pick(rng, &SKEWS_MS) * pick(rng, &[-1, 1]);
        push(steps, &[(at, Fault::Clock(*pick(rng, &wrong), skew_ms))]);
    }
}

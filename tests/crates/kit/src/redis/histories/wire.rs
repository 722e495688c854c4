//! Translates between the checker's commands and those of Redis. An unexpected error fails the test.

use std::collections::BTreeMap;

use causeway_checker::linearizability::{Command, ConsumerGroup, Keys, Reply};
use serde_json::Value;

use crate::redis::client::{encode, encode_words, is_error, number};

/// The errors by which a node says that a write has not run.
const REFUSALS: [&str; 5] = ["LOADING", "NOREPLICAS", "READONLY", "OOM", "is new and can't catch up"];

/// The lines that a busy script logs in the middle of its loop, and after it.
pub(super) const SCRIPT_IS_BUSY: &str = "the script is busy";
pub(super) const SCRIPT_IS_DONE: &str = "the script is done";

/// The arguments are the rounds of the loop, and the two lines for the log.
const TAKE_ID: &str = "
    local id = (redis.call('GET', KEYS[1]) or 0) + 1
    if ARGV[1] ~= '0' then
        for line = 2, 3 do
            for round = 1, ARGV[1] / 2 do end
            redis.log(redis.LOG_WARNING, ARGV[line])
        end
    end
    redis.call('SET', KEYS[1], id)
    return id";

const UNLOCK: &str = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0";

/// Commands that are sent together.
pub(super) struct Request {
    pub(super) bytes: Vec<u8>,
    pub(super) commands: usize,
}

impl Request {
    pub(super) fn of(commands: &str) -> Self {
        Self { bytes: encode(commands), commands: commands.split("; ").count() }
    }

    fn script(source: &str, key: &str, arguments: &[&str]) -> Self {
        let words = [&["EVAL", source, "1", key], arguments].concat();
        Self { bytes: encode_words(words.into_iter().map(Vec::from)), commands: 1 }
    }
}

pub(super) struct KeyNames {
    id: String,
    lock: String,
    register: String,
    queue: String,
    stream: String,
}

impl KeyNames {
    pub(super) fn of(history: usize) -> Self {
        let [id, lock, register, queue, stream] =
            ["id", "lock", "register", "queue", "stream"].map(|name| format!("{history}:{name}"));
        Self { id, lock, register, queue, stream }
    }

    pub(super) fn write(&self, command: Command, entry_ids: &BTreeMap<u64, String>) -> Request {
        let Self { id, lock, register, queue, stream } = self;
        Request::of(&match command {
            Command::TakeId => format!("INCR {id}"),
            Command::TakeIdByScript { busy_rounds } => {
                return Request::script(TAKE_ID, id, &[&busy_rounds.to_string(), SCRIPT_IS_BUSY, SCRIPT_IS_DONE]);
            }
            Command::Lock { token } => format!("SET {lock} {token} NX"),
            Command::Unlock { token } => return Request::script(UNLOCK, lock, &[&token.to_string()]),
            Command::Push { job } => format!("RPUSH {queue} {job}"),
            Command::PushWithId { job } => format!("MULTI; INCR {id}; RPUSH {queue} {job}; EXEC"),
            Command::Pop => format!("LPOP {queue}"),
            Command::BlockingPop => format!("BLPOP {queue} 0.05"),
            Command::Swap { value, .. } => format!("MULTI; SET {register} {value}; EXEC"),
            Command::AddEntry { job } => format!("MULTI; XADD {stream} * job {job}; XLEN {stream}; EXEC"),
            Command::CreateGroup => format!("XGROUP CREATE {stream} workers 0 MKSTREAM"),
            Command::Deliver => format!("XREADGROUP GROUP workers one COUNT 1 STREAMS {stream} >"),
            Command::Claim => format!("XAUTOCLAIM {stream} workers other 0 0-0 COUNT 1"),
            Command::Acknowledge { job } => format!("XACK {stream} workers {}", entry_ids[&job]),
            Command::DeleteNothing => "DEL nothing".to_owned(),
        })
    }

    /// No value is written twice. So if both reads show the same one, the register had it at the `WATCH`.
    pub(super) fn watch(&self) -> Request {
        Request::of(&format!("GET {0}; WATCH {0}; GET {0}", self.register))
    }

    pub(super) fn read(&self) -> Request {
        let Self { id, lock, register, queue, stream } = self;
        Request::of(&format!(
            "MULTI; MGET {id} {lock} {register}; LRANGE {queue} 0 -1; XRANGE {stream} - +; XINFO GROUPS {stream}; \
             XPENDING {stream} workers - + 1000000; EXEC"
        ))
    }
}

/// Takes the replies to [`KeyNames::write`], and records the id of a delivered entry.
pub(super) fn reply(command: Command, replies: &[Value], entry_ids: &mut BTreeMap<u64, String>) -> Reply {
    let last = replies.last().unwrap();
    let has_error = |code: &str| replies.iter().any(|reply| is_error(reply) && reply.to_string().contains(code));
    if is_error(last) && REFUSALS.into_iter().any(has_error) {
        return Reply::Refused;
    }
    let mut job_of = |entry: &Value| {
        let job = optional_number(&entry[1][1])?;
        entry_ids.insert(job, text(&entry[0]).to_owned());
        Some(job)
    };
    let integer = |reply: &Value| reply.as_u64().unwrap_or_else(|| panic!("{command:?} got {replies:?}"));
    match command {
        Command::Deliver | Command::Claim if has_error("NOGROUP") => Reply::NoGroup,
        Command::CreateGroup if has_error("BUSYGROUP") => Reply::Changed(false),
        _ if replies.iter().any(is_error) => panic!("{command:?} got {replies:?}"),
        Command::TakeId | Command::TakeIdByScript { .. } => Reply::Id(integer(last)),
        Command::Lock { .. } | Command::CreateGroup => Reply::Changed(last == "+OK"),
        Command::Unlock { .. } | Command::Acknowledge { .. } | Command::DeleteNothing => {
            Reply::Changed(integer(last) == 1)
        }
        Command::Push { .. } => Reply::Length(integer(last) as usize),
        Command::PushWithId { .. } => Reply::IdAndLength(integer(&last[0]), integer(&last[1]) as usize),
        Command::Pop => Reply::Job(optional_number(last)),
        Command::BlockingPop => Reply::Job(optional_number(&last[1])),
        Command::Swap { .. } => Reply::Changed(last[0] == "+OK"),
        Command::AddEntry { .. } => Reply::Length(integer(&last[1]) as usize),
        Command::Deliver => Reply::Job(job_of(&last[0][1][0])),
        Command::Claim => Reply::Job(job_of(&last[1][0])),
    }
}

/// Takes the replies to [`KeyNames::watch`]. Returns `None` if the register has changed between the reads, or the node is loading.
pub(super) fn watched_value(replies: &[Value]) -> Option<Option<u64>> {
    (replies[0] == replies[2] && !replies.iter().any(is_error)).then(|| optional_number(&replies[0]))
}

/// Takes the replies to [`KeyNames::read`].
pub(super) fn keys(replies: &[Value]) -> Keys {
    let [strings, queue, stream, groups, pending] = items(replies.last().unwrap()) else { panic!("{replies:?}") };
    let entries = items(stream);
    let job_of = |entry: &Value| number(&entry[1][1]);
    // Without the stream, the reply is an error, and has no first group either.
    let group = groups.get(0).map(|group| {
        let last_delivered = items(group).iter().skip_while(|field| *field != "last-delivered-id").nth(1).unwrap();
        let entry_of = |pending: &Value| entries.iter().find(|entry| entry[0] == pending[0]);
        let job_of_pending = |pending| job_of(entry_of(pending).unwrap_or_else(|| panic!("{replies:?}")));
        ConsumerGroup {
            delivered: entries.iter().filter(|entry| entry_id(&entry[0]) <= entry_id(last_delivered)).count(),
            pending: items(pending).iter().map(job_of_pending).collect(),
        }
    });
    Keys {
        last_id: number(&strings[0]),
        lock: optional_number(&strings[1]),
        register: optional_number(&strings[2]),
        queue: items(queue).iter().map(number).collect(),
        stream: entries.iter().map(job_of).collect(),
        group,
    }
}

fn items(reply: &Value) -> &[Value] {
    reply.as_array().unwrap_or_else(|| panic!("{reply} is no array"))
}

fn text(reply: &Value) -> &str {
    reply.as_str().unwrap_or_else(|| panic!("{reply} is no string"))
}

fn optional_number(reply: &Value) -> Option<u64> {
    (!reply.is_null()).then(|| number(reply))
}

fn entry_id(reply: &Value) -> (u64, u64) {
    let (time, sequence) = text(reply).split_once('-').unwrap();
    (time.parse().unwrap(), sequence.parse().unwrap())
}

//! Turns a connection's bytes into steps, each of which has one reply. Queues the commands between `MULTI` and `EXEC`.

use std::sync::Arc;

use causeway_net::shards::Sharding;

use crate::clients::ClientActivity;
use crate::commands::slots::{self, TransactionSlots};
use crate::commands::{self, CommandSpec, Flag, Invocation, Step};
use crate::error::{CommandError, Result, coded, error, over_limit, within};
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::server::RedisOptions;
use crate::server::missing::MissingNames;
use crate::wire::byte_queue::ByteQueue;
use crate::wire::framing::{Parser, RawCommand, Request, SizeLimit};

/// The limits for the number and the total size of the steps that are parsed ahead.
const MAX_STEPS: usize = 512;
const MAX_STEP_BYTES: usize = 256 << 10;

/// The fewest bytes that a queued command counts towards the size limit of its transaction. The minimum bounds the number of
/// queued commands, and so their memory.
const MIN_QUEUED_BYTES: usize = 80;

const SUBSCRIBER_MODE: &str =
    "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
const ONLY_SENTINEL: &str = "this port is only a Sentinel; the keys are at the port of CAUSEWAY_REDIS_LISTEN";
const DISCARDED: CommandError = coded("EXECABORT", "Transaction discarded because of previous errors.");

#[derive(Default)]
struct OpenTransaction {
    /// The queued commands; `None` after a command could not be queued.
    commands: Option<Vec<Invocation>>,
    /// The bytes that count towards the size limit of a request.
    size: usize,
    memory_bytes: usize,
    slots: TransactionSlots,
}

#[derive(Default)]
pub(crate) struct Pipeline {
    parser: Parser,
    transaction: Option<OpenTransaction>,
    request_bytes: usize,
    only_sentinel: bool,
    sharding: Option<Arc<Sharding>>,
    missing: Arc<MissingNames>,
    last_command: Option<&'static str>,
    /// Set by the connection while it is
    /// [in subscriber mode](crate::clients::session::ClientSession::is_in_subscriber_mode).
    pub(crate) is_in_subscriber_mode: bool,
    /// Whether the connection ends after the steps that were returned.
    pub(crate) has_ended: bool,
}

impl Pipeline {
    pub(crate) fn new(options: &RedisOptions, missing: Arc<MissingNames>) -> Self {
        let RedisOptions { limits, only_sentinel, ref sharding, .. } = *options;
        Self {
            request_bytes: limits.request_bytes,
            only_sentinel,
            sharding: sharding.clone(),
            missing,
            ..Self::default()
        }
    }

    /// Returns the memory of the commands that are not steps yet.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.parser.memory_bytes() + self.transaction.as_ref().map_or(0, |open| open.memory_bytes)
    }

    /// Returns how many bytes the next call of [`parse`](Self::parse) will allocate for a large argument whose length has arrived.
    pub(crate) fn announced_bytes(&self) -> usize {
        self.parser.announced_bytes()
    }

    /// Whether a command or a transaction has begun, and is not complete.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.parser.is_inside_command() || self.transaction.is_some()
    }

    /// Adds the next steps of the input to `steps`. A client that is not authenticated gets one short command at a time.
    pub(crate) fn parse(
        &mut self,
        input: &mut ByteQueue,
        steps: &mut Vec<Step>,
        is_authenticated: bool,
        has_capacity: bool,
    ) {
        let (max_steps, bytes) = if is_authenticated { (MAX_STEPS, self.request_bytes) } else { (1, ALLOWANCE_BYTES) };
        let limit = SizeLimit { bytes, skips: is_authenticated };
        let max_bytes = if has_capacity { MAX_STEP_BYTES } else { ALLOWANCE_BYTES / 2 };
        let mut bytes = 0;
        while !input.is_empty() && !self.has_ended && steps.len() < max_steps && bytes < max_bytes {
            let mut rest = input.front();
            let parsed = self.parser.parse(&mut rest, limit);
            input.advance(input.front().len() - rest.len());
            let step = match parsed {
                Ok(None) if self.announced_bytes() > 0 => break,
                Ok(None) => continue,
                Ok(Some(Request::Command(raw))) => self.step(raw, is_authenticated),
                Ok(Some(Request::TooLarge(raw))) => {
                    let mut error = over_limit(limit.bytes, "bytes in a command", "CAUSEWAY_MAX_REQUEST_BYTES");
                    if let Some(spec) = raw.words().next().and_then(commands::find) {
                        error = Invocation { spec, raw }.attribute(error);
                    }
                    self.fail(error)
                }
                Err(error) => self.end(error),
            };
            bytes += step.memory_bytes();
            let changes_parsing = |spec: &CommandSpec| {
                spec.has(Flag::LogsOut) || spec.has(Flag::NamesProtocol) || spec.subscription.is_some()
            };
            let is_last = step.has(changes_parsing);
            steps.push(step);
            if is_last {
                break;
            }
        }
    }

    /// Records the state of the pipeline for `CLIENT LIST`.
    pub(crate) fn describe(&self, activity: &mut ClientActivity) {
        let open = self.transaction.as_ref();
        activity.command = self.last_command;
        activity.queued = open.map(|open| open.commands.as_ref().map_or(0, Vec::len));
        activity.buffers.queued = open.map_or(0, |open| open.memory_bytes);
        activity.buffers.incomplete = self.parser.memory_bytes();
    }

    /// Drops any incomplete command and open transaction. Returns the connection's last step, which replies with `error`.
    pub(crate) fn end(&mut self, error: CommandError) -> Step {
        self.parser = Parser::default();
        self.transaction = None;
        self.has_ended = true;
        Step::Fail(error)
    }

    fn step(&mut self, raw: RawCommand, is_authenticated: bool) -> Step {
        let spec = match commands::look_up(raw.words()) {
            Ok(spec) if self.only_sentinel && !spec.has(Flag::ForSentinel) => {
                return self.fail(format!("unknown command '{}': {ONLY_SENTINEL}", spec.name).into());
            }
            Ok(spec) => spec,
            // Close the connection on HTTP: any web page can make a browser send a request to this port, with commands in its body.
            Err(_) if is_named(&raw, "post") || is_named(&raw, "host:") => {
                return self.end(error("this port speaks the Redis protocol, not HTTP"));
            }
            Err(error) if is_authenticated && is_named(&raw, CommandSpec::exec().name) => {
                self.transaction = None;
                let message = format!("Transaction discarded because of: {}", error.message).into();
                return Step::Exec(Err(CommandError { message, ..DISCARDED }));
            }
            Err(error) => {
                if let Some(name) = raw.words().next().filter(|name| is_authenticated && commands::find(name).is_none())
                {
                    self.missing.record_command(&[name]);
                }
                return self.fail(error);
            }
        };
        self.last_command = Some(spec.name);
        let command = Invocation { spec, raw };
        let Some(sharding) = self.sharding.as_ref().filter(|_| is_authenticated) else {
            return self.place(command, None, is_authenticated);
        };
        match slots::check(sharding, spec, command.args()) {
            Ok(slot) => self.place(command, slot, is_authenticated),
            Err(error) => self.fail(error),
        }
    }

    /// Queues a valid command in the open transaction, or makes it a step. `slot` is `None` unless the cluster is a shard.
    fn place(&mut self, command: Invocation, slot: Option<u16>, is_authenticated: bool) -> Step {
        let spec = command.spec;
        match &mut self.transaction {
            _ if spec.has(Flag::Closes) => self.has_ended = true,
            _ if !is_authenticated => {}
            _ if self.is_in_subscriber_mode && !spec.has(Flag::ForSubscribers) => {
                return Step::Fail(format!("Can't execute '{}': {SUBSCRIBER_MODE}", spec.name).into());
            }
            None if spec.has(Flag::Begins) => {
                self.transaction = Some(OpenTransaction { commands: Some(Vec::new()), ..OpenTransaction::default() });
            }
            None if spec.has(Flag::OnlyInMulti) => return misplaced(spec, "without MULTI"),
            None => {}
            Some(_) if spec.has(Flag::Begins) => return misplaced(spec, "calls can not be nested"),
            Some(_) if spec.has(Flag::NotInMulti) => return misplaced(spec, "inside MULTI is not allowed"),
            Some(_) if spec.has(Flag::Discards) => self.transaction = None,
            Some(_) if spec.has(Flag::Commits) => return Step::Exec(self.take_transaction().map(Into::into)),
            Some(OpenTransaction { commands: None, .. }) => return Step::Queued,
            Some(OpenTransaction { commands: Some(commands), size, memory_bytes, slots }) => {
                slots.add(slot);
                *size += command.raw.size().max(MIN_QUEUED_BYTES);
                *memory_bytes += command.raw.memory_bytes();
                let fits = within(*size, self.request_bytes, "bytes in a transaction", "CAUSEWAY_MAX_REQUEST_BYTES");
                if let Err(error) = fits {
                    return self.fail(command.attribute(error));
                }
                commands.push(command);
                return Step::Queued;
            }
        }
        Step::Command(command)
    }

    fn take_transaction(&mut self) -> Result<Vec<Invocation>> {
        let OpenTransaction { commands, slots, .. } = self.transaction.take().unwrap_or_default();
        slots.check()?;
        commands.ok_or(DISCARDED)
    }

    fn fail(&mut self, error: CommandError) -> Step {
        if let Some(open) = &mut self.transaction {
            *open = OpenTransaction { slots: open.slots, ..OpenTransaction::default() };
        }
        Step::Fail(error)
    }
}

fn misplaced(spec: &CommandSpec, problem: &str) -> Step {
    Step::Fail(format!("{} {problem}", spec.name.to_ascii_uppercase()).into())
}

fn is_named(raw: &RawCommand, name: &str) -> bool {
    raw.words().next().is_some_and(|first| first.eq_ignore_ascii_case(name.as_bytes()))
}

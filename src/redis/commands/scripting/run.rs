//! One run of a script, and the commands that it calls.

use std::time::Instant;

use causeway_net::shards::slot_of;
use causeway_node::Growth;
use mlua::{Lua, MultiValue, Table, Value};

use super::first_hit::{ScriptCounters, count_first_hit};
use crate::commands::slots::ScriptSlots;
use crate::commands::{self, Call, Flag};
use crate::error::{CommandError, ErrorScope, RESULT_SETTING, Result, error, over_limit, refusal, within};
use crate::retry::BatchDemand;
use crate::scripts::cache::{Script, Shebang};
use crate::scripts::conversions::{ResultEncoder, error_to_lua, reply_to_lua, with_word};
use crate::scripts::interpreter::{Interpreter, LoadedScript};
use crate::scripts::limits::{self, StopReason};
use crate::wire::framing::RawCommand;
use crate::wire::reply::{Reply, Resp};

/// Runs a script with the remaining arguments, of which the first `keys` are its `KEYS`.
pub(crate) fn run(call: &mut Call, script: &Script, keys: usize, is_read_only: bool) -> Result<Reply> {
    let slots = slots_of(call, script, keys)?;
    if script.shebang.is_some_and(|shebang| shebang.writes) {
        if is_read_only {
            return Err(error("Can not execute a script with write flag using *_ro command."));
        }
        call.supervisor.write_refusal.cloned().map_or(Ok(()), Err)?;
    }
    let mut interpreter = Interpreter::take().map_err(failure)?;
    let loaded = interpreter.load(script).map_err(failure)?;
    let database = call.session.database;
    let resp = call.session.resp;
    // All scripts of a transaction share one time limit.
    let began = call.transaction.unwrap_or_else(Instant::now);
    let deadline = began + call.supervisor.script_time();
    let may_write = !is_read_only && script.shebang.is_none_or(|shebang| shebang.writes);
    let counters = ScriptCounters { keys: call.args.clone().take(keys), incremented: script.incremented };
    let memory_bytes = call.supervisor.take_script_memory();
    let outer_deadline = call.supervisor.deadline.replace(Some(deadline));
    call.supervisor.runs_script.set(true);
    let growth = script.shebang.map(|shebang| if shebang.allows_oom { Growth::AfterDelete } else { Growth::Any });
    let mut run = ScriptRun { counters, call, began, deadline, memory_bytes, may_write, growth, slots, refusal: None };
    let result = run.evaluate(&interpreter, loaded, keys);
    let stop = limits::end(&interpreter.lua);
    let refusal = run.refusal;
    interpreter.put_back();
    if (call.session.database, call.session.resp) != (database, resp) {
        (call.session.database, call.session.resp) = (database, resp);
    }
    call.supervisor.deadline.set(outer_deadline);
    call.supervisor.runs_script.set(false);
    let reason = match (refusal, stop, result) {
        (Some(refusal), ..) if refusal.scope == ErrorScope::Deadline => StopReason::Time,
        (Some(refusal), ..) => return Err(refusal),
        (_, Some(reason), _) => reason,
        (.., Err(error)) if matches!(limits::cause(&error), mlua::Error::MemoryError(_)) => StopReason::Memory,
        (.., result) => return result.map_err(failure),
    };
    if reason == StopReason::Memory && memory_bytes < call.server.options.limits.scripts.memory_bytes {
        call.supervisor.require_long()?;
        return Err(BatchDemand::LARGE.into());
    }
    Err(limit_error(call, reason))
}

fn slots_of(call: &Call, script: &Script, keys: usize) -> Result<ScriptSlots> {
    match script.shebang.filter(|_| call.server.options.sharding.is_some()) {
        Some(Shebang { allows_shards: false, .. }) => {
            Err(error("Can not run script on cluster, 'no-cluster' flag is set."))
        }
        Some(Shebang { allows_several_slots: false, .. }) => {
            Ok(ScriptSlots::One(call.args.clone().take(keys).next().map(slot_of)))
        }
        _ => Ok(ScriptSlots::Any),
    }
}

/// Returns the error for a script that has exceeded a limit. If the batch has only a short permit, the error instead asks for a
/// retry with a long permit. Only the failure with the long permit is counted, so the metric counts each stopped script once.
pub(super) fn limit_error(call: &Call, reason: StopReason) -> CommandError {
    if let Err(shortage) = call.supervisor.require_long() {
        return shortage;
    }
    let limits = call.server.options.limits.scripts;
    let (label, error) = if reason == StopReason::Memory {
        ("memory", over_limit(limits.memory_bytes, "bytes of memory for a script", "CAUSEWAY_MAX_SCRIPT_BYTES"))
    } else {
        ("time", over_limit(limits.time.as_millis() as usize, "ms for a script", "CAUSEWAY_MAX_SCRIPT_MS"))
    };
    call.server.options.metrics.stopped_scripts.with_label_values(&[label]).inc();
    CommandError { message: format!("{}; the script wrote nothing", error.message).into(), ..error }
}

fn failure(error: mlua::Error) -> CommandError {
    refusal("ERR", format!("the interpreter failed, and the script wrote nothing: {:.200}", error.to_string()))
}

struct ScriptRun<'c, 'a, 'k> {
    call: &'c mut Call<'a, 'k>,
    began: Instant,
    deadline: Instant,
    memory_bytes: usize,
    may_write: bool,
    /// How admission treats the data that the script adds when space is short. As in Redis, a script is treated more leniently
    /// (`AfterDelete`) if its shebang has `allow-oom`, or if it has no shebang and its first write adds no data. Without a shebang,
    /// the field is `None` until that first write.
    growth: Option<Growth>,
    counters: ScriptCounters<'a>,
    slots: ScriptSlots,
    /// The error that ends the script and its batch.
    refusal: Option<CommandError>,
}

impl ScriptRun<'_, '_, '_> {
    fn evaluate(&mut self, interpreter: &Interpreter, script: LoadedScript, keys: usize) -> mlua::Result<Reply> {
        let Interpreter { lua, driver, .. } = interpreter;
        let client = self.call.session.resp;
        let memory_bytes = self.memory_bytes;
        limits::begin(lua, self.deadline, memory_bytes)?;
        let keys = self.take_arguments(lua, keys)?;
        let arguments = self.take_arguments(lua, self.call.args.len())?;
        let (result, resp): (Value, u8) = lua.scope(|scope| {
            let commands = scope.create_function_mut(|lua, (resp, words)| {
                self.call_from_lua(lua, Option::map(resp, resp_of), &words)
            })?;
            driver.call((script.function, script.sha, commands, keys, arguments))
        })?;
        ResultEncoder::encode(&result, client, resp_of(resp), memory_bytes)
    }

    fn take_arguments(&mut self, lua: &Lua, count: usize) -> mlua::Result<Table> {
        let table = lua.create_table_with_capacity(count, 0)?;
        for (index, word) in (1..=count).zip(&mut self.call.args) {
            table.raw_seti(index, lua.create_string(word)?)?;
        }
        Ok(table)
    }

    /// Runs a command, and returns its reply and whether that is an error. Without `resp`, only checks whether the token
    /// allows the command.
    fn call_from_lua(&mut self, lua: &Lua, resp: Option<Resp>, words: &MultiValue) -> mlua::Result<(Value, bool)> {
        let result = self.encode(words).and_then(|raw| match resp {
            Some(resp) => self.command(&raw, resp).map(|reply| reply_to_lua(lua, &reply, resp)),
            None => self.is_allowed(&raw).map(|is_allowed| Ok(Value::Boolean(is_allowed))),
        });
        match result {
            Ok(reply) => Ok((reply?, false)),
            Err(error) if error.scope == ErrorScope::Command => Ok((error_to_lua(lua, &error)?, true)),
            Err(refusal) => {
                self.refusal.get_or_insert(refusal);
                Err(limits::stop(StopReason::Refusal))
            }
        }
    }

    fn encode(&self, words: &MultiValue) -> Result<RawCommand> {
        if words.is_empty() {
            return Err(error("Please specify at least one argument for this redis lib call"));
        }
        let mut raw = RawCommand::with_usual_capacity();
        let max_bytes = self.call.server.options.limits.result_bytes;
        for word in words {
            let push = |word: &[u8]| {
                within(raw.size() + word.len(), max_bytes, "bytes in a command", RESULT_SETTING)
                    .map(|()| raw.push_word(word))
            };
            with_word(word, push).ok_or(error("Lua redis lib command arguments must be strings or integers"))??;
        }
        Ok(raw)
    }

    fn is_allowed(&self, raw: &RawCommand) -> Result<bool> {
        let mut args = raw.words();
        let spec =
            args.next().and_then(commands::find).ok_or(error("Invalid command passed to redis.acl_check_cmd()"))?;
        Ok(spec.is_allowed(self.call, args))
    }

    fn command(&mut self, raw: &RawCommand, resp: Resp) -> Result<Reply> {
        let mut args = raw.words();
        let count = args.len();
        let name = args.next().unwrap_or_default();
        let Some(spec) = commands::find(name) else {
            self.call.server.missing.record_command(&[name]);
            return Err(error("Unknown Redis command called from script"));
        };
        if !spec.takes(count) {
            return Err(error("Wrong number of args calling Redis command from script"));
        }
        if !spec.is_for_scripts() {
            return Err(error("This Redis command is not allowed from script"));
        }
        let first_hit = if spec.name == "set" { self.counters.first_hit(self.call, args.clone())? } else { None };
        let Call { session, keys, reader, server, supervisor, .. } = &mut *self.call;
        if spec.access.writes() {
            if !self.may_write {
                return Err(error("Write commands are not allowed from read-only scripts."));
            }
            supervisor.write_refusal.cloned().map_or(Ok(()), Err)?;
        }
        if let Some(sharding) = &server.options.sharding {
            self.slots.admit(sharding, spec, args.clone())?;
        }
        if spec.adds() {
            supervisor.record_growth(*self.growth.get_or_insert(Growth::Any));
        } else if spec.writes_keys() {
            self.growth.get_or_insert(Growth::AfterDelete);
        }
        if spec.has(Flag::CountsKeys) {
            // This command needs to know how many keys are stored. Admission computes that number before it grants a long permit, so
            // ask for such a permit.
            supervisor.require_long()?;
        }
        if session.resp != resp {
            session.resp = resp;
        }
        let transaction = Some(self.began);
        let reply = spec.call(&mut Call {
            spec,
            args,
            session,
            keys,
            reader,
            server,
            transaction,
            is_in_script: true,
            supervisor,
        })?;
        if let Some(key) = first_hit {
            count_first_hit(self.call, &key)?;
        }
        Ok(reply)
    }
}

fn resp_of(version: u8) -> Resp {
    if version == Resp::Three as u8 { Resp::Three } else { Resp::Two }
}

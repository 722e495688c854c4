//! The Lua state of a thread. It is made once and then frozen, so that scripts can use it one after the other.

use std::cell::Cell;
use std::collections::HashMap;

use mlua::chunk::ChunkMode;
use mlua::debug::Debug;
use mlua::state::{GcIncParams, GcMode};
use mlua::{Function, Lua, LuaString, Result, Table, Value};

use super::cache::{Script, Sha, sha_of};
use super::{hooks, libraries};
use crate::wire::REDIS_VERSION;

/// An interpreter that uses more memory than this between two scripts is dropped, with the scripts that it has loaded.
const MAX_IDLE_BYTES: usize = 2 << 20;
/// The heap size that the garbage collector aims for at the end of a cycle, in percent of the live data. It is low, because garbage
/// counts towards a script's memory limit.
const HEAP_GOAL: i32 = 150;
const COLLECTOR_SPEED: i32 = 400;

const SCRIPT_NAME: &str = "@user_script";

thread_local! {
    static IDLE: Cell<Option<Box<Interpreter>>> = const { Cell::new(None) };
}

pub(crate) struct Interpreter {
    pub(crate) lua: Lua,
    /// The Lua function that runs a script and catches its errors. `prelude.lua` defines it.
    pub(crate) driver: Function,
    loaded: HashMap<Sha, LoadedScript, foldhash::fast::RandomState>,
}

#[derive(Clone)]
pub(crate) struct LoadedScript {
    pub(crate) function: Function,
    pub(crate) sha: LuaString,
}

impl Interpreter {
    /// Takes the interpreter of this thread. After a panic, nobody [puts it back](Self::put_back), so the next script
    /// gets a new interpreter.
    pub(crate) fn take() -> Result<Box<Self>> {
        IDLE.take().map_or_else(Self::new, Ok)
    }

    pub(crate) fn put_back(self: Box<Self>) {
        let is_small = || self.lua.used_memory() <= MAX_IDLE_BYTES;
        if is_small() || (self.lua.gc_collect().is_ok() && is_small()) {
            IDLE.set(Some(self));
        }
    }

    fn new() -> Result<Box<Self>> {
        let lua = libraries::new_lua()?;
        let sha1hex = lua.create_function(|lua, text: LuaString| lua.create_string(sha_of(&text.as_bytes())))?;
        // Compile `prelude.lua` without line numbers, so that no error message points to one of its lines.
        let compiler = libraries::compiler().set_debug_level(0);
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=library").set_compiler(compiler);
        let script_line = lua.create_function(script_line)?;
        let log = lua.create_function(log)?;
        let driver = prelude.call((libraries::support(&lua)?, script_line, sha1hex, log, REDIS_VERSION))?;
        freeze(&lua.globals())?;
        lua.type_metatable::<LuaString>().as_ref().map_or(Ok(()), freeze)?;
        // The globals never change, so the interpreter may look them up when it loads a script.
        lua.globals().set_safeenv(true);
        lua.gc_set_mode(GcMode::Incremental(GcIncParams::default().goal(HEAP_GOAL).step_multiplier(COLLECTOR_SPEED)));
        hooks::watch(&lua)?;
        Ok(Box::new(Self { lua, driver, loaded: HashMap::default() }))
    }

    /// Prepares for a run of the script.
    pub(crate) fn load(&mut self, script: &Script) -> Result<LoadedScript> {
        libraries::reset(&self.lua)?;
        if let Some(loaded) = self.loaded.get(&script.sha) {
            return Ok(loaded.clone());
        }
        let chunk = self.lua.load(&*script.bytecode).set_name(SCRIPT_NAME).set_mode(ChunkMode::Binary);
        let loaded = LoadedScript { function: chunk.into_function()?, sha: self.lua.create_string(script.sha)? };
        self.loaded.insert(script.sha, loaded.clone());
        Ok(loaded)
    }
}

/// Returns the line of the script's innermost function that is running.
fn script_line(lua: &Lua, (): ()) -> Result<Option<usize>> {
    let line = |frame: &Debug| frame.current_line().filter(|_| frame.source().source.as_deref() == Some(SCRIPT_NAME));
    Ok((1..).map_while(|level| lua.inspect_stack(level, line)).flatten().next())
}

fn log(_: &Lua, (is_notable, text): (bool, LuaString)) -> Result<()> {
    let text = text.to_string_lossy();
    if is_notable {
        tracing::info!(?text, "a script logs");
    } else {
        tracing::debug!(?text, "a script logs");
    }
    Ok(())
}

/// Makes a table read-only, and all tables that are reachable from it.
fn freeze(table: &Table) -> Result<()> {
    if table.is_readonly() {
        return Ok(());
    }
    table.set_readonly(true);
    table.metatable().as_ref().map_or(Ok(()), freeze)?;
    table.for_each(|_: Value, value: Value| value.as_table().map_or(Ok(()), freeze))
}

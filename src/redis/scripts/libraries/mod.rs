//! The libraries that scripts find in Redis: Lua 5.1's standard library, `cjson`, `cmsgpack`, `struct` and `bit`.
//!
//! `cjson` and `cmsgpack` are written in Rust. The others are Lua, so the limits of time and memory hold inside them as in
//! any script. Their code runs with Luau's own globals, which no script can reach. Scripts get new globals, with only what
//! these files put there.

mod cjson;
mod cmsgpack;
mod native;
mod shortcuts;
mod stack;

use std::sync::LazyLock;

use mlua::chunk::{ChunkMode, Compiler};
use mlua::{BorrowedBytes, IntoLuaMulti, Lua, LuaOptions, MultiValue, Nil, Result, StdLib, Table, Value};

use self::native::MAX_VALUES;
use self::stack::create_library;
use super::compiler::{MAX_SOURCE_BYTES, compile_chunk, expected_time};
use super::limits;
use crate::error::shown;

/// The key, in Lua's registry, of the table in which the Lua libraries keep their state during a script.
const STATE: &str = "library state";
/// The key, in Lua's registry, of the table of helpers that the Lua libraries share.
const SUPPORT: &str = "library support";

/// The libraries that are written in Lua. Each file is called with two tables: the shared helpers, which `support.lua` fills, and
/// the globals that scripts will see.
const SOURCES: [&str; 6] = [
    include_str!("support.lua"),
    include_str!("standard.lua"),
    include_str!("errors.lua"),
    include_str!("operators.lua"),
    include_str!("bit.lua"),
    include_str!("struct.lua"),
];

/// The compiled libraries. They have no line numbers, so that no error names a line of a library.
static BYTECODE: LazyLock<[Vec<u8>; SOURCES.len()]> = LazyLock::new(|| {
    let compiler = Compiler::new().set_optimization_level(2).set_debug_level(0);
    SOURCES.map(|source| compiler.compile(source).expect("the libraries are valid Lua"))
});

/// Returns an interpreter whose globals have the libraries. Not all of them are read-only yet.
pub fn new_lua() -> Result<Lua> {
    let standard = StdLib::COROUTINE | StdLib::MATH | StdLib::STRING | StdLib::TABLE;
    let private = StdLib::BIT | StdLib::BUFFER | StdLib::DEBUG | StdLib::UTF8;
    let lua = Lua::new_with(standard | private, LuaOptions::new())?;
    lua.globals().set_safeenv(true);
    let state = lua.create_table()?;
    let globals = lua.create_table()?;
    let support = lua.create_table_from([("state", Value::Table(state.clone())), ("null", Value::NULL)])?;
    support.raw_set("MAX_VALUES", MAX_VALUES)?;
    support.raw_set("check_caught", lua.create_function(limits::check_caught)?)?;
    support.raw_set("collect", lua.create_function(|lua, ()| lua.gc_collect())?)?;
    support.raw_set("loadstring", lua.create_function(loadstring)?)?;
    support.raw_set("shortcut", lua.create_function(shortcuts::shortcut)?)?;
    globals.raw_set("cjson", create_library(&lua, cjson::push_library)?)?;
    globals.raw_set("cmsgpack", create_library(&lua, cmsgpack::push_library)?)?;
    for bytecode in &*BYTECODE {
        let chunk = lua.load(bytecode).set_name("=library").set_mode(ChunkMode::Binary);
        chunk.call::<()>((&support, &globals))?;
    }
    lua.set_named_registry_value(STATE, state)?;
    lua.set_named_registry_value(SUPPORT, support)?;
    lua.set_globals(globals)?;
    Ok(lua)
}

pub(super) fn support(lua: &Lua) -> Result<Table> {
    lua.named_registry_value(SUPPORT)
}

/// Returns a function, or nil and an error. It takes only text, never bytecode.
fn loadstring(lua: &Lua, (source, name): (BorrowedBytes, BorrowedBytes)) -> Result<MultiValue> {
    let name = chunk_name(&name);
    if source.len() > MAX_SOURCE_BYTES {
        return (Nil, format!("{name}: over the limit of {MAX_SOURCE_BYTES} bytes in a script")).into_lua_multi(lua);
    }
    limits::require_time(expected_time(&source))?;
    match compile_chunk(&source) {
        Ok(bytecode) => {
            let chunk = lua.load(bytecode).set_name(format!("={name}")).set_mode(ChunkMode::Binary);
            // Valid bytecode fails to load only for lack of memory, which mlua calls a syntax error.
            chunk.into_function().map_err(|_| limits::stop(limits::StopReason::Memory))?.into_lua_multi(lua)
        }
        Err(error) => (Nil, format!("{name}:{error}")).into_lua_multi(lua),
    }
}

/// Returns the name of a Lua chunk (code passed to `loadstring`) in the form that error messages show.
fn chunk_name(given: &[u8]) -> String {
    const MAX_SHOWN_BYTES: usize = 43;
    let length = given.iter().take(MAX_SHOWN_BYTES).take_while(|byte| !b"\r\n\0".contains(byte)).count();
    match &given[..length] {
        [b'=' | b'@', name @ ..] => shown(name).into(),
        start => format!("[string \"{}{}\"]", shown(start), if length < given.len() { "..." } else { "" }),
    }
}

/// Forgets the seed of `math.random` and the settings of `cjson`. Runs no Lua code.
pub fn reset(lua: &Lua) -> Result<()> {
    cjson::reset_settings();
    lua.named_registry_value::<Table>(STATE)?.clear()
}

/// Returns a compiler for code that uses the libraries. Luau's optimizer calls some built-in functions directly, without looking up
/// their globals. This compiler turns that off for built-in functions that the libraries replace. Optimized code can still call
/// built-in functions that the globals lack, such as `vector.create`.
pub fn compiler() -> Compiler {
    Compiler::new().set_disabled_builtins(["tostring", "unpack"])
}

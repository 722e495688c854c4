//! The libraries that scripts find in Redis 7.0: Lua 5.1's standard library, `cjson`, `cmsgpack`, `struct` and `bit`.
//!
//! They are written in Lua. So the limits of time and memory hold inside them as in any script, their errors are plain
//! strings, and deep data can't overflow the thread's stack. Their code runs with Luau's own globals, which no script
//! can reach. Scripts get new globals, with only what `standard.lua` lists.

use std::sync::LazyLock;

use mlua::chunk::{ChunkMode, Compiler};
use mlua::{Lua, LuaOptions, Result, StdLib, Table, Value};

/// The name in the registry of the table with all that the libraries remember during a script.
const STATE: &str = "library state";

/// Each file gets the table that `support.lua` fills, and the globals of scripts.
const SOURCES: [&str; 6] = [
    include_str!("support.lua"),
    include_str!("standard.lua"),
    include_str!("bit.lua"),
    include_str!("cjson.lua"),
    include_str!("cmsgpack.lua"),
    include_str!("struct.lua"),
];

/// Without line numbers, so that no error names a line of a library.
static BYTECODE: LazyLock<[Vec<u8>; SOURCES.len()]> = LazyLock::new(|| {
    let compiler = Compiler::new().set_optimization_level(2).set_debug_level(0);
    SOURCES.map(|source| compiler.compile(source).expect("the libraries are valid Lua"))
});

/// Returns an interpreter whose globals have the libraries. The globals and `coroutine` are still writable.
pub fn new_lua() -> Result<Lua> {
    let standard = StdLib::COROUTINE | StdLib::MATH | StdLib::STRING | StdLib::TABLE;
    let private = StdLib::BIT | StdLib::BUFFER | StdLib::DEBUG | StdLib::UTF8;
    let lua = Lua::new_with(standard | private, LuaOptions::new())?;
    lua.globals().set_safeenv(true);
    let (state, globals) = (lua.create_table()?, lua.create_table()?);
    let support = lua.create_table_from([("state", Value::Table(state.clone())), ("null", Value::NULL)])?;
    for bytecode in &*BYTECODE {
        let chunk = lua.load(bytecode).set_name("=library").set_mode(ChunkMode::Binary);
        chunk.call::<()>((&support, &globals))?;
    }
    lua.set_named_registry_value(STATE, state)?;
    lua.set_globals(globals)?;
    Ok(lua)
}

/// Forgets the seed of `math.random` and the settings of `cjson`. Runs no Lua code.
pub fn reset(lua: &Lua) -> Result<()> {
    lua.named_registry_value::<Table>(STATE)?.clear()
}

/// Returns a compiler for code that uses the libraries. Optimized code calls some built-in functions without looking them
/// up, so it would miss their replacements. It can still call those that are missing, such as `vector.create`.
pub fn compiler() -> Compiler {
    Compiler::new().set_disabled_builtins(["tostring", "unpack"])
}

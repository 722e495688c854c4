//! The fuzz target `libraries`, which needs the server's crate.

use causeway_redis::scripts::libraries::{compiler, new_lua};

const SCRIPT: &str = include_str!("libraries.lua");

/// Runs `libraries.lua`, which says what must hold for an input.
pub fn libraries(input: &[u8]) {
    let run = || {
        let lua = new_lua()?;
        lua.globals().set("ARGV", [lua.create_string(input)?])?;
        lua.load(SCRIPT).set_compiler(compiler()).exec()
    };
    run().unwrap_or_else(|error| panic!("{error}"));
}

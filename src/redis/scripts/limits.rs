//! The limits of the script that runs on this thread. Once the script has been stopped, every further check fails, so
//! `pcall` can't keep it alive.

use std::cell::Cell;
use std::time::{Duration, Instant};

use mlua::{Error, Lua, Result, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    Time,
    Memory,
    /// The node has refused a command of the script.
    Refusal,
}

thread_local! {
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The size of the heap at which all garbage is collected, and the size that the heap must not exceed.
    static HEAP_BYTES: Cell<(usize, usize)> = const { Cell::new((usize::MAX, usize::MAX)) };
    static STOP: Cell<Option<StopReason>> = const { Cell::new(None) };
}

/// Sets the limits. The memory that the interpreter already uses does not count.
pub(crate) fn begin(lua: &Lua, deadline: Instant, memory_bytes: usize) -> Result<()> {
    DEADLINE.set(Some(deadline));
    let used = lua.used_memory();
    HEAP_BYTES.set((used + memory_bytes / 2, used + memory_bytes));
    lua.set_memory_limit(used + memory_bytes).map(drop)
}

/// Runs a full garbage collection once the script has used half of the memory that was free at its start, or after the last such
/// collection. Luau's own collector can't keep up with large strings, and Luau fails an allocation over the limit without
/// collecting first.
pub(crate) fn collect_if_short(lua: &Lua) -> Result<()> {
    let (threshold, limit) = HEAP_BYTES.get();
    if lua.used_memory() > threshold {
        lua.gc_collect()?;
        HEAP_BYTES.set((lua.used_memory().midpoint(limit), limit));
    }
    Ok(())
}

/// Lifts the limits, and returns why the script was stopped, if it was.
pub(crate) fn end(lua: &Lua) -> Option<StopReason> {
    DEADLINE.set(None);
    HEAP_BYTES.set((usize::MAX, usize::MAX));
    // This fails only for a Lua state whose allocator mlua did not install.
    let _ = lua.set_memory_limit(0);
    STOP.take()
}

pub(crate) fn stop(reason: StopReason) -> Error {
    STOP.set(STOP.get().or(Some(reason)));
    Error::runtime("the script was stopped")
}

/// Fails if the script must stop. Reads the clock.
pub(crate) fn check_time() -> Result<()> {
    let is_late = DEADLINE.get().is_some_and(|deadline| Instant::now() > deadline);
    if is_late || STOP.get().is_some() { Err(stop(StopReason::Time)) } else { Ok(()) }
}

/// Stops the script unless it has at least `time` left.
pub(crate) fn require_time(time: Duration) -> Result<()> {
    let is_short = DEADLINE.get().is_some_and(|deadline| Instant::now() + time > deadline);
    if is_short { Err(stop(StopReason::Time)) } else { Ok(()) }
}

pub(crate) fn max_heap_bytes() -> usize {
    let (_, limit) = HEAP_BYTES.get();
    limit
}

/// Inspects an error that Lua has caught. Stops the script if it is an out-of-memory error. Converts an error of a Rust
/// function into a string.
pub(crate) fn check_caught(lua: &Lua, (error, lacks_memory): (Value, bool)) -> Result<Value> {
    check_time()?;
    if lacks_memory {
        return Err(stop(StopReason::Memory));
    }
    let Value::Error(error) = error else { return Ok(error) };
    match cause(&error) {
        Error::MemoryError(_) => Err(stop(StopReason::Memory)),
        // This error means that mlua ran out of memory while it handled another error.
        Error::RuntimeError(text) if text == "error in error handling" => Err(stop(StopReason::Memory)),
        Error::RuntimeError(text) => lua.create_string(text).map(Value::String),
        other => lua.create_string(other.to_string()).map(Value::String),
    }
}

pub(crate) fn cause(error: &Error) -> &Error {
    if let Error::CallbackError { cause: inner, .. } = error { cause(inner) } else { error }
}

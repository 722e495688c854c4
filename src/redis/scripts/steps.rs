//! Checks the time between instructions.
//!
//! Luau's interrupt comes only at calls, returns and loops. Code without these, such as `s + s + s …` on a string of several
//! MiB, could run for minutes. mlua does not wrap Luau's hook for single steps, so this is the one module that needs Luau's C API.
#![allow(unsafe_code)]

use std::cell::Cell;

use mlua::{Lua, Result, ffi};

use super::limits::check_time;

/// An instruction takes at most a few milliseconds, because the memory of a script is limited.
const STEPS_PER_CHECK: u8 = 16;

thread_local! {
    static STEPS: Cell<u8> = const { Cell::new(0) };
}

/// Applies to all code that the state runs from now on, and to its new coroutines.
pub(super) fn watch(lua: &Lua) -> Result<()> {
    // SAFETY: mlua passes a valid state. Both calls only set a field of it, and leave its stack alone.
    unsafe {
        lua.exec_raw((), |state| {
            (*ffi::lua_callbacks(state)).debugstep = Some(step);
            ffi::lua_singlestep(state, 1);
        })
    }
}

unsafe extern "C-unwind" fn step(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    let steps = STEPS.get().wrapping_add(1);
    STEPS.set(steps);
    if steps.is_multiple_of(STEPS_PER_CHECK) && check_time().is_err() {
        // SAFETY: Luau gives a hook room on the stack, and lets it raise an error. This frame owns nothing that unwinding
        // would have to drop. The limits remember why the script ends, so the error needs no text.
        unsafe {
            ffi::lua_pushnil(state);
            ffi::lua_error(state)
        }
    }
}

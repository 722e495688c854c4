//! Checks the limits while Lua code runs.
//!
//! Luau calls its *interrupt* callback only at calls, returns, loops and the iterations of a pattern match. Code without these, such
//! as `s + s + s …` on a string of several MiB, could run for minutes. So a second hook, which runs at each instruction, checks the
//! time, too.
//!
//! This module uses Luau's C API for two reasons: mlua has no API for the second hook, and its wrapper around the interrupt callback
//! takes as long as several instructions.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::ffi::c_int;

use mlua::{Lua, Result, VmState, ffi};

use super::limits::{check_time, collect_if_short};

/// The hook checks the time after this many instructions. A single instruction can't take very long, because the memory of a script
/// is limited.
const INSTRUCTIONS_PER_CHECK: u8 = 16;
/// An interrupt checks all limits when the size of the heap has changed by this much.
const HEAP_BYTES_PER_CHECK: usize = 4 << 10;

type InterruptHook = unsafe extern "C-unwind" fn(*mut ffi::lua_State, c_int);

thread_local! {
    static INSTRUCTIONS: Cell<u8> = const { Cell::new(0) };
    static INSTRUCTIONS_AT_INTERRUPT: Cell<u8> = const { Cell::new(0) };
    static CHECKED_HEAP_BYTES: Cell<usize> = const { Cell::new(0) };
    /// The interrupt handler that mlua has installed, which checks all limits. This module's faster [`interrupt`] replaces it, and
    /// calls it only when needed.
    static FULL_CHECK: Cell<Option<InterruptHook>> = const { Cell::new(None) };
}

/// Installs the hooks that check the limits. They apply to all code that `lua` runs from now on, and to its new coroutines.
pub(super) fn watch(lua: &Lua) -> Result<()> {
    lua.set_interrupt(|lua| check_time().and_then(|()| collect_if_short(lua)).map(|()| VmState::Continue));
    // SAFETY: mlua passes a valid state. The calls only set fields of it, and leave its stack alone.
    unsafe {
        lua.exec_raw((), |state| {
            let callbacks = ffi::lua_callbacks(state);
            FULL_CHECK.set((*callbacks).interrupt.replace(interrupt));
            (*callbacks).debugstep = Some(count_instruction);
            ffi::lua_singlestep(state, 1);
        })
    }
}

unsafe extern "C-unwind" fn interrupt(state: *mut ffi::lua_State, collector_phase: c_int) {
    // Skip the checks if the garbage collector has called this function, because raising an error is not allowed there.
    if collector_phase >= 0 {
        return;
    }
    // If no instruction has run since the last interrupt, the script is inside a pattern match, such as `string.find`.
    // `count_instruction` is not called during a match, so this function must check the time.
    let is_matching = INSTRUCTIONS_AT_INTERRUPT.replace(INSTRUCTIONS.get()) == INSTRUCTIONS.get();
    // SAFETY: Luau passes a valid state. -1 stands for all categories of memory.
    let heap_bytes = unsafe { ffi::lua_totalbytes(state, -1) };
    let has_heap_changed = heap_bytes.abs_diff(CHECKED_HEAP_BYTES.get()) > HEAP_BYTES_PER_CHECK;
    if (has_heap_changed || (is_matching && check_time().is_err()))
        && let Some(full_check) = FULL_CHECK.get()
    {
        // SAFETY: mlua's hook gets the arguments that Luau would give it.
        unsafe {
            full_check(state, collector_phase);
            CHECKED_HEAP_BYTES.set(ffi::lua_totalbytes(state, -1));
        }
    }
}

unsafe extern "C-unwind" fn count_instruction(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    let instructions = INSTRUCTIONS.get().wrapping_add(1);
    INSTRUCTIONS.set(instructions);
    if instructions.is_multiple_of(INSTRUCTIONS_PER_CHECK) && check_time().is_err() {
        // SAFETY: Luau gives a hook free slots on the stack, and lets it raise an error. This frame owns nothing that
        // unwinding would have to drop. The limits remember why the script ends, so the error needs no text.
        unsafe {
            ffi::lua_pushnil(state);
            ffi::lua_error(state)
        }
    }
}

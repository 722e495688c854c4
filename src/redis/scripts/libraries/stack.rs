//! Functions in Rust that work on Luau's stack, with a safe interface.
//!
//! mlua's safe API keeps a counted reference for each string and table. With that API, `cjson` and `cmsgpack` reach only a fifth to
//! a third of Redis' speed with short values. So this module uses Luau's C API.
//!
//! The stack of a call holds its arguments, then the values that it has pushed, then the table entries that it is visiting. A
//! *visit* passes one entry of a table to a closure, as [`CallStack::for_each_pair`] does.
//! - A [`StackValue`] lives no longer than its slot, so the collector can't free what it refers to. No function removes an
//!   argument, and a visit lends its entry only to a closure.
//! - A visit borrows the [`CallStack`], and a push needs it mutably. So no push can happen during a visit.
//! - Each function grows the stack before it adds a slot, and runs no Lua code.
//! - Luau raises an error, such as for a failed allocation, as a C++ exception. It unwinds the frames of Rust and drops
//!   their values, because all functions at the FFI boundary are `C-unwind`, and nothing between them catches panics.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::ffi::{CStr, c_int};
use std::marker::PhantomData;
use std::{ptr, slice};

use mlua::{Function, Lua, Table, ffi};

/// The error is the message that the script gets. The script's position at the call is added in front of it.
pub(super) type Result<T, E = String> = std::result::Result<T, E>;

/// The name and the Rust implementation of a library function. The function returns its results to Lua by pushing them. `S` is the
/// state that all functions of one library share.
pub(super) type NativeFunction<S> = (&'static str, fn(&mut CallStack, &Cell<S>) -> Result<()>);

#[derive(Clone, Copy)]
pub(super) enum StackValue<'s> {
    Nil,
    /// `cjson.null`.
    Null,
    Boolean(bool),
    Number(f64),
    String(&'s [u8]),
    Table(StackTable<'s>),
    /// Holds the name of the type.
    Other(&'static str),
}

#[derive(Clone, Copy)]
pub(super) struct StackTable<'s> {
    slot: c_int,
    lifetime: PhantomData<&'s ()>,
}

pub(super) struct CallStack<'s> {
    state: *mut ffi::lua_State,
    pub(super) function_name: &'static str,
    arguments: c_int,
    pushed: c_int,
    lifetime: PhantomData<&'s ()>,
}

/// Returns the table that `push` pushes.
pub(super) fn create_library(lua: &Lua, push: fn(&mut CallStack)) -> mlua::Result<Table> {
    // SAFETY: mlua calls the closure in protected mode, with a valid state and an empty stack.
    unsafe { lua.exec_raw((), |state| push(&mut CallStack::new(state, ""))) }
}

unsafe extern "C-unwind" fn call<S>(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: only `push_library` makes closures of this function, with upvalues of these types. Scripts can't reach upvalues.
    unsafe {
        let shared = &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<Cell<S>>();
        let (name, body) = *ffi::lua_touserdata(state, ffi::lua_upvalueindex(2)).cast::<NativeFunction<S>>();
        let mut stack = CallStack::new(state, name);
        let Err(message) = body(&mut stack, shared) else { return stack.pushed };
        ffi::luaL_where(stack.claim_slot(), 1);
        stack.push_string(message.as_bytes());
        ffi::lua_concat(state, 2);
        ffi::lua_error(state)
    }
}

/// Returns a function that runs `builtin` if `applies` holds for its arguments, and otherwise calls `replacement`.
/// `builtin` must be a function of Luau's library that has no upvalues.
pub(super) fn create_shortcut(
    lua: &Lua,
    applies: fn(&CallStack) -> bool,
    builtin: Function,
    replacement: Function,
) -> mlua::Result<Function> {
    // SAFETY: mlua calls the closure in protected mode, with the two functions on the stack. The name is static.
    unsafe {
        lua.exec_raw((builtin, replacement), |state| {
            ffi::lua_rawcheckstack(state, 1);
            ffi::lua_newuserdata(state, size_of_val(&applies)).cast::<fn(&CallStack) -> bool>().write(applies);
            ffi::lua_pushcclosured(state, call_shortcut, c"shortcut".as_ptr(), 3);
        })
    }
}

unsafe extern "C-unwind" fn call_shortcut(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: only `create_shortcut` makes closures of this function, with these upvalues. The built-in function gets the
    // stack that a call would give it. No value that `applies` has read is in use when the replacement runs.
    unsafe {
        let applies = *ffi::lua_touserdata(state, ffi::lua_upvalueindex(3)).cast::<fn(&CallStack) -> bool>();
        if applies(&CallStack::new(state, ""))
            && let Some(builtin) = ffi::lua_tocfunction(state, ffi::lua_upvalueindex(1))
        {
            return builtin(state);
        }
        ffi::lua_rawcheckstack(state, 1);
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(2));
        ffi::lua_insert(state, 1);
        ffi::lua_call(state, ffi::lua_gettop(state) - 1, ffi::LUA_MULTRET);
        ffi::lua_gettop(state)
    }
}

/// The methods that read values from the stack.
impl<'s> CallStack<'s> {
    /// # Safety
    /// The state must be that of a running C function, which outlasts `'s`. That function must leave its stack to the returned
    /// `CallStack` alone.
    unsafe fn new(state: *mut ffi::lua_State, function_name: &'static str) -> Self {
        // SAFETY: the state is valid.
        let arguments = unsafe { ffi::lua_gettop(state) };
        Self { state, function_name, arguments, pushed: 0, lifetime: PhantomData }
    }

    /// # Safety
    /// The slot must be positive, and keep its value for `'v`.
    #[inline]
    unsafe fn read<'v>(&self, slot: c_int) -> StackValue<'v> {
        // SAFETY: each value is read as its own type. Strings never move, and the names of types are static.
        unsafe {
            match ffi::lua_type(self.state, slot) {
                ffi::LUA_TNIL => StackValue::Nil,
                ffi::LUA_TLIGHTUSERDATA => StackValue::Null,
                ffi::LUA_TBOOLEAN => StackValue::Boolean(ffi::lua_toboolean(self.state, slot) != 0),
                ffi::LUA_TNUMBER => StackValue::Number(ffi::lua_tonumber(self.state, slot)),
                ffi::LUA_TSTRING => {
                    let mut length = 0;
                    let start = ffi::lua_tolstring(self.state, slot, &mut length);
                    StackValue::String(slice::from_raw_parts(start.cast(), length))
                }
                ffi::LUA_TTABLE => StackValue::Table(StackTable { slot, lifetime: PhantomData }),
                other => StackValue::Other(CStr::from_ptr(ffi::lua_typename(self.state, other)).to_str().unwrap_or("")),
            }
        }
    }

    /// The first position is 1.
    pub(super) fn argument(&self, position: usize) -> Option<StackValue<'s>> {
        // SAFETY: the slot holds an argument.
        (1..=self.arguments as usize).contains(&position).then(|| unsafe { self.read(position as c_int) })
    }

    /// Visits the keys and values of a table, up to the first error.
    pub(super) fn for_each_pair<E>(
        &self,
        table: StackTable,
        mut visit: impl FnMut(StackValue, StackValue) -> Result<(), E>,
    ) -> Result<(), E> {
        // SAFETY: the table's slot holds a table. The pair stays in two new slots until its visit has ended.
        unsafe {
            ffi::lua_rawcheckstack(self.state, 2);
            let top = ffi::lua_gettop(self.state);
            let mut cursor = 0;
            loop {
                cursor = ffi::lua_rawiter(self.state, table.slot, cursor);
                if cursor < 0 {
                    return Ok(());
                }
                let result = visit(self.read(top + 1), self.read(top + 2));
                ffi::lua_settop(self.state, top);
                result?;
            }
        }
    }

    /// Visits the values at the indices from 1 to `length`, up to the first error.
    pub(super) fn for_each_item(
        &self,
        table: StackTable,
        length: usize,
        mut visit: impl FnMut(StackValue) -> Result<()>,
    ) -> Result<()> {
        // SAFETY: the table's slot holds a table. The item stays in a new slot until its visit has ended.
        unsafe {
            ffi::lua_rawcheckstack(self.state, 1);
            let top = ffi::lua_gettop(self.state);
            (1..=length as c_int).try_for_each(|index| {
                ffi::lua_rawgeti_(self.state, table.slot, index);
                let result = visit(self.read(top + 1));
                ffi::lua_settop(self.state, top);
                result
            })
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        // SAFETY: the state is valid. -1 stands for all categories of memory.
        unsafe { ffi::lua_totalbytes(self.state, -1) }
    }

    pub(super) fn collect_garbage(&self) {
        // SAFETY: all values in use are on the stack.
        unsafe { ffi::lua_gc(self.state, ffi::LUA_GCCOLLECT, 0) };
    }
}

/// The methods that push values onto the stack.
impl CallStack<'_> {
    /// Grows the stack by one slot for a value, which the caller must push to the returned state.
    fn claim_slot(&mut self) -> *mut ffi::lua_State {
        // SAFETY: the state is valid.
        unsafe { ffi::lua_rawcheckstack(self.state, 1) };
        self.pushed += 1;
        self.state
    }

    pub(super) fn push_nil(&mut self) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnil(self.claim_slot()) }
    }

    pub(super) fn push_null(&mut self) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushlightuserdata(self.claim_slot(), ptr::null_mut()) }
    }

    pub(super) fn push_boolean(&mut self, truth: bool) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushboolean(self.claim_slot(), truth.into()) }
    }

    pub(super) fn push_number(&mut self, number: f64) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_pushnumber(self.claim_slot(), number) }
    }

    pub(super) fn push_string(&mut self, text: &[u8]) {
        // SAFETY: the stack has a free slot, and Luau copies the bytes.
        unsafe { ffi::lua_pushlstring_(self.claim_slot(), text.as_ptr().cast(), text.len()) }
    }

    /// Pushes an empty table with the given capacities.
    pub(super) fn push_table(&mut self, items: u16, pairs: u16) {
        // SAFETY: the stack has a free slot.
        unsafe { ffi::lua_createtable(self.claim_slot(), items.into(), pairs.into()) }
    }

    /// Moves the last pushed value before the other results.
    pub(super) fn move_to_front(&mut self) {
        assert!(self.pushed > 0);
        // SAFETY: only pushed values move.
        unsafe { ffi::lua_insert(self.state, -self.pushed) }
    }

    /// Stops counting the last `count` pushed values, which the caller must then pop. Returns the slot of the table below them.
    fn table_before(&mut self, count: c_int) -> c_int {
        let slot = -count - 1;
        // SAFETY: `self.pushed > count` is checked first, so the slot exists.
        assert!(self.pushed > count && unsafe { ffi::lua_type(self.state, slot) } == ffi::LUA_TTABLE);
        self.pushed -= count;
        slot
    }

    /// Moves the last pushed value into the table before it.
    pub(super) fn set_item(&mut self, index: usize) {
        // SAFETY: `table_before` checks the slots.
        unsafe { ffi::lua_rawseti_(self.state, self.table_before(1), index as c_int) }
    }

    /// Moves the last two pushed values, a key and its value, into the table before them. Luau refuses the keys nil and NaN.
    pub(super) fn set_pair(&mut self) {
        // SAFETY: `table_before` checks the slots.
        unsafe { ffi::lua_rawset(self.state, self.table_before(2)) }
    }

    /// Pushes a table with these functions.
    pub(super) fn push_library<S: Copy>(&mut self, functions: &'static [NativeFunction<S>], shared: S) {
        const { assert!(align_of::<S>() <= 8) };
        self.push_table(0, functions.len() as u16);
        // SAFETY: the four slots hold the userdata, a name and two upvalues, and are free again at the end. Luau aligns
        // userdata to 8 bytes, and an `S` needs no drop.
        unsafe {
            ffi::lua_rawcheckstack(self.state, 4);
            ffi::lua_newuserdata(self.state, size_of::<S>()).cast::<Cell<S>>().write(Cell::new(shared));
            for function @ (name, _) in functions {
                ffi::lua_pushlstring_(self.state, name.as_ptr().cast(), name.len());
                ffi::lua_pushvalue(self.state, -2);
                ffi::lua_pushlightuserdata(self.state, ptr::from_ref(function).cast_mut().cast());
                ffi::lua_pushcclosure(self.state, call::<S>, 2);
                ffi::lua_rawset(self.state, -4);
            }
            ffi::lua_pop(self.state, 1);
        }
    }
}

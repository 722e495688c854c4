-- The functions that translated code calls. `compiler/mod.rs` shows where.
local support, globals = ...
local fail, printable, state = support.fail, support.printable, support.state

globals._51_pack = table.pack
globals._51_text = printable

local IS_TEXT = { string = true, number = true }

function globals._51_concat(left, right)
  if IS_TEXT[type(left)] and IS_TEXT[type(right)] then
    return printable(left) .. printable(right)
  elseif type(left) ~= "table" and type(right) ~= "table" then
    fail("attempt to concatenate a %s value", type(if IS_TEXT[type(left)] then right else left))
  end
  return left .. right
end

function globals._51_length(value)
  if type(value) ~= "table" and type(value) ~= "string" then
    fail("attempt to get length of a %s value", type(value))
  end
  return rawlen(value)
end

-- These two carry a value from one piece of a long chain to the next. No other code runs between them.
function globals._51_hold(value)
  state.held = value
end

function globals._51_take()
  local value = state.held
  state.held = nil
  return value
end

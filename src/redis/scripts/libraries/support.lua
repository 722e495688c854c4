-- Helpers for the libraries in Lua: errors, checks of arguments, and output. Their code calls `string.find(text)`,
-- never `text:find()`, which would be the function that scripts get.
local support = ...

-- Raises an error at the line of the script that called the library.
local function fail(message, ...)
  local level = 2
  while debug.info(level, "s") == "library" or (debug.info(level, "s") == "[C]" and debug.info(level, "n") == "shortcut") do
    level += 1
  end
  error(string.format(message, ...), level)
end
support.fail = fail

local function bad_argument(name, position, why)
  fail("bad argument #%d to '%s' (%s)", position, name, why)
end
support.bad_argument = bad_argument

-- Lua 5.1 prints 14 digits, and Luau up to 17.
function support.number_text(number)
  return string.format("%.14g", number)
end

function support.number_argument(name, position, value)
  return tonumber(value) or bad_argument(name, position, "number expected, got " .. type(value))
end

-- Returns the number without its fraction. `default` stands for nil, if there is one.
function support.integer_argument(name, position, value, default)
  if value == nil and default then
    return default
  end
  return (math.modf(support.number_argument(name, position, value)))
end

function support.string_argument(name, position, value)
  if type(value) == "number" then
    return support.number_text(value)
  elseif type(value) ~= "string" then
    bad_argument(name, position, "string expected, got " .. type(value))
  end
  return value
end

-- Returns a function that appends a string, and one that returns all that was appended.
function support.writer()
  local bytes, capacity, size = buffer.create(128), 128, 0
  local function write(text)
    local needed = size + #text
    if needed > capacity then
      capacity = math.max(needed + 128, capacity * 2)
      local larger = buffer.create(capacity)
      buffer.copy(larger, 0, bytes, 0, size)
      bytes = larger
    end
    buffer.writestring(bytes, size, text)
    size = needed
  end
  return write, function()
    return buffer.readstring(bytes, 0, size)
  end
end

-- `struct`: binary records, with the sizes and the byte order of Redis on a 64-bit machine.
local support, globals = ...
local bad_argument, fail = support.bad_argument, support.fail

local SIZES = { b = 1, B = 1, h = 2, H = 2, i = 4, I = 4, l = 8, L = 8, T = 8, f = 4, d = 8, x = 1, c = 1, s = 0 }
local TAKES_NUMBER = { i = true, I = true, c = true, ["!"] = true }
local IS_SIGNED = { b = true, h = true, i = true, l = true }
local MAX_INTEGER_BYTES = 32

-- Returns a function that reads the next field of a format. It takes the field's offset, and returns its letter, its
-- size, the padding before it, and its byte order.
local function fields(name, format)
  format = string.match(support.string_argument(name, 1, format), "^%Z*")
  local at, order, alignment = 1, "<", 1
  return function(offset)
    while at <= #format do
      local letter = string.sub(format, at, at)
      local digits = if TAKES_NUMBER[letter] then string.match(format, "^%d*", at + 1) else ""
      local size = tonumber(digits) or SIZES[letter]
      at += 1 + #digits
      if size and size >= 2 ^ 31 then
        fail("integral size overflow")
      elseif letter == "<" or letter == ">" then
        order = letter
      elseif letter == "!" then
        alignment = size or 8
        if alignment == 0 or bit32.band(alignment, alignment - 1) ~= 0 then
          fail("alignment %d is not a power of 2", alignment)
        end
      elseif letter == "c" or size == 0 then
        return letter, size, 0, order
      elseif size and size > MAX_INTEGER_BYTES then
        fail("integral size %d is larger than limit of %d", size, MAX_INTEGER_BYTES)
      elseif size then
        local unit = math.min(size, alignment)
        return letter, size, bit32.band(unit - bit32.band(offset, unit - 1), unit - 1), order
      elseif letter ~= " " and not (name == "size" and string.find(letter, "%w")) then
        -- Redis' `struct.size` skips unknown letters and digits.
        bad_argument(name, 1, "invalid format option '" .. letter .. "'")
      end
    end
    return nil
  end
end

-- Keeps the low bytes of a number of 64 bits, or adds zeros.
local function packed_integer(number, size, order)
  if number >= 2 ^ 63 then
    number = if number < 2 ^ 64 then number - 2 ^ 64 else 0
  elseif not (number >= -2 ^ 63) then
    number = -2 ^ 63
  end
  local bytes = string.sub(string.pack("<i8", number), 1, size) .. string.rep("\0", size - 8)
  return if order == "<" then bytes else string.reverse(bytes)
end

local function unpacked_integer(bytes, is_signed, order)
  local format = (if is_signed then "<i" else "<I") .. math.min(#bytes, 8)
  return if bytes == "" then 0 else string.unpack(format, if order == "<" then bytes else string.reverse(bytes))
end

local function packed_field(position, value, letter, size, order)
  if letter ~= "c" and letter ~= "s" then
    value = support.number_argument("pack", position, value)
    local is_float = letter == "f" or letter == "d"
    return if is_float then string.pack(order .. letter, value) else packed_integer(value, size, order)
  end
  value = support.string_argument("pack", position, value)
  if #value < size then
    bad_argument("pack", position + 1, "string too short")
  end
  return if letter == "s" then value .. "\0" elseif size == 0 then value else string.sub(value, 1, size)
end

local struct = {}

function struct.pack(format, ...)
  local write, written = support.writer()
  local next_field, offset, count = fields("pack", format), 0, 0
  while true do
    local letter, size, padding, order = next_field(offset)
    if not letter then
      return written()
    end
    local bytes = "\0"
    if letter ~= "x" then
      count += 1
      bytes = packed_field(count + 1, (select(count, ...)), letter, size, order)
    end
    write(string.rep("\0", padding) .. bytes)
    offset += padding + #bytes
  end
end

-- Returns the values, and the position after them.
function struct.unpack(format, data, position)
  local next_field, values = fields("unpack", format), {}
  data = support.string_argument("unpack", 2, data)
  local offset = support.integer_argument("unpack", 3, position, 1) - 1
  if offset == -1 then
    bad_argument("unpack", 3, "offset must be 1 or greater")
  end
  while true do
    local letter, size, padding, order = next_field(offset)
    if not letter then
      table.insert(values, offset + 1)
      return unpack(values)
    elseif #values + 4 > support.MAX_VALUES then
      fail("stack overflow (too many results)")
    elseif letter == "c" and size == 0 and offset <= #data then
      size = math.modf(tonumber(table.remove(values) or nil) or fail("format 'c0' needs a previous size"))
    end
    offset += padding
    if not (offset >= 0 and size >= 0 and offset + size <= #data) then
      bad_argument("unpack", 2, "data string too short")
    end
    local value = string.sub(data, offset + 1, offset + size)
    if letter == "s" then
      size = (string.find(data, "\0", offset + 1, true) or fail("unfinished string in data")) - offset
      value = string.sub(data, offset + 1, offset + size - 1)
    elseif letter == "f" or letter == "d" then
      value = string.unpack(order .. letter, value)
    elseif letter ~= "c" then
      value = unpacked_integer(value, IS_SIGNED[letter], order)
    end
    if letter ~= "x" then
      table.insert(values, value)
    end
    offset += size
  end
end

function struct.size(format)
  local next_field, offset = fields("size", format), 0
  while true do
    local letter, size, padding = next_field(offset)
    if not letter then
      return offset
    elseif letter == "s" or (letter == "c" and size == 0) then
      bad_argument("size", 1, "option '" .. (if letter == "s" then "s" else "c0") .. "' has no fixed size")
    end
    offset += padding + size
  end
end

globals.struct = table.freeze(struct)

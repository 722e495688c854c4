-- `cmsgpack`: MessagePack without binary and extension types, with the results and the messages of lua-cmsgpack 0.4.0.
local support, globals = ...
local fail = support.fail

-- A table that lies deeper is packed as nil, so a table may contain itself.
local MAX_PACKED_DEPTH = 16
local MAX_UNPACKED_DEPTH = support.MAX_VALUES / 2

-- The formats of `string.pack` for what follows a marker byte.
local NUMBERS = { [0xca] = ">f", [0xcb] = ">d", [0xcc] = ">I1", [0xcd] = ">I2", [0xce] = ">I4" }
NUMBERS[0xd0], NUMBERS[0xd1], NUMBERS[0xd2], NUMBERS[0xd3] = ">i1", ">i2", ">i4", ">i8"
-- Redis reads the largest unsigned integers as negative ones.
NUMBERS[0xcf] = ">i8"
local LENGTHS = { [0xd9] = ">I1", [0xda] = ">I2", [0xdb] = ">I4" }
LENGTHS[0xdc], LENGTHS[0xdd], LENGTHS[0xde], LENGTHS[0xdf] = ">I2", ">I4", ">I2", ">I4"

local function marked(marker, number)
  return string.char(marker) .. string.pack(NUMBERS[marker] or LENGTHS[marker], number)
end

local function packed_number(number)
  if number ~= math.floor(number) or number >= 2 ^ 63 or number < -2 ^ 63 then
    return marked(if string.unpack("f", string.pack("f", number)) == number then 0xca else 0xcb, number)
  elseif number >= -32 and number < 128 then
    return string.char(number % 256)
  end
  local marker, magnitude = 0xcc, number
  if number < 0 then
    marker, magnitude = 0xd0, (-1 - number) * 2
  end
  local size = if magnitude < 2 ^ 8 then 0 elseif magnitude < 2 ^ 16 then 1 elseif magnitude < 2 ^ 32 then 2 else 3
  return marked(marker + size, number)
end

-- `short` is the marker that contains lengths below `limit`, and `long` is the marker of a length of 16 bits.
local function header(length, short, limit, long)
  return if length < limit then string.char(short + length) else marked(long + (length < 2 ^ 16 and 0 or 1), length)
end

local function pack(write, value, depth)
  local kind = type(value)
  if kind == "string" then
    write(if #value >= 32 and #value < 256 then marked(0xd9, #value) else header(#value, 0xa0, 32, 0xda))
    write(value)
  elseif kind == "number" then
    write(packed_number(value))
  elseif kind == "boolean" then
    write(if value then "\xc3" else "\xc2")
  elseif kind ~= "table" or depth == MAX_PACKED_DEPTH then
    write("\xc0")
  else
    local count, highest = support.count_keys(value)
    if count == highest then
      write(header(count, 0x90, 16, 0xdc))
      for index = 1, count do
        pack(write, rawget(value, index), depth + 1)
      end
      return
    end
    write(header(count, 0x80, 16, 0xde))
    for key, member in next, value do
      pack(write, key, depth + 1)
      pack(write, member, depth + 1)
    end
  end
end

local function need(bytes, at, count)
  if at + count - 1 > #bytes then
    fail("Missing bytes in input.")
  end
end

local function read_number(bytes, at, format)
  need(bytes, at, string.packsize(format))
  return string.unpack(format, bytes, at)
end

-- Returns the value at a position, and the position after it.
local function read_value(bytes, at, depth)
  need(bytes, at, 1)
  local marker, length = string.byte(bytes, at), nil
  at += 1
  if marker < 0x80 or marker >= 0xe0 then
    return if marker < 0x80 then marker else marker - 256, at
  elseif marker == 0xc0 then
    return nil, at
  elseif marker == 0xc2 or marker == 0xc3 then
    return marker == 0xc3, at
  elseif NUMBERS[marker] then
    return read_number(bytes, at, NUMBERS[marker])
  elseif LENGTHS[marker] then
    length, at = read_number(bytes, at, LENGTHS[marker])
  elseif marker < 0xc0 then
    length = marker % (if marker < 0xa0 then 16 else 32)
  else
    fail("Bad data format in input.")
  end
  if marker >= 0xa0 and marker <= 0xdb then
    need(bytes, at, length)
    return string.sub(bytes, at, at + length - 1), at + length
  elseif depth == MAX_UNPACKED_DEPTH then
    fail("stack overflow (too many nested tables)")
  end
  local members, is_map = {}, marker < 0x90 or marker >= 0xde
  for index = 1, length do
    local key, member = index, nil
    if is_map then
      key, at = read_value(bytes, at, depth + 1)
    end
    member, at = read_value(bytes, at, depth + 1)
    if key == nil or key ~= key then
      error("table index is " .. (if key == nil then "nil" else "NaN"), 0)
    end
    members[key] = member
  end
  return members, at
end

-- Returns up to `limit` values after the offset of the next one, which is -1 at the end. Without a limit and an offset,
-- it returns all values and nothing else.
local function unpack_values(name, bytes, limit, offset)
  bytes = support.string_argument(name, 1, bytes)
  if offset < 0 or limit < 0 then
    fail("Invalid request to unpack with offset of %d and limit of %d.", offset, #bytes)
  elseif offset > #bytes then
    fail("Start offset %d greater than input length %d.", offset, #bytes)
  end
  local wants_all = limit == 0 and offset == 0
  local values, count, at = {}, 0, offset + 1
  while at <= #bytes and (wants_all or count < limit) do
    count += 1
    if count >= support.MAX_VALUES then
      fail("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
    end
    values[count], at = read_value(bytes, at, 0)
  end
  if wants_all then
    return unpack(values, 1, count)
  end
  return if at > #bytes then -1 else at - 1, unpack(values, 1, count)
end

local cmsgpack = { _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0" }

function cmsgpack.pack(...)
  if select("#", ...) == 0 then
    support.bad_argument("pack", 0, "MessagePack pack needs input.")
  end
  local write, written = support.writer()
  for position = 1, select("#", ...) do
    pack(write, (select(position, ...)), 0)
  end
  return written()
end

function cmsgpack.unpack(bytes)
  return unpack_values("unpack", bytes, 0, 0)
end

function cmsgpack.unpack_one(bytes, offset)
  return unpack_values("unpack_one", bytes, 1, support.integer_argument("unpack_one", 2, offset, 0))
end

function cmsgpack.unpack_limit(bytes, limit, offset)
  local name = "unpack_limit"
  limit, offset = support.integer_argument(name, 2, limit), support.integer_argument(name, 3, offset, 0)
  return unpack_values(name, bytes, limit, offset)
end

globals.cmsgpack = table.freeze(cmsgpack)

-- `cjson`: JSON, with the results and the messages of Lua CJSON 2.1.0. Strings are bytes, and need not be UTF-8.
local support, globals = ...
local bad_argument, fail, null = support.bad_argument, support.fail, support.null

local DEFAULTS = {
  sparse_convert = false,
  sparse_ratio = 2,
  sparse_safe = 10,
  encode_max_depth = 1000,
  decode_max_depth = 1000,
  encode_number_precision = 14,
  encode_keep_buffer = true,
  encode_invalid_numbers = false,
  decode_invalid_numbers = true,
}

local UNESCAPED = { b = "\b", f = "\f", n = "\n", r = "\r", t = "\t", ['"'] = '"', ["\\"] = "\\", ["/"] = "/" }
local ESCAPES = { ["\127"] = "\\u007f" }
for code = 0, 31 do
  ESCAPES[string.char(code)] = string.format("\\u%04x", code)
end
for letter, character in UNESCAPED do
  ESCAPES[character] = "\\" .. letter
end

local function quoted(text)
  -- A match has a step for each byte, unless it is anchored.
  local _, last = string.find(text, '^[^%c"\\/]*')
  return '"' .. (if last == #text then text else string.gsub(text, '[%c"\\/]', ESCAPES)) .. '"'
end

local function number_json(settings, number)
  if number ~= number or math.abs(number) == math.huge then
    if not settings.encode_invalid_numbers then
      fail("Cannot serialise number: must not be NaN or Inf")
    elseif settings.encode_invalid_numbers == "null" then
      return "null"
    elseif number ~= number then
      return "nan"
    end
  end
  return string.format("%." .. settings.encode_number_precision .. "g", number)
end

-- Returns the length of the array that stands for a table, or 0 if an object does.
local function array_length(settings, map)
  local count, highest = support.count_keys(map)
  local ratio = settings.sparse_ratio
  if highest and ratio > 0 and highest > count * ratio and highest > settings.sparse_safe then
    return if settings.sparse_convert then 0 else fail("Cannot serialise table: excessively sparse array")
  end
  return highest or 0
end

local function key_json(settings, key)
  if type(key) == "number" then
    return '"' .. number_json(settings, key) .. '"'
  elseif type(key) ~= "string" then
    fail("Cannot serialise %s: table key must be a number or string", type(key))
  end
  return quoted(key)
end

local function encode(settings, write, value, depth)
  local kind = type(value)
  if kind == "string" then
    write(quoted(value))
  elseif kind == "number" then
    write(number_json(settings, value))
  elseif kind == "boolean" then
    write(tostring(value))
  elseif value == nil or rawequal(value, null) then
    write("null")
  elseif kind ~= "table" then
    fail("Cannot serialise %s: type not supported", kind)
  elseif depth > settings.encode_max_depth then
    fail("Cannot serialise, excessive nesting (%d)", depth)
  else
    local length = array_length(settings, value)
    if length > 0 then
      for index = 1, length do
        write(if index == 1 then "[" else ",")
        encode(settings, write, rawget(value, index), depth + 1)
      end
      return write("]")
    end
    local before = "{"
    for key, member in next, value do
      write(before .. key_json(settings, key) .. ":")
      encode(settings, write, member, depth + 1)
      before = ","
    end
    write(if before == "{" then "{}" else "}")
  end
end

-- The functions that read a token return its name as errors have it, the position after it, and its value. An invalid
-- token has the position of the mistake instead, and the value `INVALID`.
local INVALID = {}
local PUNCTUATION = {
  [string.byte("{")] = "T_OBJ_BEGIN",
  [string.byte("}")] = "T_OBJ_END",
  [string.byte("[")] = "T_ARR_BEGIN",
  [string.byte("]")] = "T_ARR_END",
  [string.byte(":")] = "T_COLON",
  [string.byte(",")] = "T_COMMA",
  [0] = "T_END",
}
local IS_SPACE = { [9] = true, [10] = true, [13] = true, [32] = true }
local QUOTE, BACKSLASH = string.byte('"\\', 1, 2)

local function code_unit(text, at)
  local digits = string.match(text, "^\\u(%x%x%x%x)", at)
  return digits and tonumber(digits, 16)
end

-- Returns the character of the escape at a position, and the position after it.
local function read_unicode(text, at)
  local unit = code_unit(text, at)
  if unit and (unit < 0xD800 or unit > 0xDFFF) then
    return utf8.char(unit), at + 6
  end
  local low = unit and unit < 0xDC00 and code_unit(text, at + 6)
  if low and low >= 0xDC00 and low <= 0xDFFF then
    return utf8.char(0x10000 + (unit - 0xD800) * 0x400 + low - 0xDC00), at + 12
  end
  return nil, at
end

local function read_string(text, at)
  local write, written
  while true do
    local plain = string.match(text, '^[^"\\%z]*', at)
    at += #plain
    local byte = string.byte(text, at)
    if byte == QUOTE and not write then
      return "T_STRING", at + 1, plain
    elseif not write then
      write, written = support.writer()
    end
    write(plain)
    if byte == QUOTE then
      return "T_STRING", at + 1, written()
    elseif byte ~= BACKSLASH then
      return "unexpected end of string", at, INVALID
    end
    local letter = string.sub(text, at + 1, at + 1)
    local character, after = UNESCAPED[letter], at + 2
    if letter == "u" then
      character, after = read_unicode(text, at)
    end
    if not character then
      return if letter == "u" then "invalid unicode escape code" else "invalid escape code", at, INVALID
    end
    write(character)
    at = after
  end
end

-- Returns the text at a position that C's `strtod` would read.
local function number_prefix(text, at)
  local digits, exponent = string.match(text, "^[-+]?0[xX]%x*%.?%x*", at), "^[pP][-+]?%d+"
  if not (digits and tonumber(digits)) then
    digits, exponent = string.match(text, "^[-+]?%d*%.?%d*", at), "^[eE][-+]?%d+"
  end
  if tonumber(digits) then
    return digits .. (string.match(text, exponent, at + #digits) or "")
  end
  local word = string.lower(string.sub(text, at, at + 8))
  local nan = string.match(word, "^[-+]?nan")
  return nan and nan .. (string.match(text, "^%([%w_]*%)", at + #nan) or "")
    or string.match(word, "^[-+]?infinity")
    or string.match(word, "^[-+]?inf")
end

-- Tells whether `strtod` accepts more at a position than JSON does.
local function is_extended_number(text, at)
  local start = string.lower(string.sub(text, at, at + 3))
  local word = string.match(start, "^%-?(%a%a%a)")
  return word == "inf" or word == "nan" or string.find(start, "^%+") or string.find(start, "^%-?0[x%d]")
end

local function read_word(settings, text, at)
  if not string.find(text, "^[-%d]", at) then
    local word = string.sub(text, at, at + 3)
    if word == "true" then
      return "T_BOOLEAN", at + 4, true
    elseif word == "null" then
      return "T_NULL", at + 4, null
    elseif string.sub(text, at, at + 4) == "false" then
      return "T_BOOLEAN", at + 5, false
    elseif not (settings.decode_invalid_numbers and is_extended_number(text, at)) then
      return "invalid token", at, INVALID
    end
  end
  local number = (settings.decode_invalid_numbers or not is_extended_number(text, at)) and number_prefix(text, at)
  if not number then
    return "invalid number", at, INVALID
  end
  return "T_NUMBER", at + #number, tonumber(number)
end

local function decode(settings, text)
  -- The present token: its name, its value, where it starts, and the position after it.
  local token, value, start, at = nil, nil, 1, 1

  local function advance()
    local byte = string.byte(text, at) or 0
    while IS_SPACE[byte] do
      at += 1
      byte = string.byte(text, at) or 0
    end
    start = at
    if PUNCTUATION[byte] then
      token, at, value = PUNCTUATION[byte], at + 1, nil
    elseif byte == QUOTE then
      token, at, value = read_string(text, at + 1)
    else
      token, at, value = read_word(settings, text, at)
    end
  end

  local function expect(is_expected, what)
    if not is_expected then
      fail("Expected %s but found %s at character %d", what, token, if value == INVALID then at else start)
    end
  end

  -- Returns the value that starts with the present token, and leaves its last token as the present one.
  local function read_value(depth)
    local is_object = token == "T_OBJ_BEGIN"
    if not is_object and token ~= "T_ARR_BEGIN" then
      expect(value ~= nil and value ~= INVALID, "value")
      return value
    elseif depth > settings.decode_max_depth then
      fail("Found too many nested data structures (%d) at character %d", depth, start)
    end
    local members, key, closing = {}, 0, if is_object then "T_OBJ_END" else "T_ARR_END"
    advance()
    while key ~= 0 or token ~= closing do
      if is_object then
        expect(token == "T_STRING", "object key string")
        key = value
        advance()
        expect(token == "T_COLON", "colon")
        advance()
      else
        key += 1
      end
      members[key] = read_value(depth + 1)
      advance()
      if token == closing then
        break
      end
      expect(token == "T_COMMA", if is_object then "comma or object end" else "comma or array end")
      advance()
    end
    return members
  end

  advance()
  local decoded = read_value(1)
  advance()
  expect(token == "T_END", "the end")
  return decoded
end

-- The kinds of settings. Each checks a new value, and returns it in the form that is kept.
local function range(low, high)
  return function(name, position, value)
    value = support.integer_argument(name, position, value)
    if not (value >= low and value <= high) then
      bad_argument(name, 1, string.format("expected integer between %d and %d", low, high))
    end
    return value
  end
end

local function switch(name, position, value)
  if type(value) == "boolean" then
    return value
  end
  value = support.string_argument(name, position, value)
  if value == "null" and name == "encode_invalid_numbers" then
    return value
  elseif value ~= "on" and value ~= "off" then
    bad_argument(name, position, "invalid option '" .. value .. "'")
  end
  return value == "on"
end

local MAX_INT = 2 ^ 31 - 1
local SETTINGS = {
  encode_max_depth = range(1, MAX_INT),
  decode_max_depth = range(1, MAX_INT),
  encode_number_precision = range(1, 14),
  encode_keep_buffer = switch,
  encode_invalid_numbers = switch,
  decode_invalid_numbers = switch,
}
local count_setting = range(0, MAX_INT)

local function only_argument(name, ...)
  if select("#", ...) ~= 1 then
    bad_argument(name, 1, "expected 1 argument")
  end
  return ...
end

-- Returns an instance of the library that keeps changed settings in `state.json`.
local function new(state)
  local cjson = { null = null, _NAME = "cjson", _VERSION = "2.1.0" }

  -- Changes a setting unless `value` is nil, and returns it.
  local function configure(setting, check, name, position, value)
    state.json = state.json or table.clone(DEFAULTS)
    if value ~= nil then
      state.json[setting] = check(name, position, value)
    end
    return state.json[setting]
  end

  for name, check in SETTINGS do
    cjson[name] = function(value)
      return configure(name, check, name, 1, value)
    end
  end

  function cjson.encode_sparse_array(convert, ratio, safe)
    local name = "encode_sparse_array"
    return configure("sparse_convert", switch, name, 1, convert),
      configure("sparse_ratio", count_setting, name, 2, ratio),
      configure("sparse_safe", count_setting, name, 3, safe)
  end

  function cjson.encode(...)
    local write, written = support.writer()
    encode(state.json or DEFAULTS, write, only_argument("encode", ...), 1)
    return written()
  end

  function cjson.decode(...)
    local text = support.string_argument("decode", 1, only_argument("decode", ...))
    if #text >= 2 and (string.byte(text, 1) == 0 or string.byte(text, 2) == 0) then
      fail("JSON parser does not support UTF-16 or UTF-32")
    end
    return decode(state.json or DEFAULTS, text)
  end

  function cjson.new()
    return new({})
  end

  return cjson
end

globals.cjson = table.freeze(new(support.state))

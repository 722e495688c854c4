-- Lua 5.1's standard library, made of Luau's. A function is replaced if its results differ, or if one call could run for
-- seconds: Luau looks at the time limit only in Lua code, and between the iterations of a pattern match.
local support, globals = ...
local bad_argument, fail, number_text = support.bad_argument, support.fail, support.number_text
local integer_argument, string_argument = support.integer_argument, support.string_argument

-- Returns a table with the members of `library` that have these names.
local function pick(library, names, picked)
  picked = picked or {}
  for name in string.gmatch(names, "%S+") do
    picked[name] = assert(library[name], name)
  end
  return picked
end

pick(_G, "gcinfo getmetatable ipairs next pairs rawequal rawget rawset select setmetatable tonumber type", globals)
globals._G, globals._VERSION = globals, "Lua 5.1"
globals.coroutine = pick(coroutine, "create running status yield")
globals.string = {}
globals.table = pick(table, "getn maxn")
globals.math = pick(math, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log10")
pick(math, "modf pi pow rad sin sinh sqrt tan tanh", globals.math)
globals.math.mod = math.fmod

-- Luau takes a second argument as the base.
function globals.math.log(number)
  return math.log(support.number_argument("log", 1, number))
end

-- Luau would print a number with more digits.
local function text_argument(name, position, value)
  return if type(value) == "string" then value else string_argument(name, position, value)
end

-- Lua 5.1 converts a number to 64 bits, and Luau to 32. Both convert a number of less than this size alike.
local INT_END = 2 ^ 31

local function is_small(value)
  return type(value) == "number" and value < INT_END and value > -INT_END
end

-- Converts as Redis does on x86-64, where NaN and all numbers beyond 64 bits become the minimum 64-bit integer.
local function long_argument(name, position, value, default)
  local integer = integer_argument(name, position, value, default)
  return if math.abs(integer) < 2 ^ 63 then integer else -2 ^ 63
end

-- Returns a position in a string. No string is long enough to distinguish larger positions.
local function position_argument(name, position, value, default)
  return math.clamp(long_argument(name, position, value, default), 1 - INT_END, INT_END - 1)
end

-- Returns a count or an index of a table. Lua 5.1 keeps the lowest 32 bits of these.
local function int_argument(name, position, value)
  if is_small(value) then
    -- The addition turns -0 into 0.
    return math.modf(value) + 0
  end
  local low_bits = long_argument(name, position, value) % 2 ^ 32
  return if low_bits < INT_END then low_bits else low_bits - 2 ^ 32
end

for name, builtin in pick(string, "len lower reverse upper") do
  globals.string[name] = function(text)
    return builtin(text_argument(name, 1, text))
  end
end

function globals.string.sub(text, first, last)
  text = text_argument("sub", 1, text)
  return string.sub(text, position_argument("sub", 2, first), position_argument("sub", 3, last, -1))
end

-- The three arguments of `string.byte` count towards the size of the stack, too.
local function checked_slice(...)
  if select("#", ...) + 3 > support.MAX_VALUES then
    fail("stack overflow (string slice too long)")
  end
  return ...
end

function globals.string.byte(text, first, last)
  text = text_argument("byte", 1, text)
  first = position_argument("byte", 2, first, 1)
  return checked_slice(string.byte(text, first, position_argument("byte", 3, last, first)))
end

function globals.string.rep(text, count)
  return string.rep(text_argument("rep", 1, text), int_argument("rep", 2, count))
end

function globals.string.char(...)
  local codes = table.pack(...)
  for position = 1, codes.n do
    if not is_small(codes[position]) then
      codes[position] = int_argument("char", position, codes[position])
    end
  end
  return string.char(unpack(codes))
end

local function table_argument(name, value)
  if type(value) ~= "table" then
    bad_argument(name, 1, "table expected, got " .. type(value))
  end
end

-- Returns whether Luau and Lua 5.1 may print a value differently.
local function prints_differently(value)
  return type(value) == "number" and (value % 1 ~= 0 or value >= 1e14 or value <= -1e14)
end

-- Returns a value in a form that Luau prints as Lua 5.1 does.
local function printable(value)
  return if prints_differently(value) then number_text(value) else value
end
support.printable = printable

function globals.tostring(...)
  local value = ...
  if prints_differently(value) then
    return number_text(value)
  end
  return if rawequal(value, support.null) then "userdata: (nil)" else tostring(...)
end

-- Returns the first and the last index of a range of a list. `position` is that of the argument `first`.
local function range_arguments(name, position, list, first, last)
  table_argument(name, list)
  first = if first == nil then 1 else int_argument(name, position, first)
  return first, if last == nil then rawlen(list) else int_argument(name, position + 1, last)
end

function globals.unpack(...)
  local list, first, last = ...
  first, last = range_arguments("unpack", 2, list, first, last)
  if last - first + 1 + select("#", ...) > support.MAX_VALUES then
    fail("too many results to unpack")
  end
  return unpack(list, first, last)
end

-- A script can't stop or tune the collector, which other scripts share. It gets the default settings of Lua 5.1.
local COLLECTOR_ANSWERS = { collect = 0, step = true, stop = 0, restart = 0, setpause = 200, setstepmul = 200 }

function globals.collectgarbage(option)
  option = if option == nil then "collect" else string_argument("collectgarbage", 1, option)
  if option == "count" then
    return gcinfo()
  elseif option == "collect" then
    support.collect()
  end
  return COLLECTOR_ANSWERS[option] or bad_argument("collectgarbage", 1, "invalid option '" .. option .. "'")
end

function globals.loadstring(source, name)
  return support.loadstring(string_argument("loadstring", 1, source), string_argument("loadstring", 2, name or source))
end

function globals.load(read, name)
  if type(read) ~= "function" then
    bad_argument("load", 1, "function expected, got " .. type(read))
  end
  local write, written = support.writer()
  while true do
    local ok, piece = globals.pcall(read)
    if not ok then
      return nil, piece
    elseif piece == nil or piece == "" then
      return globals.loadstring(written(), name or "=(load)")
    elseif type(piece) ~= "string" and type(piece) ~= "number" then
      return nil, "reader function must return a string"
    end
    write(globals.tostring(piece))
  end
end

-- Converts the arguments in Lua code, because each can be a string of millions of digits.
local function of_numbers(name, builtin)
  return function(...)
    local numbers = table.pack(...)
    for position = 1, numbers.n do
      numbers[position] = support.number_argument(name, position, numbers[position])
    end
    return builtin(unpack(numbers))
  end
end
globals.math.max, globals.math.min = of_numbers("max", math.max), of_numbers("min", math.min)

-- After `math.randomseed`, the numbers are those of POSIX's `lrand48`, as in Redis. Its state of 48 bits is kept in two
-- halves, so that all products are exact.
local HALF, MAX_RANDOM = 2 ^ 24, 2 ^ 31 - 1
local state = support.state

function globals.math.randomseed(seed)
  seed = integer_argument("randomseed", 1, seed) % 2 ^ 32
  state.random_high, state.random_low = seed // 256, seed % 256 * 65536 + 0x330E
end

local function random_fraction()
  local high, low = state.random_high, state.random_low
  if not high then
    return math.random()
  end
  local product = low * 0xECE66D + 11
  high = (product // HALF + high * 0xECE66D + low * 0x5DE) % HALF
  state.random_high, state.random_low = high, product % HALF
  return (high * 128 + state.random_low // 2 ^ 17) % MAX_RANDOM / MAX_RANDOM
end

function globals.math.random(...)
  local fraction, count = random_fraction(), select("#", ...)
  if count == 0 then
    return fraction
  elseif count > 2 then
    fail("wrong number of arguments")
  end
  local low = if count == 2 then integer_argument("random", 1, (...)) else 1
  local high = integer_argument("random", count, (select(count, ...)))
  if low > high then
    bad_argument("random", count, "interval is empty")
  end
  return math.floor(fraction * (high - low + 1)) + low
end

-- One iteration of a search can compare each byte of the text with each byte of a set such as `[a-z]`, or of a plain
-- pattern. This many comparisons take some tenths of a second.
local MAX_COMPARISONS = 2 ^ 27

local function is_costly(text, pattern)
  return #text * #pattern > MAX_COMPARISONS
end

local function check_sets(text, pattern)
  if is_costly(text, pattern) and string.find(pattern, "[", 1, true) then
    fail("pattern too complex for a string of this length")
  end
end

-- A cache of the translations of short patterns.
local translations, translation_count = {}, 0
local MAX_TRANSLATIONS, MAX_REMEMBERED_BYTES = 256, 128

-- Returns the pattern for Luau. In Lua 5.1, a zero byte ends a pattern, and `%g` is no class.
local function translate(pattern)
  local zero = string.find(pattern, "\0", 1, true)
  local translation = if zero then string.sub(pattern, 1, zero - 1) else pattern
  if string.find(translation, "%g", 1, true) or string.find(translation, "%G", 1, true) then
    translation = string.gsub(translation, "%%(.)", { g = "g", G = "G" })
  end
  if #pattern <= MAX_REMEMBERED_BYTES then
    if translation_count == MAX_TRANSLATIONS then
      translations, translation_count = {}, 0
    end
    translations[pattern] = translation
    translation_count += 1
  end
  return translation
end

local function pattern_argument(name, pattern)
  return translations[pattern] or translate(text_argument(name, 2, pattern))
end

-- Lua 5.1 begins a search at the end of the text, if the start lies beyond it.
local function start_argument(name, text, start)
  return math.min(if is_small(start) then start else position_argument(name, 3, start), #text + 1)
end

local SPECIALS = "[%^$*+?.([%%-]"

function globals.string.find(text, pattern, start, is_plain)
  text, pattern = text_argument("find", 1, text), text_argument("find", 2, pattern)
  if start ~= nil then
    start = start_argument("find", text, start)
  end
  if not is_plain and translations[pattern] ~= pattern then
    local translation = pattern_argument("find", pattern)
    -- Without a special character before its first zero byte, the whole pattern is plain text.
    is_plain = translation ~= pattern and not string.find(string.match(pattern, "^%Z*"), SPECIALS)
    pattern = if is_plain then pattern else translation
  end
  if not is_costly(text, pattern) then
    return string.find(text, pattern, start, is_plain)
  elseif not is_plain and string.find(pattern, SPECIALS) then
    check_sets(text, pattern)
    return string.find(text, pattern, start)
  end
  -- The capture turns the plain search into a match, which has an iteration for each position.
  local first, last = string.find(text, string.gsub(pattern, "%p", "%%%0") .. "()", start)
  if not first then
    return nil
  end
  return first, last
end

function globals.string.match(text, pattern, start)
  text, pattern = text_argument("match", 1, text), pattern_argument("match", pattern)
  if start ~= nil then
    start = start_argument("match", text, start)
  end
  check_sets(text, pattern)
  return string.match(text, pattern, start)
end

function globals.string.gmatch(text, pattern)
  text, pattern = text_argument("gmatch", 1, text), pattern_argument("gmatch", pattern)
  check_sets(text, pattern)
  return string.gmatch(text, pattern)
end
globals.string.gfind = globals.string.gmatch

-- At the end of a replacement, Lua 5.1 takes the zero byte after the string as the escaped character.
local function without_needless_escape(character)
  return if character == "" then "\0" else not string.find(character, "[%d%%]") and character
end

-- Returns the same replacement for `gsub`, except that it gives numbers as text.
local function replacement_with_text(replacement)
  if type(replacement) == "function" then
    return function(...)
      return printable((replacement(...)))
    end
  elseif type(replacement) == "table" then
    return function(key)
      return printable(replacement[key])
    end
  end
  return printable(replacement)
end

function globals.string.gsub(text, pattern, replacement, limit)
  text, pattern = text_argument("gsub", 1, text), pattern_argument("gsub", pattern)
  if limit ~= nil and not is_small(limit) then
    limit = int_argument("gsub", 4, limit)
  end
  check_sets(text, pattern)
  if type(replacement) == "string" and string.find(replacement, "%", 1, true) then
    -- Luau refuses a replacement such as `%-`.
    replacement = string.gsub(replacement, "%%(.?)", without_needless_escape)
  elseif type(replacement) ~= "string" then
    replacement = replacement_with_text(replacement)
  end
  return string.gsub(text, pattern, replacement, limit)
end

local MIN_UNFORMATTED_BYTES = 100

local function format_piecewise(format, values)
  local position = 0
  local function format_next(directive, kind)
    if directive == "%%" then
      return "%"
    end
    position += 1
    local convert = if kind == "s" or kind == "q" then string_argument else support.number_argument
    local piece = string.format(directive, convert("format", position + 1, values[position]))
    -- Lua 5.1 ends a piece at a zero byte, unless it is a long string.
    local zero = #piece < MIN_UNFORMATTED_BYTES and string.find(piece, "\0", 1, true)
    return if zero then string.sub(piece, 1, zero - 1) else piece
  end
  return (string.gsub(format, "(%%[-+ #%d.]*(.?))", format_next))
end

-- Luau's function gets all values at once only if they are few and short, and if it prints them as Lua 5.1 does.
function globals.string.format(format, ...)
  format = text_argument("format", 1, format)
  local count = select("#", ...)
  local is_simple = count <= 32
  for position = 1, if is_simple then count else 0 do
    local value = select(position, ...)
    is_simple = is_simple and not prints_differently(value) and (type(value) ~= "string" or #value <= 4096)
  end
  local text = is_simple and string.format(format, ...)
  return if text and not string.find(text, "\0", 1, true) then text else format_piecewise(format, { ... })
end

local function with_numbers_as_text(list)
  local texts = {}
  for key, value in next, list do
    texts[key] = if type(value) == "number" then number_text(value) else value
  end
  return texts
end

function globals.table.concat(list, separator, first, last)
  separator = printable(separator)
  first, last = range_arguments("concat", 3, list, first, last)
  for index = first, last do
    local value = rawget(list, index)
    if value == nil then
      break
    elseif prints_differently(value) then
      return table.concat(with_numbers_as_text(list), separator, first, last)
    end
  end
  return table.concat(list, separator, first, last)
end

local function insert_at(list, index, value)
  table_argument("insert", list)
  index = int_argument("insert", 2, index)
  if index >= 1 then
    table.insert(list, index, value)
    return
  end
  -- Luau would move nothing for an index before the list. A loop from that index could take billions of iterations.
  local moved, length = { [index] = value }, rawlen(list)
  for key, member in next, list do
    if type(key) == "number" and key % 1 == 0 and key >= index and key <= length then
      moved[key + 1] = member
      rawset(list, key, nil)
    end
  end
  for key, member in next, moved do
    rawset(list, key, member)
  end
end

function globals.table.insert(...)
  if select("#", ...) == 3 then
    insert_at(...)
  else
    table.insert(...)
  end
end

function globals.table.remove(list, index)
  return table.remove(list, if index == nil then nil else int_argument("remove", 2, index))
end

local function is_less(left, right)
  return left < right
end

-- Each comparison runs Lua code, because it can take milliseconds for long strings.
function globals.table.sort(list, order)
  if type(order) == "function" and debug.info(order, "s") == "[C]" then
    local builtin = order
    order = function(left, right)
      return builtin(left, right)
    end
  end
  table.sort(list, if order == nil then is_less else order)
end

-- The function is called from Lua code, because it can be a built-in one.
for _, name in { "foreach", "foreachi" } do
  local builtin = table[name]
  globals.table[name] = function(list, visit)
    if type(visit) ~= "function" then
      bad_argument(name, 2, "function expected, got " .. type(visit))
    end
    return builtin(list, function(key, value)
      return (visit(key, value))
    end)
  end
end

for library, names in { string = "byte find rep sub", table = "insert remove" } do
  for name, builtin in pick(_G[library], names) do
    globals[library][name] = support.shortcut(name, builtin, globals[library][name])
  end
end

table.freeze(globals.math)
table.freeze(globals.string)
table.freeze(globals.table)
getmetatable("").__index = globals.string
table.freeze(getmetatable(""))

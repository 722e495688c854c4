-- Gives one input to the decoders of `cjson`, `cmsgpack` and `struct`, and encodes their results again. Fails if a
-- result changes on the way, or if an error is none of the library's own. Returns a description of all results, which
-- a test compares with Redis.
local input = ARGV[1]
local MAX_DEPTH = 15

-- Returns the same text for equal values, whatever the order of their keys.
local function describe(value, depth)
  if type(value) == "number" then
    return value ~= value and "nan" or string.format("%.17g", value + 0)
  elseif type(value) == "string" then
    return string.format("%q", value)
  elseif type(value) ~= "table" then
    return tostring(value)
  elseif depth == MAX_DEPTH then
    return "deep"
  end
  local members = {}
  for key, member in pairs(value) do
    members[#members + 1] = describe(key, depth + 1) .. "=" .. describe(member, depth + 1)
  end
  -- Redis sorts strings by its locale.
  table.sort(members, function(left, right)
    local at = 1
    while at <= #left and left:byte(at) == right:byte(at) do
      at = at + 1
    end
    return (left:byte(at) or -1) < (right:byte(at) or -1)
  end)
  return "{" .. table.concat(members, ",") .. "}"
end

local OWN_ERRORS = {
  "^Expected ", "^Found too many ", "^JSON parser ", "^Cannot serialise", "^Missing bytes ", "^Bad data ",
  "^table index is ", "^stack overflow %(", "^bad argument #%d+ to '", "^integral size ", "^alignment ",
  "^format 'c0' ", "^unfinished string ",
}
local report = {}

local function record(is_ok, ...)
  if is_ok then
    report[#report + 1] = describe({ ... }, -1)
    return { n = select("#", ...), ... }
  end
  for _, pattern in ipairs(OWN_ERRORS) do
    if (...):find(pattern) then
      -- Redis does not know the name of a function that `pcall` calls.
      report[#report + 1] = (...):gsub(" to '[%w?]+'", "")
      return nil
    end
  end
  error("an error of the interpreter: " .. ...)
end

local function assert_same(one, other)
  one, other = describe(one, 0), describe(other, 0)
  assert(one == other, one .. " became " .. other)
end

local decoded = record(pcall(cjson.decode, input))
local is_encoded, json = pcall(cjson.encode, decoded and decoded[1])
if is_encoded then
  -- The first encoding rounds numbers.
  local rounded = record(pcall(cjson.decode, json))[1]
  assert_same(rounded, cjson.decode(cjson.encode(rounded)))
end
assert_same(input, cjson.decode(record(pcall(cjson.encode, input))[1]))

local values = record(pcall(cmsgpack.unpack, input))
for index = 1, values and values.n or 0 do
  local bytes = cmsgpack.pack(values[index])
  report[#report + 1] = #bytes
  -- Packing cuts off deep tables.
  if not describe(values[index], 0):find("deep") then
    assert_same(values[index], cmsgpack.unpack(bytes))
  end
end
record(pcall(cmsgpack.unpack_one, input))

-- The compiler takes or refuses any text.
loadstring(input)

-- The format ends at the first zero byte, and the data follows it.
local format, data = input:match("^(%Z*)%z?(.*)")
local length = #report
record(pcall(struct.size, input))
local fields = record(pcall(struct.unpack, input, data))
if fields then
  record(pcall(struct.pack, input, unpack(fields, 1, fields.n - 1)))
end

-- C does not define Redis' results for a signed integer of more than 8 bytes, or for a huge float as a length.
local is_undefined = format:find("i0*9") or format:find("i%d%d") or format:find("[fd].*c0")
return table.concat(report, "\n", 1, is_undefined and length or #report)

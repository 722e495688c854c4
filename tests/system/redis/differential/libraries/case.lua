-- Evaluates the expressions that replace the word in capitals, and returns their values or the error as text.
local function nested(depth)
  local inner = {}
  for _ = 2, depth do
    inner = { inner }
  end
  return inner
end

local function hex(bytes, count)
  return (bytes:sub(1, count):gsub(".", function(byte)
    return string.format("%02x", byte:byte())
  end))
end

local function show(value)
  if type(value) ~= "table" then
    return type(value) == "number" and string.format("%.17g", value) or string.format("%q", tostring(value))
  end
  local members = {}
  for key, member in pairs(value) do
    members[#members + 1] = show(key) .. "=" .. show(member)
  end
  table.sort(members)
  return "{" .. table.concat(members, ",") .. "}"
end

local function list(...)
  return { n = select("#", ...), ... }
end

return show(list(pcall(function()
  return list(EXPRESSIONS)
end)))

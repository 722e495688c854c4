-- Calls the functions that replace the word in capitals. Returns a text for each: its values, or that it has failed.
local function show(value)
  if type(value) == "function" then
    return "function"
  elseif type(value) ~= "table" then
    return type(value) .. ":" .. tostring(value)
  end
  local members = {}
  for key, member in pairs(value) do
    members[#members + 1] = show(key) .. "=" .. show(member)
  end
  table.sort(members)
  return "{" .. table.concat(members, ",") .. "}"
end

local function outcome(ok, ...)
  return ok and select("#", ...) .. show({ ... }) or "failed"
end

-- Returns the list after the call, and the results of the call.
local function after(change, list, ...)
  return list, change(list, ...)
end

-- Returns what an iterator gives.
local function all(iterator)
  local found = {}
  for first, second in iterator do
    found[#found + 1] = { first, second }
  end
  return found
end

local function by_first(left, right)
  return left[1] < right[1]
end

-- Returns pairs of a rank and a number. Many have the same rank, so their order shows the steps of a sort.
local function ties(count)
  local list = {}
  for number = 1, count do
    list[number] = { number * number % 7, number }
  end
  return list
end

local outcomes = {}
for index, call in ipairs({ FUNCTIONS }) do
  outcomes[index] = outcome(pcall(call))
end
return outcomes

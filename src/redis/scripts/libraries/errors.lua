-- The functions that raise and catch errors. None of them can catch the error that stops a script at a limit.
local support, globals = ...
local check_caught, state = support.check_caught, support.state

-- Luau reports a failed allocation only by these texts. The second hides an error whose handler had no memory. A script
-- may raise the same texts, so `state.raised` holds such a text on its way from `error` to the next catcher.
local IS_ABOUT_MEMORY = { ["not enough memory"] = true, ["error in error handling"] = true }

function globals.error(problem, level)
  level = support.integer_argument("error", 2, level, 1)
  if IS_ABOUT_MEMORY[problem] then
    state.raised = problem
  end
  error(problem, if level > 0 then level + 1 else 0)
end

function globals.assert(...)
  local holds, message = ...
  if holds then
    return ...
  elseif select("#", ...) == 0 then
    support.bad_argument("assert", 1, "value expected")
  end
  globals.error(if message == nil then "assertion failed!" else support.string_argument("assert", 2, message), 2)
end

-- Returns an error as a script may see it, or stops the script.
local function caught(problem)
  local lacks_memory = IS_ABOUT_MEMORY[problem] and problem ~= state.raised
  problem = check_caught(problem, lacks_memory)
  state.raised = nil
  return problem
end
support.caught = caught

local function checked(ok, ...)
  if ok then
    return ok, ...
  end
  return false, caught((...))
end

-- As in Redis, `pcall` returns the text of a command's error.
local function with_text(ok, ...)
  if ok then
    return ok, ...
  end
  local problem = caught((...))
  local text = type(problem) == "table" and rawget(problem, "err")
  return false, if type(text) == "string" then text else problem
end

local function handled(handler, ok, ...)
  if ok then
    return ok, ...
  end
  local _, result = checked(pcall(handler, caught((...))))
  return false, result
end

local function raised_again(ok, ...)
  if not ok then
    globals.error(caught((...)), 3)
  end
  return ...
end

function globals.pcall(...)
  return with_text(pcall(...))
end

function globals.xpcall(body, handler)
  return handled(handler, pcall(body))
end

function globals.coroutine.resume(...)
  return checked(coroutine.resume(...))
end

function globals.coroutine.wrap(body)
  local thread = coroutine.create(body)
  return function(...)
    return raised_again(coroutine.resume(thread, ...))
  end
end

-- Only the driver of scripts gets the original `xpcall`, whose handler sees the stack at the error.
support.raw_xpcall = xpcall

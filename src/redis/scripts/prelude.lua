-- The table `redis`. Returns the function that runs a script.

local support, script_line, sha1hex, log, version = ...
local raw_xpcall, caught = support.raw_xpcall, support.caught
local error, select, type, tostring, tonumber, rawget = error, select, type, tostring, tonumber, rawget

local MAX_ARGUMENTS = 32768
local MAX_LOG_LINES = 16
local MAX_LOG_BYTES = 1024

-- The state of the script that runs.
local execute, resp, log_lines, error_line, keys, arguments

local function fail(message)
    error({ err = "ERR " .. message })
end

-- Returns a function that runs a command.
local function caller(raises, only_checks)
    return function(...)
        if select("#", ...) > MAX_ARGUMENTS then
            fail("too many arguments for a command")
        end
        local reply, has_failed = execute(not only_checks and resp or nil, ...)
        if has_failed and raises then
            error(reply)
        end
        return reply
    end
end

local function is_one_string(...)
    return select("#", ...) == 1 and type((...)) == "string"
end

redis = {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    REDIS_VERSION = version, REDIS_VERSION_NUM = 0x070200,
}

redis.call = caller(true, false)
redis.pcall = caller(false, false)
redis.acl_check_cmd = caller(true, true)

function redis.status_reply(...)
    return is_one_string(...) and { ok = ... } or { err = "ERR wrong number or type of arguments" }
end

function redis.error_reply(...)
    if not is_one_string(...) then
        return { err = "ERR wrong number or type of arguments" }
    end
    local text = string.gsub(..., "^%-", "")
    local code, message = string.match(text, "^([^ ]*) (.*)")
    return { err = (code or "ERR") .. " " .. (string.match(message or text, "^[\r\n]*(.*[^\r\n])") or "") }
end

function redis.sha1hex(...)
    if select("#", ...) ~= 1 then
        fail("wrong number of arguments")
    end
    local kind = type((...))
    return sha1hex((kind == "string" or kind == "number") and tostring((...)) or "")
end

function redis.setresp(...)
    if select("#", ...) ~= 1 then
        fail("redis.setresp() requires one argument.")
    end
    local wanted = tonumber((...))
    if wanted ~= 2 and wanted ~= 3 then
        fail("RESP version must be 2 or 3.")
    end
    resp = wanted
end

function redis.log(level, ...)
    if select("#", ...) == 0 then
        fail("redis.log() requires two arguments or more.")
    end
    level = tonumber(level) or fail("First argument must be a number (log level).")
    if level < redis.LOG_DEBUG or level > redis.LOG_WARNING then
        fail("Invalid debug level.")
    end
    log_lines = log_lines + 1
    if log_lines <= MAX_LOG_LINES then
        local words = {}
        for _, word in pairs({ ... }) do
            words[#words + 1] = (type(word) == "string" or type(word) == "number") and word or nil
        end
        log(level >= redis.LOG_NOTICE, string.sub(table.concat(words, " "), 1, MAX_LOG_BYTES))
    end
end

-- These functions are stubs, because a node always replicates all effects of a script, and has no debugger.
function redis.replicate_commands() return true end
function redis.set_repl() end
function redis.breakpoint() return false end
function redis.debug() end

-- Valkey's name for the table.
server = redis

setmetatable(_G, {
    __index = function(_, name)
        -- A script has `KEYS` and `ARGV` as locals, but `_G.KEYS` and the code of `loadstring` look them up here.
        if name == "KEYS" then
            return keys
        elseif name == "ARGV" then
            return arguments
        end
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

local function note_line(problem)
    error_line = script_line()
    return problem
end

local function error_text(problem)
    if type(problem) ~= "table" then
        return "ERR " .. string.gsub(tostring(problem), "attempt to modify a readonly", "Attempt to modify a readonly")
    end
    local text = rawget(problem, "err")
    return type(text) == "string" and text or "ERR unknown error"
end

return function(script, sha, commands, ...)
    keys, arguments = ...
    execute, resp, log_lines, error_line = commands, 2, 0, nil
    local ok, result = raw_xpcall(script, note_line, keys, arguments)
    keys, arguments = nil, nil
    if not ok then
        local place = error_line and " script: " .. sha .. ", on @user_script:" .. error_line .. "."
        result = { err = error_text(caught(result)) .. (place or "") }
    end
    return result, resp
end

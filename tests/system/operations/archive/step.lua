-- Makes step ARGV[2] of the writer ARGV[1], if that is its next one. Returns the writer's last step.
local writer, step = ARGV[1], tonumber(ARGV[2])
local last = tonumber(redis.call('GET', 'step:' .. writer) or 0)
if last ~= step - 1 then return last end
redis.call('SET', 'step:' .. writer, step)

-- The writers share only keys whose changes commute.
redis.call('INCR', 'total')
redis.call('HINCRBY', 'sums', step % 3, step)
redis.call('ZINCRBY', 'board', 1, step % 5)
redis.call('PFADD', 'visitors', writer .. step)

local function own(command, name, ...) return redis.call(command, writer .. name, ...) end
own('SET', 'text' .. step % 7, step, 'PXAT', 4102444800000 + step)
own('DEL', 'text' .. step % 11)
own('HSET', 'hash', step % 13, step)
own('HDEL', 'hash', step % 17)
own('ZADD', 'scores', step % 19, step % 23)
own('LPUSH', 'list', step)
own('LTRIM', 'list', 0, 20)
own('XADD', 'stream', 'MAXLEN', 30, step .. '-1', 'n', step)
if step == 1 then redis.call('XGROUP', 'CREATE', writer .. 'stream', 'g', 0) end
redis.call('XREADGROUP', 'GROUP', 'g', 'c' .. step % 2, 'STREAMS', writer .. 'stream', '>')
if step > 3 then own('XACK', 'stream', 'g', (step - 3) .. '-1') end
-- The set grows until its delete is a bulk removal.
for member = 1, 20 do own('SADD', 'set', step .. ':' .. member) end
if step % 60 == 0 then own('DEL', 'set') end
if step % 25 == 0 then own('RENAME', 'scores', writer .. 'top') end
return step

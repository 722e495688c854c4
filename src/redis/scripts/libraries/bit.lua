-- `bit`: operations on signed integers of 32 bits.
local support, globals = ...

local scratch = buffer.create(8)

-- Rounds to the nearest integer and keeps its low 32 bits. The sum has them in its first four bytes.
local function tobit(name, position, value)
  buffer.writef64(scratch, 0, support.number_argument(name, position, value) + (2 ^ 52 + 2 ^ 51))
  return buffer.readi32(scratch, 0)
end

local function signed(bits)
  return if bits >= 2 ^ 31 then bits - 2 ^ 32 else bits
end

local bit = {}

for name, operation in { tobit = bit32.bor, bnot = bit32.bnot, bswap = bit32.byteswap } do
  bit[name] = function(value)
    return signed(operation(tobit(name, 1, value)))
  end
end

for name, operation in { band = bit32.band, bor = bit32.bor, bxor = bit32.bxor } do
  bit[name] = function(first, ...)
    local bits = operation(tobit(name, 1, first))
    for position = 1, select("#", ...) do
      bits = operation(bits, tobit(name, position + 1, (select(position, ...))))
    end
    return signed(bits)
  end
end

local shifts = { lshift = bit32.lshift, rshift = bit32.rshift, arshift = bit32.arshift }
shifts.rol, shifts.ror = bit32.lrotate, bit32.rrotate
for name, operation in shifts do
  bit[name] = function(value, distance)
    return signed(operation(tobit(name, 1, value), tobit(name, 2, distance) % 32))
  end
end

-- A negative number of digits selects upper case.
function bit.tohex(value, digits)
  local bits = tobit("tohex", 1, value) % 2 ^ 32
  digits = if digits == nil then 8 else tobit("tohex", 2, digits)
  return string.sub(string.format(if digits < 0 then "%08X" else "%08x", bits), 9 - math.min(math.abs(digits), 8))
end

globals.bit = table.freeze(bit)

//! All commands. `COMMAND` and the list in docs/redis/overview.md are made from this table.

use super::Access::{Keyless, Open, Read, Scan, Script, Update, Write};
use super::Flag::{
    Alone, Begins, Closes, Commits, CountsKeys, Discards, LogsOut, NotInMulti, NotInScripts, OnlyInMulti, Subscribes,
    WaitsForPeers, WaitsForPrimary,
};
use super::Group::{
    Bits, Connection, Counters, Expiry, Hashes, Keys, Lists, Messages, Scans, Scripts, Server, Sets, SortedSets,
    Strings, Transactions,
};
use super::combinations::Output;
use super::expiry::{MILLIS, SECONDS, UNIX_MILLIS, UNIX_SECONDS};
use super::key_positions::KeyPositions::{
    AllButFirst, AllButLast, AllKeys, Channel, Channels, Counted, KeyAndCounted, KeyAndPatterns, KeyAndStore, NoKeys,
    OneKey, Pairs, TwoKeys,
};
use super::sets::SetOperation::{Difference, Intersection, Union};
use super::sorted_sets::RangeBy;
use super::{
    CommandSpec, bitfields, bits, client, combinations, command, config, counters, elements, expiry, hashes, info,
    inspection, keys, lists, ordered, pubsub, random, replication, scans, scripting, sentinel, server, session, sets,
    slowlog, sorted_sets, sorting, strings, transactions,
};
use crate::types::CollectionType::{Hash, List, Set, SortedSet};
use crate::types::End::{First, Last};
use crate::types::KeyCause;

/// Group, name, [arity](CommandSpec::arity), access, key positions and function; then the help, and [flags](super::Flag).
#[rustfmt::skip]
pub(in crate::redis) static COMMANDS: &[CommandSpec] = &[
    command(Strings, "get", 2, Read, OneKey, strings::get).help("key", "Returns the value"),
    command(Strings, "set", -3, Write, OneKey, strings::set)
        .help("key value [NX|XX] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]", "Writes a value"),
    command(Strings, "setnx", 3, Write, OneKey, strings::msetnx)
        .help("key value", "Writes a value if the key has none"),
    command(Strings, "setex", 4, Write, OneKey, |call| strings::set_expiring(call, SECONDS))
        .help("key seconds value", "Writes a value that expires"),
    command(Strings, "psetex", 4, Write, OneKey, |call| strings::set_expiring(call, MILLIS))
        .help("key milliseconds value", "Writes a value that expires"),
    command(Strings, "getset", 3, Update, OneKey, strings::getset)
        .help("key value", "Writes a value, and returns the old one"),
    command(Strings, "getdel", 2, Update, OneKey, strings::getdel).help("key", "Deletes a value, and returns it"),
    command(Strings, "getex", -2, Update, OneKey, strings::getex)
        .help("key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]", "Returns the value, and changes its expiry"),
    command(Strings, "mget", -2, Read, AllKeys, strings::mget).help("key [key ...]", "Returns several values"),
    command(Strings, "mset", -3, Write, Pairs, strings::mset)
        .help("key value [key value ...]", "Writes several values"),
    command(Strings, "msetnx", -3, Write, Pairs, strings::msetnx)
        .help("key value [key value ...]", "Writes several values if none of the keys has one"),
    command(Strings, "append", 3, Write, OneKey, strings::append).help("key value", "Appends to the value")
        .causing(KeyCause::Append),
    command(Strings, "strlen", 2, Read, OneKey, strings::strlen).help("key", "Returns the length in bytes"),
    command(Strings, "getrange", 4, Read, OneKey, strings::getrange)
        .help("key start end", "Returns a part of the value"),
    command(Strings, "substr", 4, Read, OneKey, strings::getrange).help("key start end", "Returns a part of the value"),
    command(Strings, "setrange", 4, Write, OneKey, strings::setrange)
        .help("key offset value", "Overwrites a part of the value").causing(KeyCause::SetRange),

    command(Counters, "incr", 2, Write, OneKey, |call| counters::add(call, |_| Ok(1))).help("key", "Adds 1"),
    command(Counters, "decr", 2, Write, OneKey, |call| counters::add(call, |_| Ok(-1))).help("key", "Subtracts 1"),
    command(Counters, "incrby", 3, Write, OneKey, counters::incrby).help("key amount", "Adds a whole number"),
    command(Counters, "decrby", 3, Write, OneKey, counters::decrby).help("key amount", "Subtracts a whole number"),
    command(Counters, "incrbyfloat", 3, Update, OneKey, counters::incrbyfloat)
        .help("key amount", "Adds any number, and writes the sum as a string").causing(KeyCause::IncrByFloat),

    command(Bits, "getbit", 3, Read, OneKey, bits::getbit).help("key offset", "Returns a bit"),
    command(Bits, "setbit", 4, Update, OneKey, bits::setbit)
        .help("key offset 0|1", "Writes a bit, and returns the old one").causing(KeyCause::SetBit),
    command(Bits, "bitcount", -2, Read, OneKey, bits::bitcount).help("key [start end [BYTE|BIT]]", "Counts the ones"),
    command(Bits, "bitpos", -3, Read, OneKey, bits::bitpos)
        .help("key 0|1 [start [end [BYTE|BIT]]]", "Returns the offset of the first such bit"),
    command(Bits, "bitop", -4, Update, AllButFirst, bits::bitop)
        .help("AND|OR|XOR|NOT newkey key [key ...]", "Combines strings bit by bit"),
    command(Bits, "bitfield", -2, Update, OneKey, |call| bitfields::bitfield(call, false))
        .help("key [GET type offset|SET type offset value|INCRBY type offset amount|OVERFLOW WRAP|SAT|FAIL ...]",
            "Reads and writes whole numbers in a string").causing(KeyCause::SetBit),
    command(Bits, "bitfield_ro", -2, Read, OneKey, |call| bitfields::bitfield(call, true))
        .help("key [GET type offset ...]", "Reads whole numbers in a string"),

    command(Keys, "del", -2, Write, AllKeys, keys::del).help("key [key ...]", "Deletes keys"),
    command(Keys, "unlink", -2, Write, AllKeys, keys::del).help("key [key ...]", "Deletes keys"),
    command(Keys, "exists", -2, Read, AllKeys, keys::exists).help("key [key ...]", "Counts the keys that have a value"),
    command(Keys, "touch", -2, Read, AllKeys, keys::exists).help("key [key ...]", "Counts the keys that have a value"),
    command(Keys, "type", 2, Read, OneKey, keys::type_of).help("key", "Returns the name of the type, or none"),
    command(Keys, "rename", 3, Update, TwoKeys, keys::rename).help("key newkey", "Moves a value and its expiry")
        .causing(KeyCause::Rename),
    command(Keys, "renamenx", 3, Update, TwoKeys, keys::renamenx)
        .help("key newkey", "Renames if the new key has no value").causing(KeyCause::Rename),
    command(Keys, "copy", -3, Update, TwoKeys, keys::copy)
        .help("key newkey [DB index] [REPLACE]", "Copies a value and its expiry").causing(KeyCause::Copy),
    command(Keys, "move", 3, Update, OneKey, keys::move_to).help("key index", "Moves a key to another database")
        .causing(KeyCause::Move),
    command(Keys, "sort", -2, Update, KeyAndStore, |call| sorting::sort(call, false))
        .help("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE newkey]",
            "Sorts a list, a set or a sorted set").causing(KeyCause::SortStore),
    command(Keys, "sort_ro", -2, Read, KeyAndPatterns, |call| sorting::sort(call, true))
        .help("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]", "Like SORT without STORE"),
    command(Keys, "memory", -2, Read, NoKeys, inspection::memory)
        .help("USAGE key [SAMPLES count]", "Estimates the stored bytes of a key"),
    command(Keys, "object", -2, Read, NoKeys, inspection::object)
        .help("ENCODING key", "Returns the encoding that Redis would choose"),

    command(Expiry, "expire", -3, Write, OneKey, |call| expiry::set_end(call, SECONDS))
        .help("key seconds [NX|XX|GT|LT]", "Sets the time to live"),
    command(Expiry, "pexpire", -3, Write, OneKey, |call| expiry::set_end(call, MILLIS))
        .help("key milliseconds [NX|XX|GT|LT]", "Sets the time to live"),
    command(Expiry, "expireat", -3, Write, OneKey, |call| expiry::set_end(call, UNIX_SECONDS))
        .help("key unix-seconds [NX|XX|GT|LT]", "Sets the expiry"),
    command(Expiry, "pexpireat", -3, Write, OneKey, |call| expiry::set_end(call, UNIX_MILLIS))
        .help("key unix-milliseconds [NX|XX|GT|LT]", "Sets the expiry"),
    command(Expiry, "persist", 2, Write, OneKey, expiry::persist).help("key", "Removes the expiry"),
    command(Expiry, "ttl", 2, Read, OneKey, |call| expiry::get_end(call, SECONDS))
        .help("key", "Returns the seconds left"),
    command(Expiry, "pttl", 2, Read, OneKey, |call| expiry::get_end(call, MILLIS))
        .help("key", "Returns the milliseconds left"),
    command(Expiry, "expiretime", 2, Read, OneKey, |call| expiry::get_end(call, UNIX_SECONDS))
        .help("key", "Returns the expiry in Unix seconds"),
    command(Expiry, "pexpiretime", 2, Read, OneKey, |call| expiry::get_end(call, UNIX_MILLIS))
        .help("key", "Returns the expiry in Unix milliseconds"),

    command(Hashes, "hget", 3, Read, OneKey, hashes::hget).help("key field", "Returns a field"),
    command(Hashes, "hmget", -3, Read, OneKey, hashes::hmget).help("key field [field ...]", "Returns several fields"),
    command(Hashes, "hgetall", 2, Read, OneKey, hashes::hgetall).help("key", "Returns all names and values"),
    command(Hashes, "hkeys", 2, Read, OneKey, hashes::hkeys).help("key", "Returns all names"),
    command(Hashes, "hvals", 2, Read, OneKey, hashes::hvals).help("key", "Returns all values"),
    command(Hashes, "hlen", 2, Read, OneKey, |call| elements::count(call, Hash)).help("key", "Counts the fields"),
    command(Hashes, "hexists", 3, Read, OneKey, |call| elements::contains(call, Hash))
        .help("key field", "Tells whether a field exists"),
    command(Hashes, "hstrlen", 3, Read, OneKey, hashes::hstrlen)
        .help("key field", "Returns the length of a field in bytes"),
    command(Hashes, "hrandfield", -2, Read, OneKey, |call| random::names(call, Hash, "withvalues"))
        .help("key [count [WITHVALUES]]", "Returns random fields"),
    command(Hashes, "hscan", -3, Scan, OneKey, |call| elements::scan(call, Hash))
        .help("key cursor [MATCH pattern] [COUNT count]", "Returns the next fields"),
    command(Hashes, "hset", -4, Write, OneKey, hashes::hset).help("key field value [field value ...]", "Writes fields"),
    command(Hashes, "hmset", -4, Write, OneKey, hashes::hmset)
        .help("key field value [field value ...]", "Writes fields"),
    command(Hashes, "hsetnx", 4, Write, OneKey, hashes::hsetnx)
        .help("key field value", "Writes a field if it does not exist"),
    command(Hashes, "hdel", -3, Write, OneKey, |call| elements::remove(call, Hash))
        .help("key field [field ...]", "Deletes fields"),
    command(Hashes, "hincrby", 4, Update, OneKey, hashes::hincrby).help("key field amount", "Adds a whole number"),
    command(Hashes, "hincrbyfloat", 4, Update, OneKey, hashes::hincrbyfloat)
        .help("key field amount", "Adds any number, and writes the sum").causing(KeyCause::HIncrByFloat),

    command(Sets, "sadd", -3, Write, OneKey, sets::sadd).help("key member [member ...]", "Adds members"),
    command(Sets, "srem", -3, Write, OneKey, |call| elements::remove(call, Set))
        .help("key member [member ...]", "Removes members"),
    command(Sets, "smove", 4, Update, TwoKeys, sets::smove).help("key newkey member", "Moves a member to another set"),
    command(Sets, "spop", -2, Update, OneKey, sets::spop)
        .help("key [count]", "Removes random members, and returns them").causing(KeyCause::SPop),
    command(Sets, "scard", 2, Read, OneKey, |call| elements::count(call, Set)).help("key", "Counts the members"),
    command(Sets, "sismember", 3, Read, OneKey, |call| elements::contains(call, Set))
        .help("key member", "Tells whether the set has a member"),
    command(Sets, "smismember", -3, Read, OneKey, sets::smismember)
        .help("key member [member ...]", "Tells which of the members the set has"),
    command(Sets, "smembers", 2, Read, OneKey, sets::smembers).help("key", "Returns all members"),
    command(Sets, "srandmember", -2, Read, OneKey, sets::srandmember).help("key [count]", "Returns random members"),
    command(Sets, "sscan", -3, Scan, OneKey, |call| elements::scan(call, Set))
        .help("key cursor [MATCH pattern] [COUNT count]", "Returns the next members"),
    command(Sets, "sinter", -2, Scan, AllKeys, |call| sets::read_combined(call, Intersection))
        .help("key [key ...]", "Returns the members that all sets have"),
    command(Sets, "sunion", -2, Scan, AllKeys, |call| sets::read_combined(call, Union))
        .help("key [key ...]", "Returns the members that any set has"),
    command(Sets, "sdiff", -2, Scan, AllKeys, |call| sets::read_combined(call, Difference))
        .help("key [key ...]", "Returns the members that only the first set has"),
    command(Sets, "sintercard", -3, Scan, Counted(0), sets::sintercard)
        .help("numkeys key [key ...] [LIMIT limit]", "Counts the members that all sets have"),
    command(Sets, "sinterstore", -3, Update, AllKeys, |call| sets::store_combined(call, Intersection))
        .help("newkey key [key ...]", "Writes the result of SINTER").causing(KeyCause::SInterStore),
    command(Sets, "sunionstore", -3, Update, AllKeys, |call| sets::store_combined(call, Union))
        .help("newkey key [key ...]", "Writes the result of SUNION").causing(KeyCause::SUnionStore),
    command(Sets, "sdiffstore", -3, Update, AllKeys, |call| sets::store_combined(call, Difference))
        .help("newkey key [key ...]", "Writes the result of SDIFF").causing(KeyCause::SDiffStore),

    command(SortedSets, "zadd", -4, Write, OneKey, |call| sorted_sets::add(call, false))
        .help("key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]", "Writes members with their scores"),
    command(SortedSets, "zincrby", 4, Update, OneKey, |call| sorted_sets::add(call, true))
        .help("key amount member", "Adds to a score"),
    command(SortedSets, "zrem", -3, Write, OneKey, |call| elements::remove(call, SortedSet))
        .help("key member [member ...]", "Removes members"),
    command(SortedSets, "zremrangebyrank", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Rank))
        .help("key start stop", "Removes the members between two ranks").causing(KeyCause::ZRemRangeByRank),
    command(SortedSets, "zremrangebyscore", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Score))
        .help("key min max", "Removes the members between two scores").causing(KeyCause::ZRemRangeByScore),
    command(SortedSets, "zremrangebylex", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Name))
        .help("key min max", "Removes the members between two names").causing(KeyCause::ZRemRangeByLex),
    command(SortedSets, "zpopmin", -2, Update, OneKey, |call| sorted_sets::pop(call, First))
        .help("key [count]", "Takes the members with the lowest scores"),
    command(SortedSets, "zpopmax", -2, Update, OneKey, |call| sorted_sets::pop(call, Last))
        .help("key [count]", "Takes the members with the highest scores"),
    command(SortedSets, "zmpop", -4, Update, Counted(0), |call| ordered::pop_many(call, SortedSet, false))
        .help("numkeys key [key ...] MIN|MAX [COUNT count]", "Takes members from the first key that has some"),
    command(SortedSets, "bzpopmin", -3, Update, AllButLast, |call| ordered::pop_or_wait(call, SortedSet, First))
        .help("key [key ...] timeout", "Takes the lowest member, or waits for one"),
    command(SortedSets, "bzpopmax", -3, Update, AllButLast, |call| ordered::pop_or_wait(call, SortedSet, Last))
        .help("key [key ...] timeout", "Takes the highest member, or waits for one"),
    command(SortedSets, "bzmpop", -5, Update, Counted(1), |call| ordered::pop_many(call, SortedSet, true))
        .help("timeout numkeys key [key ...] MIN|MAX [COUNT count]", "Like ZMPOP, but waits for a member"),
    command(SortedSets, "zcard", 2, Read, OneKey, |call| elements::count(call, SortedSet))
        .help("key", "Counts the members"),
    command(SortedSets, "zcount", 4, Read, OneKey, |call| sorted_sets::count(call, RangeBy::Score))
        .help("key min max", "Counts the members between two scores"),
    command(SortedSets, "zlexcount", 4, Read, OneKey, |call| sorted_sets::count(call, RangeBy::Name))
        .help("key min max", "Counts the members between two names"),
    command(SortedSets, "zscore", 3, Read, OneKey, sorted_sets::zscore).help("key member", "Returns a score"),
    command(SortedSets, "zmscore", -3, Read, OneKey, sorted_sets::zmscore)
        .help("key member [member ...]", "Returns several scores"),
    command(SortedSets, "zrank", 3, Read, OneKey, |call| sorted_sets::rank(call, First))
        .help("key member", "Returns the rank, from the lowest score"),
    command(SortedSets, "zrevrank", 3, Read, OneKey, |call| sorted_sets::rank(call, Last))
        .help("key member", "Returns the rank, from the highest score"),
    command(SortedSets, "zrange", -4, Read, OneKey, |call| sorted_sets::range(call, None))
        .help("key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "Returns a range of members"),
    command(SortedSets, "zrevrange", -4, Read, OneKey, |call| sorted_sets::range(call, Some((RangeBy::Rank, Last))))
        .help("key start stop [WITHSCORES]", "Like ZRANGE with REV"),
    command(SortedSets, "zrangebyscore", -4, Read, OneKey,
        |call| sorted_sets::range(call, Some((RangeBy::Score, First))))
        .help("key min max [WITHSCORES] [LIMIT offset count]", "Like ZRANGE with BYSCORE"),
    command(SortedSets, "zrevrangebyscore", -4, Read, OneKey,
        |call| sorted_sets::range(call, Some((RangeBy::Score, Last))))
        .help("key max min [WITHSCORES] [LIMIT offset count]", "Like ZRANGE with BYSCORE and REV"),
    command(SortedSets, "zrangebylex", -4, Read, OneKey, |call| sorted_sets::range(call, Some((RangeBy::Name, First))))
        .help("key min max [LIMIT offset count]", "Like ZRANGE with BYLEX"),
    command(SortedSets, "zrevrangebylex", -4, Read, OneKey,
        |call| sorted_sets::range(call, Some((RangeBy::Name, Last))))
        .help("key max min [LIMIT offset count]", "Like ZRANGE with BYLEX and REV"),
    command(SortedSets, "zrangestore", -5, Update, TwoKeys, sorted_sets::zrangestore)
        .help("newkey key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]", "Writes the result of ZRANGE")
        .causing(KeyCause::ZRangeStore),
    command(SortedSets, "zrandmember", -2, Read, OneKey, |call| random::names(call, SortedSet, "withscores"))
        .help("key [count [WITHSCORES]]", "Returns random members"),
    command(SortedSets, "zscan", -3, Scan, OneKey, |call| elements::scan(call, SortedSet))
        .help("key cursor [MATCH pattern] [COUNT count]", "Returns the next members"),
    command(SortedSets, "zinter", -3, Scan, Counted(0), |call| combinations::combine(call, Intersection, Output::Reply))
        .help("numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "Returns the members that all keys have"),
    command(SortedSets, "zunion", -3, Scan, Counted(0), |call| combinations::combine(call, Union, Output::Reply))
        .help("numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "Returns the members that any key has"),
    command(SortedSets, "zdiff", -3, Scan, Counted(0), |call| combinations::combine(call, Difference, Output::Reply))
        .help("numkeys key [key ...] [WITHSCORES]", "Returns the members that only the first key has"),
    command(SortedSets, "zintercard", -3, Scan, Counted(0),
        |call| combinations::combine(call, Intersection, Output::Count))
        .help("numkeys key [key ...] [LIMIT limit]", "Counts the members that all keys have"),
    command(SortedSets, "zinterstore", -4, Update, KeyAndCounted,
        |call| combinations::combine(call, Intersection, Output::Store))
        .help("newkey numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX]",
            "Writes the result of ZINTER").causing(KeyCause::ZInterStore),
    command(SortedSets, "zunionstore", -4, Update, KeyAndCounted,
        |call| combinations::combine(call, Union, Output::Store))
        .help("newkey numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX]",
            "Writes the result of ZUNION").causing(KeyCause::ZUnionStore),
    command(SortedSets, "zdiffstore", -4, Update, KeyAndCounted,
        |call| combinations::combine(call, Difference, Output::Store))
        .help("newkey numkeys key [key ...]", "Writes the result of ZDIFF").causing(KeyCause::ZDiffStore),

    command(Lists, "lpush", -3, Write, OneKey, |call| lists::push(call, First, true))
        .help("key element [element ...]", "Adds elements before the first"),
    command(Lists, "rpush", -3, Write, OneKey, |call| lists::push(call, Last, true))
        .help("key element [element ...]", "Adds elements after the last"),
    command(Lists, "lpushx", -3, Write, OneKey, |call| lists::push(call, First, false))
        .help("key element [element ...]", "Like LPUSH, if the list exists"),
    command(Lists, "rpushx", -3, Write, OneKey, |call| lists::push(call, Last, false))
        .help("key element [element ...]", "Like RPUSH, if the list exists"),
    command(Lists, "lpop", -2, Update, OneKey, |call| lists::pop(call, First))
        .help("key [count]", "Takes the first elements"),
    command(Lists, "rpop", -2, Update, OneKey, |call| lists::pop(call, Last))
        .help("key [count]", "Takes the last elements"),
    command(Lists, "lmpop", -4, Update, Counted(0), |call| ordered::pop_many(call, List, false))
        .help("numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Takes elements from the first key that has some"),
    command(Lists, "lmove", 5, Update, TwoKeys, |call| lists::move_one(call, None, false))
        .help("key newkey LEFT|RIGHT LEFT|RIGHT", "Moves an element to another list"),
    command(Lists, "rpoplpush", 3, Update, TwoKeys, |call| lists::move_one(call, Some([Last, First]), false))
        .help("key newkey", "Like LMOVE with RIGHT and LEFT"),
    command(Lists, "blpop", -3, Update, AllButLast, |call| ordered::pop_or_wait(call, List, First))
        .help("key [key ...] timeout", "Takes the first element, or waits for one"),
    command(Lists, "brpop", -3, Update, AllButLast, |call| ordered::pop_or_wait(call, List, Last))
        .help("key [key ...] timeout", "Takes the last element, or waits for one"),
    command(Lists, "blmpop", -5, Update, Counted(1), |call| ordered::pop_many(call, List, true))
        .help("timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Like LMPOP, but waits for an element"),
    command(Lists, "blmove", 6, Update, TwoKeys, |call| lists::move_one(call, None, true))
        .help("key newkey LEFT|RIGHT LEFT|RIGHT timeout", "Like LMOVE, but waits for an element"),
    command(Lists, "brpoplpush", 4, Update, TwoKeys, |call| lists::move_one(call, Some([Last, First]), true))
        .help("key newkey timeout", "Like RPOPLPUSH, but waits for an element"),
    command(Lists, "llen", 2, Read, OneKey, |call| elements::count(call, List)).help("key", "Counts the elements"),
    command(Lists, "lindex", 3, Read, OneKey, lists::lindex).help("key index", "Returns an element"),
    command(Lists, "lrange", 4, Read, OneKey, lists::lrange).help("key start stop", "Returns a range of elements"),
    command(Lists, "lpos", -3, Read, OneKey, lists::lpos)
        .help("key element [RANK rank] [COUNT count] [MAXLEN length]", "Returns the indexes of a value"),
    command(Lists, "lset", 4, Write, OneKey, lists::lset).help("key index element", "Replaces an element"),
    command(Lists, "linsert", 5, Write, OneKey, lists::linsert)
        .help("key BEFORE|AFTER pivot element", "Adds an element beside another"),
    command(Lists, "lrem", 4, Write, OneKey, lists::lrem)
        .help("key count element", "Removes the elements with a value"),
    command(Lists, "ltrim", 4, Write, OneKey, lists::ltrim)
        .help("key start stop", "Removes the elements outside a range"),

    command(Scans, "scan", -2, Scan, NoKeys, scans::scan)
        .help("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Returns the next keys, in byte order"),
    command(Scans, "keys", 2, Scan, NoKeys, scans::keys).help("pattern", "Returns all matching keys"),
    command(Scans, "dbsize", 1, Scan, NoKeys, scans::dbsize).help("", "Returns the number of keys").with(&[CountsKeys]),
    command(Scans, "randomkey", 1, Scan, NoKeys, scans::randomkey).help("", "Returns one of the first 1,000 keys"),
    command(Scans, "flushdb", -1, Write, NoKeys, |call| scans::flush(call, Some(call.session.database)))
        .help("[ASYNC|SYNC]", "Deletes the keys of the database").causing(KeyCause::Flush),
    command(Scans, "flushall", -1, Write, NoKeys, |call| scans::flush(call, None))
        .help("[ASYNC|SYNC]", "Deletes all keys").causing(KeyCause::Flush),

    command(Transactions, "multi", 1, Keyless, NoKeys, transactions::multi)
        .help("", "Begins to queue commands").with(&[Begins]),
    command(Transactions, "exec", 1, Keyless, NoKeys, transactions::exec)
        .help("", "Runs the queued commands as one write").with(&[Commits]),
    command(Transactions, "discard", 1, Keyless, NoKeys, transactions::unwatch)
        .help("", "Drops the queued commands").with(&[Discards, OnlyInMulti]),
    command(Transactions, "watch", -2, Read, AllKeys, transactions::watch)
        .help("key [key ...]", "Cancels the next EXEC if these keys differ then").with(&[Alone, NotInMulti]),
    command(Transactions, "unwatch", 1, Keyless, NoKeys, transactions::unwatch).help("", "Forgets the watched keys"),
    command(Transactions, "wait", 3, Keyless, NoKeys, transactions::wait)
        .help("nodes milliseconds", "Waits until other nodes have this connection's writes on disk")
        .with(&[Alone, WaitsForPeers]),

    command(Messages, "publish", 3, Write, NoKeys, |call| pubsub::publish(call, false))
        .help("channel message", "Sends a message to the subscribers of all nodes"),
    command(Messages, "spublish", 3, Write, Channel, |call| pubsub::publish(call, true))
        .help("shardchannel message", "Sends a message to a shard channel"),
    command(Messages, "subscribe", -2, Read, NoKeys, pubsub::subscribe)
        .help("channel [channel ...]", "Listens to channels").with(&[Subscribes]),
    command(Messages, "psubscribe", -2, Read, NoKeys, pubsub::psubscribe)
        .help("pattern [pattern ...]", "Listens to the channels that match").with(&[Subscribes]),
    command(Messages, "ssubscribe", -2, Read, Channels, pubsub::subscribe)
        .help("shardchannel [shardchannel ...]", "Listens to shard channels").with(&[Subscribes]),
    command(Messages, "unsubscribe", -1, Keyless, NoKeys, pubsub::unsubscribe)
        .help("[channel ...]", "Stops listening to channels").with(&[Subscribes]),
    command(Messages, "punsubscribe", -1, Keyless, NoKeys, pubsub::unsubscribe)
        .help("[pattern ...]", "Stops listening to patterns").with(&[Subscribes]),
    command(Messages, "sunsubscribe", -1, Keyless, Channels, pubsub::unsubscribe)
        .help("[shardchannel ...]", "Stops listening to shard channels").with(&[Subscribes]),
    command(Messages, "pubsub", -2, Read, NoKeys, pubsub::pubsub)
        .help("CHANNELS [pattern]|NUMSUB [channel ...]|NUMPAT|SHARDCHANNELS [pattern]|SHARDNUMSUB [channel ...]",
            "Describes this node's subscriptions"),

    command(Scripts, "eval", -3, Script, Counted(1), |call| scripting::eval(call, false))
        .help("script numkeys [key ...] [arg ...]", "Runs a Lua script as one write"),
    command(Scripts, "evalsha", -3, Script, Counted(1), |call| scripting::evalsha(call, false))
        .help("sha1 numkeys [key ...] [arg ...]", "Runs a cached script"),
    command(Scripts, "eval_ro", -3, Read, Counted(1), |call| scripting::eval(call, true))
        .help("script numkeys [key ...] [arg ...]", "Runs a Lua script that only reads"),
    command(Scripts, "evalsha_ro", -3, Read, Counted(1), |call| scripting::evalsha(call, true))
        .help("sha1 numkeys [key ...] [arg ...]", "Runs a cached script that only reads"),
    command(Scripts, "script", -2, Keyless, NoKeys, scripting::script)
        .help("LOAD script|EXISTS sha1 [sha1 ...]|FLUSH [ASYNC|SYNC]|KILL", "Manages this node's cache of scripts")
        .with(&[Alone]),

    command(Connection, "hello", -1, Open, NoKeys, session::hello)
        .help("[2|3 [AUTH user token] [SETNAME name]]", "Chooses RESP2 or RESP3"),
    command(Connection, "auth", -2, Open, NoKeys, session::auth)
        .help("[user] token", "Authenticates with a client token"),
    command(Connection, "select", 2, Keyless, NoKeys, session::select).help("index", "Chooses a database from 0 to 15"),
    command(Connection, "client", -2, Keyless, NoKeys, client::client)
        .help("ID|INFO|LIST [TYPE type|ID id ...]|GETNAME|SETNAME name|SETINFO attribute value|REPLY ON|OFF|SKIP|\
            KILL filter value ...|UNBLOCK id [TIMEOUT|ERROR]",
            "Describes, sets up or ends connections").with(&[NotInScripts]),
    command(Connection, "ping", -1, Keyless, NoKeys, session::ping).help("[message]", "Returns PONG or the message"),
    command(Connection, "echo", 2, Keyless, NoKeys, session::echo).help("message", "Returns the message"),
    command(Connection, "reset", 1, Open, NoKeys, session::reset)
        .help("", "Resets the connection").with(&[Discards, LogsOut]),
    command(Connection, "quit", -1, Open, NoKeys, session::quit).help("", "Closes the connection").with(&[Closes]),

    command(Server, "info", -1, Keyless, NoKeys, info::info).help("[section ...]", "Describes the node"),
    command(Server, "config", -2, Keyless, NoKeys, config::config)
        .help("GET pattern [pattern ...]|SET name value [name value ...]",
            "Returns or changes settings").with(&[Alone, NotInScripts]),
    command(Server, "command", -1, Keyless, NoKeys, server::command)
        .help("[COUNT|LIST|GETKEYS name arg [arg ...]|INFO [name ...]|DOCS [name ...]]", "Describes the commands"),
    command(Server, "readonly", 1, Keyless, NoKeys, server::readonly)
        .help("", "Tells tools that this is no Redis Cluster"),
    command(Server, "role", 1, Keyless, NoKeys, replication::role)
        .help("", "Returns master if the node is serving, else slave").with(&[NotInScripts]),
    command(Server, "sentinel", -2, Keyless, NoKeys, sentinel::sentinel)
        .help("GET-MASTER-ADDR-BY-NAME name|MASTER name|MASTERS|REPLICAS name|SENTINELS name",
            "Finds the node for the name nearest or primary").with(&[Alone, NotInScripts, WaitsForPrimary]),
    command(Server, "slowlog", -2, Keyless, NoKeys, slowlog::slowlog)
        .help("GET [count]|LEN|RESET", "Lists the last slow commands").with(&[Alone]),
    command(Server, "time", 1, Keyless, NoKeys, server::time).help("", "Returns cluster time"),
];

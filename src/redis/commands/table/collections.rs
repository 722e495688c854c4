//! The rows of the commands for collections.

use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::End::{First, Last};
use causeway_protocol::types::KeyCause;

use crate::commands::Access::{Read, Update, Write};
use crate::commands::Flag::{AddsNothing, Alone, Walks};
use crate::commands::Group::{Geo, Hashes, Lists, Sets, SortedSets, Streams};
use crate::commands::blocking::TimeoutPosition::{AfterBlock, AtEnd, AtStart};
use crate::commands::combinations::SetOperation::{Difference, Intersection, Union};
use crate::commands::combinations::{self, Output};
use crate::commands::element_positions::ElementPositions::{AllNames, LastOfEach, NamesAndValues};
use crate::commands::geo::search::{Center, georadius, geosearch};
use crate::commands::key_positions::KeyPositions::{
    AfterStreams, AfterSubcommand, AllButLast, AllKeys, Counted, KeyAndCounted, KeyAndGeoStore, OneKey, TwoKeys,
};
use crate::commands::sorted_sets::{self, RangeBy};
use crate::commands::{CommandSpec, command, elements, geo, hashes, lists, random, ranked, sets, streams};
use crate::wire::element_list::{Columns, Grouping};
use crate::wire::reply::{OK, Reply};

#[rustfmt::skip]
pub(super) const ROWS: &[CommandSpec] = &[
    command(Hashes, "hget", 3, Read, OneKey, hashes::hget).help("key field", "Returns a field"),
    command(Hashes, "hmget", -3, Read, OneKey, |call| elements::look_up(call, Hash, Reply::from))
        .help("key field [field ...]", "Returns several fields"),
    command(Hashes, "hgetall", 2, Read, OneKey,
        |call| elements::all(call, Hash, Columns::NamesAndValues, Grouping::Map))
        .help("key", "Returns all names and values"),
    command(Hashes, "hkeys", 2, Read, OneKey, |call| elements::all(call, Hash, Columns::Names, Grouping::Flat))
        .help("key", "Returns all names"),
    command(Hashes, "hvals", 2, Read, OneKey, |call| elements::all(call, Hash, Columns::Values, Grouping::Flat))
        .help("key", "Returns all values"),
    command(Hashes, "hlen", 2, Read, OneKey, |call| elements::count(call, Hash)).help("key", "Counts the fields"),
    command(Hashes, "hexists", 3, Read, OneKey, |call| elements::contains(call, Hash))
        .help("key field", "Tells whether a field exists"),
    command(Hashes, "hstrlen", 3, Read, OneKey, hashes::hstrlen)
        .help("key field", "Returns the length of a field in bytes"),
    command(Hashes, "hrandfield", -2, Read, OneKey, |call| random::names(call, Hash, "withvalues"))
        .help("key [count [WITHVALUES]]", "Returns random fields"),
    command(Hashes, "hscan", -3, Read, OneKey, |call| elements::scan(call, Hash))
        .help("key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "Returns the next fields").with(&[Walks]),
    command(Hashes, "hset", -4, Write, OneKey, hashes::hset).help("key field value [field value ...]", "Writes fields")
        .writing(Hash, NamesAndValues),
    command(Hashes, "hmset", -4, Write, OneKey, |call| hashes::hset(call).map(|_| OK))
        .help("key field value [field value ...]", "Writes fields").writing(Hash, NamesAndValues),
    command(Hashes, "hsetnx", 4, Write, OneKey, hashes::hsetnx)
        .help("key field value", "Writes a field if it does not exist").writing(Hash, NamesAndValues),
    command(Hashes, "hdel", -3, Write, OneKey, |call| elements::remove(call, Hash))
        .help("key field [field ...]", "Deletes fields").with(&[AddsNothing]).writing(Hash, AllNames),
    command(Hashes, "hgetdel", -5, Update, OneKey, hashes::hgetdel)
        .help("key FIELDS numfields field [field ...]", "Deletes fields, and returns their values").with(&[AddsNothing])
        .writing(Hash, LastOfEach(1)),
    command(Hashes, "hincrby", 4, Update, OneKey, hashes::hincrby).help("key field amount", "Adds a whole number")
        .writing(Hash, NamesAndValues),
    command(Hashes, "hincrbyfloat", 4, Update, OneKey, hashes::hincrbyfloat)
        .help("key field amount", "Adds any number, and writes the sum").causing(KeyCause::HIncrByFloat)
        .writing(Hash, NamesAndValues),

    command(Sets, "sadd", -3, Write, OneKey, sets::sadd).help("key member [member ...]", "Adds members")
        .writing(Set, AllNames),
    command(Sets, "srem", -3, Write, OneKey, |call| elements::remove(call, Set))
        .help("key member [member ...]", "Removes members").with(&[AddsNothing]).writing(Set, AllNames),
    command(Sets, "smove", 4, Update, TwoKeys, sets::smove).help("key newkey member", "Moves a member to another set")
        .with(&[AddsNothing]).writing(Set, LastOfEach(2)),
    command(Sets, "spop", -2, Update, OneKey, sets::spop)
        .help("key [count]", "Removes random members, and returns them").causing(KeyCause::SPop).with(&[AddsNothing]),
    command(Sets, "scard", 2, Read, OneKey, |call| elements::count(call, Set)).help("key", "Counts the members"),
    command(Sets, "sismember", 3, Read, OneKey, |call| elements::contains(call, Set))
        .help("key member", "Tells whether the set has a member"),
    command(Sets, "smismember", -3, Read, OneKey, |call| elements::look_up(call, Set, |value| value.is_some().into()))
        .help("key member [member ...]", "Tells which of the members the set has"),
    command(Sets, "smembers", 2, Read, OneKey, |call| elements::all(call, Set, Columns::Names, Grouping::Set))
        .help("key", "Returns all members"),
    command(Sets, "srandmember", -2, Read, OneKey, sets::srandmember).help("key [count]", "Returns random members"),
    command(Sets, "sscan", -3, Read, OneKey, |call| elements::scan(call, Set))
        .help("key cursor [MATCH pattern] [COUNT count]", "Returns the next members").with(&[Walks]),
    command(Sets, "sinter", -2, Read, AllKeys, |call| sets::read_combined(call, Intersection))
        .help("key [key ...]", "Returns the members that all sets have").with(&[Walks]),
    command(Sets, "sunion", -2, Read, AllKeys, |call| sets::read_combined(call, Union))
        .help("key [key ...]", "Returns the members that any set has").with(&[Walks]),
    command(Sets, "sdiff", -2, Read, AllKeys, |call| sets::read_combined(call, Difference))
        .help("key [key ...]", "Returns the members that only the first set has").with(&[Walks]),
    command(Sets, "sintercard", -3, Read, Counted(0), sets::sintercard)
        .help("numkeys key [key ...] [LIMIT limit]", "Counts the members that all sets have").with(&[Walks]),
    command(Sets, "sinterstore", -3, Update, AllKeys, |call| sets::store_combined(call, Intersection))
        .help("newkey key [key ...]", "Writes the result of SINTER").causing(KeyCause::SInterStore),
    command(Sets, "sunionstore", -3, Update, AllKeys, |call| sets::store_combined(call, Union))
        .help("newkey key [key ...]", "Writes the result of SUNION").causing(KeyCause::SUnionStore),
    command(Sets, "sdiffstore", -3, Update, AllKeys, |call| sets::store_combined(call, Difference))
        .help("newkey key [key ...]", "Writes the result of SDIFF").causing(KeyCause::SDiffStore),

    command(SortedSets, "zadd", -4, Write, OneKey, |call| sorted_sets::add(call, false))
        .help("key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]", "Writes members with their scores")
        .writing(SortedSet, LastOfEach(2)),
    command(SortedSets, "zincrby", 4, Update, OneKey, |call| sorted_sets::add(call, true))
        .help("key amount member", "Adds to a score").writing(SortedSet, LastOfEach(2)),
    command(SortedSets, "zrem", -3, Write, OneKey, |call| elements::remove(call, SortedSet))
        .help("key member [member ...]", "Removes members").with(&[AddsNothing]).writing(SortedSet, AllNames),
    command(SortedSets, "zremrangebyrank", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Rank))
        .help("key start stop", "Removes the members between two ranks").causing(KeyCause::ZRemRangeByRank)
        .with(&[AddsNothing]),
    command(SortedSets, "zremrangebyscore", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Score))
        .help("key min max", "Removes the members between two scores").causing(KeyCause::ZRemRangeByScore)
        .with(&[AddsNothing]),
    command(SortedSets, "zremrangebylex", 4, Write, OneKey, |call| sorted_sets::remove_range(call, RangeBy::Name))
        .help("key min max", "Removes the members between two names").causing(KeyCause::ZRemRangeByLex)
        .with(&[AddsNothing]),
    command(SortedSets, "zpopmin", -2, Update, OneKey, |call| sorted_sets::pop(call, First))
        .help("key [count]", "Takes the members with the lowest scores").with(&[AddsNothing]),
    command(SortedSets, "zpopmax", -2, Update, OneKey, |call| sorted_sets::pop(call, Last))
        .help("key [count]", "Takes the members with the highest scores").with(&[AddsNothing]),
    command(SortedSets, "zmpop", -4, Update, Counted(0), |call| ranked::pop_many(call, SortedSet, false))
        .help("numkeys key [key ...] MIN|MAX [COUNT count]", "Takes members from the first key that has some")
        .with(&[AddsNothing]),
    command(SortedSets, "bzpopmin", -3, Update, AllButLast, |call| ranked::pop_or_wait(call, SortedSet, First))
        .help("key [key ...] timeout", "Takes the lowest member, or waits for one").with(&[AddsNothing])
        .blocking(AtEnd),
    command(SortedSets, "bzpopmax", -3, Update, AllButLast, |call| ranked::pop_or_wait(call, SortedSet, Last))
        .help("key [key ...] timeout", "Takes the highest member, or waits for one").with(&[AddsNothing])
        .blocking(AtEnd),
    command(SortedSets, "bzmpop", -5, Update, Counted(1), |call| ranked::pop_many(call, SortedSet, true))
        .help("timeout numkeys key [key ...] MIN|MAX [COUNT count]", "Like ZMPOP, but waits for a member")
        .with(&[AddsNothing]).blocking(AtStart),
    command(SortedSets, "zcard", 2, Read, OneKey, |call| elements::count(call, SortedSet))
        .help("key", "Counts the members"),
    command(SortedSets, "zcount", 4, Read, OneKey, |call| sorted_sets::count(call, RangeBy::Score))
        .help("key min max", "Counts the members between two scores"),
    command(SortedSets, "zlexcount", 4, Read, OneKey, |call| sorted_sets::count(call, RangeBy::Name))
        .help("key min max", "Counts the members between two names"),
    command(SortedSets, "zscore", 3, Read, OneKey, sorted_sets::zscore).help("key member", "Returns a score"),
    command(SortedSets, "zmscore", -3, Read, OneKey, sorted_sets::zmscore)
        .help("key member [member ...]", "Returns several scores"),
    command(SortedSets, "zrank", -3, Read, OneKey, |call| sorted_sets::rank(call, First))
        .help("key member [WITHSCORE]", "Returns the rank, from the lowest score"),
    command(SortedSets, "zrevrank", -3, Read, OneKey, |call| sorted_sets::rank(call, Last))
        .help("key member [WITHSCORE]", "Returns the rank, from the highest score"),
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
    command(SortedSets, "zscan", -3, Read, OneKey, |call| elements::scan(call, SortedSet))
        .help("key cursor [MATCH pattern] [COUNT count]", "Returns the next members").with(&[Walks]),
    command(SortedSets, "zinter", -3, Read, Counted(0), |call| combinations::combine(call, Intersection, Output::Reply))
        .help("numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "Returns the members that all keys have").with(&[Walks]),
    command(SortedSets, "zunion", -3, Read, Counted(0), |call| combinations::combine(call, Union, Output::Reply))
        .help("numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "Returns the members that any key has").with(&[Walks]),
    command(SortedSets, "zdiff", -3, Read, Counted(0), |call| combinations::combine(call, Difference, Output::Reply))
        .help("numkeys key [key ...] [WITHSCORES]", "Returns the members that only the first key has").with(&[Walks]),
    command(SortedSets, "zintercard", -3, Read, Counted(0),
        |call| combinations::combine(call, Intersection, Output::Count))
        .help("numkeys key [key ...] [LIMIT limit]", "Counts the members that all keys have").with(&[Walks]),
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

    command(Geo, "geoadd", -5, Write, OneKey, geo::geoadd)
        .help("key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]", "Writes the places of members")
        .writing(SortedSet, LastOfEach(3)),
    command(Geo, "geopos", -2, Read, OneKey, geo::geopos).help("key [member ...]", "Returns longitudes and latitudes"),
    command(Geo, "geohash", -2, Read, OneKey, geo::geohash).help("key [member ...]", "Returns places as geohashes"),
    command(Geo, "geodist", -4, Read, OneKey, geo::geodist)
        .help("key member member [M|KM|FT|MI]", "Returns the distance between two members"),
    command(Geo, "geosearch", -7, Read, OneKey, |call| geosearch(call, false))
        .help("key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height unit \
               [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", "Returns the members in a circle or a box"),
    command(Geo, "geosearchstore", -8, Update, TwoKeys, |call| geosearch(call, true))
        .help("newkey key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height unit \
               [ASC|DESC] [COUNT count [ANY]] [STOREDIST]", "Writes the result of GEOSEARCH").causing(KeyCause::ZRangeStore),
    command(Geo, "georadius", -6, Update, KeyAndGeoStore, |call| georadius(call, Center::Point, true))
        .help("key longitude latitude radius unit [option ...] [STORE|STOREDIST newkey]", "Like GEOSEARCH with FROMLONLAT")
        .or_reading("georadius_ro").causing(KeyCause::ZRangeStore),
    command(Geo, "georadius_ro", -6, Read, OneKey, |call| georadius(call, Center::Point, false))
        .help("key longitude latitude radius unit [option ...]", "Like GEORADIUS without STORE"),
    command(Geo, "georadiusbymember", -5, Update, KeyAndGeoStore, |call| georadius(call, Center::Member, true))
        .help("key member radius unit [option ...] [STORE|STOREDIST newkey]", "Like GEOSEARCH with FROMMEMBER")
        .or_reading("georadiusbymember_ro").causing(KeyCause::ZRangeStore),
    command(Geo, "georadiusbymember_ro", -5, Read, OneKey, |call| georadius(call, Center::Member, false))
        .help("key member radius unit [option ...]", "Like GEORADIUSBYMEMBER without STORE"),

    command(Lists, "lpush", -3, Write, OneKey, |call| lists::push(call, First, true))
        .help("key element [element ...]", "Adds elements before the first"),
    command(Lists, "rpush", -3, Write, OneKey, |call| lists::push(call, Last, true))
        .help("key element [element ...]", "Adds elements after the last"),
    command(Lists, "lpushx", -3, Write, OneKey, |call| lists::push(call, First, false))
        .help("key element [element ...]", "Like LPUSH, if the list exists"),
    command(Lists, "rpushx", -3, Write, OneKey, |call| lists::push(call, Last, false))
        .help("key element [element ...]", "Like RPUSH, if the list exists"),
    command(Lists, "lpop", -2, Update, OneKey, |call| lists::pop(call, First))
        .help("key [count]", "Takes the first elements").with(&[AddsNothing]),
    command(Lists, "rpop", -2, Update, OneKey, |call| lists::pop(call, Last))
        .help("key [count]", "Takes the last elements").with(&[AddsNothing]),
    command(Lists, "lmpop", -4, Update, Counted(0), |call| ranked::pop_many(call, List, false))
        .help("numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Takes elements from the first key that has some")
        .with(&[AddsNothing]),
    command(Lists, "lmove", 5, Update, TwoKeys, |call| lists::move_one(call, None, false))
        .help("key newkey LEFT|RIGHT LEFT|RIGHT", "Moves an element to another list"),
    command(Lists, "rpoplpush", 3, Update, TwoKeys, |call| lists::move_one(call, Some([Last, First]), false))
        .help("key newkey", "Like LMOVE with RIGHT and LEFT"),
    command(Lists, "blpop", -3, Update, AllButLast, |call| ranked::pop_or_wait(call, List, First))
        .help("key [key ...] timeout", "Takes the first element, or waits for one").with(&[AddsNothing])
        .blocking(AtEnd),
    command(Lists, "brpop", -3, Update, AllButLast, |call| ranked::pop_or_wait(call, List, Last))
        .help("key [key ...] timeout", "Takes the last element, or waits for one").with(&[AddsNothing]).blocking(AtEnd),
    command(Lists, "blmpop", -5, Update, Counted(1), |call| ranked::pop_many(call, List, true))
        .help("timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]", "Like LMPOP, but waits for an element")
        .with(&[AddsNothing]).blocking(AtStart),
    command(Lists, "blmove", 6, Update, TwoKeys, |call| lists::move_one(call, None, true))
        .help("key newkey LEFT|RIGHT LEFT|RIGHT timeout", "Like LMOVE, but waits for an element").blocking(AtEnd),
    command(Lists, "brpoplpush", 4, Update, TwoKeys, |call| lists::move_one(call, Some([Last, First]), true))
        .help("key newkey timeout", "Like RPOPLPUSH, but waits for an element").blocking(AtEnd),
    command(Lists, "llen", 2, Read, OneKey, |call| elements::count(call, List)).help("key", "Counts the elements"),
    command(Lists, "lindex", 3, Read, OneKey, lists::lindex).help("key index", "Returns an element"),
    command(Lists, "lrange", 4, Read, OneKey, lists::lrange).help("key start stop", "Returns a range of elements"),
    command(Lists, "lpos", -3, Read, OneKey, lists::lpos)
        .help("key element [RANK rank] [COUNT count] [MAXLEN length]", "Returns the indexes of a value"),
    command(Lists, "lset", 4, Write, OneKey, lists::lset).help("key index element", "Replaces an element"),
    command(Lists, "linsert", 5, Write, OneKey, lists::linsert)
        .help("key BEFORE|AFTER pivot element", "Adds an element beside another"),
    command(Lists, "lrem", 4, Write, OneKey, lists::lrem)
        .help("key count element", "Removes the elements with a value").with(&[AddsNothing]),
    command(Lists, "ltrim", 4, Write, OneKey, lists::ltrim)
        .help("key start stop", "Removes the elements outside a range").with(&[AddsNothing]),

    command(Streams, "xadd", -5, Write, OneKey, streams::entries::xadd)
        .help("key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value ...]",
            "Adds an entry"),
    command(Streams, "xtrim", -4, Write, OneKey, streams::entries::xtrim)
        .help("key MAXLEN|MINID [=|~] threshold [LIMIT count]", "Removes the first entries").with(&[AddsNothing]),
    command(Streams, "xdel", -3, Write, OneKey, streams::entries::xdel).help("key id [id ...]", "Deletes entries")
        .with(&[AddsNothing]),
    command(Streams, "xsetid", -3, Write, OneKey, streams::entries::xsetid)
        .help("key id [ENTRIESADDED count] [MAXDELETEDID id]", "Sets the last id").causing(KeyCause::XSetId),
    command(Streams, "xlen", 2, Read, OneKey, streams::entries::xlen).help("key", "Counts the entries"),
    command(Streams, "xrange", -4, Read, OneKey, |call| streams::entries::range(call, First))
        .help("key start end [COUNT count]", "Returns a range of entries"),
    command(Streams, "xrevrange", -4, Read, OneKey, |call| streams::entries::range(call, Last))
        .help("key end start [COUNT count]", "Like XRANGE, from the last entry"),
    command(Streams, "xread", -4, Read, AfterStreams, streams::reads::xread)
        .help("[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]", "Returns later entries, or waits for one")
        .with(&[Alone]).blocking(AfterBlock),
    command(Streams, "xgroup", -2, Write, AfterSubcommand, streams::groups::xgroup)
        .help("CREATE key group id [MKSTREAM] [ENTRIESREAD count]|SETID key group id [ENTRIESREAD count]|\
               DESTROY key group|CREATECONSUMER key group consumer|DELCONSUMER key group consumer|HELP",
            "Manages consumer groups"),
    command(Streams, "xreadgroup", -7, Update, AfterStreams, streams::reads::xreadgroup)
        .help("GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] STREAMS key [key ...] id [id ...]",
            "Delivers entries to a consumer, or waits for one").with(&[AddsNothing]).blocking(AfterBlock),
    command(Streams, "xack", -4, Write, OneKey, streams::pending::xack)
        .help("key group id [id ...]", "Acknowledges pending entries").with(&[AddsNothing]),
    command(Streams, "xpending", -3, Read, OneKey, streams::pending::xpending)
        .help("key group [[IDLE ms] start end count [consumer]]", "Counts or lists pending entries"),
    command(Streams, "xclaim", -6, Update, OneKey, streams::pending::xclaim)
        .help("key group consumer idle-ms id [id ...] [IDLE ms|TIME unix-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
            "Gives pending entries to another consumer").with(&[AddsNothing]),
    command(Streams, "xautoclaim", -6, Update, OneKey, streams::pending::xautoclaim)
        .help("key group consumer idle-ms start [COUNT count] [JUSTID]", "Claims the next idle entries")
        .with(&[AddsNothing]),
    command(Streams, "xinfo", -2, Read, AfterSubcommand, streams::info::xinfo)
        .help("STREAM key [FULL [COUNT count]]|GROUPS key|CONSUMERS key group|HELP", "Describes a stream"),
];

//! All commands. `COMMAND` and the list in docs/redis/overview.md are made from this table.

mod collections;

use std::sync::LazyLock;

use causeway_protocol::types::KeyCause;

use super::Access::{Keyless, Open, Read, Script, Update, Write};
use super::Flag::{
    AddsNothing, Alone, Begins, ChoosesCaching, Closes, Commits, CountsKeys, DeletesKeys, Discards, ForSentinel,
    ForSubscribers, KeepsCaching, LogsOut, NamesProtocol, NotInMulti, NotInScripts, OnlyInMulti, Touches, Unmonitored,
    Untracked, WaitsForDisks, WaitsForPeers, WaitsForPrimary, Walks,
};
use super::Group::{
    Bits, Connection, Counters, Expiry, HyperLogLogs, Keys, PubSub, Scans, Scripts, Server, Strings, Transactions,
};
use super::expiry::{self, MILLIS, SECONDS, UNIX_MILLIS, UNIX_SECONDS};
use super::key_positions::KeyPositions::{
    AfterSubcommand, AllButFirst, AllKeys, Channel, Channels, Counted, CountedPairs, KeyAndPatterns, KeyAndStore,
    NoKeys, OneKey, Pairs, TwoKeys,
};
use super::{
    CommandSpec, ScriptArgument, Subscription, bitfields, bits, client, cluster, command, config, dumps, hyperloglogs,
    info, inspection, keys, pubsub, replication, scans, scripting, sentinel, server, session, sorting, strings,
    tracking, transactions, waits,
};
use crate::pubsub::Topic;
use crate::wire::reply::OK;

pub(crate) static COMMANDS: LazyLock<Vec<CommandSpec>> =
    LazyLock::new(|| [OF_KEYS, collections::ROWS, OF_NODE].concat());

const FOR_CLUSTER_CLIENTS: &str = "Does nothing; clients of Redis Cluster send it";

/// Group, name, [arity](CommandSpec::arity), access, key positions and function; then the help, and the optional columns.
#[rustfmt::skip]
const OF_KEYS: &[CommandSpec] = &[
    command(Strings, "get", 2, Read, OneKey, strings::get).help("key", "Returns the value"),
    command(Strings, "set", -3, Write, OneKey, strings::set)
        .help("key value [NX|XX|IFEQ old|IFNE old] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]", "Writes a value"),
    command(Strings, "setnx", 3, Write, OneKey, strings::msetnx)
        .help("key value", "Writes a value if the key has none"),
    command(Strings, "setex", 4, Write, OneKey, |call| strings::set_expiring(call, SECONDS))
        .help("key seconds value", "Writes a value that expires"),
    command(Strings, "psetex", 4, Write, OneKey, |call| strings::set_expiring(call, MILLIS))
        .help("key milliseconds value", "Writes a value that expires"),
    command(Strings, "getset", 3, Update, OneKey, strings::getset)
        .help("key value", "Writes a value, and returns the old one"),
    command(Strings, "getdel", 2, Update, OneKey, strings::getdel).help("key", "Deletes a value, and returns it")
        .with(&[AddsNothing, DeletesKeys]),
    command(Strings, "delex", -2, Write, OneKey, strings::delex)
        .help("key [IFEQ value|IFNE value]", "Deletes a key if its value meets a condition").with(&[AddsNothing, DeletesKeys]),
    command(Strings, "delifeq", 3, Update, OneKey, strings::delifeq)
        .help("key value", "Deletes a key if it has this value").with(&[AddsNothing, DeletesKeys]),
    command(Strings, "getex", -2, Update, OneKey, strings::getex)
        .help("key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]", "Returns the value, and changes its expiry")
        .with(&[AddsNothing]),
    command(Strings, "mget", -2, Read, AllKeys, strings::mget).help("key [key ...]", "Returns several values"),
    command(Strings, "mset", -3, Write, Pairs, strings::mset)
        .help("key value [key value ...]", "Writes several values"),
    command(Strings, "msetnx", -3, Write, Pairs, strings::msetnx)
        .help("key value [key value ...]", "Writes several values if none of the keys has one"),
    command(Strings, "msetex", -4, Write, CountedPairs, strings::msetex)
        .help("numkeys key value [key value ...] [NX|XX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]",
            "Writes several values with one expiry"),
    command(Strings, "append", 3, Write, OneKey, strings::append).help("key value", "Appends to the value")
        .causing(KeyCause::Append),
    command(Strings, "strlen", 2, Read, OneKey, strings::strlen).help("key", "Returns the length in bytes"),
    command(Strings, "getrange", 4, Read, OneKey, strings::getrange)
        .help("key start end", "Returns a part of the value"),
    command(Strings, "substr", 4, Read, OneKey, strings::getrange).help("key start end", "Returns a part of the value"),
    command(Strings, "setrange", 4, Write, OneKey, strings::setrange)
        .help("key offset value", "Overwrites a part of the value").causing(KeyCause::SetRange),

    command(Counters, "incr", 2, Write, OneKey, |call| strings::add(call, |_| Ok(1))).help("key", "Adds 1"),
    command(Counters, "decr", 2, Write, OneKey, |call| strings::add(call, |_| Ok(-1))).help("key", "Subtracts 1"),
    command(Counters, "incrby", 3, Write, OneKey, |call| strings::add(call, |call| call.integer()))
        .help("key amount", "Adds a whole number"),
    command(Counters, "decrby", 3, Write, OneKey, strings::decrby).help("key amount", "Subtracts a whole number"),
    command(Counters, "incrbyfloat", 3, Update, OneKey, strings::incrbyfloat)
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

    command(HyperLogLogs, "pfadd", -2, Write, OneKey, hyperloglogs::pfadd)
        .help("key [element ...]", "Adds elements to a HyperLogLog"),
    command(HyperLogLogs, "pfcount", -2, Read, AllKeys, hyperloglogs::pfcount)
        .help("key [key ...]", "Estimates the number of distinct elements"),
    command(HyperLogLogs, "pfmerge", -2, Update, AllKeys, hyperloglogs::pfmerge)
        .help("newkey [key ...]", "Adds the elements of other HyperLogLogs"),

    command(Keys, "del", -2, Write, AllKeys, keys::del).help("key [key ...]", "Deletes keys").with(&[AddsNothing, DeletesKeys]),
    command(Keys, "unlink", -2, Write, AllKeys, keys::del).help("key [key ...]", "Deletes keys").with(&[AddsNothing, DeletesKeys]),
    command(Keys, "exists", -2, Read, AllKeys, keys::exists).help("key [key ...]", "Counts the keys that have a value"),
    command(Keys, "touch", -2, Read, AllKeys, keys::exists).help("key [key ...]", "Counts the keys that have a value")
        .with(&[Touches]),
    command(Keys, "type", 2, Read, OneKey, keys::type_of).help("key", "Returns the name of the type, or none"),
    command(Keys, "rename", 3, Update, TwoKeys, keys::rename).help("key newkey", "Moves a value and its expiry")
        .causing(KeyCause::Rename).with(&[AddsNothing]),
    command(Keys, "renamenx", 3, Update, TwoKeys, keys::renamenx)
        .help("key newkey", "Renames if the new key has no value").causing(KeyCause::Rename).with(&[AddsNothing]),
    command(Keys, "copy", -3, Update, TwoKeys, keys::copy)
        .help("key newkey [DB index] [REPLACE]", "Copies a value and its expiry").causing(KeyCause::Copy),
    command(Keys, "move", 3, Update, OneKey, keys::move_to).help("key index", "Moves a key to another database")
        .causing(KeyCause::Move).with(&[AddsNothing]),
    command(Keys, "dump", 2, Read, OneKey, dumps::dump).help("key", "Returns the value as a payload for RESTORE"),
    command(Keys, "restore", -4, Write, OneKey, dumps::restore)
        .help("key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME seconds|FREQ frequency]", "Writes the value of a DUMP"),
    command(Keys, "sort", -2, Update, KeyAndStore, |call| sorting::sort(call, false))
        .help("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE newkey]",
            "Sorts a list, a set or a sorted set").causing(KeyCause::SortStore).or_reading("sort_ro"),
    command(Keys, "sort_ro", -2, Read, KeyAndPatterns, |call| sorting::sort(call, true))
        .help("key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]", "Like SORT without STORE"),
    command(Keys, "memory", -2, Read, AfterSubcommand, inspection::memory)
        .help("USAGE key [SAMPLES count]", "Estimates the stored bytes of a key"),
    command(Keys, "object", -2, Read, AfterSubcommand, inspection::object)
        .help("ENCODING key", "Returns the encoding that Redis would choose"),

    command(Expiry, "expire", -3, Write, OneKey, |call| expiry::set_end(call, SECONDS))
        .help("key seconds [NX|XX|GT|LT]", "Sets the time to live").with(&[AddsNothing]),
    command(Expiry, "pexpire", -3, Write, OneKey, |call| expiry::set_end(call, MILLIS))
        .help("key milliseconds [NX|XX|GT|LT]", "Sets the time to live").with(&[AddsNothing]),
    command(Expiry, "expireat", -3, Write, OneKey, |call| expiry::set_end(call, UNIX_SECONDS))
        .help("key unix-seconds [NX|XX|GT|LT]", "Sets the expiry").with(&[AddsNothing]),
    command(Expiry, "pexpireat", -3, Write, OneKey, |call| expiry::set_end(call, UNIX_MILLIS))
        .help("key unix-milliseconds [NX|XX|GT|LT]", "Sets the expiry").with(&[AddsNothing]),
    command(Expiry, "persist", 2, Write, OneKey, expiry::persist).help("key", "Removes the expiry")
        .with(&[AddsNothing]),
    command(Expiry, "ttl", 2, Read, OneKey, |call| expiry::get_end(call, SECONDS))
        .help("key", "Returns the seconds left"),
    command(Expiry, "pttl", 2, Read, OneKey, |call| expiry::get_end(call, MILLIS))
        .help("key", "Returns the milliseconds left"),
    command(Expiry, "expiretime", 2, Read, OneKey, |call| expiry::get_end(call, UNIX_SECONDS))
        .help("key", "Returns the expiry in Unix seconds"),
    command(Expiry, "pexpiretime", 2, Read, OneKey, |call| expiry::get_end(call, UNIX_MILLIS))
        .help("key", "Returns the expiry in Unix milliseconds"),
];

#[rustfmt::skip]
const OF_NODE: &[CommandSpec] = &[
    command(Scans, "scan", -2, Read, NoKeys, scans::scan)
        .help("cursor [MATCH pattern] [COUNT count] [TYPE type]", "Returns the next keys, in byte order")
        .with(&[Walks]),
    command(Scans, "keys", 2, Read, NoKeys, scans::keys).help("pattern", "Returns all matching keys").with(&[Walks]),
    command(Scans, "dbsize", 1, Read, NoKeys, scans::dbsize).help("", "Returns the number of keys")
        .with(&[CountsKeys, Walks]),
    command(Scans, "randomkey", 1, Read, NoKeys, scans::randomkey).help("", "Returns a random key")
        .with(&[Walks]),
    command(Scans, "flushdb", -1, Write, NoKeys, |call| scans::flush(call, Some(call.session.database)))
        .help("[ASYNC|SYNC]", "Deletes the keys of the database").causing(KeyCause::Flush).with(&[AddsNothing]),
    command(Scans, "flushall", -1, Write, NoKeys, |call| scans::flush(call, None))
        .help("[ASYNC|SYNC]", "Deletes all keys").causing(KeyCause::Flush).with(&[AddsNothing]),

    command(Transactions, "multi", 1, Keyless, NoKeys, |_| Ok(OK))
        .help("", "Begins to queue commands").with(&[Begins, KeepsCaching, NotInScripts]),
    command(Transactions, "exec", 1, Keyless, NoKeys, transactions::exec)
        .help("", "Runs the queued commands as one write").with(&[Commits, NotInScripts]),
    command(Transactions, "discard", 1, Keyless, NoKeys, transactions::unwatch)
        .help("", "Drops the queued commands").with(&[Discards, OnlyInMulti, NotInScripts]),
    command(Transactions, "watch", -2, Read, AllKeys, transactions::watch)
        .help("key [key ...]", "Cancels the next EXEC if these keys change before it")
        .with(&[Alone, NotInMulti, NotInScripts, Untracked]),
    command(Transactions, "unwatch", 1, Keyless, NoKeys, transactions::unwatch)
        .help("", "Forgets the watched keys").with(&[NotInScripts]),
    command(Transactions, "wait", 3, Keyless, NoKeys, waits::wait)
        .help("nodes milliseconds", "Waits until other nodes have this connection's writes on disk")
        .with(&[Alone, WaitsForPeers]),
    command(Transactions, "waitaof", 4, Keyless, NoKeys, waits::waitaof)
        .help("0|1 nodes milliseconds", "Like WAIT, and may wait for this node's disk, too")
        .with(&[Alone, WaitsForDisks, NotInScripts]),

    command(PubSub, "publish", 3, Write, NoKeys, |call| pubsub::publish(call, false))
        .help("channel message", "Publishes a message to the subscribers of all nodes"),
    command(PubSub, "spublish", 3, Write, Channel, |call| pubsub::publish(call, true))
        .help("shardchannel message", "Publishes a message to a shard channel"),
    command(PubSub, "subscribe", -2, Read, NoKeys, pubsub::subscribe)
        .help("channel [channel ...]", "Subscribes to channels").with(&[ForSentinel])
        .subscribing(Subscription::Begins(Topic::Channel)),
    command(PubSub, "psubscribe", -2, Read, NoKeys, pubsub::psubscribe)
        .help("pattern [pattern ...]", "Subscribes to the channels that match").with(&[ForSentinel])
        .subscribing(Subscription::Begins(Topic::Pattern)),
    command(PubSub, "ssubscribe", -2, Read, Channels, pubsub::subscribe)
        .help("shardchannel [shardchannel ...]", "Subscribes to shard channels")
        .subscribing(Subscription::Begins(Topic::ShardChannel)),
    command(PubSub, "unsubscribe", -1, Keyless, NoKeys, pubsub::unsubscribe)
        .help("[channel ...]", "Unsubscribes from channels").with(&[ForSentinel])
        .subscribing(Subscription::Ends(Topic::Channel)),
    command(PubSub, "punsubscribe", -1, Keyless, NoKeys, pubsub::unsubscribe)
        .help("[pattern ...]", "Unsubscribes from patterns").with(&[ForSentinel])
        .subscribing(Subscription::Ends(Topic::Pattern)),
    command(PubSub, "sunsubscribe", -1, Keyless, Channels, pubsub::unsubscribe)
        .help("[shardchannel ...]", "Unsubscribes from shard channels")
        .subscribing(Subscription::Ends(Topic::ShardChannel)),
    command(PubSub, "pubsub", -2, Read, NoKeys, pubsub::pubsub)
        .help("CHANNELS [pattern]|NUMSUB [channel ...]|NUMPAT|SHARDCHANNELS [pattern]|SHARDNUMSUB [channel ...]",
            "Describes this node's subscriptions"),

    command(Scripts, "eval", -3, Script, Counted(1), |call| scripting::eval(call, false))
        .help("script numkeys [key ...] [arg ...]", "Runs a Lua script as one write").naming(ScriptArgument::Source),
    command(Scripts, "evalsha", -3, Script, Counted(1), |call| scripting::evalsha(call, false))
        .help("sha1 numkeys [key ...] [arg ...]", "Runs a cached script").naming(ScriptArgument::Sha),
    command(Scripts, "eval_ro", -3, Read, Counted(1), |call| scripting::eval(call, true))
        .help("script numkeys [key ...] [arg ...]", "Runs a Lua script that only reads").naming(ScriptArgument::Source),
    command(Scripts, "evalsha_ro", -3, Read, Counted(1), |call| scripting::evalsha(call, true))
        .help("sha1 numkeys [key ...] [arg ...]", "Runs a cached script that only reads").naming(ScriptArgument::Sha),
    command(Scripts, "script", -2, Keyless, NoKeys, scripting::script)
        .help("LOAD script|EXISTS sha1 [sha1 ...]|FLUSH [ASYNC|SYNC]|KILL", "Manages this node's cache of scripts")
        .with(&[Alone]).naming(ScriptArgument::Load),

    command(Connection, "hello", -1, Open, NoKeys, session::hello)
        .help("[2|3 [AUTH user token] [SETNAME name]]", "Chooses RESP2 or RESP3").with(&[NamesProtocol, ForSentinel]),
    command(Connection, "auth", -2, Open, NoKeys, session::auth)
        .help("[user] token", "Authenticates with a client token").with(&[ForSentinel]),
    command(Connection, "select", 2, Keyless, NoKeys, session::select).help("index", "Chooses a database from 0 to 15"),
    command(Connection, "client", -2, Keyless, NoKeys, client::client)
        .help("ID|INFO|LIST [TYPE type|ID id ...]|GETNAME|SETNAME name|SETINFO attribute value|REPLY ON|OFF|SKIP|\
            KILL filter value ...|UNBLOCK id [TIMEOUT|ERROR]|NO-EVICT ON|OFF|NO-TOUCH ON|OFF|\
            TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]|CACHING YES|NO|GETREDIR|TRACKINGINFO",
            "Describes, sets up or ends connections").with(&[NotInScripts, KeepsCaching, ChoosesCaching, ForSentinel]),
    command(Connection, "monitor", 1, Keyless, NoKeys, tracking::monitor)
        .help("", "Shows the commands of this node's clients").with(&[NotInScripts, Unmonitored]),
    command(Connection, "ping", -1, Keyless, NoKeys, session::ping).help("[message]", "Returns PONG or the message")
        .with(&[ForSubscribers, ForSentinel]),
    command(Connection, "echo", 2, Keyless, NoKeys, session::echo).help("message", "Returns the message"),
    command(Connection, "reset", 1, Open, NoKeys, session::reset)
        .help("", "Resets the connection").with(&[Discards, LogsOut, ForSubscribers]),
    command(Connection, "quit", -1, Open, NoKeys, |_| Ok(OK)).help("", "Closes the connection")
        .with(&[Closes, ForSentinel]),

    command(Server, "info", -1, Keyless, NoKeys, info::info).help("[section ...]", "Describes the node")
        .with(&[ForSentinel]),
    command(Server, "config", -2, Keyless, NoKeys, config::config)
        .help("GET pattern [pattern ...]|SET name value [name value ...]",
            "Returns or changes settings").with(&[Alone, NotInScripts, Unmonitored]),
    command(Server, "command", -1, Keyless, NoKeys, server::command)
        .help("[COUNT|LIST|GETKEYS name arg [arg ...]|INFO [name ...]|DOCS [name ...]]", "Describes the commands")
        .with(&[ForSentinel]),
    command(Server, "cluster", -2, Keyless, NoKeys, cluster::cluster)
        .help("SLOTS|SHARDS|NODES|INFO|MYID|MYSHARDID|KEYSLOT key|REPLICAS id", "Describes the shards"),
    command(Server, "asking", 1, Keyless, NoKeys, cluster::accept).help("", FOR_CLUSTER_CLIENTS),
    command(Server, "readonly", 1, Keyless, NoKeys, cluster::accept).help("", FOR_CLUSTER_CLIENTS),
    command(Server, "readwrite", 1, Keyless, NoKeys, cluster::accept).help("", FOR_CLUSTER_CLIENTS),
    command(Server, "role", 1, Keyless, NoKeys, replication::role)
        .help("", "Returns master if the node is serving, else slave").with(&[NotInScripts, ForSentinel]),
    command(Server, "sentinel", -2, Keyless, NoKeys, sentinel::sentinel)
        .help("GET-MASTER-ADDR-BY-NAME name|MASTER name|MASTERS|REPLICAS name|SENTINELS name",
            "Finds the node for the name local, nearest or primary")
        .with(&[Alone, NotInScripts, WaitsForPrimary, Unmonitored, ForSentinel]),
    command(Server, "slowlog", -2, Keyless, NoKeys, server::slowlog)
        .help("GET [count]|LEN|RESET", "Lists the last slow commands").with(&[Alone, Unmonitored]),
    command(Server, "latency", -2, Keyless, NoKeys, server::latency)
        .help("LATEST|HISTORY event|HISTOGRAM [command ...]|RESET [event ...]", "Lists nothing: the monitor is off")
        .with(&[NotInScripts, Unmonitored]),
    command(Server, "time", 1, Keyless, NoKeys, server::time).help("", "Returns cluster time"),
];

//! Random commands, valid and invalid, whose replies depend neither on the server nor on its speed.

use crate::random::Random;
use crate::redis::client::{BINARY, EMPTY};

/// The forms of commands, between commas. `a|b` is one of the alternatives, `[a|b]` is up to three of them, `+` joins
/// words, and a capital letter is a [placeholder](Generator::word).
///
/// Fractions have a key of their own: Redis shows the rounding errors of its binary arithmetic, and the node does not.
/// So have random pops: all members of `urn` differ, so its size is the same on both servers.
const FORMS: &str = "
    set K V, set K V [nx|xx|get|keepttl|ex+S|px+M|exat+U|pxat+W], set K V ex+S|exat+U|pxat+W,
    get|getdel|strlen|type K, setnx|getset|append K V, setex K S V, psetex K M V,
    getex K [persist|ex+S|px+M|exat+U|pxat+W|nx], mget|exists|touch K [K], mset|msetnx K V [K+V],
    getrange|substr K N N, setrange K 0|1|7|-1|x V, incr|decr K, incr K, incrby|decrby K N,
    incrbyfloat float R, hincrbyfloat float F R, set+float+R|hset+float+F+R|del+float|expireat+float+U|ttl+float,
    del|unlink K [K], rename|renamenx K K, copy K K [replace|db+D], move K D,
    expire+K+S|pexpire+K+M [nx|xx|gt|lt], expireat+K+U|pexpireat+K+W [nx|xx|gt|lt], expire+K+S|pexpireat+K+W,
    persist K, ttl|pttl|expiretime|pexpiretime K, hset|hmset K F V [F+V], hset K F V, hsetnx K F V,
    hget|hexists|hstrlen K F, hmget K F [F], hdel K F [F], hgetall|hkeys|hvals|hlen K, hincrby K F N,
    hrandfield K, hrandfield K 0|1|9|-3|x|-9223372036854775808 [withvalues], 
    hscan K 0|0|x count 999 [match+P|count+0|count+x|type+hash],
    scan 0|0|x count 999 [match+P|type+string|type+hash|type+set|type+list|count+0|count+x], keys P,
    srem G E [E], scard|smembers G, smembers G, sismember G E, smismember G E [E], sinter|sunion|sdiff G [G],
    sinterstore|sunionstore|sdiffstore G G [G], sintercard 1+G|2+G+G|3+G+G+G|2+G+G|0+G|-1+G|9+G|x+G [limit+N|limit+1],
    srandmember G, srandmember G 0|1|2|99|-3|x|-9223372036854775808, spop G 0|99|-1|x|99+99,
    sscan G 0|0|x count 999 [match+P|count+0|count+x|type+set], sadd urn Q Q [Q], spop+urn|spop+urn+2|scard+urn,
    rename|renamenx G G, copy G G [replace|db+D], move G D, expire G S, type|ttl|del G,
    dbsize|randomkey|time|role|readonly|unwatch|ping|echo+V|flushdb|flushall+sync|flushdb+async, select D,
    publish|spublish K V, asking|readwrite,
    wait+0+0|wait+x+0|wait+0+-1|wait+0+x|waitaof+0+0+0|waitaof+2+0+0|waitaof+0+-1+0|auth+default+x|nothing+a+b";

/// Commands that never follow a `WATCH`. If they add a member that exists, only the node takes that for a change.
const ADDING_FORMS: &str = "sadd G E [E], sadd G E E E [E], sadd G E, smove G G E";

/// The commands of lists and sorted sets. Some of them, too, differ in what `WATCH` takes for a change. All members of `names`
/// have the same score, because Redis promises no order of names otherwise.
/// Redis 7.2 cuts the index of `LSET` to 32 bits.
const ORDERED_FORMS: &str = "
    lpush|rpush L E [E], lpush|rpush L E E E [E], rpush L E E [E], lpushx|rpushx L E [E], lpop|rpop L, lpop|rpop L I,
    lmpop 1+L|2+L+L|0+L|3+L|x+L left|right|left|min [count+I], lmove L L left|right|right|up left|right, rpoplpush L L,
    llen L, lindex L I, lrange L I I, lrange L 0 -1, linsert L before|after|after|at E E, lrem L I E,
    lset L 0|0|1|2|3|7|-1|-2|-9|x|2147483647|-2147483648 E,
    linsert L before|after a|b E, ltrim L I I, ltrim L 0|1 -1|-2|3, lpos L E [rank+I|count+I|maxlen+I],
    rename|renamenx L L, copy L L [replace|db+D], move L D, expire L S, type|ttl|del L,
    zadd Z C E [C+E], zadd Z C E C E C E [C+E], zadd Z [nx|xx|gt|lt|ch|incr] C E, zadd Z ch|gt|lt|xx C E C E,
    zincrby Z C E, zincrby Z C a|b, zrem Z E [E], zcard Z, zscore|zrank|zrevrank Z E,
    zrank|zrevrank Z E withscore, zmscore Z E [E], zcount Z B B,
    zrange|zrevrange Z I I [withscores|withscores|rev|limit+I+I], zrange Z 0 -1 withscores,
    zrangebyscore|zrevrangebyscore Z B B [withscores|limit+I+I|withscores|rev], zrange Z B B byscore [rev|withscores|limit+I+I],
    zrangestore Z Z I I [rev|rev|withscores], zrangestore Z Z B B byscore [rev|limit+I+I],
    zremrangebyrank Z I I, zremrangebyscore Z B B, zpopmin|zpopmax Z, zpopmin|zpopmax Z I,
    zmpop 1+Z|2+Z+Z|0+Z|3+Z min|max|max|left [count+I], zrandmember Z, zrandmember Z 0|1|99|-3|x [withscores],
    zscan Z 0|0|x count 999 [match+P|count+0], zintercard 1+Z|2+Z+Z|2+Z+G|0+Z|9+Z [limit+I|withscores],
    zunion|zinter|zdiff 1+Z|2+Z+Z|2+Z+G|3+Z+Z+Z|0+Z|x+Z [withscores|withscores|aggregate+min|aggregate+max|aggregate+x],
    zunion|zinter 2 Z Z|G weights C C [withscores|aggregate+min|aggregate+max|aggregate+sum] withscores,
    zunionstore|zinterstore|zdiffstore Z 1+Z|2+Z+Z|2+Z+G|0+Z [weights+C+C|aggregate+max|withscores],
    rename|renamenx Z Z, copy Z Z [replace|db+D], move Z D, expire Z S, type|ttl|del Z,
    zadd names 0 E 0 E [0+E], zrangebylex|zrevrangebylex names A A [limit+I+I|limit+I+I|withscores], zlexcount names A A,
    zrange names A A bylex [rev|limit+I+I|byscore], zremrangebylex names A A, zrangestore Z names A A bylex [rev]";

/// Bits, and `SORT` by text. Redis promises no order for equal texts after `BY … ALPHA`, nor for a set that it does not sort.
const BIT_AND_SORT_FORMS: &str = "
    setbit bits|K O 0|1|1|1|2|x, getbit bits|K O, bitcount bits|K, bitcount bits|K I I|O [bit|byte|x], get|del bits,
    bitpos bits|K 0|1|0|1|2|x [I], bitpos bits|K 0|1 I I|O bit|bit|byte|x, bitop and|or|xor|not|x bits|K bits|K [bits|K],
    bitfield|bitfield_ro bits|K [get+Y+O|get+Y+O|set+Y+O+J], bitfield bits|K set+Y+O+J|incrby+Y+O+J|get+Y,
    bitfield bits overflow wrap|sat|fail|sat|fail|x set+Y+O+J|incrby+Y+O+J [get+Y+O|set+Y+O+J|incrby+Y+O+J],
    sort|sort_ro L|G|Z alpha [desc|limit+I+I|get+#|get+*|get+H|store+L], sort G by nothing store L [desc|limit+I+I],
    sort names by nothing [desc|limit+I+I|get+H|store+L]";

/// HyperLogLogs have keys of their own, whose header no command reads: only Redis caches a count there.
const HYPERLOGLOG_FORMS: &str = "
    pfadd 2.1|2.2|2.3 [E|Q], pfadd 2.1|2.2 E|Q [Q], pfcount 2.1|2.2|2.3 [2.1|2.2|2.3|K], pfcount 2.1|2.2|2.3|K|G,
    pfmerge 2.1|2.2|2.3 [2.1|2.2|2.3|K], getrange 2.1|2.2|2.3 16 -1, del|type|ttl|persist|strlen 2.1|2.2|2.3,
    expire 2.1|2.2 S, rename|copy 2.1|2.2 2.2|2.3, set|sadd 2.3 V";

/// Streams. `@` is a stream, `!` a new id, `%` a recent id, `^` a bound, `&` a group, and `?` a consumer. No id comes from a clock.
/// `MINID ~` takes no recent id, because Redis goes by the deleted entries that its block still holds.
const STREAM_FORMS: &str = "
    xadd @ ! f V, xadd @ ! f V [a+V], xadd @ ! f V, xadd @ ! f V, xadd @ ! f V, xadd @ % f V, xlen @, xdel @ % [%],
    xadd @ [nomkstream|maxlen+I|maxlen+~+I|minid+=+%|limit+I] ! f V, xrange|xrevrange @ ^ ^ [count+I],
    xtrim @ maxlen+I|maxlen+=+7|maxlen+~+I|minid+%|minid+~+999999|limit+I|maxlen+~+0+limit+I|minid+%+limit+I,
    xsetid @ % [entriesadded+9|entriesadded+0|entriesadded+-1|maxdeletedid+%], xack @ & % [%],
    xread [count+I|count+1|count+2|noack] streams @+%|x+w+%+%|@+$|@+>, xreadgroup group & ? count 1|2 streams @ >,
    xreadgroup group & ? [count+I|noack] streams @+>|x+w+>+>, xreadgroup group & ? streams @ >,
    xreadgroup group & ? [count+I] streams @+0|@+%|x+w+0+>|@+$, xpending @ &, xpending @ & ^ ^ I|9 [?],
    xpending @ & idle 0|1000000|x ^ ^ 9, xautoclaim @ & ? 0|0|1000000|x ^ [count+I|justid],
    xclaim @ & ? 0|0|0|1000000|x % [%] [force|justid|idle+2500000|idle+x|time+-5|retrycount+3|retrycount+-1|lastid+%]";

/// In a transaction, Redis checks the number of a subcommand's words earlier than the node does.
const STREAM_SUBCOMMAND_FORMS: &str = "
    xgroup create @ & 0|$|% [mkstream|mkstream|entriesread+2|entriesread+-2], xgroup setid @ & 0|$|^|%+entriesread+1|0+x,
    xgroup destroy+@+h|createconsumer+@+&+?|delconsumer+@+&+?, xinfo groups @, xinfo consumers @ &,
    xinfo stream @|@+full|@+full+count+I|@+x, xinfo stream @ full count 0,
    copy+@+w+replace|rename+w+@|del+w|expire+w+S|type+@|ttl+@|object+encoding+@";

/// Commands that would wait outside a transaction.
const BLOCKING_FORMS: &str = "
    blpop|brpop L [L] T, bzpopmin|bzpopmax Z [Z] T, blmove L L left|right left|right|up T, brpoplpush L L T,
    blmpop T 1+L|2+L+L|0+L left|right [count+I], bzmpop T 1+Z|2+Z+Z min|max [count+I],
    xread|xreadgroup+group+&+? block T streams @ >|$|%";

/// Commands that stay outside transactions. There, Redis checks subcommands earlier than the node does.
const SESSION_FORMS: &str = "
    hello 2|3|3|4|x [setname+n|auth+default+x], hello|reset|exec|discard, client getname|id|setname+V,
    client no-touch|no-evict on|off|x,
    config get databases|timeout|maxmemory-p?licy, command+count|info+cluster|pubsub+numpat,
    memory usage K|G|L [samples+I|x], object encoding K|G|L";

/// Keys that are stored under another name, and text that looks like such a name.
const UNUSUAL_KEYS: [&str; 6] = [EMPTY, BINARY, "db1/a", "\u{1a}empty", "db1\u{1a}2Fa", "a\u{1a}"];

pub struct Generator {
    random: Random,
    lives: u64,
    members: u64,
    entries: u64,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Self { random: Random::new(seed), lives: 0, members: 0, entries: 10 }
    }

    /// Returns commands to send at once: one, a pipeline, or a transaction.
    pub fn commands(&mut self) -> Vec<String> {
        let count = 1 + self.random.below(8);
        let command = |_| {
            let forms = match self.random.below(100) {
                0..6 => ADDING_FORMS,
                6..50 => FORMS,
                // With a word less, `SORT` could have no promised order.
                50..60 => return self.one_of(BIT_AND_SORT_FORMS),
                60..65 => return self.one_of(HYPERLOGLOG_FORMS),
                85.. => return self.stream_command(),
                _ => ORDERED_FORMS,
            };
            self.command(forms)
        };
        let mut commands: Vec<_> = (0..count).map(command).collect();
        match self.random.below(10) {
            0..3 => commands.truncate(1),
            3 => commands.insert(0, self.command(SESSION_FORMS)),
            4..7 => {
                commands.extend(self.random.percent(30).then(|| self.command(BLOCKING_FORMS)));
                commands.insert(0, "multi".to_owned());
                if self.random.percent(10) {
                    commands.push(self.expand("multi|watch+K|exec+x|discard+x|reset"));
                }
                commands.push(self.expand("exec|exec|exec|exec|discard"));
                if self.random.percent(30) {
                    // With two commands, a key could come and go. Only Redis would notice that.
                    commands.splice(..0, [self.expand("watch K|G [K|G]"), self.command(FORMS)]);
                }
            }
            _ => {}
        }
        commands
    }

    /// Returns a command of one of these [forms](FORMS), with the right number of words.
    pub fn one_of(&mut self, forms: &str) -> String {
        let form = self.choose(forms, ',');
        self.expand(form)
    }

    pub fn stream_command(&mut self) -> String {
        if self.random.percent(25) { self.one_of(STREAM_SUBCOMMAND_FORMS) } else { self.command(STREAM_FORMS) }
    }

    fn command(&mut self, forms: &str) -> String {
        let form = self.choose(forms, ',');
        let mut command = self.expand(form);
        if form.contains("xread") {
            // Redis 7.2 lacks the id `+`.
            command = command.replace(" +", " -");
        }
        match self.random.below(40) {
            // Another number of words could leave different members on the two servers.
            _ if form.contains("spop") || form.contains("urn") => command,
            0 => format!("{command} junk"),
            1 if command.contains(' ') && !command.to_lowercase().starts_with("command") => {
                command.rsplit_once(' ').unwrap().0.to_owned()
            }
            _ => command,
        }
    }

    fn expand(&mut self, form: &str) -> String {
        let mut words = Vec::new();
        for token in form.split_whitespace() {
            for _ in 0..if token.starts_with('[') { self.random.below(4) } else { 1 } {
                let choice = self.choose(token.trim_matches(['[', ']']), '|');
                words.extend(choice.split('+').map(|word| self.word(word)));
            }
        }
        words.join(" ")
    }

    fn word(&mut self, word: &str) -> String {
        let choices = match word {
            "K" | "G" | "L" | "Z" if self.random.percent(3) => "a b s l z",
            "K" | "G" if self.random.percent(10) => return self.choose(&UNUSUAL_KEYS.join(" "), ' ').to_owned(),
            "K" => "a a b b ab c] é",
            "G" => "s s s t t t u a b",
            "@" | "!" | "%" | "^" | "&" | "?" => return self.stream_word(word),
            "L" => "l l l l m m",
            "Z" => "z z z z y y",
            "V" | "N" | "R" | "E" | "C" if self.random.percent(5) => EMPTY,
            "V" | "F" | "E" if self.random.percent(5) => BINARY,
            "F" | "E" if self.random.percent(5) => return "long".repeat(300) + self.choose("a b", ' '),
            "E" => "a a b ab 1 2 -7 007",
            "Q" => {
                self.members += 1;
                return self.members.to_string();
            }
            "V" => "0 1 -7 41 007 text text grüß 9223372036854775807 -9223372036854775808",
            "F" => "a a b ab",
            "I" if self.random.percent(8) => "x 1.0 9223372036854775807 -9223372036854775807",
            "I" => "0 0 0 1 1 2 3 7 -1 -1 -2 -3 -9",
            "C" | "B" if self.random.percent(10) => "inf -inf +inf nan x 1e999 1e-999 1e308 1e20 -1e20 5e-324 -0 ( .",
            "C" => "0 1 1 2 -3 0.1 0.2 0.3 -.25 1.5e3 1700000000.123",
            "B" => "-inf -inf +inf +inf (-inf (inf 0 1 (1 2 (2 -3 0.1 (0.3 1500",
            "A" if self.random.percent(10) => return "(".to_owned() + &"long".repeat(300) + self.choose("a b", ' '),
            "A" => "- - - + + + [a (a [ab (b [b [1 [ ( [long a +a",
            "O" => "0 0 1 3 7 8 9 15 16 30 63 100 #0 #1 #3 -1 x 4294967296",
            "Y" => "u1 i1 u4 i5 u8 i8 u16 i16 i32 u63 i63 i64 u64 i0 U8",
            "J" => "0 1 1 2 -1 -3 7 100 127 -128 255 256 65535 4611686018427387904 -4611686018427387904",
            "H" => "*->a *->b *b *-> a*->ab",
            "X" => "1.*",
            "T" => "0 0 0 1 0.01 -1 x",
            "N" => "0 1 2 5 -1 -2 -9 +1 01 -0 1.0 x 9223372036854775807 -9223372036854775808 9223372036854775808",
            "R" => "0 -0 1 -3 0.5 -.25 +2. 1.50 5e3 125E-3 inf -inf nan x 1e . -",
            "D" => "0 0 0 0 0 1 1 15 16 -1 x 4294967296",
            "S" | "M" if self.random.percent(20) => "0 -1 x 1.5 9223372036854775807 -9223372036854775808",
            // Lives differ by so much that their order does not depend on when the commands run.
            "S" | "M" => {
                self.lives += 1;
                return ((1 + self.lives * 7_919 % 100_003) * if word == "S" { 1_000 } else { 1_000_000 }).to_string();
            }
            "U" => "9000000000 9000000000 9000000001 900000000000 0 -1 x 9223372036854775807",
            "W" => "9000000000000 9000000000499 9000000000500 9000000001000 0 -1 x",
            "P" => {
                let pattern: String =
                    (0..=self.random.below(5)).map(|_| self.choose(r"* * * ? a a b c [ [ ] ] ^ a-c \", ' ')).collect();
                // In Redis, one star matches the empty key, but several stars don't.
                return if pattern.bytes().all(|byte| byte == b'*') { "*".to_owned() } else { pattern };
            }
            "h" | "w" | "x" | "float" | "urn" | "bits" | "numbers" | "names" | "default" => word,
            _ if self.random.percent(30) => return word.to_uppercase(),
            _ => word,
        };
        self.choose(choices, ' ').to_owned()
    }

    fn stream_word(&mut self, word: &str) -> String {
        let choices = match word {
            "@" if self.random.percent(3) => "a l",
            "@" => "x x x x x w",
            "&" => "g g g h",
            "?" => "ann ann bob eve",
            _ if self.random.percent(5) => "0 0-0 - + x 1- -1 1-2-3 ( (- 007-+1 18446744073709551616",
            "!" => {
                self.entries += 1;
                "# #-0 #-0 #-*"
            }
            "%" => "# # # # #-0 #-0 #-0 #-1",
            _ => "- - - + + + # #-0 (# (#-0 (0-0",
        };
        let ms = self.entries - if word == "!" { 0 } else { self.random.below(8) };
        self.choose(choices, ' ').replace('#', &ms.to_string())
    }

    fn choose<'a>(&mut self, choices: &'a str, separator: char) -> &'a str {
        self.random.pick(&choices.split(separator).collect::<Vec<_>>()).unwrap()
    }
}

//! Random commands, valid and invalid, whose replies depend neither on the server nor on its speed.

use super::client::{BINARY, EMPTY};
use crate::support::random::Random;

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
    publish|spublish K V,
    wait+0+0|wait+x+0|wait+0+-1|wait+0+x|auth+default+x|nothing+a+b";

/// Commands that never follow a `WATCH`. If they add a member that exists, only the node takes that for a change.
const ADDING_FORMS: &str = "sadd G E [E], sadd G E E E [E], sadd G E, smove G G E";

/// Commands that stay outside transactions. There, Redis checks subcommands earlier than the node does.
const SESSION_FORMS: &str = "
    hello 2|3|3|4|x [setname+n|auth+default+x], hello|reset|exec|discard, client getname|id|setname+V,
    config get databases|timeout|maxmemory-p?licy, command+count|info+cluster|pubsub+numpat";

/// Keys that are stored under another name, and text that looks like such a name.
const UNUSUAL_KEYS: [&str; 6] = [EMPTY, BINARY, "db1/a", "\u{1a}empty", "db1\u{1a}2Fa", "a\u{1a}"];

pub(super) struct Generator {
    random: Random,
    lives: u64,
    members: u64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random::new(seed), lives: 0, members: 0 }
    }

    /// Returns commands to send at once: one, a pipeline, or a transaction.
    pub(super) fn commands(&mut self) -> Vec<String> {
        let count = 1 + self.random.below(8);
        let command = |_| {
            let forms = if self.random.percent(12) { ADDING_FORMS } else { FORMS };
            self.command(forms)
        };
        let mut commands: Vec<_> = (0..count).map(command).collect();
        match self.random.below(10) {
            0..3 => commands.truncate(1),
            3 => commands.insert(0, self.command(SESSION_FORMS)),
            4..7 => {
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

    fn command(&mut self, forms: &str) -> String {
        let form = self.choose(forms, ',');
        let command = self.expand(form);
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
        for part in form.split_whitespace() {
            for _ in 0..if part.starts_with('[') { self.random.below(4) } else { 1 } {
                let choice = self.choose(part.trim_matches(['[', ']']), '|');
                words.extend(choice.split('+').map(|word| self.word(word)));
            }
        }
        words.join(" ")
    }

    fn word(&mut self, word: &str) -> String {
        let choices = match word {
            "K" | "G" if self.random.percent(10) => return self.choose(&UNUSUAL_KEYS.join(" "), ' ').to_owned(),
            "K" => "a a b b ab c] é",
            "G" => "s s s t t t u a b",
            "V" | "N" | "R" | "E" if self.random.percent(5) => EMPTY,
            "V" | "F" | "E" if self.random.percent(5) => BINARY,
            "F" | "E" if self.random.percent(5) => return "long".repeat(300) + self.choose("a b", ' '),
            "E" => "a a b ab 1 2 -7 007",
            "Q" => {
                self.members += 1;
                return self.members.to_string();
            }
            "V" => "0 1 -7 41 007 text text grüß 9223372036854775807 -9223372036854775808",
            "F" => "a a b ab",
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
            "float" | "urn" | "default" => word,
            _ if self.random.percent(30) => return word.to_uppercase(),
            _ => word,
        };
        self.choose(choices, ' ').to_owned()
    }

    fn choose<'a>(&mut self, choices: &'a str, separator: char) -> &'a str {
        self.random.pick(&choices.split(separator).collect::<Vec<_>>()).unwrap()
    }
}

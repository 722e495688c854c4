//! Reads `cases.txt`, which explains its form.

use super::data;
use crate::answers::AnswerCheck;

/// A script that leaves `ARGV[1]` / 200 small objects in `jobs`.
const JOBS: &str = "local jobs = {} for i = 1, ARGV[1] / 200 + 1 do \
    jobs[i] = {id = i, name = 'job-' .. i, tags = {'mail', 'high'}, delay = i + 0.5} end";

/// The scripts that cases name. A script may use a later one.
const SCRIPTS: [(&str, &str); 8] = [
    ("{get}", "return redis.call('GET', KEYS[1])"),
    (
        "{100 LREM}",
        "local n = 0 for i = 1, 100 do n = n + \
         redis.call('LREM', KEYS[1], 1, string.format('m%07d', ARGV[1] / 40 + i)) end return n",
    ),
    // A payload is binary, and each server has its own format.
    ("{RESTORE}", "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))"),
    ("{cjson.encode}", "{jobs} local n for i = 1, 10 do n = #cjson.encode(jobs) end return n"),
    ("{cjson.decode}", "{jobs} local s, n = cjson.encode(jobs) for i = 1, 10 do n = #cjson.decode(s) end return n"),
    ("{cmsgpack.pack}", "{jobs} local n for i = 1, 10 do n = #cmsgpack.pack(jobs) end return n"),
    (
        "{cmsgpack.unpack}",
        "{jobs} local s, n = cmsgpack.pack(jobs) for i = 1, 10 do n = #cmsgpack.unpack(s) end return n",
    ),
    ("{jobs}", JOBS),
];
/// The SHA-1 of `{get}`, as it is sent.
const GET_SHA: &str = "fb2377163e7d4de532ce0e27dccf194842f7068d";

pub(super) struct CommandCase {
    /// The measured commands, as the file has them.
    pub(super) name: &'static str,
    /// The cost for a size, by the complexity that Redis documents.
    pub(super) complexity: fn(f64) -> f64,
    pub(super) check: AnswerCheck,
    pub(super) is_repeatable: bool,
    pub(super) runs_at_valkey: bool,
    pub(super) may_fail: bool,
    before: &'static str,
    after: &'static str,
}

/// The pipelines of one run of a case, written as for the kit's client. `before` and `after` may be empty.
pub(super) struct CaseCommands {
    pub(super) before: String,
    /// A pipeline for each client.
    pub(super) measured: Vec<String>,
    pub(super) after: String,
}

impl CommandCase {
    pub(super) fn all() -> Vec<Self> {
        let lines = include_str!("cases.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(Self::parse).collect()
    }

    fn parse(line: &'static str) -> Self {
        let (complexity, rest) = line.split_once(' ').expect(line);
        let complexity: fn(f64) -> f64 = match complexity {
            "1" => |_| 1.0,
            "log" => f64::ln,
            "n" => |size| size,
            "nlog" => |size| size * size.ln(),
            other => panic!("{line}: there is no complexity '{other}'"),
        };
        let mut parts = rest.split('|').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let mut case = Self {
            name,
            complexity,
            check: AnswerCheck::Same,
            is_repeatable: true,
            runs_at_valkey: true,
            may_fail: false,
            before: "",
            after: "",
        };
        for option in parts {
            match option.split_once(' ').unwrap_or((option, "")) {
                ("before", commands) => case.before = commands,
                ("after", commands) => case.after = commands,
                ("once", "") => case.is_repeatable = false,
                ("unordered", "") => case.check = AnswerCheck::Unordered,
                ("length", "") => case.check = AnswerCheck::Length,
                ("success", "") => case.check = AnswerCheck::Success,
                ("node-only", "") => case.runs_at_valkey = false,
                ("may-fail", "") => case.may_fail = true,
                _ => panic!("{line}: there is no option '{option}'"),
            }
        }
        case
    }

    pub(super) fn begins_with(&self, command: &str) -> bool {
        self.name.split(' ').next().is_some_and(|first| first.eq_ignore_ascii_case(command))
    }

    /// Whether the case begins with `command`, or runs the script that is named after it.
    pub(super) fn measures(&self, command: &str) -> bool {
        self.begins_with(command) || self.uses(&format!("{{{}}}", command.to_uppercase()))
    }

    pub(super) fn uses(&self, key: &str) -> bool {
        self.name.split([' ', ';']).any(|word| word == key)
    }

    /// Returns the commands of one run, with the placeholders filled in. `index` selects an element near the middle.
    pub(super) fn commands(&self, size: u64, index: u64) -> CaseCommands {
        let pipeline =
            |text| Vec::from_iter(repeated(text, "; ", " times ").map(|it| expanded(it, size, index))).join("; ");
        let measured = repeated(self.name, " & ", " clients ").map(pipeline).collect();
        CaseCommands { before: pipeline(self.before), measured, after: pipeline(self.after) }
    }
}

/// Splits `text` at `separator`. A piece that begins with a count and `unit` is returned that many times, without this prefix.
fn repeated<'a>(text: &'a str, separator: &'a str, unit: &'a str) -> impl Iterator<Item = &'a str> {
    text.split_terminator(separator).flat_map(move |part| {
        let counted = part.split_once(unit).and_then(|(count, rest)| Some((rest, count.parse().ok()?)));
        let (part, count) = counted.unwrap_or((part, 1));
        std::iter::repeat_n(part, count)
    })
}

fn expanded(command: &str, size: u64, index: u64) -> String {
    let values = [
        ("{n}", size.to_string()),
        ("{i}", index.to_string()),
        ("{i+9}", (index + 9).to_string()),
        ("{m}", data::name(index)),
        ("{m+9}", data::name(index + 9)),
        ("{sha}", GET_SHA.to_owned()),
    ];
    // The kit's client splits arguments at spaces, so scripts use tabs instead.
    let scripts = SCRIPTS.map(|(name, script)| (name, script.replace(' ', "\t")));
    values.iter().chain(&scripts).fold(command.to_owned(), |text, (name, value)| text.replace(name, value))
}

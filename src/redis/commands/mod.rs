//! The commands: a [`table`] of all, and a file for each group. A command checks its arguments, in the order in which Redis
//! does, before it changes a key.

mod counters;
mod expiry;
mod hashes;
mod keys;
mod scans;
mod server;
mod session;
mod strings;
mod table;
mod transactions;

use std::sync::LazyLock;

use super::call::Call;
use super::error::{Result, coded, shown, wrong_arity};
use super::framing::Words;
use super::reply::Reply;
use crate::security::auth::Scope;
pub(super) use table::COMMANDS;
pub(super) use transactions::wait_for_peers;

type Handler = fn(&mut Call) -> Result<Reply>;

pub(super) struct CommandSpec {
    group: Group,
    pub(super) name: &'static str,
    /// The number of words, the name included. If negative, the least number.
    arity: i64,
    pub(super) access: Access,
    run: Handler,
    /// The arguments, for people. `COMMAND` finds the positions of the keys here.
    usage: &'static str,
    summary: &'static str,
}

const fn command(
    group: Group,
    name: &'static str,
    arity: i64,
    access: Access,
    run: Handler,
    usage: &'static str,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec { group, name, arity, access, run, usage, summary }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    Strings,
    Counters,
    Keys,
    Expiry,
    Hashes,
    Scans,
    Transactions,
    Connection,
    Server,
}

/// What a command does with keys. This decides which scopes it needs, and on which thread it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Uses no keys, and is allowed before `AUTH`.
    Open,
    /// Uses no keys.
    Token,
    Read,
    /// Reads, and may take long.
    Scan,
    Write,
    /// Writes, and reveals a stored value.
    Update,
}

impl Access {
    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Write | Self::Update)
    }

    fn scopes(self) -> &'static [Scope] {
        match self {
            Self::Open | Self::Token => &[],
            Self::Read | Self::Scan => &[Scope::Read],
            Self::Write => &[Scope::Write],
            Self::Update => &[Scope::Read, Scope::Write],
        }
    }
}

impl CommandSpec {
    pub(super) fn exec() -> &'static Self {
        find(b"exec").expect("it is in the table")
    }

    pub(super) fn index(&self) -> usize {
        COMMANDS.element_offset(self).expect("all commands are in the table")
    }

    /// Whether the command needs a batch of its own: it takes long, or needs the dots of the writes before it.
    pub(super) fn runs_alone(&self) -> bool {
        self.access == Access::Scan || matches!(self.name, "watch" | "wait")
    }

    pub(super) fn call(&self, call: &mut Call) -> Result<Reply> {
        if !call.session.is_authenticated && self.access != Access::Open {
            return Err(coded("NOAUTH", "Authentication required."));
        }
        self.access.scopes().iter().try_for_each(|scope| call.require(*scope))?;
        call.check_duration()?;
        (self.run)(call)
    }
}

/// Finds a command by its name in any letter case.
fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    /// Packs a name into a number, which is quicker to compare.
    fn packed(name: &[u8]) -> Option<u128> {
        (name.len() < 16)
            .then(|| name.iter().fold(1, |number, byte| number << 8 | u128::from(byte.to_ascii_lowercase())))
    }
    static BY_NAME: LazyLock<Vec<(u128, &CommandSpec)>> = LazyLock::new(|| {
        let mut all: Vec<_> = COMMANDS.iter().filter_map(|spec| Some((packed(spec.name.as_bytes())?, spec))).collect();
        all.sort_by_key(|(name, _)| *name);
        all
    });
    BY_NAME.binary_search_by_key(&packed(name)?, |(name, _)| *name).ok().map(|at| BY_NAME[at].1)
}

/// Finds the command of a request, and checks the number of its arguments.
pub(super) fn look_up(mut words: Words<'_>) -> Result<&'static CommandSpec> {
    const QUOTED_BYTES: usize = 128;
    let (count, name) = (words.len() as i64, words.next().unwrap_or_default());
    let Some(spec) = find(name) else {
        let mut quoted = String::new();
        while quoted.len() < QUOTED_BYTES
            && let Some(word) = words.next()
        {
            quoted += &format!("'{}' ", shown(&word[..word.len().min(QUOTED_BYTES - quoted.len())]));
        }
        return Err(format!("unknown command '{}', with args beginning with: {quoted}", shown(name)).into());
    };
    if count == spec.arity || (spec.arity < 0 && count >= -spec.arity) { Ok(spec) } else { Err(wrong_arity(spec.name)) }
}

#[cfg(test)]
mod tests {
    use super::COMMANDS;

    #[test]
    fn the_docs_list_the_commands_of_the_table() {
        let mut table = "| group | commands |\n|---|---|".to_owned();
        for group in COMMANDS.chunk_by(|one, other| one.group == other.group) {
            let names: Vec<_> = group.iter().map(|spec| format!("`{}`", spec.name.to_uppercase())).collect();
            table += &format!("\n| {:?} | {} |", group[0].group, names.join(", "));
        }
        let page = include_str!("../../../docs/redis.md");
        let listed = page.split_once("<!-- commands -->").and_then(|(_, rest)| rest.split_once("<!-- /commands -->"));
        assert!(listed.is_some_and(|(listed, _)| listed.trim() == table), "docs/redis.md must have:\n{table}");
    }
}

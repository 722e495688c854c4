//! The commands: a [`table`] of all, and a file for each group. A command checks its arguments, in the order in which Redis
//! does, before it changes a key.

mod bitfields;
mod bits;
mod blocking;
mod call;
mod client;
mod cluster;
mod combinations;
mod config;
mod dumps;
mod element_positions;
mod elements;
mod expiry;
mod geo;
mod hashes;
mod hyperloglogs;
mod info;
mod inspection;
mod key_positions;
mod keys;
mod lists;
mod loading;
mod pubsub;
mod random;
mod ranked;
mod replication;
mod scans;
mod scripting;
mod sentinel;
mod server;
mod session;
mod sets;
pub(crate) mod slots;
mod sorted_sets;
mod sorting;
mod spec;
mod step;
mod streams;
mod strings;
mod table;
mod tips;
mod tracking;
mod transactions;
mod waits;

use std::sync::LazyLock;

pub(crate) use call::Call;
pub(crate) use scripting::precompile;
pub(crate) use sentinel::wait_for_primary;
pub(crate) use spec::{Access, CommandSpec, Flag, ScriptArgument, Subscription};
pub(crate) use step::{Invocation, Step};
pub(crate) use table::COMMANDS;
pub(crate) use waits::wait_for_peers;

use self::spec::{Group, command};
use crate::error::{Result, shown, wrong_arity};
use crate::wire::framing::Words;

impl CommandSpec {
    pub(crate) fn exec() -> &'static Self {
        static EXEC: LazyLock<Option<&CommandSpec>> =
            LazyLock::new(|| COMMANDS.iter().find(|spec| spec.has(Flag::Commits)));
        EXEC.expect("it is in the table")
    }

    pub(crate) fn index(&self) -> usize {
        COMMANDS.element_offset(self).expect("all commands are in the table")
    }
}

/// The commands of a table by their first letter. Few commands share both their first letter and their length, so a
/// lookup compares few bytes.
struct CommandIndex([Vec<&'static CommandSpec>; 32]);

impl CommandIndex {
    fn new(table: &'static [CommandSpec]) -> Self {
        let of_slot = |slot| table.iter().filter(|spec| Self::slot(spec.name.as_bytes()) == slot).collect();
        Self(std::array::from_fn(of_slot))
    }

    /// Returns the array index for a name's first letter. Both cases of a letter have the same index, because their codes differ by
    /// 32.
    fn slot(name: &[u8]) -> usize {
        name.first().map_or(0, |letter| usize::from(letter % 32))
    }

    fn find(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.0[Self::slot(name)].iter().copied().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
    }
}

/// Finds a command by its name in any letter case.
pub(crate) fn find(name: &[u8]) -> Option<&'static CommandSpec> {
    static INDEX: LazyLock<CommandIndex> = LazyLock::new(|| CommandIndex::new(&COMMANDS));
    INDEX.find(name)
}

/// Finds the command of a request, and checks the number of its arguments.
pub(crate) fn look_up(mut words: Words<'_>) -> Result<&'static CommandSpec> {
    const QUOTED_BYTES: usize = 128;
    let count = words.len();
    let name = words.next().unwrap_or_default();
    let Some(spec) = find(name) else {
        let mut quoted = String::new();
        while quoted.len() < QUOTED_BYTES
            && let Some(word) = words.next()
        {
            quoted += &format!("'{}' ", shown(&word[..word.len().min(QUOTED_BYTES - quoted.len())]));
        }
        return Err(format!("unknown command '{}', with args beginning with: {quoted}", shown(name)).into());
    };
    if !spec.takes(count) {
        return Err(wrong_arity(spec.name));
    }
    let reading = spec.without_store.filter(|_| spec.keys(words).count() == 1);
    Ok(reading.and_then(|name| find(name.as_bytes())).unwrap_or(spec))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_any_length_are_found_in_any_case() {
        let found = |name: &str| find(name.as_bytes()).map(|spec| spec.name);
        for CommandSpec { name, .. } in COMMANDS.iter() {
            assert_eq!([found(name), found(&name.to_uppercase())], [Some(*name); 2]);
            assert_eq!([found(&format!("{name}\0")), found(&format!("\0{name}")), found("")], [None; 3]);
        }
    }

    #[test]
    fn the_docs_list_the_commands_of_the_table() {
        let mut table = "| group | commands |\n|---|---|".to_owned();
        for group in COMMANDS.chunk_by(|one, other| one.group == other.group) {
            let names: Vec<_> = group.iter().map(|spec| format!("`{}`", spec.name.to_uppercase())).collect();
            let title = format!("{:?}", group[0].group).replace("SortedSets", "Sorted sets");
            table += &format!("\n| {title} | {} |", names.join(", "));
        }
        let page = include_str!("../../../docs/redis/overview.md");
        let listed = page.split_once("<!-- commands -->").and_then(|(_, rest)| rest.split_once("<!-- /commands -->"));
        assert!(listed.is_some_and(|(listed, _)| listed.trim() == table), "docs/redis/overview.md must have:\n{table}");
    }
}

//! Transactions, as the Redis port makes them: commands run on the product's keyspace, and become the changes of one write.

use causeway_checker::values::journal::MessageId;
use causeway_protocol::replica::Write;
use causeway_protocol::types::{Change, ExpiryChange, Keyspace, KeyspaceError};

use super::World;
use super::messages::message;
use crate::data_types::ports::LIMITS;
use crate::machine::Machine;
use crate::schedule::Command;
use crate::without_cause;

impl World {
    /// Runs commands on the staged state of a machine, and returns their net effect.
    pub(super) fn transact(&mut self, machine: usize, commands: &[(usize, Command)]) -> Write {
        let now = self.machines[machine].now(self.now);
        let Machine { process, volume, .. } = &mut self.machines[machine];
        let staged = process.as_mut().expect("the caller checked that it runs").replica.staged_state(now);
        let records = staged.over(volume);
        let mut keys = Keyspace::new(&records, LIMITS, staged.cluster_time);
        let outcome = commands
            .iter()
            .try_for_each(|(key, command)| execute(&mut keys, &self.keys[*key], command, &mut self.last_message));
        let messages = keys.take_messages();
        let changes = outcome.and_then(|()| keys.into_changes()).expect("the commands are valid and small");
        let coverage = &mut self.record.coverage;
        for (_, change) in &changes {
            match without_cause(change) {
                Change::Set(_, ExpiryChange::Keep(kept)) => {
                    coverage.count_if(kept.is_set(), "transaction kept an expiry")
                }
                Change::Add(_) => coverage.count("transaction added"),
                Change::Touch(_) => coverage.count("transaction renewed"),
                _ => {}
            }
        }
        Write { messages, ..Write::new(changes) }
    }
}

fn execute(
    keys: &mut Keyspace<'_>,
    key: &str,
    command: &Command,
    last_message: &mut MessageId,
) -> Result<(), KeyspaceError> {
    let old = keys.string(key)?;
    match command {
        Command::Set(bytes, ttl) => keys.set(key, bytes, ExpiryChange::Set(*ttl)),
        Command::SetKeepingTtl(bytes) => keys.set(key, bytes, ExpiryChange::kept(old.as_ref())),
        Command::Delete => keys.delete(key).map(drop),
        Command::Expire(ttl) => keys.renew(key, *ttl),
        Command::Publish => {
            *last_message += 1;
            keys.publish(message(key, *last_message))
        }
        Command::Increment(amount) => keys.add(key, old, (*amount).into()),
    }
}

//! Two nodes that run commands on one key. Their ops are durable at once.

use std::sync::Arc;

use causeway_protocol::replica::{Input, Op, Write};
use causeway_protocol::types::{
    CollectionType, Element, Keyspace, KeyspaceError, KeyspaceLimits, NameRange, OpSettings,
};

use crate::builders::options;
pub(super) use crate::node::TestNode;

pub(super) const KEY: &str = "k";
pub(super) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 10, value_bytes: 1 << 16, op_keys: 10, op_bytes: 1 << 20 };

/// Returns two nodes that delete more than two elements in bulk. The clock of the second is ahead, so its writes are newer.
pub(super) fn pair() -> [TestNode; 2] {
    [0, 1].map(|id| {
        let mut options = options(id, 2);
        options.delete_budgets.small.elements = 2;
        options.max_trimmed_elements = 2;
        let mut node = TestNode::new(options, id.into());
        node.after(id.into()).feed(Input::Tick);
        node
    })
}

pub(super) fn exchange(one: &mut TestNode, other: &mut TestNode) {
    one.receive(other);
    other.receive(one);
}

impl TestNode {
    /// Runs commands as one op.
    pub(super) fn run<T>(&mut self, commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>) -> Arc<Op> {
        self.run_as(|_| (), commands)
    }

    /// Runs commands as one op, with other settings than the replica's.
    pub(super) fn run_as<T>(
        &mut self,
        change: impl FnOnce(&mut OpSettings),
        commands: impl FnOnce(&mut Keyspace<'_>) -> Result<T, KeyspaceError>,
    ) -> Arc<Op> {
        let mut op = self.replica.staged_state(self.now).op();
        change(&mut op);
        let mut keys = self.keys().for_op(op);
        commands(&mut keys).unwrap();
        self.write(Write::new(keys.into_changes().unwrap()))
    }

    pub(super) fn keys(&self) -> Keyspace<'_> {
        Keyspace::new(&self.records, LIMITS, self.now.wall)
    }

    pub(super) fn elements(&self, kind: CollectionType) -> Vec<Element> {
        self.keys().elements(KEY, kind, &NameRange::in_order(kind)).unwrap().map(Result::unwrap).collect()
    }
}

//! How many elements one op names in order to remove whole collections. Other writes wait while it reads them.

use crate::types::record::ElementEntry;

/// Reading a value to remove it costs about as much as this fraction of its size in the op.
const READ_BYTES_PER_BYTE: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct NamingBudget {
    pub elements: u64,
    pub bytes: usize,
}

impl NamingBudget {
    /// Counts the removal of a record whose values have so many bytes, unless the budget is spent.
    pub(super) fn takes(&mut self, removal: &ElementEntry, read_bytes: usize) -> bool {
        if self.elements == 0 || self.bytes == 0 {
            return false;
        }
        self.elements -= 1;
        self.bytes = self.bytes.saturating_sub(removal.max_encoded_bytes() + read_bytes / READ_BYTES_PER_BYTE);
        true
    }
}

#[derive(Clone, Copy, Debug)]
pub struct RemovalBudgets {
    /// For collections of which the op names all elements. Others get a bulk removal; clients see no difference.
    pub small: NamingBudget,
    /// For the elements that a bulk removal names because they need resets. Beyond it, a concurrent increment can bring back
    /// the earlier ones of its origin.
    pub resets: NamingBudget,
}

impl Default for RemovalBudgets {
    fn default() -> Self {
        Self {
            small: NamingBudget { elements: 10_000, bytes: 2 << 20 },
            resets: NamingBudget { elements: 100_000, bytes: 48 << 20 },
        }
    }
}

//! The properties. Each file says what must hold, and where its property comes from. Shared work (decoding, replaying
//! states) is done outside.

pub(crate) mod arrival_order;
pub(crate) mod atomicity;
pub(crate) mod availability;
pub(crate) mod bounds;
pub(crate) mod causal_delivery;
pub(crate) mod convergence;
pub(crate) mod dot_reuse;
pub(crate) mod durability;
pub(crate) mod exact_reads;
pub(crate) mod final_state;
pub(crate) mod no_cycles;
pub(crate) mod no_phantoms;
pub(crate) mod only_seen;
pub(crate) mod session_guarantees;
pub(crate) mod state_order;

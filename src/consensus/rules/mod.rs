//! The decisions that a node makes from its own and its peers' [reports](crate::reports). They use no clock, disk or network.

pub(crate) mod diagnosis;
pub(crate) mod forming;
pub(crate) mod group_state;
pub(crate) mod membership;
pub(crate) mod rivalry;
pub(crate) mod side;
pub(crate) mod transfer;

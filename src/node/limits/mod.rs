//! The resources that requests compete for: the queues for the disk, its free space, and the read pool.
//! [`admission`](crate::admission) decides who gets them.

pub(crate) mod disk_reads;
pub(crate) mod disk_reserve;
pub(crate) mod permits;

//! Rules that the simulation of data types reaches seldom or never.

#![allow(clippy::unwrap_used)]

mod collisions;
mod events;
mod garbage;
mod hyperloglogs;
mod legacy;
mod node;
mod records;
mod redis_order;
mod removals;
mod streams;
mod transactions;

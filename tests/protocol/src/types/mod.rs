//! Rules that the simulation of data types reaches seldom or never.

mod collisions;
mod events;
mod garbage;
mod hyperloglogs;
mod legacy;
mod node;
mod redis_order;
mod removals;
mod streams;
mod transactions;

//! Rules that the simulation of data types reaches seldom or never.

mod collisions;
mod events;
mod floats;
mod garbage;
mod hyperloglogs;
mod legacy;
mod node;
mod removals;
mod streams;
mod transactions;

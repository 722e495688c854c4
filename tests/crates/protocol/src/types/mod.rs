//! Rules that the simulation of data types reaches seldom or never.

mod collisions;
mod deletes;
mod events;
mod floats;
mod garbage;
mod hyperloglogs;
mod legacy;
mod node;
mod streams;
mod transactions;

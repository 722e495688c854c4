//! Overload: the node refuses requests quickly and says so, its memory stays bounded, and clients that don't take part
//! are served. `bench overload` measures how fast (docs/operating/performance.md).

mod flood;
mod slow;

//! Failures: attacks, overload, crashes, stalls, and disks that fail.

mod attacks;
mod crashes;
mod disk_faults;
mod overload;
mod stalls;

//! Failures: attacks, overload, crashes, and disks that fail.

mod attacks;
mod crashes;
mod disk_faults;
mod overload;

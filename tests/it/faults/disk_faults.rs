//! Failing disks: `strace` makes system calls end with an error, or the file system is full.
//!
//! A node keeps every acknowledged write; of any other write it has all or nothing. If it can't write, it says so and
//! still answers reads; if it can't start, it says why. Nothing panics. A node with a disk reserve refuses writes
//! before the disk is full, and accepts them again as soon as there is room. `CAUSEWAY_TEST_DISK_FAULTS` sets how many
//! calls of each kind fail, each in its own run; the default is a sample.

mod bound;
mod calls;
mod damage;
mod deleted;
mod disk;
mod file_systems;
mod full;
mod reserve;
mod room;

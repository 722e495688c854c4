//! Damaged, deleted and foreign files in a data directory. tests/system has failing system calls and full disks.

mod damage;
mod deleted;
mod file_systems;

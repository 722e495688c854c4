//! A node as its operators use it: commands, backups, metrics, logs and traces.

mod archive;
mod backup;
mod backup_age;
mod commands;
mod exports;
mod findings;
mod first_steps;
mod metrics;
mod processes;
mod undo;

//! Migration: the formats of a data directory, and when a directory is upgraded from one format to the next.
//!
//! A new directory starts in the *base format*, which is the newest format of the previous release. An older directory is upgraded to
//! the base format when it is opened. So the previous release can open every directory, and a node can roll back.
//!
//! A directory leaves the base format only when it stores a compressed table, or a *form* (a kind of op or record) that a newer
//! protocol has introduced. No node writes either until all members speak the protocol that came with it. Other code only says what
//! its data needs, and never names a format.
//!
//! Raising the format rewrites only the identity file. [`elements`] and [`reap_index`] rewrite old records in the background.

pub(super) mod elements;
pub(super) mod reap_index;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

use causeway_protocol::format::FormatError;
use causeway_protocol::format::identity::{self, StoredIdentity};
use causeway_protocol::replica::{CacheSettings, DatabaseSet};
use causeway_protocol::types::MinProtocol;

use super::DiskStorage;
use super::directory::{IDENTITY, LockedDirectory};
use crate::{OpenError, StorageError};

/// The oldest format that can be opened. In that format, the log was never trimmed, and no state transfer has replaced the directory
/// of the keys.
pub(super) const OLDEST_FORMAT: u32 = 3;

/// A format that an open directory can have.
struct DirectoryFormat {
    number: u32,
    /// The newest protocol version whose kinds of ops and records the directory may hold.
    protocol: MinProtocol,
    /// The oldest release that opens the directory.
    first_release: &'static str,
}

/// The *base format*, which is the newest format of the previous release, and all later formats in order.
const FORMATS: &[DirectoryFormat] =
    &[DirectoryFormat { number: 12, protocol: MinProtocol::V8, first_release: "0.8.0" }, COMPRESSED];
/// The oldest format that may hold compressed tables.
const COMPRESSED: DirectoryFormat = DirectoryFormat { number: 13, protocol: MinProtocol::V8, first_release: "0.9.0" };
/// A node that speaks this version of the protocol opens the format [`COMPRESSED`].
const PROTOCOL_OF_COMPRESSED: u32 = 9;

pub(super) const BASE_FORMAT: u32 = FORMATS[0].number;
pub(super) const NEWEST_FORMAT: u32 = FORMATS[FORMATS.len() - 1].number;

/// Returns the oldest of `formats` that can hold the kinds of ops and records of the protocol version `needed`.
fn format_for(formats: &[DirectoryFormat], needed: MinProtocol) -> &DirectoryFormat {
    formats.iter().find(|format| format.protocol >= needed).expect("the newest format holds the forms of all protocols")
}

/// Returns the newest protocol version whose kinds of ops and records a directory of format `number` may hold.
fn held_protocol(formats: &[DirectoryFormat], number: u32) -> MinProtocol {
    formats.iter().rfind(|format| format.number <= number).unwrap_or(&formats[0]).protocol
}

/// The protocol versions that a store remembers for its own data and for its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredVersions {
    /// The newest protocol version whose kinds of ops and records the store may hold. It exceeds the version of the previous release
    /// only after the store has received an op or a record that needs a newer one.
    pub held: MinProtocol,
    /// For each peer that this node has heard from, by address: the newest protocol version that the peer last reported.
    pub peers: BTreeMap<String, u32>,
}

impl DiskStorage {
    pub fn versions(&self) -> StoredVersions {
        let identity = self.generations.directory.identity.lock();
        let peers = identity.peer_versions.clone();
        StoredVersions { held: held_protocol(FORMATS, identity.format), peers }
    }

    /// Sets the newest version of the protocol that all members speak.
    pub fn set_common_protocol(&self, version: u32) {
        let may_compress = self.generations.options.compresses_tables && version >= PROTOCOL_OF_COMPRESSED;
        self.generations.directory.may_begin_compression.store(may_compress, Relaxed);
    }

    /// Replaces [`StoredVersions::peers`], durably.
    pub fn store_peer_versions(&self, peers: BTreeMap<String, u32>) -> Result<(), StorageError> {
        Ok(self.generations.directory.update(|identity| identity.peer_versions = peers)?)
    }

    /// Returns the settings for cache databases that each peer last reported, by the peer's address.
    pub fn peer_caches(&self) -> BTreeMap<String, CacheSettings> {
        let identity = self.generations.directory.identity.lock();
        let settings = |(address, bits): (&String, &u16)| {
            let max_bytes = identity.peer_cache_bytes.get(address).copied().unwrap_or(0);
            (address.clone(), CacheSettings { databases: DatabaseSet(*bits), max_bytes })
        };
        identity.peer_caches.iter().map(settings).collect()
    }

    /// Replaces the [`peer_caches`](Self::peer_caches), durably.
    pub fn store_peer_caches(&self, peers: BTreeMap<String, CacheSettings>) -> Result<(), StorageError> {
        let with_limit = peers.iter().filter(|(_, caches)| caches.max_bytes > 0);
        Ok(self.generations.directory.update(|identity| {
            identity.peer_caches = peers.iter().map(|(address, it)| (address.clone(), it.databases.0)).collect();
            identity.peer_cache_bytes = with_limit.map(|(address, it)| (address.clone(), it.max_bytes)).collect();
        })?)
    }

    /// Returns the session databases that each peer last reported, by the peer's address.
    pub fn peer_sessions(&self) -> BTreeMap<String, DatabaseSet> {
        let identity = self.generations.directory.identity.lock();
        identity.peer_sessions.iter().map(|(address, bits)| (address.clone(), DatabaseSet(*bits))).collect()
    }

    /// Durably replaces the stored list of [each peer's session databases](Self::peer_sessions).
    pub fn store_peer_sessions(&self, peers: BTreeMap<String, DatabaseSet>) -> Result<(), StorageError> {
        let named = peers.into_iter().filter(|(_, sessions)| !sessions.is_empty());
        let bits = named.map(|(address, sessions)| (address, sessions.0)).collect();
        Ok(self.generations.directory.update(|identity| identity.peer_sessions = bits)?)
    }
}

/// Decodes the identity file of the directory at `path`. Rejects a format that this release can't open.
pub(super) fn read_identity(path: &Path, bytes: &[u8]) -> Result<StoredIdentity, OpenError> {
    let path = path.to_owned();
    match identity::decode(bytes) {
        Ok(StoredIdentity { format: found @ ..OLDEST_FORMAT, .. }) => {
            Err(OpenError::OldFormat { path, found, oldest: OLDEST_FORMAT })
        }
        Ok(stored) if stored.format <= NEWEST_FORMAT => Ok(stored),
        Ok(newer) => Err(OpenError::NewerFormat { path, found: newer.format, newest: NEWEST_FORMAT }),
        Err(FormatError::Version { found, .. }) => {
            Err(OpenError::NewerFormat { path, found: found.into(), newest: NEWEST_FORMAT })
        }
        Err(other) => Err(OpenError::Damaged { problem: format!("{}: {other}", path.join(IDENTITY).display()), path }),
    }
}

impl LockedDirectory {
    /// Raises an older directory to the base format, the newest format of the previous release. Call before any file of the store is
    /// written.
    pub(super) fn allow_writes(&self) -> io::Result<()> {
        self.raise_format(&FORMATS[0])
    }

    /// Raises the directory's format, if necessary, so that it may hold the kinds of ops and records of the protocol version
    /// `needed`. Call before an op or a sibling is written.
    pub(super) fn allow(&self, needed: MinProtocol) -> io::Result<()> {
        self.raise_format(format_for(FORMATS, needed))
    }

    /// Whether new tables are compressed. Once one is, all later ones are: the compactor takes the size of some tables as the space
    /// that their compaction needs.
    pub(super) fn compresses_tables(&self) -> bool {
        self.may_begin_compression.load(Relaxed) || self.identity.lock().format >= COMPRESSED.number
    }

    /// Raises the directory's format, if necessary. Call before a compressed table is written.
    pub(super) fn allow_compressed_tables(&self) -> io::Result<()> {
        self.raise_format(&COMPRESSED)
    }

    /// Raises the directory to `format`. Does nothing if the directory already has this format or a newer one.
    ///
    /// The log line tells an operator that a rollback is no longer possible. A new node has no release to roll back to, and logs nothing.
    fn raise_format(&self, format: &DirectoryFormat) -> io::Result<()> {
        let DirectoryFormat { number: to, first_release, .. } = *format;
        let from = self.identity.lock().format;
        if from < to {
            self.update(|identity| identity.format = identity.format.max(to))?;
            if !self.was_unused {
                tracing::info!(
                    from,
                    to,
                    "raised the format of the data directory: releases before {first_release} can't open it"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::replica::Protocol;
    use causeway_protocol::types::MinProtocol::{V1, V5, V7, V8};

    use super::*;

    /// If the base format held a newer protocol, a new node would write forms that its peers can't read.
    #[test]
    fn base_format_holds_only_forms_that_the_previous_release_reads() {
        assert!(held_protocol(FORMATS, BASE_FORMAT) as u32 <= Protocol::OWN.oldest);
    }

    #[test]
    fn only_a_form_of_a_newer_protocol_needs_a_newer_format() {
        let formats = [
            DirectoryFormat { number: 11, protocol: V7, first_release: "0.6.0" },
            DirectoryFormat { number: 12, protocol: V8, first_release: "0.8.0" },
        ];
        assert_eq!([V1, V5, V7, V8].map(|needed| format_for(&formats, needed).number), [11, 11, 11, 12]);
        assert_eq!([3, 11, 12].map(|number| held_protocol(&formats, number)), [V7, V7, V8]);
    }
}

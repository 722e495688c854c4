//! Migration: the formats of a data directory, and when a directory rises from one to the next.
//!
//! A directory has the lowest format that its data needs, so that an older release can open it until then. Other code says what
//! it is about to write, and names no format. Most formats only allow more, so raising them rewrites just the identity file.
//! [`elements`] and [`removals`] rewrite records.

pub(super) mod elements;
pub(super) mod removals;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use causeway_protocol::format::FormatError;
use causeway_protocol::format::identity::{self, StoredIdentity};
use causeway_protocol::replica::{CacheSettings, DatabaseSet};
use causeway_protocol::types::MinProtocol;

use super::DiskStorage;
use super::directory::{IDENTITY, LockedDirectory};
use crate::{OpenError, StorageError};

/// The oldest format that can be opened. Its log was never trimmed, and its keys had one generation.
pub(super) const OLDEST_FORMAT: u32 = 3;
/// The least format of an open directory.
pub(super) const BASE_FORMAT: u32 = 4;
/// Adds [out-of-line values](super::values::out_of_line).
const OUT_OF_LINE_FORMAT: u32 = 5;
/// Adds binary values, expiries, counters and maps.
const PROTOCOL_3_FORMAT: u32 = 6;
/// Adds [values in files of the log](super::values::value_files).
const POINTER_FORMAT: u32 = 7;
/// Adds records of elements, and the other forms of protocol 4.
const PROTOCOL_4_FORMAT: u32 = 8;
/// Adds the forms of protocol 5.
const PROTOCOL_5_FORMAT: u32 = 9;
/// Adds the [journal](super::journal), evictions, and commits without a sync. An older release would write without the group, and
/// leave a journal that seems valid.
const PROTOCOL_6_FORMAT: u32 = 10;
/// Adds the forms of protocol 7.
const PROTOCOL_7_FORMAT: u32 = 11;
/// Adds births, and the log's notes on ended keys.
const PROTOCOL_8_FORMAT: u32 = 12;
pub(super) const NEWEST_FORMAT: u32 = PROTOCOL_8_FORMAT;

/// Returns the oldest release that opens a format.
fn first_release_with(format: u32) -> &'static str {
    match format {
        ..=BASE_FORMAT => "0.1.0",
        OUT_OF_LINE_FORMAT..=POINTER_FORMAT => "0.2.0",
        PROTOCOL_4_FORMAT => "0.3.0",
        PROTOCOL_5_FORMAT => "0.4.0",
        PROTOCOL_6_FORMAT => "0.5.0",
        PROTOCOL_7_FORMAT => "0.6.0",
        PROTOCOL_8_FORMAT.. => "0.8.0",
    }
}

/// What a store remembers about the versions in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredVersions {
    /// The newest version that an op or sibling in the store has ever needed.
    pub held: MinProtocol,
    /// For the address of each peer that was heard, the newest version of the protocol that it last spoke.
    pub peers: BTreeMap<String, u32>,
}

impl DiskStorage {
    pub fn versions(&self) -> StoredVersions {
        let identity = self.generations.directory.identity.lock();
        let peers = identity.peer_versions.clone();
        StoredVersions { held: held_protocol(&identity), peers }
    }

    /// Replaces [`StoredVersions::peers`], durably.
    pub fn store_peer_versions(&self, peers: BTreeMap<String, u32>) -> Result<(), StorageError> {
        Ok(self.generations.directory.update(|identity| identity.peer_versions = peers)?)
    }

    /// Returns what the peer at each address last reported of its caches.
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

    /// Returns the session databases that the peer at each address last named.
    pub fn peer_sessions(&self) -> BTreeMap<String, DatabaseSet> {
        let identity = self.generations.directory.identity.lock();
        identity.peer_sessions.iter().map(|(address, bits)| (address.clone(), DatabaseSet(*bits))).collect()
    }

    /// Replaces the [`peer_sessions`](Self::peer_sessions), durably.
    pub fn store_peer_sessions(&self, peers: BTreeMap<String, DatabaseSet>) -> Result<(), StorageError> {
        let named = peers.into_iter().filter(|(_, sessions)| !sessions.is_empty());
        let bits = named.map(|(address, sessions)| (address, sessions.0)).collect();
        Ok(self.generations.directory.update(|identity| identity.peer_sessions = bits)?)
    }
}

fn held_protocol(identity: &StoredIdentity) -> MinProtocol {
    match identity.format {
        PROTOCOL_8_FORMAT.. => MinProtocol::V8,
        PROTOCOL_7_FORMAT => MinProtocol::V7,
        PROTOCOL_5_FORMAT.. => MinProtocol::V5,
        PROTOCOL_4_FORMAT => MinProtocol::V4,
        PROTOCOL_3_FORMAT.. if !identity.is_plain => MinProtocol::V3,
        _ => MinProtocol::V1,
    }
}

/// Decodes the identity file of the directory at `path`. Refuses a format that this release can't open.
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
    /// Must be called before any file of the store is written.
    pub(super) fn allow_writes(&self) -> io::Result<()> {
        self.raise_format(BASE_FORMAT)
    }

    /// Must be called before an op or a sibling is written that needs this version of the protocol.
    pub(super) fn allow(&self, needed: MinProtocol) -> io::Result<()> {
        match needed {
            MinProtocol::V1 => Ok(()),
            MinProtocol::V8 => self.raise_format(PROTOCOL_8_FORMAT),
            MinProtocol::V7 => self.raise_format(PROTOCOL_7_FORMAT),
            MinProtocol::V5 => self.raise_format(PROTOCOL_5_FORMAT),
            MinProtocol::V4 => self.raise_format(PROTOCOL_4_FORMAT),
            MinProtocol::V3 => {
                self.raise_format(PROTOCOL_3_FORMAT)?;
                let is_plain = self.identity.lock().is_plain;
                if is_plain { self.update(|identity| identity.is_plain = false) } else { Ok(()) }
            }
        }
    }

    /// Must be called before the journal is written.
    pub(super) fn allow_journal(&self) -> io::Result<()> {
        self.raise_format(PROTOCOL_6_FORMAT)
    }

    /// Must be called before a commit skips its sync, or has an eviction.
    pub(super) fn allow_caches(&self) -> io::Result<()> {
        self.raise_format(PROTOCOL_6_FORMAT)
    }

    /// Returns whether values may get records of their own.
    pub(super) fn allow_own_records(&self) -> bool {
        self.allow_out_of_line(OUT_OF_LINE_FORMAT)
    }

    /// Returns whether records may point into files of the log.
    pub(super) fn allow_pointers(&self) -> bool {
        self.has_hard_links() && self.allow_out_of_line(POINTER_FORMAT)
    }

    /// Raises the format for out-of-line values, and returns whether they may be written. They only save time, so a directory
    /// from an older release never leaves [`BASE_FORMAT`] for them: that release could no longer open it.
    fn allow_out_of_line(&self, needed: u32) -> bool {
        let StoredIdentity { format, began_empty, .. } = *self.identity.lock();
        (format > BASE_FORMAT || began_empty) && self.raise_format(needed).is_ok()
    }

    /// Raises the format to at least `to`.
    fn raise_format(&self, to: u32) -> io::Result<()> {
        let from = self.identity.lock().format;
        if from < to {
            self.update(|identity| {
                identity.is_plain |= identity.format < PROTOCOL_3_FORMAT && to == POINTER_FORMAT;
                identity.format = identity.format.max(to);
            })?;
            let release = first_release_with(to);
            tracing::info!(
                from,
                to,
                "raised the format of the data directory: releases before {release} can't open it"
            );
        }
        Ok(())
    }
}

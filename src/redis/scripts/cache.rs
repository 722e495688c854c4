//! Compiled scripts, by the SHA-1 of their text.
//!
//! A client that has sent `SCRIPT LOAD` may rely on `EVALSHA`, also in a transaction, where it can't recover from
//! `NOSCRIPT`. So these scripts have a large cache of their own. That cache evicts instead of refusing a script:
//! otherwise, an application that loads a new script for each call would break all other applications.

use std::sync::{Arc, Once};

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::compiler::compile_script;
use super::counters::IncrementedKeys;
use crate::error::{Result, error, shown};

const LOADED_BYTES: u64 = 24 << 20;
const EVALUATED_BYTES: u64 = 4 << 20;
/// The memory of a cached script, without its bytecode.
const ENTRY_BYTES: usize = 256;

/// The hexadecimal digits of a SHA-1, in lower case.
pub(crate) type Sha = [u8; 40];

pub(crate) fn sha_of(bytes: &[u8]) -> Sha {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    let nibble = |at: usize| hash.as_ref()[at / 2] >> (4 - at % 2 * 4) & 15;
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(nibble(at))])
}

pub(crate) struct Script {
    pub(crate) sha: Sha,
    /// The script's text. Only a node with ordered databases keeps it, because the primary may ask for it.
    pub(crate) source: Option<Box<[u8]>>,
    pub(crate) bytecode: Box<[u8]>,
    pub(crate) shebang: Option<Shebang>,
    pub(crate) incremented: IncrementedKeys,
}

/// The flags of a script's shebang line (`#!lua flags=…`) that affect this server.
#[derive(Clone, Copy)]
pub(crate) struct Shebang {
    pub(crate) writes: bool,
    pub(crate) allows_oom: bool,
    pub(crate) allows_shards: bool,
    pub(crate) allows_several_slots: bool,
}

impl Script {
    pub(crate) fn compile(sha: Sha, source: &[u8], keeps_source: bool) -> Result<Self> {
        let (shebang, body) = if source.starts_with(b"#!") {
            let (shebang, body) =
                source.split_at(memchr::memchr(b'\n', source).ok_or(error("Invalid script shebang"))?);
            (Some(parse_shebang(&String::from_utf8_lossy(shebang))?), body)
        } else {
            (None, source)
        };
        let bytecode = compile_script(body)
            .map_err(|text| format!("Error compiling script (new function): user_script:{text:.512}"))?;
        let source = keeps_source.then(|| source.into());
        Ok(Self { sha, source, bytecode: bytecode.into(), shebang, incremented: IncrementedKeys::of(body) })
    }

    fn memory_bytes(&self) -> usize {
        ENTRY_BYTES + self.bytecode.len() + self.source.as_ref().map_or(0, |source| source.len())
    }
}

fn parse_shebang(line: &str) -> Result<Shebang> {
    let mut words = line.split_ascii_whitespace();
    let mut shebang = Shebang { writes: true, allows_oom: false, allows_shards: true, allows_several_slots: false };
    let unexpected = |what: &str, word: &str| format!("{what}: {}", shown(word.as_bytes()));
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(unexpected("Unexpected engine in script shebang", engine).into());
    }
    for word in words {
        let flags = word.strip_prefix("flags=").ok_or_else(|| unexpected("Unknown lua shebang option", word))?;
        for flag in flags.split(',').filter(|_| !flags.is_empty()) {
            match flag {
                "no-writes" => shebang.writes = false,
                "allow-oom" => shebang.allows_oom = true,
                "no-cluster" => shebang.allows_shards = false,
                "allow-cross-slot-keys" => shebang.allows_several_slots = true,
                "allow-stale" => {}
                _ => return Err(unexpected("Unexpected flag in script shebang", flag).into()),
            }
        }
    }
    Ok(shebang)
}

#[derive(Clone)]
struct ScriptWeigher;

impl Weighter<Sha, Arc<Script>> for ScriptWeigher {
    fn weight(&self, _: &Sha, script: &Arc<Script>) -> u64 {
        script.memory_bytes() as u64
    }
}

/// A cache of scripts with a size limit in bytes. When it is full, it first evicts the scripts that were used only once.
type BoundedScripts = Cache<Sha, Arc<Script>, ScriptWeigher>;

fn bounded(bytes: u64) -> BoundedScripts {
    // The cache divides its capacity among its internal shards. Use only one, so that even the largest script fits.
    let mut options = OptionsBuilder::new();
    options.shards(1).estimated_items_capacity(1_024).weight_capacity(bytes);
    let options = options.build().expect("the options are valid");
    Cache::with_options(options, ScriptWeigher, DefaultHashBuilder::default(), DefaultLifecycle::default())
}

pub(crate) struct ScriptCache {
    loaded: BoundedScripts,
    evaluated: BoundedScripts,
}

impl Default for ScriptCache {
    fn default() -> Self {
        Self { loaded: bounded(LOADED_BYTES), evaluated: bounded(EVALUATED_BYTES) }
    }
}

impl ScriptCache {
    /// Finds a script by the hexadecimal digits of its SHA-1, in any letter case.
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Arc<Script>> {
        let sha = Sha::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase());
        // Look in `evaluated` first: `pin` moves scripts from there to `loaded`, so this order finds a script even while another
        // thread moves it.
        self.evaluated.get(&sha).or_else(|| self.loaded.get(&sha))
    }

    pub(crate) fn insert(&self, script: Arc<Script>) {
        self.evaluated.insert(script.sha, script);
    }

    /// Moves a script to the cache for `SCRIPT LOAD`, where no script of `EVAL` displaces it.
    pub(crate) fn pin(&self, script: &Arc<Script>) {
        static WARNING: Once = Once::new();
        if self.loaded.weight() + script.memory_bytes() as u64 > LOADED_BYTES {
            WARNING.call_once(|| {
                tracing::warn!(
                    "loaded scripts fill their cache, so unused ones are dropped: pass values in ARGV, not in the text"
                );
            });
        }
        self.loaded.insert(script.sha, script.clone());
        self.evaluated.remove(&script.sha);
    }

    pub(crate) fn clear(&self) {
        self.loaded.clear();
        self.evaluated.clear();
    }

    pub(crate) fn count(&self) -> usize {
        self.loaded.len() + self.evaluated.len()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.loaded.weight() + self.evaluated.weight()
    }
}

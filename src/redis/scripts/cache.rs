//! Compiled scripts, by the SHA-1 of their text.

use std::sync::Arc;

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::counters::IncrementedKeys;
use super::libraries::compiler;
use crate::redis::error::{Result, error, shown};

const CACHE_BYTES: usize = 4 << 20;
/// The memory of a cached script, without its bytecode.
const ENTRY_BYTES: usize = 256;

/// Begins the first line of each script. With their arguments as locals, scripts can share read-only globals. It also makes
/// the compiler ignore comments such as `--!optimize 2`.
const PREAMBLE: &[u8] = b"local KEYS, ARGV = ...; ";

/// The hexadecimal digits of a SHA-1, in lower case.
pub(super) type Sha = [u8; 40];

pub(super) fn sha_of(bytes: &[u8]) -> Sha {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    let nibble = |at: usize| hash.as_ref()[at / 2] >> (4 - at % 2 * 4) & 15;
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(nibble(at))])
}

pub(in crate::redis) struct Script {
    pub(in crate::redis) sha: Sha,
    pub(super) bytecode: Box<[u8]>,
    /// Whether it writes, by its shebang. `None` if it has none.
    pub(super) writes: Option<bool>,
    pub(super) incremented: IncrementedKeys,
}

impl Script {
    pub(super) fn compile(sha: Sha, source: &[u8]) -> Result<Self> {
        let (writes, body) = if source.starts_with(b"#!") {
            let (shebang, body) =
                source.split_at(memchr::memchr(b'\n', source).ok_or(error("Invalid script shebang"))?);
            (Some(declares_writes(&String::from_utf8_lossy(shebang))?), body)
        } else {
            (None, source)
        };
        // Folding of constants can make a thousand times as much bytecode as text, and its calls of built-in functions
        // don't check the time.
        let bytecode = compiler().set_optimization_level(0).compile([PREAMBLE, body].concat()).map_err(|error| {
            let text = if let mlua::Error::SyntaxError { message, .. } = error { message } else { error.to_string() };
            format!("Error compiling script (new function): user_script:{text:.512}")
        })?;
        Ok(Self { sha, bytecode: bytecode.into(), writes, incremented: IncrementedKeys::of(body) })
    }
}

fn declares_writes(shebang: &str) -> Result<bool> {
    let (mut words, mut writes) = (shebang.split_ascii_whitespace(), true);
    let unexpected = |what: &str, word: &str| format!("{what}: {}", shown(word.as_bytes()));
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(unexpected("Unexpected engine in script shebang", engine).into());
    }
    for word in words {
        let flags = word.strip_prefix("flags=").ok_or_else(|| unexpected("Unknown lua shebang option", word))?;
        for flag in flags.split(',').filter(|_| !flags.is_empty()) {
            match flag {
                "no-writes" => writes = false,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(unexpected("Unexpected flag in script shebang", flag).into()),
            }
        }
    }
    Ok(writes)
}

#[derive(Clone)]
struct ScriptWeigher;

impl Weighter<Sha, Arc<Script>> for ScriptWeigher {
    fn weight(&self, _: &Sha, script: &Arc<Script>) -> u64 {
        (ENTRY_BYTES + script.bytecode.len()) as u64
    }
}

/// When it is full, it first drops scripts that were not used again.
pub(in crate::redis) struct ScriptCache(Cache<Sha, Arc<Script>, ScriptWeigher>);

impl Default for ScriptCache {
    fn default() -> Self {
        // With one shard, the largest script fits.
        let mut options = OptionsBuilder::new();
        options.shards(1).estimated_items_capacity(1_024).weight_capacity(CACHE_BYTES as u64);
        let options = options.build().expect("the options are valid");
        Self(Cache::with_options(options, ScriptWeigher, DefaultHashBuilder::default(), DefaultLifecycle::default()))
    }
}

impl ScriptCache {
    /// Takes the digits in any letter case.
    pub(in crate::redis) fn find(&self, sha: &[u8]) -> Option<Arc<Script>> {
        self.0.get(&Sha::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase()))
    }

    pub(super) fn insert(&self, script: Arc<Script>) {
        self.0.insert(script.sha, script);
    }

    pub(in crate::redis) fn clear(&self) {
        self.0.clear();
    }

    pub(in crate::redis) fn count(&self) -> usize {
        self.0.len()
    }

    pub(in crate::redis) fn memory_bytes(&self) -> u64 {
        self.0.weight()
    }
}

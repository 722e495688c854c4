//! Compiles a script into the cache, within the limits of time and memory.

use std::sync::Arc;

use super::run::limit_error;
use crate::commands::Call;
use crate::error::{NO_SETTING, Result, over_limit};
use crate::limits::permit::BatchPermit;
use crate::retry::BatchDemand;
use crate::scripts::cache::{Script, sha_of};
use crate::scripts::compiler::MAX_SOURCE_BYTES;
use crate::scripts::limits::StopReason;
use crate::server::ServerState;

/// A longer script needs a long permit to be compiled.
const MAX_SHORT_SOURCE_BYTES: usize = 8 << 10;
/// A longer script also needs the large permit, because the compiler can take 170 times as much memory as the text.
const MAX_ORDINARY_SOURCE_BYTES: usize = 64 << 10;

/// Returns the script with this text. Compiles and caches it if the cache lacks it.
pub(crate) fn load(call: &Call, source: &[u8]) -> Result<Arc<Script>> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(over_limit(MAX_SOURCE_BYTES, "bytes in a script", NO_SETTING));
    }
    let cache = &call.server.scripts.cache;
    let sha = sha_of(source);
    if let Some(script) = cache.find(&sha) {
        return Ok(script);
    }
    if source.len() > MAX_SHORT_SOURCE_BYTES {
        call.supervisor.require_long()?;
    }
    let max_memory_bytes = call.server.options.limits.scripts.memory_bytes;
    if source.len() > MAX_ORDINARY_SOURCE_BYTES && call.supervisor.take_script_memory() < max_memory_bytes {
        return Err(BatchDemand::LARGE.into());
    }
    if call.transaction.is_some_and(|began| began.elapsed() > call.supervisor.script_time()) {
        return Err(limit_error(call, StopReason::Time));
    }
    let script = Arc::new(Script::compile(sha, source, call.server.forwarding.is_on())?);
    cache.insert(script.clone());
    Ok(script)
}

/// Compiles and caches a script outside of a batch. Ignores an invalid script: the command that runs it gets the error.
pub(crate) async fn precompile(server: &ServerState, source: &[u8], pins: bool) {
    if source.len() > MAX_SOURCE_BYTES {
        return;
    }
    let cache = &server.scripts.cache;
    let sha = sha_of(source);
    let mut script = cache.find(&sha);
    if script.is_none() {
        let mut permit = BatchPermit::default();
        if source.len() > MAX_ORDINARY_SOURCE_BYTES {
            server.permits.wait_for_large(&mut permit, server.options.limits.scripts.memory_bytes).await;
        }
        let source = source.to_vec();
        let compiled = server.scripts.thread.run(move || Script::compile(sha, &source, true).ok()).await;
        script = compiled.flatten().map(Arc::new).inspect(|script| cache.insert(script.clone()));
    }
    if let Some(script) = script.filter(|_| pins) {
        cache.pin(&script);
    }
}

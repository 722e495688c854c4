//! DNS lookup by the system's resolver, without a cache. Containers can change or swap their addresses when they are reconnected.
//! With a cache, a node would keep calling the wrong peer.

use std::net::ToSocketAddrs;
use std::thread;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::{Semaphore, oneshot};

/// The maximum number of concurrent lookups, for all senders together. The system's call can't be cancelled, so a lookup that
/// hangs outlives its connection attempt. Each lookup has its own thread, so that nothing waits for it, not even the exit of the
/// process. At this limit, attempts fail at once until some lookups have ended.
const MAX_LOOKUPS: usize = 128;
static FREE_LOOKUPS: Semaphore = Semaphore::const_new(MAX_LOOKUPS);

pub(super) struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let permit = FREE_LOOKUPS.try_acquire();
        Box::pin(async move {
            let permit = permit.map_err(|_| format!("{MAX_LOOKUPS} DNS lookups are still in progress"))?;
            let (reply, found) = oneshot::channel();
            let look_up = move || {
                let _permit = permit;
                // The connection attempt that wanted the addresses may have been cancelled.
                let _ = reply.send((name.as_str(), 0).to_socket_addrs());
            };
            thread::Builder::new().name("look-up".to_owned()).spawn(look_up)?;
            let addresses: Addrs = Box::new(found.await??);
            Ok(addresses)
        })
    }
}

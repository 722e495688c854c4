//! Name look-up by the system, anew for every connection. Addresses change and swap when containers are reconnected:
//! with a cache, a node would go on talking to the wrong node.

use std::net::ToSocketAddrs;
use std::thread;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::{Semaphore, oneshot};

/// How many look-ups may run at once, for all senders. The system's call can't be stopped, so a look-up that hangs
/// outlives its attempt. Each has its own thread, so that nothing waits for it, not even the end of the process. Beyond
/// this limit, attempts fail at once until some look-ups have ended.
const MAX_LOOKUPS: usize = 128;
static FREE_LOOKUPS: Semaphore = Semaphore::const_new(MAX_LOOKUPS);

pub(super) struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let permit = FREE_LOOKUPS.try_acquire();
        Box::pin(async move {
            let permit = permit.map_err(|_| format!("{MAX_LOOKUPS} look-ups have not ended yet"))?;
            let (reply, found) = oneshot::channel();
            let look_up = move || {
                let _permit = permit;
                // The attempt that needed this may have been given up.
                let _ = reply.send((name.as_str(), 0).to_socket_addrs());
            };
            thread::Builder::new().name("look-up".to_owned()).spawn(look_up)?;
            let addresses: Addrs = Box::new(found.await??);
            Ok(addresses)
        })
    }
}

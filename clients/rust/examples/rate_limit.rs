//! A rate limit. This call counts one request of ada, who may make 100 in each window of 60 seconds:
//!
//!     cargo run --example rate_limit -- ada 100 60 http://127.0.0.1:8000
//!
//! Each window has its own counter, which expires. A node decides by the requests that it knows, so during a partition
//! each side allows the rest of the limit. Afterwards every node has the exact count.

use std::env;
use std::error::Error;
use std::num::NonZeroU64;
use std::time::{Duration, UNIX_EPOCH};

use causeway_client::{Client, Values, WriteOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [user, limit, seconds, nodes @ ..] = arguments.as_slice() else {
        return Err("usage: rate_limit USER LIMIT SECONDS URL...".into());
    };
    let (limit, seconds): (i128, NonZeroU64) = (limit.parse()?, seconds.parse()?);
    let key = format!("rates/{user}/{}", UNIX_EPOCH.elapsed()?.as_secs() / seconds);
    let options = WriteOptions::new().ttl(Duration::from_secs(seconds.get()));
    let written = Client::new(nodes)?.session().write(Values::new().add(&key, 1), options).await?;
    println!("{}", if written.sums[&key] <= limit { "allowed" } else { "denied" });
    Ok(())
}

//! Shows who is present. Everybody reports regularly to a near node, even if it is cut off.
//!
//!     cargo run --example presence -- say ada 60 http://127.0.0.1:8000
//!     cargo run --example presence -- who http://127.0.0.1:8001
//!     cargo run --example presence -- leave ada http://127.0.0.1:8000
//!
//! Each person has a key that expires after the given seconds, so a person who stops reporting disappears. A report is
//! a write, not a touch: it must win against a concurrent `leave` at another node.

use std::env;
use std::error::Error;
use std::time::Duration;

use causeway_client::{Client, Values, WriteOptions};
use futures_util::TryStreamExt;

const PREFIX: &str = "presence/";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["say", name, seconds, nodes @ ..] => {
            let options = WriteOptions::new().ttl(Duration::from_secs(seconds.parse()?));
            Client::new(nodes)?.session().write(Values::new().set(format!("{PREFIX}{name}"), "here"), options).await?;
        }
        ["leave", name, nodes @ ..] => {
            Client::new(nodes)?.session().delete(format!("{PREFIX}{name}")).await?;
        }
        ["who", nodes @ ..] => {
            let keys: Vec<String> = Client::new(nodes)?.session().keys(PREFIX).try_collect().await?;
            let names: Vec<&str> = keys.iter().filter_map(|key| key.strip_prefix(PREFIX)).collect();
            println!("{}", if names.is_empty() { "nobody".to_owned() } else { names.join(", ") });
        }
        _ => return Err("usage: presence say NAME SECONDS|leave NAME|who URL...".into()),
    }
    Ok(())
}

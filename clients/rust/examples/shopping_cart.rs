//! A shopping cart that survives a partition: afterwards it has the items that were added on either side.
//!
//!     cargo run --example shopping_cart -- add tea http://127.0.0.1:8000
//!     cargo run --example shopping_cart -- show http://127.0.0.1:8000 http://127.0.0.1:8001
//!     cargo run --example shopping_cart -- remove tea http://127.0.0.1:8001
//!     cargo run --example shopping_cart -- clear http://127.0.0.1:8001
//!
//! The cart is a prefix, and each item is a counter with its quantity. So no merge function is needed. If one node
//! removes an item while another one adds it, the item stays, with the whole quantity that was added at that node.

use std::env;
use std::error::Error;

use causeway_client::{Client, Item};
use futures_util::TryStreamExt;

const CART: &str = "carts/7/";
const USAGE: &str = "usage: shopping_cart show|add ITEM|remove ITEM|clear URL...";

fn describe(item: Item) -> String {
    let name = &item.key[CART.len()..];
    match item.text() {
        Some("1") | None => name.to_owned(),
        Some(quantity) => format!("{name} x{quantity}"),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let first_url = arguments.iter().position(|argument| argument.contains("://"));
    let (action, nodes) = arguments.split_at(first_url.ok_or(USAGE)?);
    let mut session = Client::new(nodes)?.session();
    match action {
        ["add", item] => _ = session.add(format!("{CART}{item}"), 1).await?,
        ["remove", item] => _ = session.delete(format!("{CART}{item}")).await?,
        ["clear"] => _ = session.delete_prefix(CART).await?,
        ["show"] => {}
        _ => return Err(USAGE.into()),
    }
    let items: Vec<String> = session.items(CART).map_ok(describe).try_collect().await?;
    println!("{}", if items.is_empty() { "nothing".to_owned() } else { items.join(", ") });
    Ok(())
}

//! The stock of a shop, with one counter for each item.
//!
//!     cargo run --example stock -- receive tea 10 http://127.0.0.1:8000
//!     cargo run --example stock -- sell tea http://127.0.0.1:8001
//!     cargo run --example stock -- show tea http://127.0.0.1:8002
//!
//! Every sale is counted, but two nodes can both sell the last piece. The stock is then negative: it shows how many
//! pieces the shop owes.

use std::env;
use std::error::Error;

use causeway_client::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let key = |item: &str| format!("stock/{item}");
    match arguments.as_slice() {
        ["receive", item, pieces, nodes @ ..] => {
            println!("{}", Client::new(nodes)?.session().add(key(item), pieces.parse()?).await?);
        }
        ["sell", item, nodes @ ..] => {
            // Take first and check afterwards: after a read, two buyers at one node could both get the last piece.
            let mut session = Client::new(nodes)?.session();
            if session.add(key(item), -1).await? >= 0 {
                println!("sold");
            } else {
                session.add(key(item), 1).await?;
                println!("sold out");
            }
        }
        ["show", item, nodes @ ..] => {
            println!("{}", Client::new(nodes)?.session().read(key(item)).await?.value().unwrap_or("0"));
        }
        _ => return Err("usage: stock receive ITEM PIECES|sell ITEM|show ITEM URL...".into()),
    }
    Ok(())
}

//! Runs the README's code against three nodes.

use std::collections::BTreeSet;
use std::error::Error as StdError;
use std::time::Duration;

use causeway_client::{Acks, Client, Error, Siblings, Values, WriteOptions};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;

use crate::nodes::Cluster;

const README: &str = include_str!("../../README.md");
const NODES: &str = r#"["http://127.0.0.1:8000", "http://127.0.0.1:8001", "http://127.0.0.1:8002"]"#;

/// One cart of any number: their items, a line each.
fn union<'a>(carts: impl Iterator<Item = &'a str>) -> String {
    let items: BTreeSet<&str> = carts.flat_map(str::lines).collect();
    items.into_iter().collect::<Vec<_>>().join("\n")
}

#[test]
fn readme_code_matches_this_file() {
    let here: BTreeSet<&str> = include_str!("readme.rs").lines().map(str::trim).collect();
    let blocks = README.split("```rust\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines: Vec<String> = blocks.flat_map(str::lines).map(|line| line.replace(NODES, "cluster.urls()")).collect();
    // The imports are at the top of this file.
    let missing: Vec<&String> =
        lines.iter().filter(|line| !line.starts_with("use ") && !here.contains(line.trim())).collect();
    assert!(lines.len() > 20 && missing.is_empty(), "{missing:#?}");
}

#[tokio::test]
async fn readme_code_runs() -> Result<(), Box<dyn StdError>> {
    let cluster = Cluster::start().await;
    let client = Client::new(cluster.urls())?;
    let mut session = client.session();
    session.write(Values::new().set("greeting", "hello").delete("old"), WriteOptions::new()).await?; // all or none
    println!("{:?}", session.read("greeting").await?.value());
    session.update("cart", |carts| union(carts.values().chain(["tea"]))).await?; // beside what others put in
    println!("{:?}", session.resolve("cart", |carts| union(carts.values())).await?);
    assert_eq!(session.read("cart").await?.value(), Some("tea"));

    let conflicts: Vec<Siblings> = session.conflicts("cart").try_collect().await?; // all keys that have several
    for siblings in conflicts {
        session.resolve(siblings.key, |carts| union(carts.values())).await?; // writes only where there are several
    }
    let options = WriteOptions::new().acks(Acks::Majority).wait(Duration::from_secs(5));
    let written = session.write(Values::new().set("order/7", "paid"), options).await?;
    println!("{} {:?}", written.enough, written.durable_on); // it is made in any case

    let half_hour = Duration::from_secs(30 * 60);
    session.write(Values::new().set("user/7/login", "ada"), WriteOptions::new().ttl(half_hour)).await?;
    assert!(session.touch("user/7/login", half_hour).await?); // false if the key has no value
    assert_eq!(session.add("user/7/visits", 1).await?, 1); // the sum at this node
    session.set_bytes("user/7/photo", [0xff, 0xd8]).await?;
    assert_eq!(session.read_bytes("user/7/photo").await?.value(), Some(&[0xff, 0xd8][..]));
    for item in session.items("user/7/").try_collect::<Vec<_>>().await? {
        println!("{} {:?} {:?} {}", item.key, item.text(), item.expires_at, item.counter);
    }
    assert_eq!(session.delete_prefix("user/7/").await?.keys, 3);

    {
        let mut elements = session.elements("user/7/profile");
        while let Some(element) = elements.try_next().await? {
            println!("{:?} {:?} {:?}", element.name_text(), element.value_text(), element.score);
        }
    }

    if let Err(Error::OutcomeUnknown(lost)) = session.set("order/7", "shipped").await {
        session.write(lost.values, WriteOptions::new().idempotency_key(lost.idempotency_key)).await?;
    }
    Ok(())
}

#[cfg(feature = "rustls")]
#[test]
fn readme_settings_build_a_client() -> Result<(), Box<dyn StdError>> {
    let certificates = causeway_testkit::Authority::new("one").pem();
    let client = Client::builder(["https://node0.example:8000", "https://node1.example:8000"])
        .timeout(Duration::from_secs(5))
        .token("secret") // sent as `Authorization: Bearer …`
        .root_certificates(certificates) // in PEM; else those that the system trusts
        .build()?;
    drop(client);
    Ok(())
}

/// Adds ten items to the cart, one by one, as the README does.
async fn write(client: Client, writer: usize) -> Result<BTreeSet<String>, Error> {
    let items: BTreeSet<String> = (0..10).map(|visit| format!("{writer}.{visit}")).collect();
    let mut session = client.session();
    for item in &items {
        session.update("cart", |carts| union(carts.values().chain([item.as_str()]))).await?;
    }
    Ok(items)
}

#[tokio::test]
async fn readme_update_survives_concurrency_and_partition() {
    let cluster = Cluster::start().await;
    let writers =
        |first| (first..first + 4).map(|writer| write(cluster.client_of(writer % 3), writer)).collect::<Vec<_>>();
    let mut wanted = try_join_all(writers(0)).await.unwrap();
    cluster.isolate(0);
    wanted.extend(try_join_all(writers(4)).await.unwrap());
    cluster.heal();
    cluster.until_equal(0).await;
    let merged = cluster.client().session().resolve("cart", |carts| union(carts.values())).await.unwrap().unwrap();
    assert_eq!(merged.lines().map(str::to_owned).collect::<BTreeSet<_>>(), wanted.into_iter().flatten().collect());
}

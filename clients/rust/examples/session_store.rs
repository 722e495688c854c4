//! A session store: `login USER URL...` prints a cookie for `page COOKIE URL...` and `logout COOKIE URL...`.
//! A page renews its session with a touch, which never undoes a log-out at another node.

use std::{env, error::Error, time::Duration};

use causeway_client::{Client, Values, WriteOptions};

const TTL: Duration = Duration::from_secs(30 * 60);
const USAGE: &str = "usage: session_store login USER|page COOKIE|logout COOKIE URL...";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [action, argument, nodes @ ..] = arguments.as_slice() else { return Err(USAGE.into()) };
    let client = Client::new(nodes)?;
    if action == "login" {
        let id = format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?);
        let mut session = client.session();
        session.write(Values::new().set(format!("sessions/{id}"), argument), WriteOptions::new().ttl(TTL)).await?;
        // The context makes any other node wait until it has the log-in.
        println!("{id}:{}", session.context().unwrap_or_default());
        return Ok(());
    }
    let (id, context) = argument.split_once(':').ok_or("not a cookie: log in first")?;
    let (key, mut session) = (format!("sessions/{id}"), client.session_from(context));
    match action.as_str() {
        "page" => {
            session.touch(&key, TTL).await?;
            println!("{}", session.read(&key).await?.value().unwrap_or("logged out"));
        }
        "logout" => drop(session.delete(&key).await?),
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

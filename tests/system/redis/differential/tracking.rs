//! A client that tracks keys gets the same replies and invalidations from both servers.

use causeway_testkit::Random;
use causeway_testkit::redis::{Client, encode};
use serde_json::{Value, json};

use super::Servers;

const READS: [&str; 8] = ["GET #", "MGET # #", "EXISTS #", "TTL #", "HGETALL #", "SCARD #", "TYPE #", "STRLEN #"];
const WRITES: [&str; 10] = [
    "SET # %",
    "SET # % NX",
    "MSET # % # %",
    "DEL # #",
    "INCR #",
    "HSET # f %",
    "SADD # %",
    "EXPIRE # 1%",
    "GETDEL #",
    "RENAME # #",
];
const MODES: [&str; 8] =
    ["", " NOLOOP", " OPTIN", " OPTOUT", " BCAST", " BCAST NOLOOP", " BCAST PREFIX a", " BCAST PREFIX ab PREFIX b"];

/// Fills in keys, and numbers that hardly repeat.
fn command(random: &mut Random, forms: &[&str]) -> String {
    let form = *random.pick(forms).unwrap();
    let part = |letter| match letter {
        '#' => (*random.pick(&["a", "ab", "b", "c"]).unwrap()).to_owned(),
        '%' => (1_000 + random.below(1 << 30)).to_string(),
        other => other.to_string(),
    };
    form.chars().map(part).collect()
}

/// Returns all that arrives for a command. How many keys share a message of a broadcast depends on timing, so each stands alone.
fn received(client: &mut Client, command: &str) -> Vec<Value> {
    let mut all = Vec::new();
    // Redis broadcasts when it has nothing else to do, so the second round trip gets that.
    for commands in [format!("{command}; PING the-end"), "PING the-end".to_owned()] {
        client.send(&encode(&commands));
        all.extend(std::iter::repeat_with(|| client.reply()).take_while(|it| !it.to_string().contains("the-end")));
    }
    let is_message = |reply: &Value| reply.get(">").is_some() || reply[0] == "message";
    let mut keys = Vec::new();
    for message in all.iter().filter(|reply| is_message(reply)) {
        let (last, head) = message.get(">").unwrap_or(message).as_array().unwrap().split_last().unwrap();
        keys.extend(
            last.as_array().map_or(std::slice::from_ref(last), Vec::as_slice).iter().map(|key| json!([head, key])),
        );
    }
    keys.sort_by_key(Value::to_string);
    let replies = all.into_iter().take_while(|_| !command.contains("TTL")).filter(|reply| !is_message(reply));
    replies.chain(keys).collect()
}

#[track_caller]
fn compare(clients: &mut [Client; 2], command: &str, story: &str) {
    let [ours, theirs] = clients.each_mut().map(|client| received(client, command));
    assert_eq!(ours, theirs, "{command}, after {story}");
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn invalidations_are_those_of_redis() {
    let mut random = Random::new(Random::seed("tracking"));
    for (mode, is_redirected) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let servers = Servers::start().await;
        let [mut trackers, mut listeners, mut writers] = [(); 3].map(|()| servers.clients());
        for (tracker, listener) in trackers.iter_mut().zip(&mut listeners) {
            let redirect = format!(" REDIRECT {}", listener.call("CLIENT ID"));
            listener.call("SUBSCRIBE __redis__:invalidate");
            // Redis writes the null of a flush in the protocol of the tracker, so both connections have the same.
            let (protocol, redirect) = if is_redirected { (2, &*redirect) } else { (3, "") };
            tracker.call(&format!("HELLO {protocol}; CLIENT TRACKING ON{mode}{redirect}"));
        }
        let mut story = format!("{mode}, redirected: {is_redirected}");
        for _ in 0..200 {
            let (clients, next) = match random.below(20) {
                0 => {
                    // A node's flush of no keys is no write, so it invalidates nothing.
                    compare(&mut writers, "SET untracked 1", &story);
                    compare(&mut trackers, "PING", &story);
                    compare(&mut listeners, "PING", &story);
                    (&mut writers, "FLUSHALL".to_owned())
                }
                1..=6 => (&mut writers, command(&mut random, &WRITES)),
                7..=9 => (&mut trackers, command(&mut random, &WRITES)),
                10 | 11 => (&mut trackers, format!("CLIENT CACHING YES; {}", command(&mut random, &READS))),
                12 | 13 => (&mut trackers, format!("CLIENT CACHING NO; {}", command(&mut random, &READS))),
                14 => (&mut trackers, format!("CLIENT CACHING YES; MULTI; {}; EXEC", command(&mut random, &READS))),
                _ => (&mut trackers, command(&mut random, &READS)),
            };
            compare(clients, &next, &story);
            story += &format!("; {next}");
            compare(&mut trackers, "PING", &story);
            compare(&mut listeners, "PING", &story);
        }
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn subcommands_of_tracking_answer_as_in_redis() {
    let (servers, mut random) = (Servers::start().await, Random::new(Random::seed("tracking options")));
    let options =
        [" BCAST", " OPTIN", " OPTOUT", " NOLOOP", " PREFIX a", " PREFIX ab", " PREFIX b", " REDIRECT 999", " x"];
    let mut clients = servers.clients();
    for _ in 0..1_000 {
        let chosen = String::from_iter((0..random.below(4)).map(|_| *random.pick(&options).unwrap()));
        let next = match random.below(8) {
            0 | 1 => "CLIENT TRACKING OFF".to_owned(),
            2 => format!("CLIENT CACHING {}", random.pick(&["YES", "no", "x"]).unwrap()),
            // Redis would keep earlier prefixes beside the empty one, and invalidate their keys twice.
            _ if chosen.contains("BCAST") && !chosen.contains("PREFIX") => {
                format!("CLIENT TRACKING OFF; CLIENT TRACKING ON{chosen}")
            }
            _ => format!("CLIENT TRACKING ON{chosen}"),
        };
        compare(&mut clients, &format!("{next}; CLIENT TRACKINGINFO; CLIENT GETREDIR"), "random options");
    }
}

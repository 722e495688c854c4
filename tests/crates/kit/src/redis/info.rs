//! The fields of `INFO` and `CLIENT LIST`.

use std::collections::BTreeMap;

use crate::redis::client::Client;
use crate::until;

pub type Fields = BTreeMap<String, String>;

pub fn fields<'a>(pairs: impl Iterator<Item = &'a str>, separator: char) -> Fields {
    pairs.filter_map(|pair| pair.split_once(separator)).map(|(name, value)| (name.into(), value.into())).collect()
}

pub fn info(client: &mut Client, command: &str) -> Fields {
    fields(client.call(command).as_str().unwrap().lines(), ':')
}

pub fn clients(client: &mut Client, command: &str) -> Vec<Fields> {
    client.call(command).as_str().unwrap().lines().map(|line| fields(line.split(' '), '=')).collect()
}

pub async fn until_blocked(client: &mut Client, count: usize) {
    let is_right = async || (info(client, "INFO clients")["blocked_clients"] == count.to_string()).then_some(());
    until(is_right, async || format!("not {count} clients are blocked")).await;
}

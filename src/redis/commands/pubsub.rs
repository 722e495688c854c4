//! `PUBLISH`, and the commands that list subscriptions. For `SUBSCRIBE` and related commands, these functions only
//! check the arguments. The connection then changes the subscriptions (`connection/subscriber.rs`).

use causeway_node::Glob;
use causeway_protocol::types::Message;

use super::Call;
use super::cluster::has_other_shards;
use super::server::subcommand_error;
use crate::error::{PUBLISH_AT_SHARD, Result, error};
use crate::pubsub::Topic;
use crate::server::sentinel;
use crate::wire::reply::{OK, Reply};

pub(super) fn publish(call: &mut Call, is_sharded: bool) -> Result<Reply> {
    if !is_sharded && has_other_shards(call.server) {
        return Err(PUBLISH_AT_SHARD);
    }
    let message = Message { channel: call.bytes()?.into(), payload: call.bytes()?.into(), is_sharded };
    call.check_covered(text_of(&message.channel), "the channel")?;
    if sentinel::is_channel(&message.channel) {
        return Err(error("this channel is reserved for the node's Sentinel events"));
    }
    let deliveries = call.server.broker.registry().deliveries_of(&message);
    call.keys.publish(message)?;
    Ok(deliveries.into())
}

pub(super) fn subscribe(call: &mut Call) -> Result<Reply> {
    unsubscribe(call)?;
    for channel in call.args.clone() {
        if call.server.options.only_sentinel || sentinel::is_channel(channel) {
            call.session.is_sentinel_subscriber = true;
        } else {
            call.check_covered(text_of(channel), "the channel")?;
        }
    }
    Ok(OK)
}

pub(super) fn psubscribe(call: &mut Call) -> Result<Reply> {
    unsubscribe(call)?;
    for pattern in call.args.clone() {
        let glob = Glob::new(pattern)?;
        if call.server.options.only_sentinel || sentinel::is_pattern(pattern) {
            call.session.is_sentinel_subscriber = true;
        } else {
            call.check_covered(text_of(&glob.prefix()), "all channels with the prefix")?;
        }
    }
    Ok(OK)
}

pub(super) fn unsubscribe(call: &mut Call) -> Result<Reply> {
    if call.transaction.is_some() {
        return Err(error("subscriptions can't be changed in a transaction"));
    }
    call.check_key_count(call.args.len()).map(|()| OK)
}

pub(super) fn pubsub(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"channels", 0 | 1) => channels(call, Topic::Channel),
        (b"shardchannels", 0 | 1) => channels(call, Topic::ShardChannel),
        (b"numsub", _) => numbers(call, Topic::Channel),
        (b"shardnumsub", _) => numbers(call, Topic::ShardChannel),
        (b"numpat", 0) => Ok(call.server.broker.registry().names(Topic::Pattern).len().into()),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn channels(call: &mut Call, topic: Topic) -> Result<Reply> {
    let pattern = call.args.next().map_or(Ok(Glob::ALL), Glob::new)?;
    let registry = call.server.broker.registry();
    Ok(Reply::array(registry.names(topic).filter(|name| call.covers(text_of(name)) && pattern.matches(name)).cloned()))
}

fn numbers(call: &mut Call, topic: Topic) -> Result<Reply> {
    call.check_key_count(call.args.len())?;
    let registry = call.server.broker.registry();
    let mut items = Vec::new();
    for channel in call.args.clone() {
        call.check_covered(text_of(channel), "the channel")?;
        items.extend([channel.into(), registry.subscribers_of(topic, channel).into()]);
    }
    Ok(Reply::Array(items))
}

/// Returns the longest prefix of a name that is valid UTF-8. That is enough to check a client's rights, because the prefixes that a
/// token allows are UTF-8, too.
fn text_of(name: &[u8]) -> &str {
    name.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

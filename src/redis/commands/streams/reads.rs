//! `XREAD` and `XREADGROUP`. If they find nothing, they may wait like a [blocking pop](crate::commands::blocking).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use causeway_node::WaitTarget;
use causeway_protocol::types::CollectionType::Stream;
use causeway_protocol::types::key_name::name_of;
use causeway_protocol::types::{
    ConsumerGroup, DataType, DeliveryLimits, Elements, End, GroupName, PendingEntry, StreamId,
};

use super::groups::create_consumer;
use super::{exists, group_of_key, no_group, parse_id, records_per_op, take_count};
use crate::clients::session::{BlockedPop, UnfinishedCommand};
use crate::commands::{Call, blocking};
use crate::error::{CommandError, Result, SYNTAX, coded, error};
use crate::wire::element_list::{Columns, ElementList};
use crate::wire::reply::{Reply, Resp};

/// As in Redis, a client that has blocked gets at most this many entries of each stream, unless it gives a `COUNT`.
const COUNT_AFTER_WAIT: usize = 1_000;
const ONLY_WITH_GROUP: &str =
    "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";

fn only_without_group(id: char) -> CommandError {
    format!(
        "The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper \
         ID, or use the > ID to get new messages. The {id} ID would just return an empty result set."
    )
    .into()
}

#[derive(Default)]
struct StreamRead<'a> {
    keys: Vec<Cow<'a, str>>,
    count: usize,
    /// `None` if the command must not wait.
    timeout: Option<Duration>,
    group: Option<&'a [u8]>,
    consumer: &'a [u8],
    skips_acknowledgement: bool,
    /// Set if the command has waited.
    blocked: Option<Arc<BlockedPop>>,
}

impl<'a> StreamRead<'a> {
    /// Parses all arguments of the command except the stream ids at its end.
    fn take(call: &mut Call<'a, '_>, is_for_group: bool) -> Result<Self> {
        let mut read = Self { blocked: call.session.take_blocked(), ..Self::default() };
        loop {
            match (&*call.option().ok_or(SYNTAX)?, call.args.len()) {
                ("block", 1..) if call.is_in_script => {
                    return Err(
                        format!("{} command is not allowed with BLOCK option from scripts", call.spec.name).into()
                    );
                }
                ("block", 1..) => read.timeout = Some(blocking::timeout_in_millis(call.bytes()?)?),
                ("count", 1..) => read.count = take_count(call)?,
                (option @ "group", 2..) | (option @ "noack", _) if !is_for_group => {
                    let option = option.to_ascii_uppercase();
                    return Err(format!(
                        "The {option} option is only supported by XREADGROUP. You called XREAD instead."
                    )
                    .into());
                }
                ("group", 2..) => {
                    read.group = Some(call.bytes()?);
                    read.consumer = call.bytes()?;
                }
                ("noack", _) => read.skips_acknowledgement = true,
                ("streams", rest) if rest % 2 == 1 => {
                    let name = call.spec.name;
                    let newest = if call.spec.access.writes() { '>' } else { '$' };
                    let rule = format!("for each stream key an ID or '{newest}' must be specified.");
                    return Err(format!("Unbalanced '{name}' list of streams: {rule}").into());
                }
                ("streams", 1..) => break,
                _ => return Err(SYNTAX),
            }
        }
        read.keys = call.next_keys(call.args.len() as u64 / 2)?;
        read.timeout.take_if(|_| call.transaction.is_some());
        if read.count == 0 {
            read.count = if read.blocked.is_some() { COUNT_AFTER_WAIT } else { usize::MAX };
        }
        Ok(read)
    }
}

/// The entries that a read has found, by key.
#[derive(Default)]
struct FoundEntries {
    streams: Vec<(Reply, Reply)>,
    bytes: usize,
}

impl FoundEntries {
    fn push(&mut self, call: &Call, key: &str, entries: ElementList) -> Result<()> {
        call.supervisor.check_reply(self.bytes)?;
        self.bytes += entries.max_encoded_bytes();
        self.streams.push((name_of(key)[..].into(), Reply::Entries(entries.into())));
        Ok(())
    }

    fn into_reply(self, resp: Resp) -> Reply {
        match resp {
            _ if self.streams.is_empty() => Reply::NullArray,
            Resp::Two => Reply::array(self.streams.into_iter().map(|(key, entries)| Reply::array([key, entries]))),
            Resp::Three => Reply::Map(self.streams),
        }
    }
}

fn is_stream(call: &Call, key: &str) -> Result<bool> {
    Ok(call.keys.outline(key)?.is_some_and(|outline| outline.data_type == DataType::Collection(Stream)))
}

pub(in crate::commands) fn xread(call: &mut Call) -> Result<Reply> {
    let read = StreamRead::take(call, false)?;
    let ids = match &read.blocked {
        Some(blocked) => blocked.last_ids.clone(),
        None => read.keys.iter().map(|key| take_last_id(call, key)).collect::<Result<_>>()?,
    };
    let mut found = FoundEntries::default();
    for (key, last) in read.keys.iter().zip(&ids) {
        // Skip a key that is not a stream, without an error: a blocked client keeps waiting if its key changes type.
        if let Some(next) = last.successor()
            && is_stream(call, key)?
        {
            let entries = call.keys.entries(key, next..=StreamId::MAX, End::First)?.take(read.count);
            let entries = ElementList::of(call.supervisor, Columns::NamesAndValues, Elements::new(entries))?;
            if entries.len() > 0 {
                found.push(call, key, entries)?;
            }
        }
    }
    if let Some(timeout) = read.timeout.filter(|_| found.streams.is_empty()) {
        let blocked = read.blocked.map_or_else(|| BlockedPop::of_reader(call.server, &read.keys, ids, timeout), Ok)?;
        call.session.unfinished = Some(UnfinishedCommand::Pop(blocked));
    }
    Ok(found.into_reply(call.session.resp))
}

/// Parses the next argument: the id after which `XREAD` reads the stream at `key`.
fn take_last_id(call: &mut Call, key: &str) -> Result<StreamId> {
    exists(call, key)?;
    match call.bytes()? {
        b"$" => Ok(call.keys.stream_state(key)?.last_id),
        b"+" => match call.keys.outermost_id(key, End::Last)? {
            Some(last) => Ok(last.predecessor().unwrap_or_default()),
            None => Ok(call.keys.stream_state(key)?.last_id),
        },
        b">" => Err(error(ONLY_WITH_GROUP)),
        text => parse_id(text),
    }
}

pub(in crate::commands) fn xreadgroup(call: &mut Call) -> Result<Reply> {
    let read = StreamRead::take(call, true)?;
    let name = read.group.ok_or(error("Missing GROUP option for XREADGROUP"))?;
    let starts =
        read.keys.iter().map(|key| read.take_start(call, GroupName { key, name })).collect::<Result<Vec<_>>>()?;
    let awaited = WaitTarget::Delivery(name.into());
    let waiter = read.blocked.as_ref().map(|blocked| &blocked.waiter);
    let queues = read.timeout.is_some() && call.supervisor.queues_waiters;
    let mut found = FoundEntries::default();
    let mut may_have_more = false;
    for (key, start) in read.keys.iter().zip(starts) {
        let at = GroupName { key, name };
        let mut entries = ElementList::new(Columns::NamesAndValues);
        if let Some(start) = start {
            read.deliver_again(call, at, start, &mut entries)?;
        } else if !queues || call.server.node.waiters().has_turn(key, &awaited, waiter) {
            may_have_more |= read.deliver(call, at, &mut entries)?;
        }
        if start.is_some() || entries.len() > 0 {
            call.keys.see_consumer(at, read.consumer)?;
            found.push(call, key, entries)?;
        } else if read.timeout.is_none() {
            // Only a non-blocking read creates the consumer when it finds nothing. For a blocking read, that write would make the
            // stream survive a concurrent delete.
            create_consumer(call, at, read.consumer)?;
        }
    }
    if !found.streams.is_empty() {
        // Leave the queues of clients that are blocked on these keys now, so that the next client need not wait until this delivery
        // is durable.
        waiter.inspect(|waiter| waiter.leave());
    } else if may_have_more {
        call.session.unfinished = Some(UnfinishedCommand::GroupChange(0));
    } else if let Some(timeout) = read.timeout {
        blocking::wait(call, read.blocked, &read.keys, awaited, timeout)?;
    }
    Ok(found.into_reply(call.session.resp))
}

impl StreamRead<'_> {
    fn find_group(&self, call: &Call, at: GroupName) -> Result<ConsumerGroup> {
        if self.blocked.is_none() {
            return group_of_key(call, at, " in XREADGROUP with GROUP option");
        }
        if !is_stream(call, at.key)? {
            return Err(coded("UNBLOCKED", "the stream key no longer exists"));
        }
        call.keys.group(at)?.ok_or(no_group("the consumer group this client was blocked on no longer exists"))
    }

    /// Takes the id argument for a key. Returns the first pending id to deliver again; `None` if the consumer asks for new entries.
    fn take_start(&self, call: &mut Call, at: GroupName) -> Result<Option<StreamId>> {
        self.find_group(call, at)?;
        match call.bytes()? {
            [id @ (b'$' | b'+')] => Err(only_without_group(char::from(*id))),
            b">" => Ok(None),
            text => Ok(parse_id(text)?.successor()),
        }
    }

    /// Delivers as many new stream entries to the consumer as fit into one op. Returns whether the consumer group may have more.
    fn deliver(&self, call: &mut Call, at: GroupName, to: &mut ElementList) -> Result<bool> {
        let share = |all: usize| all.div_ceil(self.keys.len());
        let records = share(records_per_op(call));
        let bytes = share(call.server.options.limits.split_bytes());
        let limits = DeliveryLimits { entries: self.count.min(records), bytes, skipped: records };
        let delivery = call.keys.deliver(at, self.find_group(call, at)?, limits)?;
        let pending = PendingEntry::new(self.consumer, call.keys.now().0, 1);
        for entry in delivery.entries {
            to.push(call.supervisor, &entry.name, &entry.value)?;
            if !self.skips_acknowledgement {
                call.keys.put_pending(at, StreamId::of_name(&entry.name), &pending)?;
            }
        }
        Ok(delivery.may_have_more)
    }

    fn deliver_again(&self, call: &mut Call, at: GroupName, start: StreamId, to: &mut ElementList) -> Result<()> {
        let mut delivered = Vec::new();
        for pending in call.keys.pending_entries(at, Some(self.consumer), start..=StreamId::MAX)?.take(self.count) {
            let (id, pending) = pending?;
            let content = call.keys.entry(at.key, id)?;
            to.push(call.supervisor, &id.to_bytes(), content.as_deref().unwrap_or_default())?;
            delivered.extend(content.map(|_| (id, pending.deliveries.wrapping_add(1))));
        }
        for (id, deliveries) in delivered {
            call.keys.put_pending(at, id, &PendingEntry::new(self.consumer, call.keys.now().0, deliveries))?;
        }
        Ok(())
    }
}

//! Strings, and counters, which Redis clients see as strings.

use causeway_net::security::auth::Scope;
use causeway_protocol::types::{DataType, ExpiryChange, Item, Limit, ShownValue, Ttl};

use super::Call;
use super::expiry::{TimeForm, ttl_until};
use crate::error::{NOT_A_FLOAT, NOT_AN_INTEGER, OVERFLOW, Result, SYNTAX, error, wrong_arity};
use crate::wire::numbers::{FloatOperand, integer};
use crate::wire::reply::{OK, Reply};

fn value_of(item: Option<Item>) -> Reply {
    item.map(|item| item.value).into()
}

pub(super) fn get(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    Ok(value_of(call.keys.string(&key)?))
}

/// The commands that take [`StringOptions`].
#[derive(Clone, Copy, PartialEq)]
enum OptionsOf {
    Set,
    MSetEx,
    GetEx,
}

#[derive(Default)]
struct StringOptions<'a> {
    condition: Option<WriteCondition>,
    /// The value after `IFEQ` or `IFNE`.
    compared: &'a [u8],
    returns_old: bool,
    expiry: Option<ExpiryOption>,
    /// The time argument after `EX`, `PX`, `EXAT` or `PXAT`.
    time: &'a [u8],
}

/// `NX`, `XX`, `IFEQ` and `IFNE`.
#[derive(Clone, Copy, PartialEq)]
enum WriteCondition {
    Missing,
    Present,
    Equal,
    Different,
}

#[derive(Clone, Copy, PartialEq)]
enum ExpiryOption {
    Keep,
    Persist,
    End(TimeForm),
}

impl<'a> StringOptions<'a> {
    fn take(call: &mut Call<'a, '_>, command: OptionsOf) -> Result<Self> {
        /// Stores the choice of an option. An option may be repeated, but fails if an alternative was chosen before.
        fn choose<T: Copy + PartialEq>(slot: &mut Option<T>, choice: T) -> Result<()> {
            if *slot.get_or_insert(choice) == choice { Ok(()) } else { Err(SYNTAX) }
        }
        let mut options = Self::default();
        while let Some(option) = call.option() {
            match (&option[..], command) {
                ("nx", OptionsOf::Set | OptionsOf::MSetEx) => choose(&mut options.condition, WriteCondition::Missing)?,
                ("xx", OptionsOf::Set | OptionsOf::MSetEx) => choose(&mut options.condition, WriteCondition::Present)?,
                ("ifeq", OptionsOf::Set) => {
                    choose(&mut options.condition, WriteCondition::Equal)?;
                    options.compared = call.bytes()?;
                }
                ("ifne", OptionsOf::Set) => {
                    choose(&mut options.condition, WriteCondition::Different)?;
                    options.compared = call.bytes()?;
                }
                ("get", OptionsOf::Set) => options.returns_old = true,
                ("keepttl", OptionsOf::Set | OptionsOf::MSetEx) => choose(&mut options.expiry, ExpiryOption::Keep)?,
                ("persist", OptionsOf::GetEx) => choose(&mut options.expiry, ExpiryOption::Persist)?,
                (other, _) => {
                    choose(&mut options.expiry, ExpiryOption::End(TimeForm::of_option(other).ok_or(SYNTAX)?))?;
                    options.time = call.bytes()?;
                }
            }
        }
        Ok(options)
    }

    /// Returns the time to live that the options ask for; `None` if the expiry is not in the future.
    fn ttl(&self, call: &Call) -> Result<Option<Ttl>> {
        let Some(ExpiryOption::End(form)) = self.expiry else { return Ok(Some(Ttl::Unlimited)) };
        Ok(ttl_until(form.positive_end(call, self.time)?, call.keys.now()))
    }

    fn allow_write(&self, call: &Call, key: &str) -> Result<bool> {
        match self.condition {
            None => Ok(true),
            Some(WriteCondition::Missing) => Ok(call.keys.outline(key)?.is_none()),
            Some(WriteCondition::Present) => Ok(call.keys.outline(key)?.is_some()),
            Some(WriteCondition::Equal) => has_string(call, key, self.compared),
            Some(WriteCondition::Different) => Ok(!has_string(call, key, self.compared)?),
        }
    }

    /// Writes a value with the [time to live](Self::ttl) of the options, or with the key's old expiry.
    fn write(&self, call: &mut Call, key: &str, value: &[u8], ttl: Option<Ttl>) -> Result<()> {
        match ttl {
            Some(_) if self.expiry == Some(ExpiryOption::Keep) => {
                let expiry = call.keys.outline(key)?.map_or(ExpiryChange::UNLIMITED, |old| old.expiry);
                call.keys.set(key, value, expiry)?;
            }
            Some(ttl) => call.keys.set(key, value, ExpiryChange::Set(ttl))?,
            None => drop(call.keys.delete(key)?),
        }
        Ok(())
    }
}

/// Whether a key has exactly this value. That reveals the value, so the client needs the scope `read`.
fn has_string(call: &Call, key: &str, value: &[u8]) -> Result<bool> {
    call.require(Scope::Read)?;
    Ok(call.keys.string(key)?.is_some_and(|item| *item.value.bytes() == *value))
}

pub(super) fn set(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let value = call.bytes()?;
    let options = StringOptions::take(call, OptionsOf::Set)?;
    set_with(call, &key, value, options)
}

fn set_with(call: &mut Call, key: &str, value: &[u8], options: StringOptions) -> Result<Reply> {
    let ttl = options.ttl(call)?;
    let old = if options.returns_old {
        call.require(Scope::Read)?;
        call.keys.string(key)?
    } else {
        None
    };
    let applies = options.allow_write(call, key)?;
    if applies {
        options.write(call, key, value, ttl)?;
    }
    Ok(if options.returns_old { value_of(old) } else { applies.then_some(OK).into() })
}

pub(super) fn set_expiring(call: &mut Call, form: TimeForm) -> Result<Reply> {
    let key = call.key()?;
    let time = call.bytes()?;
    let value = call.bytes()?;
    let options = StringOptions { expiry: Some(ExpiryOption::End(form)), time, ..StringOptions::default() };
    set_with(call, &key, value, options)
}

pub(super) fn getset(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let value = call.bytes()?;
    set_with(call, &key, value, StringOptions { returns_old: true, ..StringOptions::default() })
}

pub(super) fn getdel(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let old = call.keys.string(&key)?;
    call.keys.invalidate(&key)?;
    Ok(value_of(old))
}

pub(super) fn delex(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let Some(condition) = call.option() else { return Ok(call.keys.invalidate(&key)?.into()) };
    if call.args.len() != 1 {
        return Err(wrong_arity(call.spec.name));
    }
    let compared = call.bytes()?;
    let applies = match (call.keys.outline(&key)?.map(|outline| outline.data_type), &condition[..]) {
        (None, _) => false,
        (Some(DataType::Collection(_)), _) => {
            return Err(error("Key should be of string type if conditions are specified"));
        }
        (_, "ifeq") => has_string(call, &key, compared)?,
        (_, "ifne") => !has_string(call, &key, compared)?,
        _ => return Err(error("Invalid condition. Use IFEQ or IFNE")),
    };
    Ok((applies && call.keys.invalidate(&key)?).into())
}

pub(super) fn delifeq(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let compared = call.bytes()?;
    Ok((has_string(call, &key, compared)? && call.keys.invalidate(&key)?).into())
}

pub(super) fn getex(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let options = StringOptions::take(call, OptionsOf::GetEx)?;
    let Some(Item { value, expiry, .. }) = call.keys.string(&key)? else { return Ok(Reply::Null) };
    match options.ttl(call)? {
        Some(Ttl::Unlimited) if options.expiry.is_none() || expiry.end(call.keys.now()).is_none() => {}
        Some(ttl) => call.keys.renew(&key, ttl)?,
        None => call.keys.delete_stored(&key)?,
    }
    Ok(value.into())
}

pub(super) fn mget(call: &mut Call) -> Result<Reply> {
    let mut values = Vec::new();
    let mut bytes = 0;
    for key in call.all_keys()? {
        call.supervisor.check_reply(bytes)?;
        let item = call.keys.get(&key)?.filter(Item::is_string);
        bytes += item.as_ref().map_or(0, |item| item.value.size());
        values.push(value_of(item));
    }
    Ok(Reply::Array(values))
}

pub(super) fn mset(call: &mut Call) -> Result<Reply> {
    call.check_key_count(call.args.len() / 2)?;
    for (name, value) in call.pairs()? {
        let key = call.key_in(call.session.database, name)?;
        call.keys.set(&key, value, ExpiryChange::UNLIMITED)?;
    }
    Ok(OK)
}

pub(super) fn msetnx(call: &mut Call) -> Result<Reply> {
    call.check_key_count(call.args.len() / 2)?;
    for (name, _) in call.pairs()? {
        if call.keys.outline(&call.key_in(call.session.database, name)?)?.is_some() {
            return Ok(false.into());
        }
    }
    mset(call).map(|_| true.into())
}

pub(super) fn msetex(call: &mut Call) -> Result<Reply> {
    const INVALID_COUNT: &str = "invalid numkeys value";
    let count = i32::try_from(call.at_least(1, INVALID_COUNT)?).map_err(|_| error(INVALID_COUNT))? as usize;
    if count > call.args.len() / 2 {
        return Err(error("wrong number of key-value pairs"));
    }
    call.check_key_count(count)?;
    let pairs = (0..count).map(|_| Ok((call.key()?, call.bytes()?))).collect::<Result<Vec<_>>>()?;
    let options = StringOptions::take(call, OptionsOf::MSetEx)?;
    let ttl = options.ttl(call)?;
    for (key, _) in &pairs {
        if !options.allow_write(call, key)? {
            return Ok(false.into());
        }
    }
    pairs.iter().try_for_each(|(key, value)| options.write(call, key, value, ttl))?;
    Ok(true.into())
}

pub(super) fn bytes_of(item: Option<&Item>) -> std::borrow::Cow<'_, [u8]> {
    item.map(|item| item.value.bytes()).unwrap_or_default()
}

pub(super) fn append(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let suffix = call.bytes()?;
    let old = call.keys.string(&key)?;
    let bytes = [&bytes_of(old.as_ref()), suffix].concat();
    call.keys.update(&key, old.as_ref(), &bytes)?;
    Ok(bytes.len().into())
}

pub(super) fn strlen(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    Ok(call.keys.string_length(&key)?.into())
}

pub(super) fn getrange(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let start = call.integer()?;
    let end = call.integer()?;
    let Some(mut string) = call.keys.string_reader(&key)? else { return Ok("".into()) };
    if start < 0 && end < start {
        return Ok("".into());
    }
    let [start, end] = [start, end].map(|at| if at < 0 { (at + string.length() as i64).max(0) } else { at } as usize);
    Ok(string.read(start..end + 1)?.into())
}

pub(super) fn setrange(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let offset = call.integer()?;
    let patch = call.bytes()?;
    let offset = usize::try_from(offset).map_err(|_| error("offset is out of range"))?;
    let old = call.keys.string(&key)?;
    let mut bytes = bytes_of(old.as_ref()).into_owned();
    if !patch.is_empty() {
        let end = offset.saturating_add(patch.len());
        call.keys.check(Limit::ValueBytes, end)?;
        bytes.resize(bytes.len().max(end), 0);
        bytes[offset..end].copy_from_slice(patch);
        call.keys.update(&key, old.as_ref(), &bytes)?;
    }
    Ok(bytes.len().into())
}

pub(super) fn decrby(call: &mut Call) -> Result<Reply> {
    add(call, |call| call.integer()?.checked_neg().ok_or(error("decrement would overflow")))
}

pub(super) fn add(call: &mut Call, take_amount: fn(&mut Call) -> Result<i64>) -> Result<Reply> {
    let key = &call.key()?;
    let amount = take_amount(call)?;
    let old = call.keys.string(key)?;
    let before = match old.as_ref().map(|old| &old.value) {
        None => Some(0),
        Some(ShownValue::Counter(sum)) => i64::try_from(*sum).ok(),
        Some(plain) => {
            call.require(Scope::Read)?;
            integer(&plain.bytes())
        }
    };
    let sum = before.ok_or(NOT_AN_INTEGER)?.checked_add(amount).ok_or(OVERFLOW)?;
    call.keys.add(key, old, amount.into())?;
    Ok(sum.into())
}

pub(super) fn incrbyfloat(call: &mut Call) -> Result<Reply> {
    let key = call.key()?;
    let amount = call.bytes()?;
    let old = call.keys.string(&key)?;
    let before = old.as_ref().map_or(Some(FloatOperand::ZERO), |old| FloatOperand::parse(&old.value.bytes()));
    let sum = before.ok_or(NOT_A_FLOAT)?.plus(FloatOperand::parse(amount).ok_or(NOT_A_FLOAT)?)?;
    call.keys.raise_float(&key, old.as_ref(), sum.as_bytes())?;
    Ok(sum[..].into())
}

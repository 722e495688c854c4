//! The last phase of `copy --follow`: copies the remaining changes, and checks that the source got no writes meanwhile.

use std::time::{Duration, Instant};

use super::compare::{ComparedKey, ask_each, differences};
use super::mirror::TargetMirror;
use crate::clock;
use crate::copy::checks::PEER_WAIT;
use crate::copy::info::{ServerInfo, pairs};
use crate::copy::pages::number;
use crate::copy::separation::probe_key;
use crate::copy::side::CopySide;
use crate::copy::source;
use crate::copy::transfer::{FIRST_PAGE_ELEMENTS, key_name};
use crate::failure::CliError;
use crate::output::{self, escaped_bytes};

/// Before it ends, the command watches the source for at least this long, to check that clients no longer write to it.
const QUIET_TIME: Duration = Duration::from_secs(1);

impl TargetMirror<'_> {
    /// Copies the remaining changes. Returns a line for each reason why the copy at the target may be incomplete.
    pub(super) async fn finish(&mut self) -> Result<Vec<String>, CliError> {
        self.complete_comparison().await?;
        let mut problems = Vec::new();
        let mut staleness = self.transfer.wait_for_peers().await?;
        self.search().await?;
        self.changes.catch_up().await;
        self.compare_after_loss().await?;
        self.complete_comparison().await?;

        let quiet_since = Instant::now();
        self.copy_changes().await?;
        for number in self.numbers() {
            let (database, transfer) = self.enter(number).await?;
            database.copy_postponed(transfer).await?;
        }
        if !self.is_at_target_peers().await? {
            problems.push("the peers of TO lack a part of the copy: wait until `causeway verify` succeeds".to_owned());
        }
        while quiet_since.elapsed() < QUIET_TIME {
            self.transfer.pause().await?;
        }
        // A client may also have written to one of the source's peers, or to its master. Wait until such writes have been replicated
        // to the source, so that `late_writes` finds them, too.
        if staleness.is_none() {
            staleness = self.transfer.wait_for_upstream().await?;
        }
        problems.extend(staleness.map(|why| format!("left out any writes that FROM has missed: {why}")));

        problems.extend(self.late_writes().await?.into_iter().map(|what| format!("still being written: {what}")));
        problems.extend(self.omissions().map(|(what, why)| format!("left out {what}: {why}")));
        if problems.is_empty() {
            for number in self.numbers() {
                problems.extend(self.check_target(number).await?);
            }
        }
        Ok(problems)
    }

    async fn complete_comparison(&mut self) -> Result<(), CliError> {
        if self.is_comparing() {
            output::note("all keys must be compared first, which may take long; press Ctrl-C again to abort");
        }
        while self.is_comparing() {
            self.advance().await?;
        }
        Ok(())
    }

    /// Waits until the target's peers have all copied keys, and returns false after a timeout. `WAIT` covers only the last write of
    /// its own connection, so this first writes a test key. That write causally depends on all copied keys, so a peer that has it
    /// has them, too.
    async fn is_at_target_peers(&mut self) -> Result<bool, CliError> {
        if self.target_info.peers() > 0 {
            let key = probe_key(&self.slots.common);
            self.transfer.target.require(&[b"SET", key.as_bytes(), b"", b"EX", b"60"]).await?;
            self.transfer.target.require(&[b"DEL", key.as_bytes()]).await?;
        }
        self.wait_for_target_peers(PEER_WAIT).await
    }

    /// Returns a description of each key that clients have written at the source since [`Self::finish`] began to copy the last
    /// changes.
    async fn late_writes(&mut self) -> Result<Vec<String>, CliError> {
        let streams = self.search().await?;
        self.changes.catch_up().await;
        let mut names = self.changes.take();
        self.find_databases().await?;
        let mut written = Vec::from_iter(self.changes.take_loss().map(|why| format!("any key, because {why}")));
        // The source announces a key (reports that it has changed) when a client writes it, and also once when it expires. An
        // announcement does not say in which database the key is. So with N databases, expiries can explain up to N announcements of
        // one name. More than N prove that a client has written the key, even if source and target are equal now, as after a lock
        // was acquired and released.
        let is_repeated = |_: &Vec<u8>, count: &mut usize| *count > self.databases.len();
        let info = ServerInfo::of(&mut self.transfer.source).await?;
        if source::listed(&info).iter().all(|listed| self.databases.contains_key(&listed.index)) {
            written.extend(names.extract_if(.., is_repeated).map(|(name, _)| format!("'{}'", escaped_bytes(&name))));
        } else if let Some((name, _)) = names.clone().extract_if(.., is_repeated).next() {
            output::note(format_args!(
                "keys such as '{}' keep changing: make sure that they are in another database",
                escaped_bytes(&name)
            ));
        }
        names.extend(streams.into_iter().map(|name| (name, 1)));
        for number in self.numbers() {
            written.extend(self.differing_keys(number, names.keys().cloned().collect()).await?);
        }
        Ok(written)
    }

    async fn differing_keys(&mut self, number: u64, names: Vec<Vec<u8>>) -> Result<Vec<String>, CliError> {
        let (database, transfer) = self.enter(number).await?;
        let mut differing = Vec::new();
        for keys in names.chunks(FIRST_PAGE_ELEMENTS) {
            let (mut lacked, mut surplus) = (Vec::new(), Vec::new());
            for (key, difference) in keys.iter().zip(differences(transfer, keys, |_| true).await?.0) {
                lacked.extend(database.lacks(key, difference).then_some(key));
                surplus.extend((difference == ComparedKey::OnlyAtTarget).then_some(key));
            }
            let now = ServerInfo::of(&mut transfer.source).await?.time_ms().unwrap_or(clock::now().0);
            // A key may expire during the comparison. So a differing key counts only if one side still has it, with no expiry or
            // one after `now`.
            let mut found = outliving(&mut transfer.source, lacked.clone(), now).await?;
            surplus.extend(lacked.into_iter().filter(|key| !found.contains(key)));
            found.extend(outliving(&mut transfer.target, surplus, now).await?);
            differing.extend(found.into_iter().map(|key| key_name(key, number)));
        }
        Ok(differing)
    }

    /// Looks for signs that the target has evicted keys, that another client writes to the target, or that the source has failed to
    /// report a change. Returns the first problem that it finds. It reads only a few keys.
    async fn check_target(&mut self, number: u64) -> Result<Option<String>, CliError> {
        let evicted_before = self.target_info.number("evicted_keys");
        let has_all_keys = self.job.selection.is_none() && self.slots.common.is_all();
        let (database, transfer) = self.enter(number).await?;
        let (here, _) = lasting_keys(&mut transfer.source).await?;
        let (there, evicted) = lasting_keys(&mut transfer.target).await?;
        if evicted > evicted_before {
            return Ok(Some(format!(
                "TO is full, and has evicted keys: continue only if database {number} is a cache"
            )));
        }
        if let Some((here, there)) = here.zip(there).filter(|(here, there)| has_all_keys && here != there) {
            return Ok(Some(format!("database {number} has {here} keys without an expiry at FROM, but {there} at TO")));
        }
        let samples = database.samples.clone();
        Ok(self
            .differing_keys(number, samples)
            .await?
            .first()
            .map(|key| format!("{key} differs, so another client may write to TO")))
    }
}

/// Returns the keys that exist and do not expire by `time`, in Unix milliseconds.
async fn outliving<'a>(
    side: &mut CopySide,
    mut keys: Vec<&'a Vec<u8>>,
    time: u64,
) -> Result<Vec<&'a Vec<u8>>, CliError> {
    const MISSING: i64 = -2;
    let mut replies = ask_each(side, side.expiry_command(), &keys).await?.into_iter();
    keys.retain(|_| {
        let reply = replies.next().and_then(|reply| number(&reply.ok()?.concat()));
        reply != Some(MISSING) && reply.and_then(|reply| side.expiry_time(reply)).is_none_or(|end| end > time)
    });
    Ok(keys)
}

/// Returns how many keys of the selected database have no expiry, if `INFO` shows that. Unless the server's policy is `noeviction`,
/// also returns how many keys the server has evicted.
async fn lasting_keys(side: &mut CopySide) -> Result<(Option<u64>, Option<u64>), CliError> {
    // Send `DBSIZE` first: it makes a Causeway node count its keys, and `INFO` then reports these counts.
    let is_empty = side.try_command(&[b"DBSIZE"]).await?.is_ok_and(|words| words == [b"0"]);
    let info = ServerInfo::of(side).await?;
    let count = |wanted| {
        pairs(info.get(&format!("db{}", side.database()))?).find(|(name, _)| *name == wanted)?.1.parse::<u64>().ok()
    };
    let lasting = count("keys").zip(count("expires")).map(|(keys, expiring)| keys.saturating_sub(expiring));
    Ok((lasting.or(is_empty.then_some(0)), info.evicted_keys()))
}

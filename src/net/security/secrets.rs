//! Files with secrets, client tokens and certificates: the node reads them at its start, and again after each change.
//!
//! Guarantees: the content of a file is never shown. An invalid file is ignored: the node keeps the previous content, and logs
//! the error once. A file that is being written is read only after it has stopped changing.
//!
//! This module must not know how the secrets are used ([`crate::security::auth`], [`crate::security::tls`]).

mod provide;
mod tls;

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use causeway_util::background::watched;
use causeway_util::text;
use prometheus::{IntGauge, Registry, register_int_gauge_with_registry};
pub use provide::{SecretOrigin, new_secret, provide, write_atomically};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
pub use tls::{ExpiryMetrics, TlsFiles, clean_pem, read_tls, start_tls};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::security::auth::{ClientAccess, InvalidSecrets, InvalidTokens, Keyring, Secrets, SharedKeyring, Tokens};
use crate::security::tls::InvalidTlsFile;

/// How often the node checks whether a file has changed.
const INTERVAL: Duration = Duration::from_secs(1);

/// If checking a file takes longer than this, the file counts as invalid, because the node can't notice changes to it.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit of a file with secrets.
const MAX_BYTES: u64 = 64 << 10;

/// The size limit of a file with tokens, which can have many lines.
const MAX_TOKENS_BYTES: u64 = 4 << 20;

const UTF8_BOM: &str = "\u{feff}";

/// Why a file can't be used. Never shows what the file contains.
#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    #[error("can't be read: {0}")]
    Io(#[from] io::Error),
    #[error("can't be written: {0}")]
    Write(#[source] io::Error),
    /// Most likely, the path names the wrong file.
    #[error("has more than {0} bytes")]
    TooLarge(u64),
    #[error("is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8")]
    NotText(#[from] text::NotText),
    #[error("{0}")]
    Unusable(#[from] InvalidSecrets),
    #[error("{0}")]
    UnusableTokens(#[from] InvalidTokens),
    #[error("{0}")]
    UnusableTls(#[from] InvalidTlsFile),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Secrets,
    Tokens,
    Certificate,
    Key,
    Authorities,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Secrets => "the cluster's secrets",
            Self::Tokens => "the tokens of clients",
            Self::Certificate => "this node's certificate",
            Self::Key => "the key of this node's certificate",
            Self::Authorities => "the CA certificates that this node trusts",
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the file with {role}, {}, {why}", path.display())]
pub struct InvalidFile {
    pub role: Role,
    pub path: PathBuf,
    pub why: SecretsError,
}

impl InvalidFile {
    fn new(role: Role, path: &Path, why: impl Into<SecretsError>) -> Self {
        Self { role, path: path.to_owned(), why: why.into() }
    }
}

pub fn read(path: &Path) -> Result<Secrets, SecretsError> {
    Ok(Secrets::parse(&read_secret_text(path)?)?)
}

pub fn read_tokens(path: &Path) -> Result<Tokens, SecretsError> {
    Ok(Tokens::parse(&text::decode(&bytes(path, MAX_TOKENS_BYTES)?)?)?)
}

/// Returns the text of a file with secrets, including its UTF-8 byte order mark if it has one. That mark is part of the first
/// secret. A node that dropped the mark would derive different keys from the same file than its peers.
pub fn read_secret_text(path: &Path) -> Result<String, SecretsError> {
    let bytes = bytes(path, MAX_BYTES)?;
    let mark = if bytes.starts_with(UTF8_BOM.as_bytes()) { UTF8_BOM } else { "" };
    Ok(format!("{mark}{}", text::decode(&bytes)?))
}

fn bytes(path: &Path, max_bytes: u64) -> Result<Vec<u8>, SecretsError> {
    if fs::metadata(path)?.len() > max_bytes {
        return Err(SecretsError::TooLarge(max_bytes));
    }
    Ok(fs::read(path)?)
}

/// Prevents core dumps of this process, since they would contain the secrets.
pub fn keep_out_of_core_dumps() -> io::Result<()> {
    // Sets the size limit for core dumps to one byte, if the hard limit allows that. With a limit of 0, Linux would still pipe the
    // dump to a core dump handler, if the system has one.
    let least = getrlimit(Resource::Core).maximum.map_or(1, |maximum| maximum.min(1));
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(least), maximum: Some(least) })?)
}

/// The metadata of a file, to detect changes. It changes when the file is written or replaced, or when its permissions change.
/// `None` means that the metadata can't be read.
type FileStamp = Option<(u64, u64, u64, [i64; 4])>;

fn stamp(path: &Path) -> FileStamp {
    let found = fs::metadata(path).ok()?;
    let times = [found.mtime(), found.mtime_nsec(), found.ctime(), found.ctime_nsec()];
    Some((found.dev(), found.ino(), found.len(), times))
}

/// Reads the files again and applies their content. If a file is invalid, nothing changes.
type Reload = Box<dyn FnMut(WasInvalid) -> Result<(), InvalidFile> + Send>;

/// Whether the previous attempt found an invalid file.
type WasInvalid = bool;

/// Polls files that belong together, and reloads them after a change.
struct FileWatch {
    paths: Vec<PathBuf>,
    reload: Reload,
    /// The metadata of the files when they were last read (`read`), and when they were last checked (`seen`).
    read: Vec<FileStamp>,
    seen: Vec<FileStamp>,
    invalid_gauge: IntGauge,
    /// The last error that was logged, while a file is invalid.
    logged_error: Option<String>,
}

/// The state of the watched files, for metrics and findings. Cheap to clone.
#[derive(Clone)]
pub struct FileGauges {
    pub invalid_secrets: IntGauge,
    pub invalid_tokens: IntGauge,
    pub invalid_tls: IntGauge,
    pub expiry: ExpiryMetrics,
}

impl FileGauges {
    pub fn register(registry: &Registry) -> Self {
        Self {
            invalid_secrets: invalid_gauge("causeway_secret_file_bad", "the cluster's secrets", registry),
            invalid_tokens: invalid_gauge("causeway_tokens_file_bad", "the tokens of clients", registry),
            invalid_tls: invalid_gauge("causeway_tls_files_bad", "a certificate or key", registry),
            expiry: ExpiryMetrics::register(registry),
        }
    }
}

/// Returns the keyring of a node. `file` has the path of the secrets file and the secrets that it had at the start. A task on the
/// current runtime updates the keyring whenever the file changes.
pub fn start(file: Option<(PathBuf, Secrets)>, cluster: &str, gauges: &FileGauges) -> SharedKeyring {
    let Some((path, secrets)) = file else { return SharedKeyring::default() };
    let keyring = Keyring::new(&secrets, cluster);
    log_keys("this cluster has secrets", &keyring);
    let keys = SharedKeyring::new(keyring);
    let watch = FileWatch::of_secrets(path, cluster, keys.clone(), secrets, gauges.invalid_secrets.clone());
    tokio::spawn(watched("the reload of secrets", watch.run()));
    keys
}

/// Returns which clients a node admits. The tokens change with their file, as in [`start`].
pub fn start_tokens(file: Option<(PathBuf, Tokens)>, gauges: &FileGauges) -> ClientAccess {
    let Some((path, tokens)) = file else { return ClientAccess::default() };
    log_tokens("clients need a token", &tokens);
    let clients = ClientAccess::with(tokens.clone());
    let paths = vec![path.clone()];
    let active = clients.clone();
    let read = move || read_tokens(&path).map_err(|why| InvalidFile::new(Role::Tokens, &path, why));
    let watch = FileWatch::new(paths, tokens, gauges.invalid_tokens.clone(), read, move |tokens| {
        active.replace(tokens.clone());
        log_tokens("the tokens of clients were reloaded", tokens);
    });
    tokio::spawn(watched("the reload of tokens", watch.run()));
    clients
}

fn invalid_gauge(name: &str, what: &str, registry: &Registry) -> IntGauge {
    gauge(name, &format!("1 while the file with {what} is invalid, and the node uses its previous content."), registry)
}

fn gauge(name: &str, help: &str, registry: &Registry) -> IntGauge {
    register_int_gauge_with_registry!(name, help, registry)
        .expect("this is valid, and each node has a registry of its own")
}

impl FileWatch {
    /// `current` is the content in use. The watch calls `apply` when `read` returns different content, or valid content
    /// after an error.
    fn new<T: PartialEq + Send + 'static>(
        paths: Vec<PathBuf>,
        mut current: T,
        invalid_gauge: IntGauge,
        read: impl Fn() -> Result<T, InvalidFile> + Send + 'static,
        apply: impl Fn(&T) + Send + 'static,
    ) -> Self {
        let reload: Reload = Box::new(move |was_invalid| {
            let content = read()?;
            if was_invalid || content != current {
                apply(&content);
                current = content;
            }
            Ok(())
        });
        Self { paths, reload, read: Vec::new(), seen: Vec::new(), invalid_gauge, logged_error: None }
    }

    /// Watches a file with secrets. `keys` were derived from `current`.
    fn of_secrets(
        path: PathBuf,
        cluster: &str,
        keys: SharedKeyring,
        current: Secrets,
        invalid_gauge: IntGauge,
    ) -> Self {
        let paths = vec![path.clone()];
        let cluster = cluster.to_owned();
        let read = move || read(&path).map_err(|why| InvalidFile::new(Role::Secrets, &path, why));
        Self::new(paths, current, invalid_gauge, read, move |secrets| {
            keys.replace(Keyring::new(secrets, &cluster));
            log_keys("the cluster's secrets were reloaded", &keys.current());
        })
    }

    /// Checks the files at each interval until the future is dropped.
    async fn run(mut self) {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let Some(watch) = self.check_off_thread().await else { return };
            self = watch;
        }
    }

    /// Runs `check` on a blocking thread, because the files may be on a network file system that hangs. Returns `None` if the
    /// check panicked, or the runtime is shutting down.
    async fn check_off_thread(mut self) -> Option<Self> {
        let paths = self.paths.clone();
        let invalid_gauge = self.invalid_gauge.clone();
        let mut checked = spawn_blocking(move || {
            self.check();
            self
        });
        if let Ok(checked) = timeout(READ_TIMEOUT, &mut checked).await {
            return checked.ok();
        }
        tracing::error!(?paths, "the read of a file hangs: the node keeps the previous content");
        invalid_gauge.set(1);
        let mut watch = checked.await.ok()?;
        // Makes the next check read the files even if they are unchanged, because only a successful read resets `invalid_gauge`.
        watch.read.clear();
        Some(watch)
    }

    /// Reloads the files if they have changed. Waits until two checks in a row see the same metadata, so that it does not read a
    /// file that is being written.
    fn check(&mut self) {
        let now: Vec<FileStamp> = self.paths.iter().map(|path| stamp(path)).collect();
        if now == self.read || now != std::mem::replace(&mut self.seen, now.clone()) {
            return;
        }
        self.read = now;
        let reloaded = (self.reload)(self.invalid_gauge.get() == 1);
        self.invalid_gauge.set(reloaded.is_err().into());
        let Err(invalid) = reloaded else {
            self.logged_error = None;
            return;
        };
        if matches!(invalid.why, SecretsError::Io(_) | SecretsError::UnusableTls(InvalidTlsFile::OutOfDate(_))) {
            // The cause may disappear without a change to the file: too many open files, an unreachable network file system, or a
            // certificate that is not valid yet. So retry at the next check.
            self.read.clear();
        }
        let path = invalid.path.display();
        let error = &invalid.why;
        let message = invalid.to_string();
        if self.logged_error.as_ref() != Some(&message) {
            tracing::error!(%path, %error, "the file with {} {error}: the node keeps the previous content", invalid.role);
            self.logged_error = Some(message);
        }
    }
}

/// Logs the names of the accepted tokens.
fn log_tokens(what: &str, tokens: &Tokens) {
    let names = tokens.names().collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",");
    tracing::info!(names, "{what}: the accepted tokens are {names}");
}

/// Logs the ids of the signing key and of the accepted keys.
fn log_keys(what: &str, keyring: &Keyring) {
    let keys = keyring.ids().map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    let signing = keyring.signing_id().map_or_else(|| "none".to_owned(), |id| id.to_string());
    tracing::info!(keys, signing, "{what}: this node signs with {signing} and accepts {keys} (fingerprints)");
    if keyring.accepts_unsigned {
        tracing::warn!(
            "the file with the cluster's secrets has a line 'none': until you remove it, this node accepts unsigned \
             requests from anyone who can reach its peer port"
        );
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tempfile::TempDir;

    use super::*;

    const ONE: &str = "1111111111111111111111111111111111111111";
    const TWO: &str = "2222222222222222222222222222222222222222";

    fn file_with_one_secret() -> (TempDir, PathBuf) {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("secrets");
        fs::write(&path, ONE).unwrap();
        (directory, path)
    }

    fn watch(path: &Path) -> (FileWatch, SharedKeyring) {
        let secrets = read(path).unwrap();
        let keys = SharedKeyring::new(Keyring::new(&secrets, "c"));
        let invalid_gauge = IntGauge::new("bad", "bad").unwrap();
        (FileWatch::of_secrets(path.to_owned(), "c", keys.clone(), secrets, invalid_gauge), keys)
    }

    fn ids(keys: &SharedKeyring) -> Vec<String> {
        keys.current().ids().map(|id| id.to_string()).collect()
    }

    #[test]
    fn stable_file_is_reloaded_and_invalid_file_is_ignored() {
        let (directory, path) = file_with_one_secret();
        let (mut watch, keys) = watch(&path);
        let first = ids(&keys);
        watch.check();
        watch.check();
        assert_eq!(ids(&keys), first);

        fs::write(&path, format!("{ONE}\n# the next one\n{TWO}\n")).unwrap();
        watch.check();
        assert_eq!(ids(&keys), first, "it may still be being written");
        watch.check();
        assert_eq!(ids(&keys).len(), 2);
        let both = ids(&keys);

        for invalid in ["", "short", &format!("{ONE}\n{ONE}")] {
            fs::write(&path, invalid).unwrap();
            (0..3).for_each(|_| watch.check());
            assert_eq!((ids(&keys), watch.invalid_gauge.get()), (both.clone(), 1), "{invalid}");
        }
        fs::remove_file(&path).unwrap();
        (0..3).for_each(|_| watch.check());
        assert_eq!((ids(&keys), watch.invalid_gauge.get()), (both.clone(), 1));

        // Some tools replace a file instead of writing to it.
        fs::write(directory.path().join("new"), TWO).unwrap();
        fs::rename(directory.path().join("new"), &path).unwrap();
        (0..2).for_each(|_| watch.check());
        assert_eq!((ids(&keys), watch.invalid_gauge.get()), (both[1..].to_vec(), 0));
    }

    #[test]
    fn unreadable_file_is_retried() {
        let (_directory, path) = file_with_one_secret();
        let (mut watch, keys) = watch(&path);
        // The read is repeated although the file does not change.
        let mut reload = std::mem::replace(&mut watch.reload, Box::new(|_| Ok(())));
        let mut fails = 2;
        watch.reload = Box::new(move |was_invalid| match fails {
            0 => reload(was_invalid),
            _ => {
                fails -= 1;
                Err(InvalidFile::new(Role::Secrets, Path::new("it"), io::Error::other("too many open files")))
            }
        });
        fs::write(&path, TWO).unwrap();
        (0..3).for_each(|_| watch.check());
        assert_eq!(watch.invalid_gauge.get(), 1);
        watch.check();
        assert_eq!((ids(&keys).len(), watch.invalid_gauge.get()), (1, 0));
        assert_eq!(ids(&keys), ids(&SharedKeyring::new(Keyring::new(&read(&path).unwrap(), "c"))));
    }

    #[test]
    fn permission_change_counts_as_a_file_change() {
        use std::os::unix::fs::PermissionsExt;
        let (_directory, path) = file_with_one_secret();
        let before = stamp(&path);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        assert_ne!(stamp(&path), before);
    }

    /// During a rolling upgrade, old and new nodes must derive the same keys from the same file.
    #[test]
    fn utf8_byte_order_mark_stays_part_of_the_secret() {
        let (_directory, path) = file_with_one_secret();
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        // Without its mark, the last secret would be too short.
        for marked in [format!("\u{feff}{ONE}"), format!("\u{feff} {ONE}"), format!("\u{feff}{}", &ONE[..31])] {
            fs::write(&path, format!("{marked}\r\n")).unwrap();
            assert_eq!(read(&path).unwrap(), Secrets::parse(&marked).unwrap());
        }
        fs::write(&path, utf16(&format!("\u{feff}{ONE}\r\n"))).unwrap();
        assert_eq!(read(&path).unwrap(), Secrets::parse(ONE).unwrap());
    }

    #[test]
    fn invalid_secrets_are_reported_without_their_content() {
        let (directory, path) = file_with_one_secret();
        let message = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            read(&path).unwrap_err().to_string()
        };
        assert_eq!(message(b"# nothing\n\n"), "has no secret");
        assert_eq!(message(b"none\n"), "has no secret");
        assert_eq!(message(b"\nhunter2\n"), "has a secret of 7 characters in line 2; at least 32 are needed");
        assert_eq!(message(format!("{ONE}\n\n {ONE}\n").as_bytes()), "repeats an earlier line in line 3");
        assert_eq!(message(&vec![b'x'; 70 << 10]), "has more than 65536 bytes");
        assert!(message(&[0xff; 40]).starts_with("is neither UTF-8 nor UTF-16"));
        assert!(read(&directory.path().join("none")).unwrap_err().to_string().starts_with("can't be read: No such"));
    }
}

//! Creates or copies the file with the cluster's secrets.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::{InvalidFile, Role, SecretsError, read_secret_text};
use crate::security::auth::Secrets;

/// Where the secrets in the file come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretOrigin<'a> {
    /// The secret is new and random.
    Made,
    /// The secrets were copied from this file.
    Copied(&'a Path),
    /// The file already had secrets.
    Kept,
}

/// Makes sure that the file at `path` has the cluster's secrets. If the file `source` exists, copies the secrets from there.
/// Otherwise keeps the secrets in `path`, or generates a new secret if that file is missing, too.
///
/// Readers see the old or the new content, never a part of it. An invalid file is an error and stays unchanged, unless a valid
/// `source` replaces it. New files get the permissions `mode`.
pub fn provide<'a>(path: &Path, source: Option<&'a Path>, mode: u32) -> Result<SecretOrigin<'a>, InvalidFile> {
    if let Some(source) = source
        && let Some(secrets) = read_valid(source)?
    {
        write_atomically(path, &secrets, mode, |new| fs::rename(new, path)).map_err(write_error(path))?;
        return Ok(SecretOrigin::Copied(source));
    }
    if read_valid(path)?.is_some() {
        return Ok(SecretOrigin::Kept);
    }
    // A hard link never replaces a file: if two processes get here at once, only one of them makes the secret.
    match new_secret().and_then(|secret| write_atomically(path, &secret, mode, |new| fs::hard_link(new, path))) {
        Ok(()) => Ok(SecretOrigin::Made),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(SecretOrigin::Kept),
        Err(error) => Err(write_error(path)(error)),
    }
}

/// Returns the content of a file with valid secrets; `None` if there is no file.
fn read_valid(path: &Path) -> Result<Option<String>, InvalidFile> {
    match read_secret_text(path) {
        Ok(text) => {
            Secrets::parse(&text).map_err(|why| InvalidFile::new(Role::Secrets, path, why))?;
            Ok(Some(text))
        }
        Err(SecretsError::Io(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(why) => Err(InvalidFile::new(Role::Secrets, path, why)),
    }
}

fn write_error(path: &Path) -> impl Fn(io::Error) -> InvalidFile {
    move |error| InvalidFile::new(Role::Secrets, path, SecretsError::Write(error))
}

/// Returns a new secret: 256 random bits in hex, with a line break.
pub fn new_secret() -> io::Result<String> {
    let mut random = [0_u8; 32];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    Ok(random.map(|byte| format!("{byte:02x}")).concat() + "\n")
}

/// Writes `text` to a temporary file next to `path`, and calls `publish`, which must rename or link that file to `path`. After
/// this function returns, the file survives a power failure.
pub fn write_atomically(
    path: &Path,
    text: &str,
    mode: u32,
    publish: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let mut new = OsString::from(path);
    new.push(format!(".{:016x}", getrandom::u64().map_err(io::Error::other)?));
    let new = PathBuf::from(new);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    let published = file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).and_then(|()| publish(&new));
    match fs::remove_file(&new) {
        // The temporary file is already gone if `publish` has renamed it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        removed => removed?,
    }
    published?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

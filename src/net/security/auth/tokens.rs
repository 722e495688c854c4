//! The tokens of clients, as written in their file, and what each of them allows.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use causeway_protocol::types::key_name::database_of;
use causeway_util::text::trim_pasted;
use itertools::Itertools;
use percent_encoding::percent_decode_str;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

/// A sanity limit for the number of tokens in the file.
const MAX_TOKENS: usize = 10_000;

const MAX_NAME_BYTES: usize = 64;

/// All tokens begin with this, so that a leaked token is easy to recognize.
const TOKEN_PREFIX: &str = "causeway_";

/// The length of a token after its prefix: 32 bytes in base64url.
const TOKEN_CHARACTERS: usize = 43;

/// In the file, this prefix stands for all keys.
const ALL: &str = "*";

/// A kind of request that a token allows. No scope includes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Read keys and values.
    Read,
    Write,
    /// See the state of nodes, but no key.
    Status,
    /// Change what a node does, and copy its whole state.
    Admin,
}

impl Scope {
    const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Status, Self::Admin];

    /// The scope's name in the file and in responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Status => "status",
            Self::Admin => "admin",
        }
    }
}

/// The rights of one token.
#[derive(Clone, PartialEq, Eq)]
pub struct Grant {
    hash: TokenHash,
    name: String,
    scopes: Vec<Scope>,
    /// `None`: all keys.
    prefixes: Option<Vec<String>>,
}

impl Grant {
    /// Returns the rights that a peer has sent with a client's forwarded commands. That peer has already checked the client's
    /// token. Unknown scopes are left out.
    pub fn of_peer(name: String, scopes: &[String], prefixes: Option<Vec<String>>) -> Self {
        let scopes = Scope::ALL.into_iter().filter(|scope| scopes.iter().any(|name| name == scope.name())).collect();
        Self { hash: TokenHash::default(), name, scopes, prefixes }
    }

    pub fn scopes(&self) -> &[Scope] {
        &self.scopes
    }

    /// Returns the key prefixes that the token covers; `None` if it covers all keys.
    pub fn prefixes(&self) -> Option<&[String]> {
        self.prefixes.as_deref()
    }

    /// The token's name in the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn has(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope)
    }

    /// Whether the token covers all keys.
    pub fn is_for_all(&self) -> bool {
        self.prefixes.is_none()
    }

    /// Whether the token covers this key. If so, it also covers all keys in the same database that begin with this key. A token's
    /// prefix applies to only one database: the prefix `db` covers `db_host`, but not `db1/cart`, which is the key `cart` of
    /// database 1.
    pub fn is_for(&self, key: &str) -> bool {
        let covers = |prefix: &String| key.starts_with(prefix) && database_of(prefix) == database_of(key);
        self.prefixes.as_ref().is_none_or(|prefixes| prefixes.iter().any(covers))
    }
}

/// Shows only the token's name.
impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Grant({})", self.name)
    }
}

/// Why a file with tokens is invalid. The error never shows the file's content, because a line may have a token instead of its
/// hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTokens {
    #[error("has no token")]
    Empty,
    #[error("has more than {MAX_TOKENS} tokens")]
    TooMany,
    #[error(
        "has a plaintext token in line {0}, but may have only hashes: delete that line, and add tokens with 'causeway \
         token --add-to FILE'"
    )]
    ClearToken(usize),
    #[error("has {what} in line {line}")]
    Line {
        /// Counted from 1.
        line: usize,
        what: &'static str,
    },
}

/// The rights of each token, by the token's hash.
#[derive(Clone, PartialEq, Eq)]
pub struct Tokens(BTreeMap<TokenHash, Arc<Grant>>);

type TokenHash = [u8; SHA256_OUTPUT_LEN];

fn hash(token: &str) -> TokenHash {
    digest(&SHA256, token.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl Tokens {
    /// Parses lines `NAME SCOPES PREFIXES HASH`. Empty lines, and those that begin with `#`, are ignored.
    pub fn parse(text: &str) -> Result<Self, InvalidTokens> {
        let mut tokens = BTreeMap::new();
        for (index, text) in text.lines().map(str::trim).enumerate() {
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let wrong = |what| InvalidTokens::Line { line: index + 1, what };
            let grant = line(text).map_err(|what| match token_in(text) {
                Some(_) => InvalidTokens::ClearToken(index + 1),
                None => wrong(what),
            })?;
            if tokens.insert(grant.hash, Arc::new(grant)).is_some() {
                return Err(wrong("a duplicate hash"));
            }
        }
        match tokens.len() {
            0 => Err(InvalidTokens::Empty),
            1..=MAX_TOKENS => Ok(Self(tokens)),
            _ => Err(InvalidTokens::TooMany),
        }
    }

    /// Returns the rights of a token, if the file has it. The lookup need not run in constant time: its timing reveals only
    /// something about the hashes, and nobody can derive a token from its hash.
    pub fn find(&self, token: &str) -> Option<Arc<Grant>> {
        self.0.get(&hash(token)).cloned()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.values().map(|grant| &*grant.name)
    }
}

/// Shows only the number of tokens.
impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens({} of them)", self.0.len())
    }
}

fn is_token(word: &str) -> bool {
    word.starts_with(TOKEN_PREFIX) && word.len() == TOKEN_PREFIX.len() + TOKEN_CHARACTERS
}

/// Returns the token in a text that has exactly one, such as the whole output of `causeway token`.
pub fn token_in(text: &str) -> Option<&str> {
    text.split_whitespace().map(trim_pasted).filter(|word| is_token(word)).exactly_one().ok()
}

/// Returns whether a text ends with a token's hash, as a line of the tokens file does.
pub fn ends_with_hash(text: &str) -> bool {
    text.split_whitespace().next_back().and_then(from_hex).is_some()
}

fn line(text: &str) -> Result<Grant, &'static str> {
    let fields: Vec<&str> = text.split_whitespace().collect();
    let [name, scopes, prefixes, hash] = fields[..] else {
        return Err("more or fewer fields than NAME SCOPES PREFIXES HASH");
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_plain) {
        return Err("a name that is not 1 to 64 letters, digits, '.', '_' or '-'");
    }
    // Names appear in the log, so a name must not be a token.
    if is_token(name) {
        return Err("a token in the place of its name");
    }
    let scope = |name: &str| Scope::ALL.into_iter().find(|scope| scope.name() == name);
    let scopes = scopes.split(',').map(scope).collect::<Option<Vec<_>>>();
    let scopes = scopes.ok_or("a scope that is not read, write, status or admin")?;
    let prefixes = match prefixes {
        ALL => None,
        some => Some(some.split(',').map(prefix).collect::<Result<Vec<_>, _>>()?),
    };
    let hash = from_hex(hash).ok_or("a hash that is not 64 hexadecimal digits")?;
    Ok(Grant { hash, name: name.to_owned(), scopes, prefixes })
}

/// Parses a SHA-256 hash from hex. BLAKE3's parser works for any hash of 32 bytes.
fn from_hex(text: &str) -> Option<TokenHash> {
    blake3::Hash::from_hex(text).ok().map(TokenHash::from)
}

fn prefix(text: &str) -> Result<String, &'static str> {
    check_prefix(text)?;
    decoded(text).ok_or("a prefix that can't be decoded")
}

/// Rejects a prefix that is written as a glob pattern or in quotes. The `*` or the quotes would be taken literally, and the
/// prefix would not match the intended keys.
pub fn check_prefix(text: &str) -> Result<(), &'static str> {
    if text != ALL && text.ends_with(ALL) {
        return Err("a prefix that ends with '*': cart/ already covers all keys below it (%2A for a '*' in keys)");
    }
    if ['"', '\''].iter().any(|quote| text.len() > 1 && text.starts_with(*quote) && text.ends_with(*quote)) {
        return Err("a prefix in quotes: write it without them (%22 and %27 for quotes in keys)");
    }
    Ok(())
}

/// Percent-decodes a key prefix. Returns `None` if the text is empty, is `*`, has an invalid escape, or does not decode to UTF-8.
fn decoded(text: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = !text.is_empty() && text != ALL && text.split('%').skip(1).all(is_escape);
    String::from_utf8(percent_decode_str(text).collect()).ok().filter(|_| is_valid)
}

fn encoded(prefix: &str) -> String {
    let plain = |byte: &u8| byte.is_ascii_graphic() && !b"%,*\"'".contains(byte);
    let encode = |byte: u8| if plain(&byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    prefix.bytes().map(encode).collect()
}

/// Creates a token from random bits. Returns the token, and its line for the tokens file. Without prefixes, the token covers all
/// keys.
pub fn issue(
    random: [u8; 32],
    name: &str,
    scopes: &[String],
    prefixes: &[String],
) -> Result<(String, String), InvalidTokens> {
    let token = format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(random));
    let encoded: Vec<String> = prefixes.iter().map(|prefix| encoded(prefix)).collect();
    let prefixes = if encoded.is_empty() { ALL.to_owned() } else { encoded.join(",") };
    let hash: String = hash(&token).iter().map(|byte| format!("{byte:02x}")).collect();
    let line = format!("{name} {} {prefixes} {hash}", scopes.join(","));
    Tokens::parse(&line)?;
    Ok((token, line))
}

/// The clients that a running node admits: either all clients, or those with a token from the tokens file. The node reloads that
/// file after each change. Cheap to clone: all clones share the tokens.
#[derive(Clone, Debug, Default)]
pub struct ClientAccess(Option<Arc<ArcSwap<Tokens>>>);

impl ClientAccess {
    /// Admits clients with one of these tokens.
    pub fn with(tokens: Tokens) -> Self {
        Self(Some(Arc::new(ArcSwap::from_pointee(tokens))))
    }

    /// The current tokens; `None` if all clients are admitted.
    pub fn tokens(&self) -> Option<Arc<Tokens>> {
        self.0.as_ref().map(|tokens| tokens.load_full())
    }

    /// Whether the file still has this token with the same rights.
    pub fn stands(&self, grant: &Grant) -> bool {
        self.tokens().is_none_or(|tokens| tokens.0.get(&grant.hash).is_some_and(|now| **now == *grant))
    }

    /// Replaces the tokens. Has no effect if all clients are admitted.
    pub fn replace(&self, tokens: Tokens) {
        if let Some(current) = &self.0 {
            current.store(Arc::new(tokens));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn token_grants_its_scopes_and_prefixes() {
        let prefixes = texts(&["cart/", "a b,c*%ü"]);
        let (token, line) = issue([7; 32], "shop", &texts(&["read", "write"]), &prefixes).unwrap();
        assert!(token.len() == 52 && line.starts_with("shop read,write cart/,a%20b%2Cc%2A%25%C3%BC "), "{line}");
        assert!(!line.contains(&token[9..]));
        let (other, all) = issue([8; 32], "ops", &texts(&["admin"]), &[]).unwrap();
        let tokens = Tokens::parse(&format!("# shop\n\n{line}\n {all}\n")).unwrap();
        let grant = tokens.find(&token).unwrap();
        assert_eq!((grant.name(), grant.has(Scope::Read), grant.has(Scope::Admin)), ("shop", true, false));
        assert!(!grant.is_for_all() && grant.is_for("cart/1") && grant.is_for("a b,c*%ü"));
        assert!(!grant.is_for("cart") && !grant.is_for("") && !grant.is_for("Cart/1"));
        assert!(tokens.find(&other).unwrap().is_for_all());
        for wrong in ["", "causeway_", &token[..51], &line[line.len() - 64..]] {
            assert_eq!(tokens.find(wrong), None);
        }
        assert_eq!(format!("{tokens:?} {grant:?}"), "Tokens(2 of them) Grant(shop)");
    }

    #[test]
    fn grant_is_valid_while_its_line_is_unchanged() {
        let (token, line) = issue([7; 32], "shop", &texts(&["read", "write"]), &texts(&["cart/"])).unwrap();
        let (_, other) = issue([8; 32], "shop", &texts(&["read", "write"]), &texts(&["cart/"])).unwrap();
        let clients = ClientAccess::with(Tokens::parse(&line).unwrap());
        let grant = clients.tokens().unwrap().find(&token).unwrap();
        for (lines, stands) in [
            (format!("{other}\n{line}"), true),
            (other, false),
            (line.replace("read,write", "read"), false),
            (line.replace("cart/", "cart/1"), false),
            (line, true),
        ] {
            clients.replace(Tokens::parse(&lines).unwrap());
            assert_eq!(clients.stands(&grant), stands, "{lines}");
        }
        assert!(ClientAccess::default().stands(&grant));
    }

    #[test]
    fn clear_token_in_the_file_is_recognized() {
        let (token, line) = issue([7; 32], "shop", &texts(&["read"]), &[]).unwrap();
        for wrong in [token.clone(), format!("shop read * {token}"), line.replace("shop", &token)] {
            assert_eq!(Tokens::parse(&format!("{line}\n{wrong}")), Err(InvalidTokens::ClearToken(2)));
        }
    }

    #[test]
    fn invalid_token_file_is_reported_without_its_content() {
        let hash = "5f".repeat(32);
        for (line, what) in [
            (String::new(), "has no token"),
            (format!("a read {hash}"), "has more or fewer fields than NAME SCOPES PREFIXES HASH in line 1"),
            (format!("a read * {hash} x"), "has more or fewer fields than NAME SCOPES PREFIXES HASH in line 1"),
            (format!("ü read * {hash}"), "has a name that is not 1 to 64 letters, digits, '.', '_' or '-' in line 1"),
            (format!("a read,all * {hash}"), "has a scope that is not read, write, status or admin in line 1"),
            (format!("a read, * {hash}"), "has a scope that is not read, write, status or admin in line 1"),
            (format!("a read x, {hash}"), "has a prefix that can't be decoded in line 1"),
            (format!("a read x,* {hash}"), "has a prefix that can't be decoded in line 1"),
            (
                format!("a read cart/* {hash}"),
                "has a prefix that ends with '*': cart/ already covers all keys below it (%2A for a '*' in keys) in \
                 line 1",
            ),
            (
                format!("a read \"cart/\" {hash}"),
                "has a prefix in quotes: write it without them (%22 and %27 for quotes in keys) in line 1",
            ),
            (format!("a read %+1 {hash}"), "has a prefix that can't be decoded in line 1"),
            (format!("a read %ff {hash}"), "has a prefix that can't be decoded in line 1"),
            (format!("a read x%2 {hash}"), "has a prefix that can't be decoded in line 1"),
            ("a read * causeway_token".to_owned(), "has a hash that is not 64 hexadecimal digits in line 1"),
            (format!("a read * {hash}\nb read * {hash}"), "has a duplicate hash in line 2"),
        ] {
            assert_eq!(Tokens::parse(&line).unwrap_err().to_string(), what, "{line}");
        }
    }
}

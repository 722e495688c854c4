//! Parses request headers, and builds response headers.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::header::{
    ACCEPT, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
    TRANSFER_ENCODING,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use causeway_protocol::causality::{CausalContext, WallMs};
use causeway_protocol::format::context;
use causeway_protocol::replica::MAX_IDEMPOTENCY_KEY_BYTES;
use xxhash_rust::xxh3::xxh3_128;

use super::problem::{Kind, Problem};

pub(crate) const CAUSAL_CONTEXT: HeaderName = HeaderName::from_static("causal-context");
pub(crate) const CAUSEWAY_SIBLINGS: HeaderName = HeaderName::from_static("causeway-siblings");
pub(crate) const CAUSEWAY_EXPIRES: HeaderName = HeaderName::from_static("causeway-expires");
/// The header that warns that a response may lack older writes, because this node is catching up after its start, or is receiving a
/// state transfer.
pub(crate) const CAUSEWAY_CATCHING_UP: HeaderName = HeaderName::from_static("causeway-catching-up");
const BACKUP_HORIZON: HeaderName = HeaderName::from_static("causeway-backup-horizon");
pub(crate) const MAX_HORIZON_DIGITS: usize = 15;
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
const ACCEPT_PATCH: HeaderName = HeaderName::from_static("accept-patch");
const ACCEPT_POST: HeaderName = HeaderName::from_static("accept-post");
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Returns the value of a header that may be given only once.
pub(crate) fn single(
    headers: &HeaderMap,
    name: HeaderName,
    if_repeated: impl FnOnce() -> Problem,
) -> Result<Option<&HeaderValue>, Problem> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() { Err(if_repeated()) } else { Ok(first) }
}

/// Rejects conditional headers such as `If-Match`. Writes don't support them, and ignoring one would change what the write means.
pub(crate) fn no_conditions(headers: &HeaderMap) -> Result<(), Problem> {
    for (name, shown) in
        [(IF_MATCH, "If-Match"), (IF_NONE_MATCH, "If-None-Match"), (IF_UNMODIFIED_SINCE, "If-Unmodified-Since")]
    {
        if headers.contains_key(name) {
            let detail = format!("writes take no {shown}; pass the Causal-Context of what you read");
            return Err(Problem::new(Kind::NotSupported, detail).with("header", shown));
        }
    }
    Ok(())
}

/// Parses the header `Idempotency-Key`, by which the node recognizes a retried write.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<Arc<str>>, Problem> {
    let bad = |why: &str| {
        let detail = format!("the header Idempotency-Key {why}");
        Problem::new(Kind::BadHeader, detail).with("header", "Idempotency-Key").with("limit", MAX_IDEMPOTENCY_KEY_BYTES)
    };
    let Some(value) = single(headers, IDEMPOTENCY_KEY, || bad("is given more than once"))? else { return Ok(None) };
    let is_visible = |text: &&str| text.bytes().all(|byte| byte.is_ascii_graphic());
    let text = value.to_str().ok().filter(is_visible);
    let text = text.ok_or_else(|| bad("must consist of visible ASCII characters"))?;
    match text.len() {
        0 => Err(bad("is empty")),
        1..=MAX_IDEMPOTENCY_KEY_BYTES => Ok(Some(text.into())),
        bytes => Err(bad(&format!("has {bytes} characters, the limit is {MAX_IDEMPOTENCY_KEY_BYTES}"))),
    }
}

/// Parses the header `Causeway-Backup-Horizon`. With it, a backup agent reports the time up to which its archive has the writes.
pub(crate) fn backup_horizon(headers: &HeaderMap) -> Result<Option<WallMs>, Problem> {
    let bad = || {
        let detail = "the header Causeway-Backup-Horizon must be one number: the milliseconds since 1970";
        Problem::new(Kind::BadHeader, detail)
            .with("header", "Causeway-Backup-Horizon")
            .with("limit", MAX_HORIZON_DIGITS)
    };
    let Some(value) = single(headers, BACKUP_HORIZON, bad)? else { return Ok(None) };
    let is_number = |text: &&str| text.len() <= MAX_HORIZON_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
    let ms = value.to_str().ok().filter(is_number).and_then(|text| text.parse().ok()).ok_or_else(bad)?;
    Ok(Some(WallMs(ms)))
}

/// Returns whether the header `Accept` gives `application/json` a higher quality value than `text/plain`. Each type gets the
/// quality value of the most specific media range that matches it (RFC 9110, section 12.5.1).
pub(crate) fn wants_json(headers: &HeaderMap) -> bool {
    let ranges =
        || headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(','));
    let quality_of = |names: [&str; 3]| {
        let rated = |wanted: &str| ranges().filter_map(|range| quality(range, wanted)).reduce(f32::max);
        names.into_iter().find_map(rated).unwrap_or(0.0)
    };
    headers.contains_key(ACCEPT)
        && quality_of(["application/json", "application/*", "*/*"]) > quality_of(["text/plain", "text/*", "*/*"])
}

/// Returns the quality value (`q`) of one item of `Accept`; `None` if the item's media range is not `name`.
fn quality(item: &str, name: &str) -> Option<f32> {
    let mut pieces = item.split(';').map(str::trim);
    pieces.next().filter(|range| range.eq_ignore_ascii_case(name))?;
    let q = pieces.find_map(|piece| piece.strip_prefix("q=").or_else(|| piece.strip_prefix("Q=")));
    Some(q.map_or(1.0, |q| q.parse().unwrap_or(0.0)))
}

fn uncompressed(headers: &HeaderMap) -> Result<(), Problem> {
    let mut codings = headers.get_all(CONTENT_ENCODING).iter().map(HeaderValue::as_bytes);
    // The server has already decoded `chunked`, but `Transfer-Encoding` may list further codings, such as `gzip`.
    let on_the_way = headers.get_all(TRANSFER_ENCODING).iter().flat_map(|value| value.as_bytes().split(|b| *b == b','));
    let mut on_the_way = on_the_way.map(<[u8]>::trim_ascii);
    if codings.any(|coding| !coding.eq_ignore_ascii_case(b"identity"))
        || on_the_way.any(|coding| !coding.eq_ignore_ascii_case(b"chunked"))
    {
        return Err(Problem::new(Kind::UnsupportedContentEncoding, "the body must not be compressed"));
    }
    Ok(())
}

/// Rejects a body that is compressed or only a part of a value.
pub(crate) fn raw_body(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(CONTENT_RANGE) {
        let detail = "writes take no Content-Range; send the whole value";
        return Err(Problem::new(Kind::NotSupported, detail).with("header", "Content-Range"));
    }
    uncompressed(headers)
}

/// Rejects a body that is compressed or not declared as JSON.
pub(crate) fn json_body(method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
    uncompressed(headers)?;
    let mut types = headers.get_all(CONTENT_TYPE).iter();
    if let (Some(given), None) = (types.next(), types.next())
        && (given == "application/json" || given.to_str().is_ok_and(is_json))
    {
        return Ok(());
    }
    let detail = "the body must be JSON in UTF-8, and Content-Type must say so: application/json";
    let problem = Problem::new(Kind::UnsupportedContentType, detail);
    Err(match *method {
        Method::PATCH => problem.with_header(ACCEPT_PATCH, JSON),
        Method::POST => problem.with_header(ACCEPT_POST, JSON),
        // Only `PATCH` and `POST` have a response header that lists the accepted content types.
        _ => problem,
    })
}

/// Parses the header `Causal-Context`.
pub(crate) fn causal_context(headers: &HeaderMap) -> Result<Option<CausalContext>, Problem> {
    let bad = |why: &str| Problem::new(Kind::BadContext, format!("the header Causal-Context {why}"));
    let Some(value) = single(headers, CAUSAL_CONTEXT, || bad("is given more than once"))? else { return Ok(None) };
    let text = value.to_str().map_err(|_| bad("is not ASCII"))?;
    match context::decode(text) {
        Ok(context) => Ok(Some(context)),
        Err(error) => Err(bad(&format!("is not a context of this service: {error}"))),
    }
}

fn is_json(content_type: &str) -> bool {
    let mut pieces = content_type.split(';').map(str::trim);
    let json = pieces.next().is_some_and(|name| name.eq_ignore_ascii_case("application/json"));
    let utf8 = |parameter: &str| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        !name.eq_ignore_ascii_case("charset") || value.trim_matches('"').eq_ignore_ascii_case("utf-8")
    };
    json && pieces.all(utf8)
}

/// Returns the strong entity tag of a body: a hash of its bytes.
pub(crate) fn etag(body: &[u8]) -> HeaderValue {
    // Writes the hex digits in a loop, because `format!` would cost a fifth of the time of a whole read handler.
    let mut tag = [b'"'; 34];
    for (digits, byte) in tag[1..].chunks_exact_mut(2).zip(xxh3_128(body).to_be_bytes()) {
        digits.copy_from_slice(&[byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]));
    }
    HeaderValue::from_bytes(&tag).expect("hex digits in quotes are a header value")
}

/// Whether `If-None-Match` names this tag.
pub(crate) fn unchanged(headers: &HeaderMap, etag: &HeaderValue) -> bool {
    let mut given = headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    given.any(|value| {
        value.split(',').map(str::trim).any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == etag)
    })
}

/// Returns `304` with an empty body if `If-None-Match` names `etag`, and otherwise `200` with `body`.
pub(crate) fn revalidate(headers: &HeaderMap, etag: &HeaderValue, body: Bytes) -> (StatusCode, Bytes) {
    if unchanged(headers, etag) { (StatusCode::NOT_MODIFIED, Bytes::new()) } else { (StatusCode::OK, body) }
}

pub(crate) fn context_value(context: &str) -> HeaderValue {
    HeaderValue::try_from(context).expect("encoded contexts are URL-safe")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etag_is_the_hash_in_hexadecimal() {
        for body in [&b""[..], b"a", b"value"] {
            assert_eq!(etag(body), format!("\"{:032x}\"", xxh3_128(body)));
        }
    }
}

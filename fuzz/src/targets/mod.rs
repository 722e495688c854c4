//! The fuzz targets. No input may make them panic.
//!
//! Inputs are payloads without a frame. The targets add the version and the checksum, because no fuzzer finds a correct
//! checksum. The unit tests of `causeway_protocol::format` check that wrong frames are refused.

mod hyperloglog;
mod replica;

use causeway_protocol::causality::{Incarnation, NodeId, Origin};
use causeway_protocol::format::group::calls;
use causeway_protocol::format::{
    FormatError, ancestry, backup, base, checkpoint, context, frame, identity, message, op, report, role, siblings,
    state_transfer,
};
pub use hyperloglog::hyperloglog;
pub use replica::replica;

/// A function that processes one input.
pub type Target = fn(&[u8]);

/// Every target with its name.
pub const TARGETS: &[(&str, Target)] = &[
    ("context", context),
    ("op", op),
    ("push", push),
    ("stored", stored),
    ("backup", backup_file),
    ("replica", replica),
    ("hyperloglog", hyperloglog),
];

/// The current version of all formats.
const VERSION: u8 = 1;

fn sealed(payload: &[u8]) -> Vec<u8> {
    frame::seal(VERSION, |bytes| bytes.extend_from_slice(payload))
}

/// Decodes a context, from text or from its payload. A valid context must be encoded as the same text again.
pub fn context(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let text = match kind {
        // Raw text, which may be invalid base64.
        0 => String::from_utf8_lossy(rest).into_owned(),
        _ => base64url(&sealed(rest)),
    };
    if let Ok(context) = context::decode(&text) {
        assert_eq!(context::encode(&context), text, "a context has two texts");
    }
}

fn base64url(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let bits = (0..3).fold(0u32, |bits, index| bits << 8 | u32::from(chunk.get(index).copied().unwrap_or(0)));
        let letters = (0..=chunk.len()).map(|index| ALPHABET[(bits >> (18 - 6 * index)) as usize & 63]);
        text.extend(letters.map(char::from));
    }
    text
}

/// Decodes an op. A valid one must be encoded as the same bytes again.
pub fn op(input: &[u8]) {
    let bytes = sealed(input);
    if let Ok(read) = op::decode(&bytes) {
        assert_eq!(op::encode(&read), bytes, "an op has two encodings");
    }
}

/// Decodes a message of a peer; the first byte selects the kind. Encoding and decoding it again must not change it.
pub fn push(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    match kind {
        0 => same(&sealed(rest), message::decode_answer, message::encode_answer),
        1 => same(&sealed(rest), message::decode_rejection, message::encode_rejection),
        247 => same(&sealed(rest), calls::decode_request, |request| calls::encode_request(request).concat()),
        248 => same(&sealed(rest), calls::decode_answer, calls::encode_answer),
        251 => same(&sealed(rest), role::decode, role::encode),
        252 => same(&sealed(rest), state_transfer::decode_answer, state_transfer::encode_answer),
        253 => same(&sealed(rest), state_transfer::decode_chunk, |chunk| {
            let stored = chunk.keys.iter().map(|(key, read)| (key.clone(), siblings::encode(read)));
            let keys: Vec<_> = stored.collect();
            state_transfer::encode_chunk(
                &chunk.push,
                chunk.transfer,
                chunk.after.as_ref(),
                chunk.head.as_ref(),
                &keys,
                chunk.is_last,
            )
        }),
        254 => same(&sealed(rest), report::decode_request, report::encode_request),
        255 => same(&sealed(rest), report::decode_report, report::encode_report),
        _ => same(&sealed(rest), message::decode_push, |push| {
            let ops: Vec<Vec<u8>> = push.ops.iter().map(|read| op::encode(read)).collect();
            message::encode_push(push, &ops)
        }),
    }
}

/// Decodes a stored record; the first byte selects the kind. Encoding and decoding it again must not change it.
pub fn stored(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let bytes = sealed(rest);
    match kind {
        0 => {
            same(&bytes, siblings::decode, siblings::encode);
            let stored = frame::seal(2, |bytes| bytes.extend_from_slice(rest));
            same(&stored, siblings::KeyRecord::decode, siblings::KeyRecord::encode);
        }
        1 => same(&bytes, checkpoint::decode, checkpoint::encode),
        2 => same(&bytes, identity::decode, identity::encode),
        254 => same(&bytes, backup::decode_frame, backup::encode_frame),
        255 => same(&bytes, base::decode, base::encode),
        _ => {
            let origin = Origin::new(NodeId(0), Incarnation((*kind).into()));
            same(&bytes, |bytes| ancestry::decode(origin, bytes), |parents| ancestry::encode(parents));
        }
    }
}

/// Reads a backup. The input is a list of payloads, each after its length in two bytes. The valid parts before the
/// first mistake must form a complete backup that reads the same.
pub fn backup_file(input: &[u8]) {
    let (mut file, mut rest) = (Vec::new(), input);
    while let Some((length, behind)) = rest.split_first_chunk() {
        let (payload, others) = behind.split_at(behind.len().min(u16::from_be_bytes(*length).into()));
        let part = sealed(payload);
        file.extend_from_slice(&(part.len() as u32).to_le_bytes());
        file.extend_from_slice(&part);
        rest = others;
    }
    let (found, _) = parts_of(&file);
    let Some((backup::BackupFrame::Head(head), behind)) = found.split_first() else { return };
    let (mut writer, mut written) = backup::BackupWriter::begin(head);
    for part in behind {
        if let backup::BackupFrame::Keys(keys) = part {
            let stored = keys.iter().map(|(key, read)| (key.clone(), siblings::encode(read)));
            written.extend(writer.keys(&stored.collect::<Vec<_>>()).expect("it was no longer when it was read"));
        }
    }
    written.extend(writer.end());
    let (mut again, is_whole) = parts_of(&written);
    assert!(is_whole && matches!(again.pop(), Some(backup::BackupFrame::End(_))), "what was written is not whole");
    assert!(
        again.iter().eq(found.iter().filter(|part| !matches!(part, backup::BackupFrame::End(_)))),
        "it reads differently"
    );
}

/// The parts of a backup before the first invalid one, and whether the backup is complete.
fn parts_of(file: &[u8]) -> (Vec<backup::BackupFrame>, bool) {
    let (mut reader, mut parts) = (backup::BackupReader::default(), Vec::new());
    for chunk in file.chunks(7) {
        reader.add(chunk);
        loop {
            match reader.next_frame() {
                Ok(Some(part)) => parts.push(part),
                Ok(None) => break,
                Err(_) => return (parts, false),
            }
        }
    }
    (parts, reader.check_whole().is_ok())
}

fn same<T: PartialEq + std::fmt::Debug>(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, FormatError>,
    encode: impl Fn(&T) -> Vec<u8>,
) {
    if let Ok(value) = decode(bytes) {
        assert_eq!(decode(&encode(&value)), Ok(value), "what was written reads differently");
    }
}

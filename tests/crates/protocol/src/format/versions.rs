//! Bytes of other versions: unknown fields are skipped; for the rest, an error names both versions.

use causeway_protocol::format::{FormatError, frame, message};
use causeway_protocol::replica::{Protocol, Push};
use examples::{answer, push};
use minicbor::Encoder;

use super::examples;

fn sealed(version: u8, write: impl FnOnce(&mut Encoder<&mut Vec<u8>>)) -> Vec<u8> {
    frame::seal(version, |bytes| write(&mut Encoder::new(bytes)))
}

/// A push with unknown fields, whose sender speaks these versions of the protocol.
fn push_speaking(oldest: u32, newest: u32) -> Vec<u8> {
    let later = |to: &mut Encoder<&mut Vec<u8>>| {
        to.map(5).unwrap().u32(0).unwrap().str("causeway").unwrap().u32(1).unwrap().u32(1).unwrap();
        to.u32(2).unwrap().map(6).unwrap();
        to.u32(0).unwrap().u32(0).unwrap().u32(1).unwrap().u64(5).unwrap().u32(2).unwrap().u64(300).unwrap();
        to.u32(3).unwrap().array(0).unwrap();
        to.u32(8).unwrap().array(3).unwrap().u32(oldest).unwrap().u32(newest).unwrap().str("and more").unwrap();
        to.u32(99).unwrap().map(1).unwrap().str("later").unwrap().bytes(b"things").unwrap();
        to.u32(3).unwrap().array(0).unwrap();
        to.u32(77).unwrap().array(2).unwrap().u32(1).unwrap().str("unheard of").unwrap();
    };
    sealed(1, later)
}

#[test]
fn fields_that_are_not_known_are_skipped() {
    let read = message::decode_push(&push_speaking(2, 9)).unwrap();
    let Push { cluster, to, sender, ops, echo: _ } = read;
    assert_eq!((&*cluster, to, ops.len()), ("causeway", push().to, 0));
    assert_eq!((sender.boot, sender.number, sender.protocol), (5, 300, Protocol { oldest: 2, newest: 9 }));
}

/// A later release may add a kind of rejection. An older node must report it as an ordinary decoding error.
#[test]
fn unknown_rejection_kind_is_reported() {
    let later = sealed(1, |to| {
        to.array(2).unwrap().u32(99).unwrap().array(1).unwrap().str("why").unwrap();
    });
    let error = message::decode_rejection(&later).unwrap_err().to_string();
    assert!(error.starts_with("rejection is malformed: it may need a newer version"), "{error}");
    assert!(error.contains("99"), "{error}");
}

#[test]
fn only_the_release_before_and_later_ones_have_a_common_version() {
    let Protocol { oldest, newest } = Protocol::OWN;
    for (from, to, is_common) in
        [(1, oldest - 1, false), (1, oldest, true), (newest, 99, true), (newest + 1, 99, false)]
    {
        assert_eq!(message::decode_push(&push_speaking(from, to)).is_ok(), is_common, "{from} to {to}");
    }
}

#[test]
fn version_mismatch_names_both_ranges_and_the_ways_to_upgrade() {
    let error = message::decode_push(&push_speaking(6, 7)).unwrap_err();
    assert!(error.is_of_another_version() && FormatError::is_text_of_protocol_error(&error.to_string()));
    let expected = "node 0 speaks versions 6 to 7 of the protocol, this node versions 8 to 9. \
        Nothing is lost: upgrade through each release, or upgrade all nodes at once";
    assert_eq!(error.to_string(), expected);
    let mut later = answer();
    later.receiver.protocol = Protocol { oldest: 10, newest: 10 };
    let error = message::decode_answer(&message::encode_answer(&later)).unwrap_err();
    assert!(error.to_string().starts_with("node 1 speaks version 10 of the protocol"), "{error}");
}

#[test]
fn inverted_version_range_is_refused() {
    let error = message::decode_push(&push_speaking(2, 1)).unwrap_err();
    assert!(matches!(error, FormatError::Malformed { what: "push", .. }), "{error}");
}

#[test]
fn frame_accepts_any_version_in_range() {
    for version in 2..=4 {
        assert_eq!(frame::open_any("thing", 2..=4, &frame::seal(version, |_| ())), Ok((version, &[][..])));
    }
    let refused = |version| {
        let error = frame::open_any("thing", 2..=4, &frame::seal(version, |_| ())).unwrap_err();
        assert!(error.is_of_another_version());
        error.to_string()
    };
    assert_eq!(refused(5), "thing has version 5, the newest known here is 4");
    assert_eq!(refused(1), "thing has version 1, the oldest known here is 2");
}

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::replays::{MAX_SERIES, ReplayFilter, WINDOW};
use super::*;

const SECRET: &str = "correct horse battery staple, twice over";
const OTHER: &str = "another secret that is just as long as it";
const PUSH: &str = "/replication/v1/push";
const HELLO: &str = "/replication/v1/hello";
const BOOT: u64 = 7;

fn keyring(lines: &[&str], cluster: &str) -> Keyring {
    Keyring::new(&Secrets::parse(&lines.join("\n")).unwrap(), cluster)
}

fn gate(lines: &[&str]) -> RequestVerifier {
    RequestVerifier::new(SharedKeyring::new(keyring(lines, "c")), BOOT)
}

/// Signs a push as a sender that knows the verifier's challenge.
fn call(caller: &RequestSigner, keys: &Keyring, gate: &RequestVerifier, body: &[u8]) -> SignedCall {
    caller.sign(keys, "POST", PUSH, Some(challenge(caller, keys, gate)), digest(body)).unwrap()
}

fn challenge(caller: &RequestSigner, keys: &Keyring, gate: &RequestVerifier) -> Challenge {
    let hello = caller.sign(keys, "POST", HELLO, None, digest(b"")).unwrap();
    gate.admit_hello("POST", HELLO, Some(hello.header())).unwrap().1
}

fn why(result: Result<VerifiedRequest, RejectedRequest>) -> Result<(), RejectReason> {
    result.map(drop).map_err(|refused| refused.why)
}

#[test]
fn signed_request_and_answer_are_verified() {
    let keys = keyring(&[SECRET], "c");
    let gate = gate(&[OTHER, SECRET]);
    let caller = RequestSigner::new(2, 1);
    let call = call(&caller, &keys, &gate, b"body");
    let VerifiedRequest::Signed(proven) = gate.admit("POST", PUSH, Some(call.header())).unwrap() else {
        panic!("it is signed")
    };
    assert_eq!(proven.from(), 2);
    for (pieces, is_whole) in [(&["bo", "", "dy"][..], true), (&["body", "!"], false), (&[], false)] {
        let mut check = proven.body_check();
        pieces.iter().for_each(|piece| check.update(piece.as_bytes()));
        assert_eq!(check.is_whole(), is_whole, "{pieces:?}");
    }
    let answer = proven.sign_answer(200, b"type", b"answer");
    assert_eq!(call.check(Some(&answer), 200, b"type", b"answer"), Ok(()));
    assert_eq!(call.check(None, 200, b"type", b"answer"), Err(UnverifiedAnswer::Unsigned));
    for (status, content_type, body) in [(201, "type", "answer"), (200, "typ", "eanswer"), (200, "type", "answer.")] {
        let checked = call.check(Some(&answer), status, content_type.as_bytes(), body.as_bytes());
        assert_eq!(checked, Err(UnverifiedAnswer::WrongMac), "{status} {content_type} {body}");
    }
    let next = self::call(&caller, &keys, &gate, b"body");
    let checked = next.check(Some(&answer), 200, b"type", b"answer");
    assert_eq!(checked, Err(UnverifiedAnswer::WrongMac), "the answer to another request");
    // The MAC of a request does not prove an answer.
    let as_answer = format!("v1 {}", next.header().rsplit_once(' ').unwrap().1);
    assert_eq!(next.check(Some(&as_answer), 200, b"type", b"answer"), Err(UnverifiedAnswer::WrongMac));
}

#[test]
fn request_is_accepted_once_by_one_process() {
    let keys = keyring(&[SECRET], "c");
    let gate = gate(&[SECRET]);
    let caller = RequestSigner::new(2, 1);
    let call = call(&caller, &keys, &gate, b"body");
    assert_eq!(why(gate.admit("POST", PUSH, Some(call.header()))), Ok(()));
    assert_eq!(why(gate.admit("POST", PUSH, Some(call.header()))), Err(RejectReason::Replayed));
    let another = RequestVerifier::new(SharedKeyring::new(keyring(&[SECRET], "c")), BOOT + 1);
    assert_eq!(why(another.admit("POST", PUSH, Some(call.header()))), Err(RejectReason::OtherChallenge));
    let hello = caller.sign(&keys, "POST", HELLO, None, digest(b"")).unwrap();
    assert_eq!(
        why(gate.admit("POST", HELLO, Some(hello.header()))),
        Err(RejectReason::OtherChallenge),
        "it does nothing"
    );
    let as_hello = gate.admit_hello("POST", PUSH, Some(call.header()));
    assert_eq!(as_hello.map(drop).unwrap_err().why, RejectReason::Malformed);
}

#[test]
fn secret_and_cluster_mismatches_have_distinct_reasons() {
    let caller = RequestSigner::new(2, 1);
    let refused = |lines: &[&str], header: Option<&str>| gate(lines).admit("POST", PUSH, header).map(drop);
    let whose = |from, why| Err(RejectedRequest { from, why });
    assert_eq!(refused(&[SECRET], None), whose(None, RejectReason::SecretMissing));
    assert_eq!(refused(&[SECRET], Some(&caller.unsigned())), whose(Some(2), RejectReason::SecretMissing));
    assert_eq!(refused(&["none", SECRET], Some(&caller.unsigned())), Ok(()));
    for garbage in ["", " ", "v1", "v2 x", "none", "none x", "nonesuch", "v1 1 2 3 4 5 6 7 8 9", "\u{fffd}"] {
        assert_eq!(refused(&[SECRET], Some(garbage)), whose(None, RejectReason::Malformed), "{garbage:?}");
    }
    for (lines, cluster) in [([OTHER], "c"), ([SECRET], "d")] {
        let keys = keyring(&lines, cluster);
        let call = caller.sign(&keys, "POST", PUSH, None, digest(b"")).unwrap();
        let unknown = RejectReason::UnknownKey(keys.signing_id().unwrap());
        assert_eq!(refused(&[SECRET], Some(call.header())), whose(Some(2), unknown));
        let unsigned = RequestVerifier::new(SharedKeyring::default(), BOOT);
        assert_eq!(why(unsigned.admit("POST", PUSH, Some(call.header()))), Err(RejectReason::NoSecret));
    }
    assert_eq!(why(RequestVerifier::new(SharedKeyring::default(), BOOT).admit("POST", PUSH, None)), Ok(()));
}

/// No node is refused while the secret is exchanged step by step, if each pair of nodes is at most one step apart. The
/// same applies when the first secret is introduced, and when the last is removed.
#[test]
fn secrets_are_exchanged_step_by_step() {
    for (from, to) in [(SECRET, OTHER), ("none", SECRET), (SECRET, "none")] {
        let steps: [&[&str]; 4] = [&[from], &[from, to], &[to, from], &[to]];
        let keyring = |lines: &[&str]| if lines == ["none"] { Keyring::unsigned() } else { keyring(lines, "c") };
        for pair in steps.windows(2) {
            for (sender, receiver) in [(pair[0], pair[1]), (pair[1], pair[0])] {
                let keys = keyring(sender);
                let gate = RequestVerifier::new(SharedKeyring::new(keyring(receiver)), BOOT);
                let caller = RequestSigner::new(2, 1);
                let header = match keys.signing_id() {
                    Some(_) => call(&caller, &keys, &gate, b"").header().to_owned(),
                    None => caller.unsigned(),
                };
                let admitted = why(gate.admit("POST", PUSH, Some(&header)));
                assert_eq!(admitted, Ok(()), "{} steps", pair.len());
            }
        }
    }
}

#[test]
fn nothing_shows_a_secret() {
    let secrets = Secrets::parse(&format!("{SECRET}\n{OTHER}")).unwrap();
    let keys = SharedKeyring::new(Keyring::new(&secrets, "c"));
    let gate = RequestVerifier::new(keys.clone(), BOOT);
    let caller = RequestSigner::new(2, 1);
    let call = call(&caller, &keys.current(), &gate, b"");
    let pass = gate.admit("POST", PUSH, Some(call.header())).unwrap();
    let shown = format!("{secrets:?} {keys:?} {gate:?} {caller:?} {call:?} {pass:?}");
    for word in ["correct", "horse", "another", "just"] {
        assert!(!shown.contains(word), "{shown}");
    }
    assert!(shown.starts_with("Secrets(2 of them) Keyring {"), "{shown}");
}

/// The bytes that all versions must agree on, computed by another program from docs/internals/protocol.md.
#[test]
fn golden() {
    let keys = keyring(&[SECRET], "c");
    let gate = gate(&[SECRET]);
    let challenge = "0000000000000007.0".parse().unwrap();
    let call = RequestSigner::new(2, 0xabc).sign(&keys, "POST", PUSH, Some(challenge), digest(b"body")).unwrap();
    let request = "v1 2 915ccc68f95e0d83 0000000000000007.0 0000000000000abc 1 \
                   C-nFmK5jg1UY5_tCLcMCf0UtdfPb25TJDYQymLEYCtk aZ6CCohq34tNZ8Fw5T97o-MUzpb_owbZpU9Q-5qc5Fc";
    assert_eq!(call.header(), request);
    let VerifiedRequest::Signed(proven) = gate.admit("POST", PUSH, Some(request)).unwrap() else {
        panic!("it is signed")
    };
    assert_eq!(proven.sign_answer(200, b"type", b"answer"), "v1 ScuIi60wKjZA34BuOPBeBzH7HJDsxs9fAIZS9WZUbp0");
}

#[test]
fn too_many_series_invalidate_the_challenge() {
    let mut replays = ReplayFilter::new(BOOT);
    let first = replays.challenge();
    for series in 0..MAX_SERIES as u64 {
        assert_eq!(replays.accept(first, series, 1), Ok(()));
    }
    assert!(replays.accept(first, 0, 2).is_ok(), "those that are known go on");
    assert!(replays.accept(first, MAX_SERIES as u64, 1).is_err());
    let second = replays.challenge();
    assert_ne!(first, second);
    assert!(replays.accept(first, 0, 1).is_err() && replays.accept(first, 0, 3).is_err());
    assert_eq!(replays.accept(second, 0, 1), Ok(()));
}

proptest! {
    /// In any order of arrival, no request is accepted twice, and a new one that is not too old is accepted.
    #[test]
    fn request_number_is_never_accepted_twice(requests in vec((0..3_u64, 0..300_u64), 0..400)) {
        let mut replays = ReplayFilter::new(BOOT);
        let challenge = replays.challenge();
        let mut taken: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
        for (series, number) in requests {
            let known = taken.entry(series).or_default();
            let is_near = known.last().is_none_or(|highest| number + WINDOW > *highest);
            let is_taken = replays.accept(challenge, series, number).is_ok();
            prop_assert_eq!(is_taken, is_near && !known.contains(&number));
            if is_taken {
                known.insert(number);
            }
        }
    }

    /// A request is refused if any signed bit was changed.
    #[test]
    fn altered_request_is_refused(field in 0..3_usize, at in any::<prop::sample::Index>(), bit in 0..8_u8) {
        let keys = keyring(&[SECRET], "c");
        let gate = gate(&[SECRET]);
        let caller = RequestSigner::new(2, 1);
        let call = call(&caller, &keys, &gate, b"body");
        let mut fields = [b"POST".to_vec(), PUSH.as_bytes().to_vec(), call.header().as_bytes().to_vec()];
        let index = at.index(fields[field].len());
        fields[field][index] ^= 1 << bit;
        let [method, path, header] = fields.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        prop_assert!(gate.admit(&method, &path, Some(&header)).is_err(), "{} {} {}", method, path, header);
        prop_assert!(gate.admit("POST", PUSH, Some(call.header())).is_ok(), "and does not keep the true one out");
    }

    #[test]
    fn arbitrary_header_is_refused_without_panic(header in ".*", signed in "v1 [0-9]{1,11} [0-9a-f]{1,17} (-|[0-9a-f.]{1,20}) [0-9a-f]{1,17} [0-9]{1,21} [A-Za-z0-9_-]{42,44} [A-Za-z0-9_-]{42,44}") {
        for header in [header, signed] {
            prop_assert!(gate(&[SECRET]).admit("POST", PUSH, Some(&header)).is_err());
            let _ = gate(&["none", SECRET]).admit("POST", PUSH, Some(&header));
            let _ = gate(&[SECRET]).admit_hello("POST", HELLO, Some(&header));
        }
    }

    #[test]
    fn arbitrary_answer_is_refused_without_panic(header in ".*", body in vec(any::<u8>(), 0..40)) {
        let keys = keyring(&[SECRET], "c");
        let gate = gate(&[SECRET]);
        let caller = RequestSigner::new(2, 1);
        let call = call(&caller, &keys, &gate, b"");
        prop_assert!(call.check(Some(&header), 200, b"type", &body).is_err());
        let _ = SignedCall::challenge(&body);
    }
}

#[test]
fn secret_is_independent_of_file_encoding() {
    let saved = [
        SECRET.to_owned(),
        format!("\u{feff}{SECRET}"),
        format!("\"{SECRET}\"\r\n"),
        format!("\u{feff}'{SECRET}'"),
        format!("\u{feff}# The secret of the cluster in the shop\n{SECRET}"),
    ];
    for (caller_has, gate_has) in saved.iter().flat_map(|caller| saved.iter().map(move |gate| (caller, gate))) {
        let keys = keyring(&[caller_has], "c");
        let gate = gate(&[gate_has]);
        let caller = RequestSigner::new(2, 1);
        let call = call(&caller, &keys, &gate, b"body");
        assert!(gate.admit("POST", PUSH, Some(call.header())).is_ok(), "{caller_has:?} at {gate_has:?}");
    }
}

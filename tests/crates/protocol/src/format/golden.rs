//! Golden bytes, in `src/protocol/format/fixtures`. Each directory has what one version of the protocol or of the data directory
//! adds. The fixtures of stored formats never change. The fixtures of messages that carry a peer state are of protocol 8, the oldest
//! that a peer may speak.

use std::fmt::Debug;

use causeway_protocol::causality::CausalContext;
use causeway_protocol::format::bulk_delete::GcPass;
use causeway_protocol::format::fetched_ops::FetchedOps;
use causeway_protocol::format::forwarding::BatchOutcome;
use causeway_protocol::format::group::{calls, journal};
use causeway_protocol::format::message::{decode_answer, encode_answer};
use causeway_protocol::format::report::{decode_report, decode_request, encode_report, encode_request};
use causeway_protocol::format::siblings::KeyRecord;
use causeway_protocol::format::undo::UndoRequest;
use causeway_protocol::format::{
    FormatError, ancestry, base, checkpoint, context, file_usage, identity, message, op, role, siblings, state_transfer,
};
use causeway_protocol::replica::Protocol;
use causeway_protocol::types::{Siblings, Value};

use super::backup::{frames as write_backup, read as read_backup};
use super::examples_of_protocol_4 as new;
use super::examples_of_protocol_5 as fifth;
use super::examples_of_protocol_6 as sixth;
use super::examples_of_release_6 as added;
use super::examples_of_release_7 as latest;
use super::examples_of_release_8 as eighth;
use super::examples_of_release_9 as ninth;
use super::state_transfer::write_chunk;
use super::{archive, examples, write_push};

macro_rules! fixture {
    ($($piece:expr),+) => {
        include_str!(concat!("../../../../../src/protocol/format/fixtures/", $($piece),+))
    };
}

macro_rules! golden {
    ($name:ident, $value:expr, $encode:expr, $decode:expr) => {
        golden!($name, "v1", $value, $encode, $decode);
    };
    ($name:ident, $version:literal, $value:expr, $encode:expr, $decode:expr) => {
        #[test]
        fn $name() {
            let stored = fixture!($version, "/", stringify!($name), ".hex").trim();
            let value = $value;
            assert_eq!(hex(&$encode(&value)), stored, "the bytes written have changed");
            assert_eq!($decode(&unhex(stored)).unwrap(), value, "the bytes written before read differently");
        }
    };
}

/// Checks that a node report decodes. These bytes lack fields that each node now sends, so `whole_report` checks the encoder.
macro_rules! report {
    ($name:ident, $version:literal, $value:expr) => {
        #[test]
        fn $name() {
            let stored = fixture!($version, "/", stringify!($name), ".hex").trim();
            assert_eq!(decode_report(&unhex(stored)).unwrap(), $value);
            assert_eq!(decode_report(&encode_report(&$value)).unwrap(), $value);
        }
    };
}

fn write_journal_record(record: &journal::JournalRecord) -> Vec<u8> {
    journal::encode(record).concat()
}

fn write_group_request(request: &calls::GroupRequest) -> Vec<u8> {
    calls::encode_request(request).concat()
}

fn stored_siblings_of(bytes: &[u8]) -> Result<Siblings, FormatError> {
    KeyRecord::decode(bytes).map(|record| record.siblings)
}

golden!(op, examples::op(), op::encode, op::decode);
golden!(plain_op, examples::plain_op(), op::encode, op::decode);
golden!(op_file, "archive1", archive::op_file(), archive::write_frames, archive::read_frames);
golden!(fetched_ops, "archive1", archive::fetched_ops(), FetchedOps::encode, FetchedOps::decode);
golden!(undo_request, "archive1", archive::undo_request(), UndoRequest::encode, UndoRequest::decode);
golden!(siblings, examples::siblings(), siblings::encode, siblings::decode);
golden!(stored_siblings, "directory5", examples::stored_siblings(), siblings::encode, stored_siblings_of);
golden!(key_record, "directory7", examples::key_record(), KeyRecord::encode, KeyRecord::decode);
golden!(key_record_with_digest, "directory7", examples::key_record_with_digest(), KeyRecord::encode, KeyRecord::decode);
golden!(file_usage, "directory7", [(1, 70_000), (4_097, 16_384)].into(), file_usage::encode, file_usage::decode);
golden!(extended_op, "protocol3", examples::extended_op(), op::encode, op::decode);
golden!(extended_siblings, "protocol3", examples::extended_siblings(), siblings::encode, stored_siblings_of);
golden!(map, "protocol3", examples::map(), |map: &Value| minicbor::to_vec(map).unwrap(), minicbor::decode::<Value>);
golden!(new_identity, examples::new_identity(), identity::encode, identity::decode);
golden!(answer_with_clock, "protocol8", examples::answer_with_clock(), encode_answer, decode_answer);
golden!(ordered_op, "protocol5", examples::ordered_op(), op::encode, op::decode);
report!(report_with_two_primaries, "protocol5", examples::report_with_two_primaries());
golden!(op_with_float_part, "protocol5", fifth::op_with_float_part(), op::encode, op::decode);
golden!(
    tombstone_with_decimal_reset,
    "protocol5",
    fifth::tombstone_with_decimal_reset(),
    siblings::encode,
    siblings::decode
);
golden!(op_with_bulk_removals, "protocol5", fifth::op_with_bulk_removals(), op::encode, op::decode);
golden!(field_with_ordinal, "protocol5", fifth::field_with_ordinal(), siblings::encode, siblings::decode);
golden!(renewed_hyperloglog, "protocol5", fifth::renewed_hyperloglog(), siblings::encode, siblings::decode);
golden!(op_with_causes, "protocol5", fifth::op_with_causes(), op::encode, op::decode);
golden!(sweep, "protocol5", fifth::sweep(), GcPass::encode, GcPass::decode);
golden!(role_report_with_peers, "protocol5", fifth::role_report_with_peers(), role::encode, role::decode);
report!(report_with_group, "protocol6", sixth::report_with_group());
report!(report_with_usage, "protocol6", sixth::report_with_usage());
report!(report_with_concurrent_keys, "protocol6", sixth::report_with_concurrent_keys());
golden!(eviction, "protocol6", examples::eviction(), op::encode, op::decode);
golden!(answer_with_caches, "protocol8", examples::answer_with_caches(), encode_answer, decode_answer);
report!(report_with_caches, "protocol6", examples::report_with_caches());
golden!(identity_with_caches, "directory10", examples::identity_with_caches(), identity::encode, identity::decode);
golden!(identity_with_removals, "directory10", added::identity_with_removals(), identity::encode, identity::decode);
golden!(agreed_removal, "protocol6", added::AGREED_REMOVAL, message::encode_rejection, message::decode_rejection);
golden!(answer_with_removed, "protocol8", added::answer_with_removed(), encode_answer, decode_answer);
golden!(role_report_with_side, "protocol6", added::role_report_with_side(), role::encode, role::decode);
golden!(role_report_with_voters, "protocol7", added::role_report_with_voters(), role::encode, role::decode);
report!(report_with_symptoms, "protocol7", added::report_with_symptoms());
report!(report_with_backup, "protocol7", eighth::report_with_backup());
report!(report_with_obstacle, "protocol6", added::report_with_obstacle());
golden!(answer_with_cache_limit, "protocol8", added::answer_with_cache_limit(), encode_answer, decode_answer);
golden!(
    identity_with_cache_limits,
    "directory10",
    added::identity_with_cache_limits(),
    identity::encode,
    identity::decode
);
golden!(
    checkpoint_with_suspects,
    "directory10",
    added::checkpoint_with_suspects(),
    checkpoint::encode,
    checkpoint::decode
);
golden!(answer_with_incarnation, "protocol8", latest::answer_with_incarnation(), encode_answer, decode_answer);
golden!(
    checkpoint_with_postponed,
    "directory11",
    latest::checkpoint_with_postponed(),
    checkpoint::encode,
    checkpoint::decode
);
golden!(invalidations, "protocol7", added::invalidations(), op::encode, op::decode);
golden!(counter_with_archive, "directory11", added::counter_with_archive(), siblings::encode, siblings::decode);
golden!(journal_record, "directory10", sixth::journal_record(), write_journal_record, journal::decode);
golden!(op_with_elements, "protocol4", new::op_with_elements(), op::encode, op::decode);
golden!(op_with_ranked_types, "protocol4", new::op_with_ranked_types(), op::encode, op::decode);
golden!(op_with_messages, "protocol4", new::op_with_messages(), op::encode, op::decode);
golden!(head_with_tally, "protocol4", new::head_with_tally(), siblings::encode, siblings::decode);
golden!(chunk_with_elements, "protocol8", new::chunk_with_elements(), write_chunk, state_transfer::decode_chunk);
golden!(checkpoint, examples::checkpoint(), checkpoint::encode, checkpoint::decode);
golden!(base, examples::base(), base::encode, base::decode);
golden!(identity, examples::identity(), identity::encode, identity::decode);
golden!(whole_report, "protocol8", eighth::whole_report(), encode_report, decode_report);
report!(node_report, "v1", examples::node_report());
report!(report_with_transfers, "protocol2", examples::report_with_transfers());
golden!(state_chunk, "protocol8", examples::chunk(), write_chunk, state_transfer::decode_chunk);
golden!(backup, examples::backup(), |(head, keys): &_| write_backup(head, keys, 1).concat(), |bytes: &[u8]| {
    read_backup(bytes, 64)
});
golden!(report_request_with_sender, "protocol2", examples::report_request(), encode_request, decode_request);
report!(report_with_members, "protocol2", examples::report_with_members());
report!(report_with_duplicate_ids, "protocol2", examples::report_with_duplicate_ids());
report!(report_with_damage, "protocol2", examples::report_with_damage());
golden!(answer_with_duplicate_id, "protocol8", examples::answer_with_duplicate_id(), encode_answer, decode_answer);
golden!(push_with_echo, "protocol8", examples::push_with_echo(), write_push, message::decode_push);
golden!(op_with_births, "protocol8", eighth::op_with_births(), op::encode, op::decode);
golden!(siblings_with_births, "protocol8", eighth::siblings_with_births(), siblings::encode, siblings::decode);
golden!(answer_with_sessions, "protocol8", eighth::answer_with_sessions(), encode_answer, decode_answer);
golden!(identity_after_a_restore, "protocol8", eighth::identity_after_a_restore(), identity::encode, identity::decode);
golden!(identity_with_sessions, "protocol8", eighth::identity_with_sessions(), identity::encode, identity::decode);
report!(report_with_sessions, "protocol8", eighth::report_with_sessions());
golden!(identity_with_cluster_id, "protocol8", ninth::identity_with_cluster_id(), identity::encode, identity::decode);
golden!(answer_with_cluster_id, "protocol8", ninth::answer_with_cluster_id(), encode_answer, decode_answer);
golden!(answer_without_cluster_id, "protocol8", ninth::answer_without_cluster_id(), encode_answer, decode_answer);
golden!(other_cluster, "protocol8", ninth::OTHER_CLUSTER, message::encode_rejection, message::decode_rejection);
golden!(relay_request, "protocol8", ninth::relay_request(), write_group_request, calls::decode_request);
golden!(role_report_of_a_relay, "protocol8", ninth::role_report_of_a_relay(), role::encode, role::decode);
golden!(role_report_without_a_port, "protocol8", ninth::role_report_without_a_port(), role::encode, role::decode);
report!(report_without_a_port, "protocol8", ninth::report_without_a_port());
golden!(answer, "protocol8", examples::answer(), encode_answer, decode_answer);
golden!(ancestry, examples::parents(), |parents: &Vec<_>| ancestry::encode(parents), |bytes: &[u8]| ancestry::decode(
    examples::op().dot.origin,
    bytes
));
golden!(push, "protocol8", examples::push_with_ops(), write_push, message::decode_push);

#[test]
fn stored_packed_shards_unpack() {
    let stored = siblings::decode(&unhex(fixture!("directory11/counter_with_archive.hex").trim())).unwrap();
    assert_eq!((stored.len(), &*stored.unpacked()), (2, &added::counter_with_many_shards()));
}

#[test]
fn peer_state_of_an_old_release_is_refused() {
    let error = decode_answer(&unhex(fixture!("protocol7/answer.hex").trim())).unwrap_err();
    assert!(matches!(error, FormatError::Protocol { found: Protocol { oldest: 6, newest: 7 }, .. }), "{error}");
}

#[test]
fn batch_outcomes_match_golden_bytes() {
    let stored = fixture!("protocol6/batch_outcomes.hex");
    let encode = |outcome: &BatchOutcome| minicbor::to_vec(outcome).unwrap();
    check_lines(stored, &sixth::batch_outcomes(), encode, |bytes| Ok(minicbor::decode(bytes).unwrap()));
}

#[test]
fn duplicate_or_unordered_map_fields_are_refused() {
    for name in ["4162", "4163"] {
        let bytes = unhex(&fixture!("protocol3/map.hex").trim().replace("4161", name));
        assert!(minicbor::decode::<Value>(&bytes).unwrap_err().to_string().contains("not in order"));
    }
}

/// Checks a fixture with one value in each line.
fn check_lines<T: Debug + PartialEq>(
    stored: &str,
    values: &[T],
    encode: fn(&T) -> Vec<u8>,
    decode: fn(&[u8]) -> Result<T, FormatError>,
) {
    let written = Vec::from_iter(values.iter().map(|value| hex(&encode(value))));
    assert_eq!(written, Vec::from_iter(stored.lines()), "the bytes written have changed");
    assert_eq!(Vec::from_iter(stored.lines().map(|line| decode(&unhex(line)).unwrap())), values);
}

#[test]
fn state_answers_match_golden_bytes() {
    let stored = fixture!("protocol8/state_answers.hex");
    check_lines(stored, &examples::state_answers(), state_transfer::encode_answer, state_transfer::decode_answer);
}

#[test]
fn rejections_match_golden_bytes() {
    let stored = fixture!("v1/rejections.hex");
    check_lines(stored, &examples::rejections(), message::encode_rejection, message::decode_rejection);
}

#[test]
fn group_requests_match_golden_bytes() {
    let stored = fixture!("protocol6/group_requests.hex");
    check_lines(stored, &sixth::group_requests(), write_group_request, calls::decode_request);
}

#[test]
fn group_answers_match_golden_bytes() {
    let stored = fixture!("protocol6/group_answers.hex");
    check_lines(stored, &sixth::group_answers(), calls::encode_answer, calls::decode_answer);
}

/// The bytes have a field that only earlier releases write.
#[test]
fn identity_with_versions_opens() {
    let stored = unhex(fixture!("protocol3/identity_with_versions.hex").trim());
    assert_eq!(identity::decode(&stored).unwrap(), examples::identity_with_versions());
}

#[test]
fn identity_with_the_wait_of_release_8_opens() {
    let stored = unhex(fixture!("directory11/identity_with_wait.hex").trim());
    assert_eq!(identity::decode(&stored).unwrap(), identity::StoredIdentity { format: 11, ..examples::identity() });
}

#[test]
fn renamed_cluster_gets_the_same_id_in_all_releases() {
    assert_eq!(ninth::ID.renamed("copy").to_string(), "586d556786a1e3c9");
}

#[test]
fn relay_answers_match_golden_bytes() {
    let stored = fixture!("protocol8/relay_answers.hex");
    check_lines(stored, &ninth::RELAY_ANSWERS, calls::encode_answer, calls::decode_answer);
}

#[test]
fn role_reports_with_voter_match_golden_bytes() {
    let stored = fixture!("protocol6/role_reports_with_voter.hex");
    check_lines(stored, &sixth::role_reports_with_voter(), role::encode, role::decode);
}

#[test]
fn contexts_match_golden_text() {
    let stored: Vec<&str> = fixture!("v1/contexts.txt").lines().collect();
    let contexts =
        [CausalContext::default(), CausalContext::of_state(examples::vector()), examples::context_with_dots()];
    let written = contexts.each_ref().map(context::encode);
    assert_eq!(written.as_slice(), stored, "the contexts written have changed");
    for (line, context) in stored.into_iter().zip(contexts) {
        assert_eq!(context::decode(line), Ok(context));
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

//! Runs the fuzz targets on their committed corpus. Mistakes that fuzzing found can't come back unnoticed, and the
//! targets are compiled wherever the tests are.

use causeway_testkit::corpus::inputs;

#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/body.rs"]
mod body;
#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/libraries.rs"]
pub(crate) mod libraries;
#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/redis.rs"]
pub(crate) mod redis;
#[allow(unreachable_pub)]
#[path = "../../../fuzz/src/targets/mod.rs"]
pub(crate) mod targets;

/// The size limit of the whole corpus, because every clone contains it.
const MAX_CORPUS_BYTES: usize = 32 * 1024;

#[test]
fn fuzz_corpus_passes_its_targets() {
    let mut bytes = 0;
    let of_the_server: [(_, targets::Target); 4] = [
        ("body", body::body),
        ("libraries", libraries::libraries),
        ("redis", redis::redis),
        ("restore", redis::restore),
    ];
    for (name, target) in targets::TARGETS.iter().chain(&of_the_server) {
        let inputs = inputs(name);
        assert!(!inputs.is_empty(), "there is no corpus for {name}");
        for input in inputs {
            bytes += input.len();
            target(&input);
        }
    }
    assert!(bytes <= MAX_CORPUS_BYTES, "the corpus has {bytes} bytes");
}

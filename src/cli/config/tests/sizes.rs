//! Settings that are a number of bytes.

use super::{load, node0, problems};

const CACHE: &str = "CAUSEWAY_CACHE_BYTES";

#[test]
fn size_takes_the_usual_units() {
    let binary = ["268435456", "256Mi", "256MiB", "256 mib", "0.25Gi", "262144Ki"].map(|text| (text, 256 << 20));
    let decimal = ["256M", "256m", "256MB", "256000kB"].map(|text| (text, 256_000_000));
    for (text, bytes) in binary.into_iter().chain(decimal) {
        assert_eq!(load(&node0(&[(CACHE, text)])).unwrap().cache_bytes, bytes, "{text}");
    }
}

#[test]
fn invalid_size_gets_an_example() {
    for text in ["lots", "Mi", "-1Gi", "1,5Gi", "256Mx", "1023Ki", "99999999999EiB", "2000000.5", "0268435456"] {
        assert!(
            matches!(&problems(&node0(&[(CACHE, text)]))[..], [problem] if problem.contains("such as 256Mi")),
            "{text}"
        );
    }
    assert_eq!(problems(&node0(&[("CAUSEWAY_MAX_ENTRIES", "1k")])).len(), 1, "a count has no unit");
}

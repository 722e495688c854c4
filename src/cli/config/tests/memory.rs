//! The settings that derive from the memory.

use std::fs;

use super::*;
use crate::config::memory::container_limit;

const MIB: usize = 1 << 20;

fn in_container(mebibytes: u64, variables: &[(&str, &str)]) -> Config {
    load(&ConfigSources { container_bytes: Some(mebibytes << 20), ..node0(variables) }).unwrap()
}

/// The account, the cache, bodies, results and waiting writes, in MiB.
fn sizes(config: &Config) -> [usize; 5] {
    let Config { cache_bytes, max_bodies_bytes, max_result_bytes, waiting, .. } = config;
    [config.account_bytes(), *cache_bytes as usize, *max_bodies_bytes, *max_result_bytes, waiting.bytes]
        .map(|bytes| bytes / MIB)
}

#[test]
fn budgets_follow_the_memory_and_limits_on_writes_only_fall() {
    assert_eq!(sizes(&load(&node0(&[])).unwrap()), [512, 192, 96, 80, 64]);
    assert_eq!(sizes(&in_container(1_024, &[])), [512, 192, 96, 80, 64]);
    assert_eq!(sizes(&in_container(4_096, &[])), [2_048, 768, 384, 80, 64]);
    let small = in_container(512, &[]);
    assert_eq!((sizes(&small), small.limits.value_bytes), ([270, 48, 48, 40, 32], 8 * MIB));
    assert_eq!(sizes(&in_container(4_096, &[("CAUSEWAY_MEMORY_BYTES", "512Mi")])), sizes(&small));
}

#[test]
fn settings_override_what_the_memory_gives() {
    let settings = [("CAUSEWAY_CACHE_BYTES", "192Mi"), ("CAUSEWAY_MAX_RESULT_BYTES", "160Mi")];
    assert_eq!(sizes(&in_container(512, &settings)), [1_000, 192, 48, 160, 32]);
    assert_eq!(sizes(&in_container(1_024, &[("CAUSEWAY_MAX_BODIES_BYTES", "196Mi")])), [612, 192, 196, 80, 64]);
}

#[test]
fn container_with_too_little_memory_is_a_warning() {
    assert!(in_container(256, &[]).warnings.is_empty());
    for config in [in_container(255, &[]), in_container(512, &[("CAUSEWAY_MEMORY_BYTES", "513Mi")])] {
        assert!(config.warnings[0].contains("the kernel may kill it"), "{:?}", config.warnings);
    }
    assert!(problems(&node0(&[("CAUSEWAY_MEMORY_BYTES", "255Mi")]))[0].contains("from 268435456"));
}

#[test]
fn limit_is_that_of_the_own_control_group() {
    let cases = [
        ("0::/", "memory.max", "1024", Some(1_024)),
        ("0::/", "memory.max", "max", None),
        ("0::/system.slice/a.service", "system.slice/a.service/memory.max", "1024", Some(1_024)),
        ("0::/system.slice/a.service", "system.slice/memory.max", "1024", None),
        ("5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/", "memory/memory.limit_in_bytes", "1024", Some(1_024)),
        ("4:memory:/a", "memory/a/memory.limit_in_bytes", "9223372036854771712", None),
    ];
    for (groups, file, content, expected) in cases {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/self/cgroup".to_owned(), groups), (format!("sys/fs/cgroup/{file}"), content)] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        assert_eq!(container_limit(root.path()), expected, "{groups}");
    }
}

//! The settings that derive from the memory.

use std::fs;

use super::*;
use crate::config::system_memory::SystemMemory;

const MIB: usize = 1 << 20;

fn in_container(mebibytes: u64, variables: &[(&str, &str)]) -> Config {
    let limit = Some(mebibytes << 20);
    load(&ConfigSources { memory: SystemMemory { own: limit, least: limit }, ..node0(variables) }).unwrap()
}

/// The memory pool, the cache, bodies, results and waiting writes, in MiB.
fn sizes(config: &Config) -> [usize; 5] {
    let Config { disk, max_bodies_bytes, max_result_bytes, waiting, .. } = config;
    [config.memory_pool_bytes(), disk.cache_bytes as usize, *max_bodies_bytes, *max_result_bytes, waiting.bytes]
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
    assert!(
        problems(&node0(&[("CAUSEWAY_MEMORY_BYTES", "256m")]))[0].contains("has 256000000 bytes, because only Ki, Mi")
    );
}

/// Returns the MiB that a node plans with. The limits are in MiB, or `max`.
fn planned_on(host_mebibytes: u64, groups: &str, limits: &[(&str, &str)]) -> u64 {
    let root = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{text}\n")).unwrap();
    };
    write("proc/self/cgroup", groups);
    write("proc/meminfo", &format!("MemTotal:       {} kB\nMemFree:        1 kB", host_mebibytes << 10));
    for (file, limit) in limits {
        let bytes = limit.parse().map_or(limit.to_string(), |mebibytes: u64| (mebibytes << 20).to_string());
        write(&format!("sys/fs/cgroup/{file}"), &bytes);
    }
    load(&ConfigSources { memory: SystemMemory::read(root.path()), ..node0(&[]) }).unwrap().memory.0 >> 20
}

#[test]
fn only_the_own_control_group_raises_the_plan() {
    assert_eq!(planned_on(8_000, "0::/", &[("memory.max", "4096")]), 4_096);
    assert_eq!(planned_on(8_000, "0::/", &[("memory.max", "max"), ("memory.high", "4096")]), 1_024);
    assert_eq!(planned_on(8_000, "0::/a/b", &[("a/b/memory.max", "4096")]), 4_096);
    assert_eq!(planned_on(8_000, "0::/a/b", &[("a/memory.max", "4096"), ("a/b/memory.max", "max")]), 1_024);
    let of_version_1 = "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/";
    assert_eq!(planned_on(8_000, of_version_1, &[("memory/memory.limit_in_bytes", "4096")]), 4_096);
    assert_eq!(planned_on(8_000, "4:memory:/a", &[("memory/a/memory.limit_in_bytes", "8796093022207")]), 1_024);
}

#[test]
fn any_limit_lowers_the_plan() {
    assert_eq!(planned_on(512, "0::/", &[]), 512);
    assert_eq!(planned_on(2_000, "0::/", &[("memory.max", "4096")]), 2_000);
    for (file, own) in [("a/memory.max", "max"), ("a/memory.high", "4096"), ("a/b/memory.high", "4096")] {
        assert_eq!(planned_on(8_000, "0::/a/b", &[(file, "512"), ("a/b/memory.max", own)]), 512, "{file}");
    }
    let limits = [("memory/a/memory.limit_in_bytes", "512"), ("memory/a/b/memory.limit_in_bytes", "4096")];
    assert_eq!(planned_on(8_000, "4:memory:/a/b", &limits), 512);
}

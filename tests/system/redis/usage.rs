//! The memory and the disk that three nodes use while a long load passes through them.

use causeway_testkit::{Api, Cluster};

/// The limit of the op log, which a test reaches early.
pub(super) const LOG_BYTES: usize = 16 << 20;

/// The disk use rises and falls with compactions, so it is sampled often.
const ROUNDS_PER_SAMPLE: usize = 20;
const PERIODS: usize = 10;
/// Buffers and caches fill during these periods.
const WARM_UP_PERIODS: usize = 3;

/// The greatest values of each node so far.
#[derive(Clone, Copy, Debug, Default)]
struct UsagePeaks {
    memory_mib: [usize; 3],
    disk_mib: [usize; 3],
}

pub(super) async fn disk_bytes(api: &Api) -> usize {
    api.metric("causeway_disk_bytes").await.unwrap_or_default() as usize
}

/// Plays the rounds, and checks that no peak grows by more than so much after the warm-up.
pub(super) async fn assert_flat(cluster: &Cluster, growth_mib: usize, rounds: usize, mut play: impl FnMut(usize)) {
    let (mut peaks, mut warm) = (UsagePeaks::default(), UsagePeaks::default());
    for period in 0..PERIODS {
        let end = (period + 1) * rounds / PERIODS;
        for round in period * rounds / PERIODS..end {
            play(round);
            if round.is_multiple_of(ROUNDS_PER_SAMPLE) {
                for (node, peak) in peaks.disk_mib.iter_mut().enumerate() {
                    *peak = (disk_bytes(cluster.api(node)).await >> 20).max(*peak);
                }
            }
        }
        peaks.memory_mib = [0, 1, 2].map(|node| cluster.nodes[node].most_memory() >> 20);
        eprintln!("after {end} of {rounds} rounds: {peaks:?}");
        if period < WARM_UP_PERIODS {
            warm = peaks;
        }
    }
    for node in 0..3 {
        assert!(peaks.disk_mib[node] > 0, "node {node} does not report its disk use");
        assert!(peaks.memory_mib[node] <= warm.memory_mib[node] + growth_mib, "memory: {warm:?}, then {peaks:?}");
        assert!(peaks.disk_mib[node] <= warm.disk_mib[node] + growth_mib, "disk: {warm:?}, then {peaks:?}");
    }
}

//! The integration tests that need more than Rust, or take long. All are ignored, and `cargo test` does not build them.
//!
//! The steps of `tests/run` select them by their module paths, which follow those of `tests/it`.
#![allow(clippy::unwrap_used)]

mod api {
    mod watch {
        mod faults;
    }
}

mod cluster {
    mod catching_up;
    mod counters;
    mod expiry;
    mod histories;
    mod members {
        mod change;
        mod traffic;
    }
    mod outages;
    mod replication {
        mod jaeger;
    }
    mod duplicate_ids;
    mod scenarios;
}

mod deploy {
    mod compose;
    pub(crate) mod sites;
    mod swarm;
    pub(crate) mod upgrade;
}

mod faults {
    mod attacks {
        mod bombs;
    }
    mod disk_faults {
        mod bound;
        mod calls;
        mod capacity;
        mod full;
        mod power_cuts;
        mod power_cuts_of_all;
        mod reserve;
        mod slow_progress;
        mod slow_reads;
        mod stalls;
    }
    mod overload {
        mod flood;
    }
}

mod operations {
    mod archive;
    mod browser;
    mod findings;
    mod reports;
}

mod redis {
    mod caches {
        mod clocks;
        mod disk;
        mod load;
    }
    mod capped_node;
    mod cliffs;
    mod cluster {
        mod balancer;
        mod joining;
        mod messages_under_faults;
    }
    mod copy;
    mod differential;
    mod exact;
    mod floods;
    mod forwarding {
        mod faults;
        mod many_writes;
        mod starvation;
    }
    mod deletes;
    mod histories;
    mod ranks;
    mod sharding;
    mod sizes;
    mod usage;
}

mod repo {
    pub(crate) mod readme;
}

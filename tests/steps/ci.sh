# shellcheck shell=bash disable=SC2034,SC2154
# The steps of CI. All use the build of `cargo test`. Some run in the background, so that no processor is idle.

ci_steps=(tools 'format scripts&' lint build 'python&' 'seeds&' test slow_reads faults)

step_tools() {
  command -v cargo >/dev/null || fail "cargo is missing: install Rust with rustfmt and clippy."
  need_packages age bindfs build-essential curl e2fsprogs iproute2 iptables jq libfaketime mergerfs procps python3-venv rsync \
    shellcheck strace systemd xz-utils zstd
  need_nextest
  need_redis_server
  need_proxies
}

step_format() {
  cargo fmt --all --check
  cargo fmt --check --manifest-path fuzz/Cargo.toml
  cargo fmt --check --manifest-path deploy/offline/jaeger/Cargo.toml
}

step_scripts() {
  shellcheck -x .ci/run examples/shop/start deploy/{up,down,swarm,binary,bill-of-materials,release,common.sh,offline/*-image,helm/generate,kubernetes/restore-backup} \
    tests/{run,steps/*.sh,releases/store,tools/{fuzz,mutants,cargo-tool,compose-v2,debian-next,valkey},suites/generated/run,system/deploy/sites/*.sh}
}

step_lint() {
  cargo clippy --lib --bins --examples --tests --locked -- -D warnings
  # With `--tests`, cargo leaves these out, even if they are named.
  cargo clippy --test model --test planted --test system --locked -- -D warnings
}

step_build() {
  need_build
}

# The README's command, as users run it. The step `static` of a release runs the same tests at their full size.
# The summary repeats the first panics, because a CI service may keep only the end of the output.
step_test() {
  unset CAUSEWAY_TEST_FULL_SIZE
  timeout --verbose 1200 cargo test --locked 2>&1 | tee "$scratch/output" ||
    { grep --after-context 10 'panicked at' "$scratch/output" | head -n 30 >"$results/panics" && false; }
}

# The tests of stale reads, fairness, memory and damage, at nodes that use their read pool; and the tests with reads that hang.
step_slow_reads() {
  local again='test(/^(redis::(cached_reads|tracking|concurrent|memory|slow_readers|stalls|faults)|faults::disk_faults::damage|api::sessions)::/)'
  unset CAUSEWAY_TEST_FULL_SIZE
  need_nextest
  CAUSEWAY_TEST_SLOW_READS=1 cargo nextest run --locked "${test_programs[@]}" --no-tests fail --filterset "$again"
  run_ignored 'test(/^faults::disk_faults::slow_reads::/)'
}

# The ignored tests that kill nodes, fill disks and bring old states back, as far as two minutes allow. The step `processes` has the others, too.
step_faults() {
  local filter='none()' name names=(
    kills_lose_no_large_value kill_during_state_transfer_loses_nothing large_delete_is_exact_after_a_kill
    superseded_group_joins_its_successor removal_that_is_undone_loses_no_acknowledged_write
    node_recovers_from_full_disk_at_commit node_recovers_from_full_disk_at_flush full_disk_refuses_writes_and_recovers_without_restart
    node_survives_a_disk_that_another_program_fills_completely full_nodes_do_not_block_each_other
    flush_goes_on_after_a_full_disk_or_quota hung_sync_of_a_commit_is_a_stall
    renewals_behind_a_backlog_survive_the_return_of_a_majority returning_node_evicts_no_hot_keys_by_its_old_state
    restarted_node_announces_no_expiry_that_its_backlog_renews only_a_low_disk_ends_the_wait_for_a_dead_member
    sessions_survive_an_old_backup_that_meets_a_wiped_node kills_and_then_a_power_cut_lose_nothing
    wiped_node_rejoins_in_one_transfer_under_load start_without_ordered_databases_loses_no_acknowledged_write
    nodes_that_return_together_show_their_acknowledged_writes_at_once
  )
  unset CAUSEWAY_TEST_FULL_SIZE
  for name in "${names[@]}"; do
    grep --quiet --recursive "fn $name(" tests/it tests/system || fail "there is no test $name"
    filter+=" | test(/::$name\$/)"
  done
  run_ignored "$filter"
}

# A few hundred seeds of each simulator. So few need not meet every rare situation; the step `simulation` of `soak` checks that.
step_seeds() {
  local simulator_seconds=1200 suite kind
  yield_processors
  need_build
  # Checks only that each planted bug still has its place in the source.
  cargo test --locked --test planted
  simulate run 200 --few
  for suite in extended messages caches; do simulate run 100 --few "--$suite"; done
  for suite in types hyperloglogs streams invalidations mixed membership; do simulate run 500 --few "--$suite"; done
  simulate_consensus run 100 --few
  for kind in links power-cuts; do simulate_consensus run 50 --few --kind "$kind"; done
  for kind in superseded rivals undone; do simulate_consensus run 20 --few --kind "$kind"; done
}

step_python() {
  need_build
  need_python_client
  ruff check tests/suites
  ruff format --check tests/suites
  (cd examples/shop && ruff check && ruff format --check && mypy)
  (cd benches/python && ruff check && ruff format --check && mypy)
  CAUSEWAY_BINARY=$target/debug/causeway check_python clients/python
}

check_python() ( # check_python DIRECTORY [TESTS...]: checks style and types, and runs the tests
  local deadline=${python_test_seconds:-900}
  cd "$1" || exit
  ruff check
  ruff format --check
  mypy
  # Each test has the deadline. The outer limit is for a hang between tests, or at the exit.
  timeout --verbose $((6 * deadline)) pytest --timeout "$deadline" --durations 5 -rfEs --junit-xml "$scratch/pytest.xml" "${@:2}"
  if grep --quiet '<skipped type="pytest.skip"\|<skipped message="collection skipped"' "$scratch/pytest.xml"; then
    leave_out "the tests in $1 that pytest has skipped"
  fi
)

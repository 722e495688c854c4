# shellcheck shell=bash disable=SC2034,SC2154
# The tests of endurance: hours, gigabytes and millions of schedules. The steps of a release cross the same thresholds with less.

soak_steps=(
  tools build processes simulation consensus models many_schedules many_short_schedules many_groups many_links many_returns
  many_rivals large_deletes large_queues storms ordered_faults migrations endurance many_jobs many_failovers many_readmes
  classic_builder install_from_git hour churn
)

# The tests of endurance that have their own step. The step `endurance` takes all others.
declare -A endurance_of=(
  [large_deletes]='test(/^redis::deletes::capped::/)'
  [large_queues]='test(/^redis::deletes::(queues|streams)::/)'
  [storms]='test(/^redis::(cliffs|caches)::/)'
  [ordered_faults]='test(/^redis::exact::/)'
  [migrations]='test(/^redis::copy::/)'
)

# The ignored tests of `static` without the long ones, at nodes that check their debug assertions.
step_processes() {
  run_ignored "not ($own_steps | test(/(^|::)long_/) | $endurance | $checker_speed | $(without_shared))"
}

# So many seeds that each rare situation must occur.
step_simulation() {
  need_build
  simulate run 4000
  simulate run 1500 --extended
  simulate run 1500 --first 5000 --messages
  simulate run 1000 --caches
  simulate run 15000 --types
  simulate run 2000 --hyperloglogs
  simulate run 10000 --membership
  simulate run 5000 --streams
  simulate run 10000 --invalidations
  simulate run 10000 --mixed
}

step_consensus() {
  need_build
  simulate_consensus run 2000
  for kind in links power-cuts superseded rivals undone; do simulate_consensus run 1000 --kind "$kind"; done
}

step_large_deletes() {
  run_capped "$endurance & ${endurance_of[large_deletes]}"
}

step_large_queues() {
  run_endurance "${endurance_of[large_queues]}" --test-threads 2
}

step_storms() {
  PATH=$PATH:$(tests/tools/valkey)
  run_capped "$endurance & ${endurance_of[storms]}"
}

step_ordered_faults() {
  run_endurance "${endurance_of[ordered_faults]}"
}

step_migrations() {
  run_endurance "${endurance_of[migrations]}"
}

step_endurance() {
  run_endurance "not ($(IFS='|' && echo "${endurance_of[*]}"))" --test-threads 2
}

run_endurance() { # run_endurance FILTER [OPTION...]
  need_static_binary
  PATH=$PATH:$(tests/tools/valkey)
  run_ignored "$endurance & $1" --success-output final "${@:2}"
}

need_optimized_simulators() {
  cargo build --locked --quiet --profile simulation --package causeway-simulation --package causeway-consensus-simulation
  simulators=$target/simulation
}

step_models() {
  cargo test --locked --profile simulation --package causeway-simulation --test model -- --ignored endurance_
  cargo test --locked --profile simulation --package causeway-checker -- --ignored
}

step_many_schedules() {
  need_optimized_simulators
  simulate run 30000
  simulate run 15000 --extended
  simulate run 10000 --first 15000 --messages
  simulate run 10000 --first 15000 --caches
}

step_many_short_schedules() {
  need_optimized_simulators
  for mode in types hyperloglogs streams invalidations mixed; do simulate run 200000 "--$mode"; done
}

step_many_groups() {
  simulate_many_groups faults power-cuts
}

step_many_links() {
  simulate_many_groups links
}

step_many_returns() {
  simulate_many_groups superseded undone
}

step_many_rivals() {
  simulate_many_groups rivals
}

simulate_many_groups() { # simulate_many_groups KIND...
  need_optimized_simulators
  for kind in "$@"; do simulate_consensus run 25000 --kind "$kind" --threads "$(nproc)"; done
}

step_many_jobs() {
  run_redis_at_full_size test_ordered.py
}

step_many_failovers() {
  run_redis_at_full_size test_ordered_faults.py test_java.py::test_clients_end_at_the_primary
}

run_redis_at_full_size() { # run_redis_at_full_size TESTS...
  python_test_seconds=3600 CAUSEWAY_TEST_PERCENT=${CAUSEWAY_TEST_PERCENT:-100} step_redis "$@"
}

step_many_readmes() {
  step_readme 10
}

step_classic_builder() {
  if [[ $(docker-compose version --short 2>/dev/null) != 1.* ]]; then
    leave_out "docker-compose 1.29, which is not installed"
    return
  fi
  need_stand_ins
  build_and_type docker-compose
}

# Installs the program from the URL of this repository's last commit.
step_install_from_git() {
  install_and_check --git "file://$PWD" causeway
}

step_hour() {
  run_compose 'test(/^deploy::compose::hour::/)' --no-capture
}

step_churn() {
  CAUSEWAY_TEST_SOAK_SECONDS=3000 run_compose 'test(/^deploy::compose::soak::/)'
}

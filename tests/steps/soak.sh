# shellcheck shell=bash disable=SC2034,SC2154
# The tests of endurance: hours, gigabytes and millions of schedules. The steps of a release cross the same thresholds with less.

soak_steps=(tools build endurance models many_schedules many_groups many_jobs many_readmes hour two_hours)

step_endurance() {
  run_capped "$endurance"
}

step_models() {
  cargo test --locked "${simulation[@]}" --test model -- --ignored endurance_
  cargo test --locked --profile simulation --package causeway-checker -- --ignored
}

step_many_schedules() {
  need_simulator
  simulate run 30000
  simulate run 15000 --extended
  simulate run 10000 --first 15000 --messages
  simulate run 10000 --first 15000 --caches
  for mode in types hyperloglogs streams; do simulate run 500000 "--$mode"; done
}

step_many_groups() {
  simulator_seconds=86400 simulate_consensus many-groups run 100000 --threads "$(nproc)"
}

step_many_jobs() {
  pytest_seconds=10800 CAUSEWAY_TEST_PERCENT=${CAUSEWAY_TEST_PERCENT:-100} step_redis
}

step_many_readmes() {
  step_readme 10
}

step_hour() {
  run_compose 'test(/^deploy::compose::hour::/)' --no-capture
}

step_two_hours() {
  CAUSEWAY_TEST_SOAK_SECONDS=7200 run_compose 'test(/^deploy::compose::soak::/)'
}

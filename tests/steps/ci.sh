# shellcheck shell=bash disable=SC2034,SC2154
# The steps of CI. All but `planted` and `simulation` use the build of `cargo test`.

ci_steps=(tools format scripts lint build 'planted&' upgrade 'simulation&' containers python test processes)

# The ignored tests that need their own step, as filters of cargo-nextest. The step `processes` takes all others.
declare -A tests_of=(
  [compose]='test(/^deploy::compose::/)'
  [console]='test(/^operations::browser::/)'
  [guide]='test(/^repo::readme::/)'
  [swarm]='test(/^deploy::swarm::/)'
  [upgrade]='test(/^deploy::upgrade::/)'
)
own_steps=$(IFS='|' && echo "${tests_of[*]}")
pasted_readme='test(/^deploy::compose::readme::pasted_readme/)'
process_tests='(binary_id(causeway::it) | binary_id(causeway::system))'
long_tests='test(/(^|::)(long|endurance)_/) | (package(causeway-checker) & test(/^speed::/))'

# With `--tests`, cargo would leave out `system`, even if it is named.
test_programs=(--lib --test it --test nodes --test system)

run_ignored() { # run_ignored FILTER [OPTION...]: runs the ignored tests that match; it fails if none does
  need_nextest
  cargo nextest run --locked "${test_programs[@]}" --run-ignored only --no-tests fail --filterset "$@"
}

step_tools() {
  command -v cargo >/dev/null || fail "cargo is missing: install Rust with rustfmt and clippy."
  need_packages bindfs build-essential curl e2fsprogs iproute2 iptables jq libfaketime mergerfs procps python3-venv rsync \
    shellcheck strace stunnel4 systemd xz-utils
  need_nextest
  need_redis_server
  need_server haproxy liblua5.3-0 libopentracing-c-wrapper0
  need_server nutcracker libyaml-0-2
}

step_format() {
  cargo fmt --all --check
  cargo fmt --check --manifest-path fuzz/Cargo.toml
  cargo fmt --check --manifest-path deploy/offline/jaeger/Cargo.toml
}

step_scripts() {
  shellcheck -x .ci/run deploy/{up,down,swarm,binary,bill-of-materials,release,common.sh,offline/*-image,helm/generate,kubernetes/restore-backup} \
    tests/{run,steps/*.sh,tools/{fuzz,mutants,cargo-tool,compose-v2,debian-next,valkey},suites/generated/run,system/deploy/sites/*.sh}
}

step_lint() {
  cargo clippy --workspace --all-targets --locked -- -D warnings
  cargo clippy --workspace --test model --test planted --test system --locked -- -D warnings
}

step_build() {
  cargo test --no-run --locked
}

step_test() {
  timeout --verbose 1200 cargo test --locked
}

# Tests of processes that take long or need a tool: the reference's scenarios, kills, floods, disk faults, wrong clocks, Redis.
step_processes() {
  run_ignored "not ($own_steps) - ($long_tests) - ($(without_shared))"
}

without_shared() { # prints a filter for the tests that need a missing file of ../shared
  if compgen -G '../shared/bin/jaeger-*.xz' >/dev/null; then echo 'none()' && return; fi
  leave_out "a trace in the real Jaeger, which is not in ../shared/bin" >&2
  echo 'test(/^cluster::replication::jaeger::/)'
}

step_upgrade() {
  upgrade_from "$(tail -n 1 tests/releases/commits | cut -d ' ' -f 1)"
}

upgrade_from() { # upgrade_from VERSION
  local others # the tests that need another release
  case $1 in
  0.1.0) others='kinds|old_forms|clearings|streams|tenures|known_faults' ;;
  0.2.0) others='extended|clearings|streams|tenures|known_faults' ;;
  0.3.0) others='extended|old_forms|unheard::older_peer_that_was_never_heard|streams|tenures|known_faults' ;;
  0.4.0) others='extended|old_forms|unheard::older_peer_that_was_never_heard|clearings|ordered' ;;
  *) fail "tests/steps/ci.sh does not say which upgrade tests apply to $1" ;;
  esac
  need_release "$1"
  run_ignored "${tests_of[upgrade]} - test(/::upgrade::($others)/)"
}

step_planted() {
  timeout --verbose 1200 cargo test --locked --test planted -- --include-ignored --skip long_
}

step_simulation() {
  local simulator_seconds=1200
  need_simulator
  timeout --verbose 1200 cargo test --locked "${simulation[@]}" --test model -- --include-ignored --skip endurance_
  simulate run 4000
  simulate run 1500 --extended
  simulate run 1500 --first 5000 --messages
  simulate run 1000 --caches
  simulate run 15000 --types
  simulate run 2000 --hyperloglogs
  simulate run 5000 --streams
}

step_containers() {
  need_examples
  need_image "$target/debug/causeway"
  need_jaeger
  need_compose_project
  fresh_clone "$scratch/clone"
  CAUSEWAY_TEST_CLONE=$scratch/clone run_ignored "test(/^deploy::compose::partitions::/) | $pasted_readme"
}

step_python() {
  need_examples
  need_python_client
  CAUSEWAY_BINARY=$target/debug/causeway check_python clients/python
}

check_python() ( # check_python DIRECTORY [TESTS...]: checks style and types, and runs the tests
  cd "$1" || exit
  ruff check
  ruff format --check
  mypy
  timeout --verbose "${pytest_seconds:-3600}" pytest --durations 5 "${@:2}"
)

# shellcheck shell=bash disable=SC2034,SC2154
# The steps of CI. All use the build of `cargo test`. The steps with containers and with Python mostly wait, so they run beside the tests.

ci_steps=(tools format scripts lint build 'containers python&' 'seeds&' test processes)

# The ignored tests that need their own step, as filters of cargo-nextest. The step `processes` takes all others.
declare -A tests_of=(
  [compose]='test(/^deploy::compose::/)'
  [console]='test(/^operations::browser::/)'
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
    tests/{run,steps/*.sh,releases/store,tools/{fuzz,mutants,cargo-tool,compose-v2,debian-next,valkey},suites/generated/run,system/deploy/sites/*.sh}
}

step_lint() {
  cargo clippy --lib --bins --examples --tests --test model --test planted --test system --locked -- -D warnings
}

step_build() {
  cargo test --no-run --locked
  need_build
}

step_test() {
  timeout --verbose 1200 cargo test --locked
}

# Tests of processes that take long or need a tool: the reference's scenarios, kills, floods, disk faults, wrong clocks, Redis.
step_processes() {
  run_ignored "not ($own_steps) - ($long_tests) - ($(without_shared))"
}

without_shared() { # prints a filter for the tests that need a missing file of the shared folder
  if [ -e "$shared/bin/jaeger-v2.12.0-linux-amd64.xz" ]; then echo 'none()' && return; fi
  leave_out "a trace in the real Jaeger, which is not in $shared/bin" >&2
  echo 'test(/^cluster::replication::jaeger::/)'
}

# A few hundred seeds of each simulator. So few need not meet every rare situation; the step `simulation` of a release checks that.
step_seeds() {
  local simulator_seconds=1200 suite
  yield_processors
  need_build
  simulate run 200 --few
  for suite in extended messages caches; do simulate run 100 --few "--$suite"; done
  for suite in types hyperloglogs streams; do simulate run 500 --few "--$suite"; done
  simulate_consensus run 200 --few
}

step_containers() {
  need_build
  need_image "$target/debug/causeway"
  need_jaeger
  need_compose_project
  fresh_clone "$scratch/clone"
  CAUSEWAY_TEST_CLONE=$scratch/clone run_ignored "test(/^deploy::compose::partitions::/) | $pasted_readme"
}

step_python() {
  need_build
  need_python_client
  CAUSEWAY_BINARY=$target/debug/causeway check_python clients/python
}

check_python() ( # check_python DIRECTORY [TESTS...]: checks style and types, and runs the tests
  cd "$1" || exit
  ruff check
  ruff format --check
  mypy
  timeout --verbose "${pytest_seconds:-3600}" pytest --durations 5 -rfEs --junit-xml "$scratch/pytest.xml" "${@:2}"
  if grep --quiet '<skipped type="pytest.skip"\|<skipped message="collection skipped"' "$scratch/pytest.xml"; then
    leave_out "the tests in $1 that pytest has skipped"
  fi
)

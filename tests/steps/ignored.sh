# shellcheck shell=bash disable=SC2034,SC2154
# Selects and runs the tests that have `#[ignore]`.

# The ignored tests that need their own step, as filters of cargo-nextest. The step `static` takes all others.
declare -A tests_of=(
  [compose]='test(/^deploy::compose::/)'
  [console]='test(/^operations::browser::/)'
  [swarm]='test(/^deploy::swarm::/)'
  [upgrade]='test(/^deploy::upgrade::/)'
)
own_steps=$(IFS='|' && echo "${tests_of[*]}")
long_deletes='test(/^redis::deletes::.*::long_/)'
long_caches='test(/^redis::caches::.*::long_/)'
long_cliffs='test(/^redis::cliffs::.*long_/)'
long_moves='test(/^redis::copy::.*::long_/)'
endurance='test(/::endurance_/)'
checker_speed='(package(causeway-checker) & test(/^speed::/))'

# With `--tests`, cargo would leave out `system`, even if it is named.
test_programs=(--lib --test it --test nodes --test system)

run_ignored() { # run_ignored FILTER [OPTION...]: runs the ignored tests that match; it fails if none does
  need_nextest
  cargo nextest run --locked "${test_programs[@]}" --run-ignored only --no-tests fail --filterset "$@"
}

without_shared() { # prints a filter for the tests that need a missing file of the shared folder
  if [ -e "$shared/bin/jaeger-v2.12.0-linux-amd64.xz" ]; then echo 'none()' && return; fi
  leave_out "a trace in the real Jaeger, which is not in $shared/bin" >&2
  echo 'test(/^cluster::replication::jaeger::/)'
}

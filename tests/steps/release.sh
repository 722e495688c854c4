# shellcheck shell=bash disable=SC2034,SC2154
# The steps before a release. The step `reproducible` runs only by name.

# A release builds the product six times: for the tests, the static binary, the release before, an image, its files, and an installation.
#
# Steps that use the names and ports of docker-compose.yml, or install Debian packages, must run one after another. They wait more than
# they compute, so the other steps run beside them.
#
# `pods` and `redis` come first, while the other series mostly compiles: their programs have timeouts that a crowded machine exceeds,
# and they don't run the Rust tests. `install` has a low priority, so it takes the time that the other steps leave.
release_steps=(
  tools 'build docs client planted small_models benches upgrade openapi moves static cliffs deletes caches&'
  binary 'install&' pods redis licences kubernetes images artefacts metrics generated console readme compose swarm dockerfile
)

step_binary() {
  need_static_binary
}

step_licences() {
  need_python licences tests/tools/cargo-deny.txt
  cargo deny --locked check --hide-inclusion-graph licenses bans sources
}

step_kubernetes() {
  need_python kubernetes tests/suites/kubernetes/requirements.txt
  command -v kubectl >/dev/null || PATH=$PATH:$(tests/tools/debian-next kubectl)/usr/bin
  need_helm
  deploy/helm/generate --check
  helm lint --quiet --strict deploy/helm/causeway --set tokens.secretName=causeway-tokens
  check_python tests/suites/kubernetes
}

step_images() {
  need_python python clients/python/requirements.txt
  need_docker
  check_python tests/suites/images
}

step_docs() {
  RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc --locked --no-deps --document-private-items "${released_packages[@]}"
}

# The Rust client without TLS.
step_client() {
  cargo clippy --locked --package causeway-client --no-default-features --all-targets -- -D warnings
  need_nextest
  cargo nextest run --locked --package causeway-client --no-default-features --lib
}

# Installs the program from its source packages, outside the checkout.
step_install() {
  local package member
  yield_processors
  cargo package --locked --quiet --no-verify --allow-dirty --target-dir "$scratch" "${released_packages[@]}"
  mkdir -p "$scratch/unpacked/.cargo"
  # The packages are on no registry, so the program finds its crates by their directories.
  echo '[patch.crates-io]' >"$scratch/unpacked/.cargo/config.toml"
  for package in "$scratch"/package/*.crate; do
    tar --extract --touch --file "$package" --directory "$scratch/unpacked"
    member=$(basename "$package" "-$(version).crate")
    [ "$member" = causeway ] || echo "$member.path = \"$member-$(version)\"" >>"$scratch/unpacked/.cargo/config.toml"
  done
  package=$scratch/unpacked/causeway-$(version)
  # This changes only the sources of these crates in the package's Cargo.lock.
  (cd "$package" && cargo fetch --quiet)
  install_and_check --path "$package"
}

# Pastes the README in a fresh clone. Then builds the files of a release there, and installs them, as docs/operating/install.md says.
step_artefacts() {
  local binary_commands image_commands image
  binary_commands=$(install_commands 'The binary') image_commands=$(install_commands 'The image')
  step_readme 1
  (cd "$CAUSEWAY_TEST_CLONE" && eval "env -u CARGO_TARGET_DIR $(install_commands 'From a clone')")
  image=causeway:$(version)
  docker rmi "$image"
  pushd "$CAUSEWAY_TEST_CLONE/target/release-artefacts" >/dev/null || exit
  as_root unshare --mount sh -ec "mount -t tmpfs none /usr/local/bin; $binary_commands" | tail -n 1 >"$scratch/version"
  eval "$image_commands"
  popd >/dev/null || exit
  docker run --rm "$image" --version | cmp - "$scratch/version"
  ! grep dirty "$scratch/version" || fail "the README has changed a source"
}

install_commands() { # install_commands HEADING: prints the first block of commands in that section
  awk -v heading="## $1" '$0 == heading { found = 1 } found && /^```$/ { exit } typed; found && /^```sh$/ { typed = 1 }' docs/operating/install.md
}

install_and_check() { # install_and_check OPTION...: options of `cargo install`
  CARGO_PROFILE_DEV_OPT_LEVEL=0 cargo install --debug --locked --force --root "$scratch/installed" --target-dir "$target/tmp/unoptimized" "$@"
  CAUSEWAY_TEST_BINARY=$scratch/installed/bin/causeway run_ignored 'test(/^cluster::scenarios::/)'
}

# All tests without a step of their own, also the ignored ones: kills, floods, disk faults, wrong clocks, Redis.
step_static() {
  local others="$own_steps | $long_deletes | $long_caches | $long_cliffs | $long_moves | $endurance | $checker_speed"
  need_static_binary
  need_nextest
  need_current_servers
  need_build
  CAUSEWAY_TEST_KILLS=100 CAUSEWAY_TEST_DISK_FAULTS=25 \
    cargo nextest run --locked "${test_programs[@]}" --run-ignored all --filterset "not ($others | $(without_shared))"
}

step_metrics() {
  command -v promtool >/dev/null || PATH=$PATH:$(tests/tools/debian-next promtool)/usr/bin
  command -v prometheus >/dev/null || PATH=$PATH:$(tests/tools/debian-next prometheus)/usr/bin
  need_static_binary
  start_nodes 2
  curl -fsS -X PATCH "${urls[0]}/set" -H 'Content-Type: application/json' -d '{"values":{"k":"v"}}' >/dev/null
  curl -sS "${urls[0]}/read?key=k" "${urls[0]}/nowhere" >/dev/null
  curl -fsS "${urls[0]}/metrics" >"$scratch/scrape"
  grep -q '^causeway_commit_ops_count 1$' "$scratch/scrape" || fail "the write is not counted"
  promtool check metrics <"$scratch/scrape"
  promtool check config deploy/prometheus/prometheus.yml
  promtool check rules deploy/prometheus/alerts.yml
  promtool test rules deploy/prometheus/alerts-test.yml
  need_python python clients/python/requirements.txt
  CAUSEWAY_BINARY=$binary check_python tests/suites/dashboard
}

step_upgrade() {
  need_static_binary
  need_previous_release
  run_ignored "${tests_of[upgrade]}"
}

step_openapi() {
  local least=2000 report=$scratch/report.json
  need_python schemathesis tests/suites/openapi/requirements.txt
  need_static_binary
  # A short test can reach these limits.
  CAUSEWAY_MAX_VALUE_BYTES=4096 CAUSEWAY_MAX_ENTRIES=50 start_nodes 1
  cp -r tests/suites/openapi "$scratch"
  cd "$scratch/openapi" || exit
  # A drained node would refuse the writes of all other cases. Two checks don't apply: a delete with an old context keeps unseen
  # values, and a value may expire before it is read. Workers are threads, and `ast.parse` of Python 3.11 can fail in two at once.
  # No schema describes the binary body of `return_keys`.
  NODE_URL=${urls[0]} timeout --verbose 900 schemathesis run "${urls[0]}/openapi.json" --checks all \
    --exclude-operation-id set_draining --exclude-operation-id set_fence --exclude-operation-id return_keys --exclude-checks use_after_free,ensure_resource_availability \
    --phases examples,coverage,fuzzing,stateful --workers 1 --no-color --report json --report-json-path "$report"
  jq -e ".complete and .test_cases.generated >= $least" "$report" >/dev/null || fail "fewer than $least cases"
  curl -fsS -o /dev/null "${urls[0]}/readyz"
  kill -TERM "${pids[0]}"
  wait "${pids[0]}" || fail "the node ended with $?"
  ! grep -i panic "$scratch/node0.log" || fail "the node panicked"
}

step_generated() {
  local directory=$scratch/generated jars=$shared/bin/java
  need_python generated tests/suites/generated/requirements.txt
  need_package javac default-jdk-headless
  need_static_binary
  start_nodes 2
  cp -r tests/suites/generated "$directory"
  curl -fsS -o "$directory/openapi.json" "${urls[0]}/openapi.json"
  if [ -d "$jars" ]; then ln -s "$jars" "$directory/jars"; else leave_out "the Java client, whose libraries are not in $jars"; fi
  timeout --verbose 600 "$directory/run" "${urls[@]}"
}

# Libraries, web applications and tools for Redis. The soak has ten times the jobs and faults.
step_redis() { # step_redis [TESTS...]
  local kits=$shared/redis kit program selected=(test_tools.py) left_out=
  export CAUSEWAY_TEST_KITS=$scratch/kits CAUSEWAY_TEST_PERCENT=${CAUSEWAY_TEST_PERCENT:-10}
  need_static_binary
  PATH=$PATH:$(tests/tools/valkey)
  if [ -d "$kits/apps" ] && [ -d "$kits/more-apps" ]; then
    need_package node nodejs
    need_package javac default-jdk-headless
    need_packages git php-cli php-redis php-predis php-laravel-framework ruby-railties ruby-redis-actionpack ruby-sidekiq ruby-webrick \
      php-symfony-{cache,lock,semaphore,redis-messenger} iproute2 iptables
    need_redis_server
    need_proxies
    need_image "$binary"
    need_compose_project
    need_compose
    export CAUSEWAY_TEST_COMPOSE="${compose[*]} --project-name $COMPOSE_PROJECT_NAME"
    mkdir "$CAUSEWAY_TEST_KITS"
    for kit in java node python php; do tar --extract --file "$kits/$kit.tar.xz" --directory "$CAUSEWAY_TEST_KITS"; done
    (need_python redis-kit "$CAUSEWAY_TEST_KITS/python/requirements.txt")
    export CAUSEWAY_TEST_KIT_PYTHON=$target/redis-kit/bin/python
    need_redis_apps "$kits/apps" "$kits/more-apps"
    for program in gitea=1.25.5 oauth2-proxy=7.15.1 traefik=3.7.1; do
      need_conda_package "${program%=*}" "${program#*=}"
      # The names of a program's tests contain the first word of its own name.
      command -v "${program%=*}" >/dev/null || left_out+=" and not ${program%%[-=]*}"
    done
    selected=("${@:-.}")
  else
    leave_out "libraries and programs that use Redis, whose kits and drivers are not in $kits"
  fi
  need_python_client
  CAUSEWAY_BINARY=$binary check_python tests/suites/redis "${selected[@]}" -k "${left_out# and }"
}

# Runs every benchmark briefly. The benchmarks check each answer.
step_benches() {
  need_static_binary
  need_build
  need_docker
  need_package valgrind valgrind
  need_conda_package kvrocks 2.14.0
  need_python_client
  PATH=$PATH:$(tests/tools/valkey)
  timeout --verbose 1200 "$target/debug/bench" --smoke --binary "$binary" --baseline "$binary" --json "$scratch/measured.json" \
    --skip cold-reads --skip rejoin
  timeout --verbose 600 "$target/debug/bench" --smoke cold-reads rejoin
  { "$target/debug/bench" --smoke --binary "$binary" cold-reads 2>&1 || true; } | grep "can't delay the reads"
}

step_console() {
  need_package chromium chromium
  need_package chromedriver chromium-driver
  need_packages libfaketime
  need_static_binary
  run_ignored "${tests_of[console]}" --test-threads 1
}

step_deletes() {
  need_static_binary
  run_ignored "$long_deletes" --test-threads 1 --success-output final
}

step_caches() {
  need_static_binary
  PATH=$PATH:$(tests/tools/valkey)
  run_ignored "$long_caches" --success-output final
}

step_moves() {
  need_static_binary
  PATH=$PATH:$(tests/tools/valkey)
  run_ignored "$long_moves" --test-threads 1 --success-output final
}

step_cliffs() {
  run_capped "$long_cliffs"
}

run_capped() { # run_capped FILTER: the image has a name of its own, so that other steps can run meanwhile
  export CAUSEWAY_IMAGE=causeway-test:capped
  need_static_binary
  need_docker
  deploy/offline/node-image --from "$binary"
  run_ignored "$1" --test-threads 1 --success-output final
}

step_small_models() {
  need_nextest
  cargo nextest run --locked --test model --run-ignored all --filterset "not $endurance"
}

# Its tests share one build of the simulators, so they run in one process, without cargo-nextest.
step_planted() {
  timeout --verbose 3600 cargo test --locked --test planted -- --include-ignored
}

step_compose() {
  need_build
  need_python_client
  need_previous_image
  extract_previous_files
  export CAUSEWAY_TEST_PREVIOUS_COMPOSE_FILE=$scratch/previous-files/docker-compose.yml
  CAUSEWAY_TEST_PYTHON=$(command -v python) run_compose "${tests_of[compose]} - test(/^deploy::compose::(hour|readme)::/)"
}

run_compose() { # run_compose FILTER [OPTION...]
  need_static_binary
  need_image "$binary"
  need_jaeger
  need_compose_project
  run_ignored "$@"
}

# The commands of the Kubernetes README, on a real Kubernetes with one host.
step_pods() {
  kube=$shared/bin/kube cluster=$target/kube
  [ -x "$kube" ] || { leave_out "the chart on a real Kubernetes, because $kube is missing" && return; }
  need_previous_image
  extract_previous_files
  need_python kubernetes tests/suites/kubernetes/requirements.txt
  need_helm
  need_static_binary
  need_image "$binary"
  docker tag "$CAUSEWAY_IMAGE" "${CAUSEWAY_IMAGE%:*}:next"
  docker save --output "$scratch/images.tar" "$CAUSEWAY_IMAGE" "${CAUSEWAY_IMAGE%:*}:next" "$CAUSEWAY_TEST_PREVIOUS_IMAGE"
  trap '"$kube" down "$cluster"' EXIT
  "$kube" up "$cluster"
  "$kube" load-image "$cluster" "$scratch/images.tar" >/dev/null
  "$kube" kubectl "$cluster" config view --flatten >"$scratch/kubeconfig"
  KUBECONFIG=$scratch/kubeconfig PATH=$(dirname "$binary"):$cluster/tools/bin:$PATH \
    timeout --verbose 1800 "$kube" run "$cluster" python tests/suites/kubernetes/scenarios.py "$CAUSEWAY_IMAGE" "$scratch"
}

step_swarm() {
  local node
  need_static_binary
  need_image "$binary"
  stack=causeway-swarm-test is_new_swarm=false gateway=$(docker network ls --quiet --filter name=docker_gwbridge)
  if [ "$(docker info --format '{{.Swarm.LocalNodeState}}')" != active ]; then
    docker swarm init --advertise-addr 127.0.0.1 >/dev/null
    is_new_swarm=true
  fi
  host=$(docker info --format '{{.Swarm.NodeID}}')
  earlier_labels=$(docker node inspect --format '{{json .Spec.Labels}}' "$host")
  trap 'end_swarm $?' EXIT
  for node in 0 1 2; do
    docker node update --label-add "causeway.node$node=true" "$host" >/dev/null
    export "CAUSEWAY_PORT_$node=1800$node" "CAUSEWAY_REDIS_PORT_$node=1639$node"
  done
  export CAUSEWAY_EDGE_NETWORK=$stack-edge CAUSEWAY_REPLICATION_NETWORK=$stack-replication CAUSEWAY_SECRET_NAME=$stack
  python3 -c 'import secrets; print(secrets.token_hex(32))' | docker secret create "$stack" - >/dev/null
  export CAUSEWAY_TOKENS_NAME=$stack-tokens CAUSEWAY_TEST_TOKEN
  CAUSEWAY_TEST_TOKEN=$("$binary" token admin --scope read,write,status,admin --add-to "$scratch/tokens")
  docker secret create "$stack-tokens" "$scratch/tokens" >/dev/null
  CAUSEWAY_TEST_SWARM=$stack run_ignored "${tests_of[swarm]}"
}

end_swarm() { # end_swarm STATUS: removes what the step made, and keeps a Swarm that it found
  local node
  set +e
  for node in 0 1 2; do
    [ "$1" = 0 ] || { echo "---- the last lines of node$node:" && docker service logs --tail 10 "${stack}_node$node" 2>&1; }
    [[ $earlier_labels == *"\"causeway.node$node\""* ]] || docker node update --label-rm "causeway.node$node" "$host" >/dev/null
  done
  docker stack rm "$stack" >/dev/null 2>&1
  for _ in {1..60}; do
    [ -n "$(docker ps --all --quiet --filter "label=com.docker.stack.namespace=$stack")" ] || break
    sleep 1
  done
  docker secret rm "$stack" "$stack-tokens" >/dev/null 2>&1
  if $is_new_swarm; then docker swarm leave --force >/dev/null; fi
  docker volume rm "$stack"_node{0,1,2}-data >/dev/null 2>&1
  # An engine's first Swarm creates this network.
  [ -n "$gateway" ] || docker network rm docker_gwbridge >/dev/null 2>&1
}

# Pastes the README several times, each in a fresh clone, in turn with this machine's Compose and with Compose v2.
step_readme() {
  local runs=${1:-2} pasted_readme='test(/^deploy::compose::readme::pasted_readme/)' run config
  [ -n "${CAUSEWAY_TEST_BINARY:-}" ] || need_static_binary
  need_image "$CAUSEWAY_TEST_BINARY"
  need_jaeger
  need_compose_project
  config=$(tests/tools/compose-v2)
  export CAUSEWAY_TEST_CLONE=$scratch/clone
  for run in $(seq "$runs"); do
    say "run $run of $runs"
    fresh_clone "$CAUSEWAY_TEST_CLONE"
    if ((run % 2)); then
      run_ignored "$pasted_readme"
    else
      DOCKER_CONFIG=$config CAUSEWAY_TEST_COMPOSE_COMMAND='docker compose' run_ignored "$pasted_readme"
    fi
  done
}

# Types the README's commands in a fresh clone, with Compose v2 and BuildKit. `soak` does the same with the classic builder.
step_dockerfile() {
  local config
  config=$(tests/tools/compose-v2)
  need_stand_ins
  DOCKER_CONFIG=$config build_and_type 'docker compose'
}

need_stand_ins() { # prepares a Compose project, and images for the public ones that can't be pulled
  export CAUSEWAY_IMAGE=causeway-test:built CAUSEWAY_BUILD_PROFILE=${CAUSEWAY_BUILD_PROFILE:-dev} CAUSEWAY_TEST_CLONE=$scratch/clone
  need_compose_project
  stand_ins=()
  trap 'end_compose_project $?; [ ${#stand_ins[@]} = 0 ] || docker rmi --no-prune "${stand_ins[@]}" >/dev/null || true' EXIT
  if ! image_is_available "$build_image"; then
    need_package debootstrap debootstrap
    deploy/offline/rust-image
    stand_in causeway-rust:local "$build_image"
  fi
  if ! image_is_available "$jaeger_image"; then
    need_jaeger
    stand_in "$CAUSEWAY_JAEGER_IMAGE" "$jaeger_image"
    unset CAUSEWAY_JAEGER_IMAGE
  fi
}

build_and_type() { # build_and_type COMPOSE_COMMAND
  fresh_clone "$CAUSEWAY_TEST_CLONE"
  CAUSEWAY_TEST_COMPOSE_COMMAND=$1 run_ignored 'test(/^deploy::compose::readme::one_command/)'
}

stand_in() { # stand_in IMAGE NAME: gives an image the name of a missing public image, until the step ends
  if has_image "$2"; then return; fi
  docker tag "$1" "$2"
  stand_ins+=("$2")
}

# Builds the static binary again with other directories for the source, the target and cargo's home, and compares the two.
step_reproducible() {
  local elsewhere=$target/reproducible
  need_static_binary
  rm -rf "${elsewhere:?}/home"
  fresh_clone "$elsewhere/source"
  mkdir "$elsewhere/home"
  ln -s "${CARGO_HOME:-$HOME/.cargo}"/* "$elsewhere/home/"
  REVISION=$(revision) CARGO_HOME=$elsewhere/home CARGO_TARGET_DIR=$elsewhere/target "$elsewhere/source/deploy/binary"
  cmp "$binary" "$elsewhere/target/release/causeway"
  sha256sum "$binary"
}

# shellcheck shell=bash disable=SC2034,SC2154
# Tools, binaries and images that the steps of tests/run need.

target=$(readlink -m "$target")
# The pinned tools come first, because the machine may have an older redis-server.
PATH=$target/tools:$PATH
# The folder with third-party programs; docs/internals/testing.md says what belongs in it.
shared=$(readlink -m "${CAUSEWAY_TEST_SHARED:-../shared}")
export CAUSEWAY_TEST_SHARED=$shared CAUSEWAY_TEST_FULL_SIZE=1 PYTHONDONTWRITEBYTECODE=1 PIP_DISABLE_PIP_VERSION_CHECK=1

need_packages() { # need_packages PACKAGE...: installs the Debian packages that are missing
  local name missing=()
  for name in "$@"; do
    [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] || missing+=("$name")
  done
  if [ ${#missing[@]} = 0 ]; then return; fi
  say "installing ${missing[*]}"
  { as_root apt-get -qq update &&
    as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends install "${missing[@]}"; } >/dev/null ||
    fail "could not install these Debian packages: ${missing[*]}"
}

need_python() { # need_python NAME REQUIREMENTS: puts a virtual environment with these packages first on the PATH
  local environment=$target/$1
  if ! cmp -s "$2" "$environment/requirements.txt"; then
    say "installing $2"
    python3 -m venv --clear "$environment"
    "$environment/bin/pip" install --quiet --requirement "$2"
    cp "$2" "$environment/"
  fi
  PATH=$environment/bin:$PATH
}

need_python_client() {
  need_python python clients/python/requirements.txt
  # Without isolation, pip builds with the pinned tools.
  pip install --quiet --no-deps --no-build-isolation --force-reinstall clients/python
}

need_redis_server() { # Debian has the tools, but its server is older than the version whose replies a node has.
  local environment=$target/conda/redis-server-7.2.11
  need_packages redis-tools
  install_conda_package redis-server 7.2.11 || return 0
  mkdir -p "$target/tools"
  ln -sf "$environment/bin/redis-server" "$target/tools/redis-server"
}

need_current_servers() { # the servers with the commands that came after Redis 7.2
  local server
  mkdir -p "$target/tools"
  for server in redis-server=8.8.0 valkey-server=9.1.0; do
    install_conda_package "${server%=*}" "${server#*=}" || continue
    ln -sf "$target/conda/${server/=/-}/bin/${server%=*}" "$target/tools/$(tr '=' - <<<"${server%%.*}")"
  done
}

need_redis_apps() { # need_redis_apps APPS MORE_APPS: installs the libraries and programs that their drivers need
  CAUSEWAY_TEST_DRIVERS=$(find "$@" -name 'app_*.py' -exec readlink -f {} + | sort)
  CAUSEWAY_TEST_SIDEKIQ_7=$(tests/tools/debian-next ruby-sidekiq ruby-redis-client ruby-connection-pool)/usr/share/rubygems-integration/all
  export CAUSEWAY_TEST_DRIVERS CAUSEWAY_TEST_SIDEKIQ_7 CAUSEWAY_TEST_APPS_PYTHON=$target/redis-apps/bin/python
  { cat "$1/requirements.txt" && printf '%s\n' valkey==6.2.0 pybreaker==1.4.1; } >"$scratch/requirements.txt"
  (need_python redis-apps "$scratch/requirements.txt")
  export CAUSEWAY_TEST_MORE_APPS_PYTHON=$target/redis-more-apps/bin/python
  { cat "$2/requirements.txt" && printf '%s\n' valkey-glide-sync==2.7.0 protobuf==7.37.1; } >"$scratch/requirements.txt"
  (need_python redis-more-apps "$scratch/requirements.txt")
  # Installing the exporter would start a service.
  PATH=$PATH:$(tests/tools/debian-next prometheus-redis-exporter)/usr/bin
}

need_conda_package() { # need_conda_package NAME VERSION [PROGRAM]: installs a program from conda-forge, unless it is on the PATH
  if command -v "${3:-$1}" >/dev/null; then return; fi
  if install_conda_package "$@"; then PATH=$PATH:$target/conda/$1-$2/bin; fi
}

install_conda_package() { # install_conda_package NAME VERSION [PROGRAM]: fails if there is no micromamba
  local environment=$target/conda/$1-$2
  if [ -x "$environment/bin/${3:-$1}" ]; then return; fi
  command -v micromamba >/dev/null || { leave_out "$1 $2, because micromamba is not installed" && return 1; }
  say "installing $1 $2"
  micromamba create --yes --quiet --prefix "$environment" --channel conda-forge "$1=$2" >/dev/null || fail "could not install $1 $2"
}

need_nextest() { # conda-forge's build spares five minutes of compiling
  ! command -v micromamba >/dev/null || need_conda_package cargo-nextest 0.9.132
  PATH=$PATH:$(tests/tools/cargo-tool cargo-nextest 0.9.132)
}

need_server() { # need_server NAME LIBRARY...: only unpacks Debian's package of the program, which would start a service
  if command -v "$1" >/dev/null; then return; fi
  need_packages "${@:2}"
  as_root apt-get -qq update
  (cd "$scratch" && apt-get -qq download "$1" && dpkg-deb --extract "$1"_*.deb "$1") || fail "could not get Debian's $1"
  install -D "$scratch/$1/usr/sbin/$1" "$target/tools/$1"
}

need_proxies() {
  need_server haproxy liblua5.3-0 libopentracing-c-wrapper0
  need_server nutcracker libyaml-0-2
}

need_helm() { # ends the step if Helm can't be installed
  need_conda_package kubernetes-helm 4.2.0 helm
  command -v helm >/dev/null || exit 0
}

# Sets `binary` to the binary that users get, and makes the tests use it.
need_static_binary() {
  deploy/binary
  binary=$target/release/causeway
  CAUSEWAY_TEST_REVISION=$(revision)
  export CAUSEWAY_TEST_BINARY=$binary CAUSEWAY_TEST_REVISION
}

need_build() { # builds `cargo test`, and all programs that it and the steps run: the node, the examples, the simulators and the benches
  cargo build --locked --bins --examples --tests
}

# A run counts as hung after `simulator_seconds`. `simulators` names another directory than that of the tests' build.
simulate() { # simulate ARGUMENT...
  timeout --verbose "${simulator_seconds:-3600}" "${simulators:-$target/debug}/simulate" "$@"
}

simulate_consensus() { # simulate_consensus ARGUMENT...
  timeout --verbose "${simulator_seconds:-3600}" "${simulators:-$target/debug}/simulate-consensus" "$@"
}

yield_processors() { # lets other steps go first, for the rest of this subshell
  renice --priority 10 --pid "$BASHPID" >/dev/null
}

# Builds the last release from git's history and sets CAUSEWAY_TEST_PREVIOUS. Ends the step if there is no history.
need_previous_release() {
  local version commit crate source=$scratch/previous unoptimized=()
  read -r version commit < <(tail -n 1 tests/releases/commits)
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    leave_out "the upgrade from $version, which is not in this clone's history"
    exit
  fi
  export CAUSEWAY_TEST_PREVIOUS=$target/releases/causeway-$commit
  if [ -x "$CAUSEWAY_TEST_PREVIOUS" ]; then return; fi
  mkdir -p "$source"
  # Cargo would take files with old times for sources that it has built.
  git archive "$commit" | tar --extract --touch --directory "$source"
  # The release shares the compiled dependencies of `cargo test`. It gets today's profiles, and the example turns on the features
  # of dev-dependencies. The wrapper changes the file names of the release's own crates, so they don't replace today's.
  sed -i '/^\[profile/,$d' "$source/Cargo.toml"
  sed -n '/^\[profile/,$p' Cargo.toml >>"$source/Cargo.toml"
  # Optimizing the release's own crates would take longer than its few tests.
  for crate in "$source"/src/*/; do unoptimized+=(--config "profile.dev.package.causeway-$(basename "$crate").opt-level=0"); done
  RUSTC_WORKSPACE_WRAPPER=$(command -v env) CARGO_BUILD_BUILD_DIR=$target cargo build --locked --workspace --bin causeway \
    --example presence --manifest-path "$source/Cargo.toml" --target-dir "$target/releases" "${unoptimized[@]}"
  cp "$target/releases/debug/causeway" "$CAUSEWAY_TEST_PREVIOUS"
}

need_previous_image() { # wraps the last release in the image CAUSEWAY_TEST_PREVIOUS_IMAGE
  need_previous_release
  need_docker
  export CAUSEWAY_TEST_PREVIOUS_IMAGE=causeway-test:previous
  CAUSEWAY_IMAGE=$CAUSEWAY_TEST_PREVIOUS_IMAGE deploy/offline/node-image --from "$CAUSEWAY_TEST_PREVIOUS"
}

extract_previous_files() { # copies the last release's files for deployment to $scratch/previous-files
  mkdir "$scratch/previous-files"
  git archive "$(tail -n 1 tests/releases/commits | cut -d ' ' -f 2)" deploy docker-compose.yml .env |
    tar --extract --directory "$scratch/previous-files"
}

need_image() { # need_image BINARY: wraps the binary in the image that the tests of containers use
  need_docker
  export CAUSEWAY_IMAGE=causeway-test:local
  deploy/offline/node-image --from "$1"
}

# Sets CAUSEWAY_JAEGER_IMAGE if Jaeger's image is not available.
need_jaeger() {
  if image_is_available "$jaeger_image"; then return; fi
  if [ -x "$shared/bin/jaeger-image" ]; then
    export CAUSEWAY_JAEGER_IMAGE=causeway-test-jaeger:local
    "$shared/bin/jaeger-image" "$CAUSEWAY_JAEGER_IMAGE" >/dev/null
  else
    leave_out "the real Jaeger in containers, which is not in $shared/bin; the stand-in replaces it"
    deploy/offline/jaeger-image
    export CAUSEWAY_JAEGER_IMAGE=$jaeger_standin
  fi
}

# Stops a user's cluster, because the tests need its names and ports. The tests get their own volumes, until the step ends.
need_compose_project() {
  need_docker
  need_compose
  export CAUSEWAY_TEST_COMPOSE_COMMAND=${compose[*]}
  if [ -n "$(docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME")" ]; then
    say "stopping the cluster that runs here; its data stays, and deploy/up starts it again"
  fi
  deploy/down >/dev/null 2>&1
  COMPOSE_PROJECT_NAME=causeway-test
  deploy/down --volumes >/dev/null 2>&1
  trap 'end_compose_project $?' EXIT
}

end_compose_project() { # end_compose_project STATUS
  local node
  for node in node0 node1 node2; do
    [ "$1" = 0 ] || { echo "---- the last lines of $node:" && docker logs --tail 10 "$node" 2>&1; } || true
  done
  deploy/down --volumes >/dev/null 2>&1 || true
}

fresh_clone() { # fresh_clone DIRECTORY: makes a repository with one commit, which includes the uncommitted changes
  rm -rf "$1"
  mkdir -p "$1"
  git ls-files -z --cached --others --exclude-standard | tar --create --null --files-from=- | tar --extract --directory "$1"
  git -C "$1" init --quiet
  git -C "$1" add --force --all
  git -C "$1" -c user.name=test -c user.email=test@example.com commit --quiet --message 'A fresh clone'
}

start_nodes() { # start_nodes COUNT: starts a cluster of `binary` until the step ends, and sets `urls` and `pids`
  local id ports directory
  directory=$(mktemp -d "$scratch/nodes.XXXX") urls=() pids=()
  read -ra ports < <(python3 -c "import socket
print(*(s.getsockname()[1] for s in [socket.create_server(('127.0.0.1', 0)) for _ in range($1)]))")
  for id in "${!ports[@]}"; do
    (cd "$directory" && exec "$binary" "$id" "${ports[id]}" "$(IFS=, && echo "${ports[*]}")") >"$scratch/node$id.log" 2>&1 &
    pids+=($!) urls+=("http://127.0.0.1:${ports[id]}")
  done
  trap '[ $? = 0 ] || tail -n 20 "$scratch"/node?.log; jobs -p | xargs --no-run-if-empty kill -KILL' EXIT
  curl -fsS --fail-early --retry 30 --retry-delay 1 --retry-connrefused "${urls[@]/%//readyz}" >/dev/null
}

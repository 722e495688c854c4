# shellcheck shell=bash disable=SC2034
# Shared functions of the scripts in deploy/ and deploy/offline/: messages, prerequisites, and whether images can be
# pulled. The scripts run in the root of the repository.

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1

node_image=${CAUSEWAY_IMAGE:-causeway:local}
# Only docker-compose.yml defines the default.
jaeger_image=${CAUSEWAY_JAEGER_IMAGE:-$(sed -n 's/.*CAUSEWAY_JAEGER_IMAGE:-\([^}]*\)}.*/\1/p' docker-compose.yml)}
build_image=$(sed -n 's/^ARG BUILD_IMAGE=//p' Dockerfile)
jaeger_standin=causeway-jaeger-standin:local
target=${CARGO_TARGET_DIR:-target}
COMPOSE_PROJECT_NAME=${COMPOSE_PROJECT_NAME:-$(sed -n 's/^COMPOSE_PROJECT_NAME=//p' .env)}
export COMPOSE_PROJECT_NAME

say() { echo "-- $*"; }
fail() {
  echo "$(basename "$0"): $1" >&2
  shift
  if [ $# -gt 0 ]; then printf '  %s\n' "$@" >&2; fi
  exit 1
}

# The options of cargo that select the program and its crates.
released_packages=(--workspace --exclude=causeway-{benches,checker,consensus-simulation,protocol-tests,simulation,testkit})

# The version and the revision that label images and releases.
version() { sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1; }
revision() { deploy/revision || echo unknown; }

need_docker() {
  command -v docker >/dev/null || fail "Docker is missing." \
    "Install Docker Engine and Compose (on Debian or Ubuntu: apt-get install docker.io docker-compose)," \
    "or run a node without containers: cargo run --release -- 0 8000 '8000'"
  local answer
  answer=$(docker version --format '{{.Server.Version}}' 2>&1) ||
    fail "Docker's daemon is unreachable: ${answer##*$'\n'}" \
    "Is it running, and may this user talk to it (as root, or in the group docker)?"
}

# Sets `compose` to the command of Compose v2 or of docker-compose 1.29.
need_compose() {
  if docker compose version >/dev/null 2>&1; then
    compose=(docker compose)
  elif command -v docker-compose >/dev/null; then
    compose=(docker-compose)
  else
    fail "Docker Compose is missing: neither 'docker compose' nor 'docker-compose' works." \
      "On Debian or Ubuntu: apt-get install docker-compose, or docker-compose-v2 where that exists."
  fi
}

has_image() { docker image inspect "$1" >/dev/null 2>&1; }

# image_is_available IMAGE: succeeds if the image is on this machine or can be pulled. It remembers a failed pull for an hour.
# With CAUSEWAY_IMAGES=pull it always succeeds, and with CAUSEWAY_IMAGES=local never.
image_is_available() {
  local failure=$target/deploy-failed-pulls/${1//\//%}
  case ${CAUSEWAY_IMAGES:-auto} in
  pull) return 0 ;;
  local) return 1 ;;
  auto) ;;
  *) fail "CAUSEWAY_IMAGES is '$CAUSEWAY_IMAGES'; it can be auto, pull or local." ;;
  esac
  if has_image "$1"; then return 0; fi
  if [ -n "$(find "$failure" -mmin -60 2>/dev/null)" ]; then
    say "$1 could not be pulled in the last hour; CAUSEWAY_IMAGES=pull tries again"
    return 1
  fi
  say "pulling $1, if it can be pulled here"
  if docker pull "$1"; then return 0; fi
  mkdir -p "${failure%/*}"
  touch "$failure"
  return 1
}

# small_image ARGUMENTS...: builds an image that only wraps a binary. Prints nothing unless the build fails.
small_image() {
  local output
  output=$(docker build --quiet "$@" 2>&1) || fail "docker build failed:" "$output"
}

# as_root COMMAND...: runs the command as root. Other users need sudo without a password.
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

# need_package COMMAND PACKAGE: installs Debian's PACKAGE when COMMAND is missing.
need_package() {
  if command -v "$1" >/dev/null; then return; fi
  command -v apt-get >/dev/null || fail "$1 is missing (Debian's package is called $2)."
  say "installing $2, for $1"
  { as_root apt-get -qq update && as_root env DEBIAN_FRONTEND=noninteractive apt-get -qq -y install "$2"; } >/dev/null ||
    fail "$1 is missing and could not be installed: apt-get install $2"
}

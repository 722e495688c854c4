# shellcheck shell=bash
# Makes four hosts, and types the commands of docs/operating/sites.md, which ../sites.rs passes by section.
set -euo pipefail
[ $$ = 1 ] || { echo "this script changes mounts and networks, so it needs the namespaces of sites.rs" && exit 2; }
timeout=$1 clients=$3 add=$4 renew=$5
mapfile -t start <<<"$2"
copy_folders=${start[1]} start_nodes=${start[2]}
trap 'echo "last command: $BASH_COMMAND"; tail -n 20 homes/*/*/log' EXIT

mount -t tmpfs none /run
touch hosts && mount --bind hosts /etc/hosts
ip link add wan up type bridge
ip address add 192.0.2.1/24 dev wan
number=1
for host in {a,b,c,d}.example.com; do
  address=192.0.2.$((++number))
  echo "$address $host" >>hosts
  mkdir -p "homes/$host"
  ip netns add "$host"
  ip link add "to$number" up master wan type veth peer name eth0 netns "$host"
  nsenter --net="/run/netns/$host" sh -ec "ip address add $address/24 dev eth0; ip link set eth0 up"
done

# The hosts have no SSH server. Their nodes need no disk reserve.
ssh() { (cd "homes/$1" && nsenter --net="/run/netns/$1" env -i PATH="$PATH" CAUSEWAY_MIN_FREE_BYTES=0 sh -c "$2"); }
scp() { command scp "$1" "$2" "homes/${3%:}"; }

eventually() {
  local deadline=$((SECONDS + timeout))
  until "$@" >attempt 2>&1; do
    ((SECONDS < deadline)) || { echo "gave up: $*" && cat attempt && exit 1; }
    sleep 0.05
  done
}

# A reader would interrupt the page's loop if it did not end.
# shellcheck disable=SC2317
sleep() { if ((SECONDS < timeout)); then command sleep "$@"; else exit 1; fi; }
eval "$2"
unset -f sleep
eval "$clients" >answers
[ "$(cat answers)" = hellohello ]

redis() { REDISCLI_AUTH=$(cat shop.token) redis-cli --tls --cacert causeway-cluster/ca.pem -h "$@"; }
primary_answers() {
  local primary
  mapfile -t primary < <(redis c.example.com SENTINEL get-master-addr-by-name primary)
  [[ ${primary[0]:-} = ?.example.com && $(redis "${primary[0]}" -p "${primary[1]}" GET greeting) = hello ]]
}
# -x509_strict is what Python sets since 3.13.
shows_renewed_certificate() {
  openssl s_client -connect "$1:8000" -CAfile causeway-cluster/ca.pem -x509_strict -verify_hostname "$1" \
    -verify_return_error </dev/null >handshake && openssl x509 <handshake | cmp - "causeway-cluster/$1/node.pem"
}
eval "$renew"
eval "$copy_folders"
for host in {a,b,c}.example.com; do eventually shows_renewed_certificate "$host"; done
eventually primary_answers

eval "$add"
eval "${copy_folders/a,b,c/a,b,c,d}"
mapfile -t nodes < <(for host in {a,b,c}.example.com; do ip netns pids "$host"; done)
kill "${nodes[@]}"
for node in "${nodes[@]}"; do eventually test ! -e "/proc/$node"; done
eval "${start_nodes/a,b,c/a,b,c,d}"
eval "${start[3]}"
eventually causeway members
eventually causeway verify
grep "equal: 4 nodes, 1 key" attempt

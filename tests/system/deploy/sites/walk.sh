# shellcheck shell=bash disable=SC1090,SC1091,SC2029
# Types the commands of the pages for operators, which ../sites.rs has put into typed/, while clients take ids at all hosts.
set -euo pipefail
binary=$1 timeout=$2
# shellcheck source=tests/system/deploy/sites/hosts.sh
source hosts.sh

trap 'show_logs $? "$BASH_COMMAND"; remove_hosts' EXIT

take_ids() { # take_ids HOST: until the file `stop` exists. A host that is down or has no majority gives none
  local deadline=$((SECONDS + 20 * timeout))
  while [ ! -e stop ] && ((SECONDS < deadline)); do
    redis "$1.example.com" -n 2 -r 20 -i 0.02 INCR id >>"replies.$1" 2>/dev/null || command sleep 0.2
  done
}
ids() { grep --no-filename --line-regexp '[0-9]\+' "$@" || true; }
has_more_ids() { (($(ids "replies.$1" | wc -l) > $2)); }
all_give_ids() { for site; do eventually has_more_ids "$site" "$(ids "replies.$site" | wc -l)"; done; }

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

make_hosts {a,b,c,d,e}.example.com single
install_binary "$binary" {a,b,c,d,e}.example.com single

type_at single 'A node with systemd'
# The check prints its warnings, but succeeds.
[ -z "$(ssh single systemd-analyze verify /etc/causeway/causeway.service 2>&1 | tee /dev/stderr)" ]
ssh single systemd-analyze security --offline=true --threshold=20 /etc/causeway/causeway.service | tail -n 1
[ "$(ssh single ps -o user= -C causeway)" = causeway ]
ssh single 'pkill -KILL --exact causeway'
eventually ssh single '. causeway-cluster/client.env; causeway get greeting'
ssh single "sed -i 's/^data_dir/stop_on_change = 1\n&/' /etc/causeway/causeway.toml && systemctl restart causeway"
eventually ssh single '. causeway-cluster/client.env; causeway get greeting'
ssh single "sed -i 's/^data_dir/max_key_bytes = 100\n&/' /etc/causeway/causeway.toml && systemctl reload causeway"
eventually ssh single ". causeway-cluster/client.env; causeway set $(printf %0101d 0) v 2>&1 | grep CAUSEWAY_MAX_KEY_BYTES"
type_at single 'The backup agent as a service'
[ -z "$(ssh single systemd-analyze verify /etc/causeway-backup/causeway-backup.service 2>&1 | tee /dev/stderr)" ]
eventually ssh single causeway backup --max-age 5m /var/lib/causeway-backup
ssh single 'systemctl stop causeway-backup && ! systemctl is-failed causeway-backup'
type_at single 'Start and stop' >printed
grep -q 'causeway runs' printed

start_cluster
source typed/Clients >answers
[ "$(cat answers)" = hellohello ]
eventually primary_answers

for site in a b c d e; do touch "replies.$site"; done
for site in a b c d e; do take_ids "$site" & done
mapfile -t clients < <(jobs -p)
disown -a
all_give_ids a b c
sed -i 's/^data_dir/max_key_bytes = 100\n&/' causeway-cluster/*/causeway.toml
type_here 'Change a setting'
[[ $(redis c.example.com SET "$(printf %0101d 0)" v) = *CAUSEWAY_MAX_KEY_BYTES* ]]
type_here 'Add a host'
all_give_ids a b c d
cut_power b.example.com
all_give_ids a c d
type_here 'Replace a dead host'
[ "$CAUSEWAY_NODE" = "$(printf '%s\n' https://{a,c,d,e}.example.com:8000 | paste -sd,)" ]
all_give_ids a c d e

causeway set cart/ann=tea cart/bob=jam carton=old --acks all
redis a.example.com -n 1 HSET cart/eve milk 2
age-keygen -o backup.key
age-keygen -y backup.key >backup.pub
type_here 'Take a backup'
[ "$(stat --format %a nightly.backup)" = 600 ]
age --decrypt --identity backup.key nightly.backup.zst.age | causeway restore - --data-dir decrypted --node-id 0
causeway delete --prefix cart/ --acks all
causeway set carton=new --acks all
redis a.example.com -n 1 DEL cart/eve
all_give_ids a
CAUSEWAY_MIN_FREE_BYTES=0 type_here 'Open a backup'
type_here 'Bring a prefix back'
[ "$(redis a.example.com MGET cart/ann cart/bob carton | paste -sd,)" = tea,jam,new ]
[ "$(redis a.example.com -n 1 HGET cart/eve milk)" = 2 ]

type_here 'One node'
all_give_ids a c d e
type_here 'Remove a host'
# The page names the first three hosts, but the members have changed.
sed -i 's/{a,b,c}/{a,c,e}/' 'typed/Renew the certificates'
type_here 'Renew the certificates'
for host in {a,c,e}.example.com; do eventually shows_renewed_certificate "$host"; done
all_give_ids a c e

touch stop
for client in "${clients[@]}"; do eventually test ! -e "/proc/$client"; done
echo "$(ids replies.* | wc -l) ids; given twice: $(ids replies.* | sort | uniq --repeated | paste -sd,)"
[ -z "$(ids replies.* | sort | uniq --repeated)" ]
(($(redis e.example.com -n 2 INCR id) > $(ids replies.* | sort -n | tail -n 1)))
causeway verify | grep 'equal: 3 nodes, 6 keys'

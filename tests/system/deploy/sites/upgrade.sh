# shellcheck shell=bash disable=SC1090,SC1091,SC2016,SC2029
# Upgrades a cluster that the last release's `init` has configured, while clients write to each kind of database at all hosts.
set -euo pipefail
binary=$1 timeout=$2
# shellcheck source=tests/system/deploy/sites/hosts.sh
source hosts.sh

trap 'show_logs $? "$BASH_COMMAND"; remove_hosts' EXIT

hosts=({a,b,c}.example.com)
# An active-active database, an ordered one, and a session database.
databases=(0 2 3)

write_keys() { # write_keys HOST: until the file `stop` exists
  local number database
  for ((number = 0; number < 100000; number++)); do
    [ ! -e stop ] || break
    for database in "${databases[@]}"; do
      if [ "$(redis "$1" -n "$database" SET "$1/$number" value EX 9000)" = OK ]; then echo "$1/$number" >>"acknowledged/$database.$1"; fi
    done
    if causeway set "http/$1/$number" value --node "https://$1:8000"; then echo "http/$1/$number" >>"acknowledged/0.$1"; fi
    redis "$1" -n 2 -r 5 INCR id >>"ids.$1" || true
  done >/dev/null 2>&1
}
has_more_lines() { (($(wc -l <"$1") >= $2 + 5)); }
all_write() { for file in acknowledged/*; do eventually has_more_lines "$file" "$(wc -l <"$file")"; done; }
has_all() { # has_all HOST DATABASE
  local keys
  mapfile -t keys < <(cat "acknowledged/$2".*)
  [ "$(redis "$1" -n "$2" EXISTS "${keys[@]}")" = "${#keys[@]}" ]
}
shows_primary() { [[ $(causeway status) = *'primary: node'* ]]; }

make_hosts "${hosts[@]}"
install_binary "$(readlink previous)" "${hosts[@]}"
start_cluster
cp causeway-cluster/app.token shop.token
sed -i /^useradd/d 'typed/The binary'

mkdir acknowledged
for host in "${hosts[@]}"; do
  for database in "${databases[@]}"; do touch "acknowledged/$database.$host"; done
  write_keys "$host" &
done
mapfile -t clients < <(jobs -p)
disown -a

for host in "${hosts[@]}"; do
  all_write
  eventually shows_primary
  ssh "$host" systemctl stop causeway
  install_binary "$binary" "$host"
  ssh "$host" systemctl start causeway
  causeway healthcheck --strict --wait 600 --node "https://$host:8000"
done
all_write

touch stop
for client in "${clients[@]}"; do eventually test ! -e "/proc/$client"; done
for host in "${hosts[@]}"; do
  [ "$(ssh "$host" '/proc/$(pgrep --exact causeway)/exe --version')" = "$("$binary" --version)" ]
  for database in "${databases[@]}"; do eventually has_all "$host" "$database"; done
done
grep --no-filename --line-regexp '[0-9]\+' ids.* >ids
echo "$(cat acknowledged/* | wc -l) acknowledged keys, and $(wc -l <ids) ids"
[ -z "$(sort ids | uniq --repeated)" ]

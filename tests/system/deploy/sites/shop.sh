# shellcheck shell=bash disable=SC1090,SC1091,SC2029
# Starts the example application at three sites, by the commands that ../sites.rs has put into typed/.
set -euo pipefail
binary=$1 timeout=$2
# shellcheck source=tests/system/deploy/sites/hosts.sh
source hosts.sh
show_shops() { [ "$1" = 0 ] || tail --lines 30 site.? || true; } # show_shops STATUS
end() { show_logs "$@" && show_shops "$1" && remove_hosts; }
trap 'end $? "$BASH_COMMAND"' EXIT

at() { ssh "$1.example.com" "${@:2}"; }
get() { at "$1" "curl --silent --show-error --cookie $top/cookies.${3:-none} http://127.0.0.1:8080/$2"; }
post() { at "$1" "curl --silent --show-error --data '' --cookie-jar $top/cookies.${3:-none} 'http://127.0.0.1:8080/$2'"; }
shows() { [ "$(get "${@:2}")" = "$1" ]; } # shows TEXT SITE PAGE [USER]
order() { post "$1" "orders/[$2]" | tee --append orders; }
confirms_an_order() { probe=$((probe + 1)) && [[ $(order "$1" "$probe-$probe") = *'is confirmed' ]]; }
queue_is() { [ "$(redis a.example.com -n 2 LLEN celery)" = "$1" ]; }
numbers() { grep --no-filename --only-matching "order [0-9]* is $1" "${@:2}" | cut -d ' ' -f 2 | sort; }
# Celery logs each task that a worker takes, and each that has ended.
tasks() { grep --only-matching "Task ship\[[^]]*\] $1" "$2" | cut -d ' ' -f 2 | sort --unique; }
is_idle() { [ "$(tasks received "site.$1")" = "$(tasks succeeded "site.$1")" ]; }
probe=10000

make_hosts {a,b,c}.example.com
install_binary "$binary" {a,b,c}.example.com
start_cluster >printed
source typed/Clients >/dev/null
grep --only-matching '[A-Z]*_URL=.*' 'typed/Run it at three sites' | diff - <(grep --only-matching '[A-Z]*_URL=.*' printed)
echo "$RANDOM" >shop.secret
for site in a b c; do
  cp -P shop.token shop.secret causeway-cluster/ca.pem "hosts/$site.example.com/home"
  cp -rs "$top"/examples/shop/. "hosts/$site.example.com/home"
  at "$site" hostname "$site"
  at "$site" "$(sed "s/a\.example/$site.example/" 'typed/Run it at three sites')" >"site.$site" 2>&1 &
  disown
done
for site in a b c; do eventually grep ' ready\.$' "site.$site"; done

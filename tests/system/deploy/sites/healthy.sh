# shellcheck shell=bash disable=SC1091
# Uses the example application at all sites, for the time in the file `seconds`. No node may have a finding.
# shellcheck source=tests/system/deploy/sites/shop.sh
source shop.sh

check() { causeway status --check --node "$1"; }
# All sites render the same pages. Each has its own users, and sets the price of its own product.
visit() { # visit SITE ROUND FIRST_ORDER
  local product
  post "$1" "login/$1$2" "$1"
  shows "you are $1$2" "$1" account "$1"
  post "$1" "products/$1/price/$2"
  for product in a b c "new$2"; do get "$1" "products/$product" | grep costs; done
  order "$1" "$3-$(($3 + 2))"
}
all_shipped() { diff <(numbers confirmed orders) <(numbers shipped site.?); }

IFS=, read -ra nodes <<<"$CAUSEWAY_NODE"
((${#nodes[@]} == 3))
for node in "${nodes[@]}"; do eventually check "$node"; done
for site in a b c; do eventually get "$site" account; done

end=$((SECONDS + $(<seconds)))
for ((round = 0; SECONDS < end; round++)); do
  visitors=()
  for site in a b c; do
    visit "$site" "$round" $((9 * round + 3 * ${#visitors[@]})) >/dev/null &
    visitors+=($!)
  done
  for node in "${nodes[@]}"; do check "$node" >verdict || { cat verdict && exit 1; }; done
  for visitor in "${visitors[@]}"; do wait "$visitor"; done
done

eventually all_shipped
echo "$round rounds; $(numbers shipped site.? | wc -l) orders are shipped"
(($(numbers confirmed orders | wc -l) == 9 * round))
for site in a b c; do
  at "$site" journalctl --unit causeway --output cat >log
  grep --quiet 'causeway runs' log
  if grep --word-regexp finding log; then exit 1; fi
done

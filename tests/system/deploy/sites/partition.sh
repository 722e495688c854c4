# shellcheck shell=bash disable=SC1091
# Takes the example application through a partition.
# shellcheck source=tests/system/deploy/sites/shop.sh
source shop.sh

echo '== healthy'
eventually post a login/ann ann
for site in a b c; do eventually shows 'you are ann' "$site" account ann; done
post a products/tea/price/4
eventually shows 'tea costs 4' c products/tea
post a products/jam/price/2
order a 1-100 >/dev/null & order b 101-200 >/dev/null & order c 201-300 >/dev/null
wait
(($(numbers confirmed orders | wc -l) == 300))

echo '== site c is cut off'
order a 301-400 >/dev/null &
eventually grep 'order 330 is confirmed' orders
ip link set to4 down
wait
for site in a b; do eventually confirms_an_order "$site"; done
post a login/bob bob
post c login/eve eve
shows 'you are bob' a account bob
shows 'you are eve' c account eve
shows 'you are ann' c account ann
# Site c has cached one of these pages before the cut, and caches the other one now.
for product in tea jam; do post a "products/$product/price/9"; done
shows 'tea costs 4' c products/tea
shows 'jam costs 2' c products/jam
[ "$(order c 9999-9999)" = 'order 9999 is not confirmed' ]
eventually at c ".venv/bin/python $top/failover.py"
order a 401-600 >/dev/null & order b 601-800 >/dev/null
wait

echo '== healed'
ip link set to4 up
eventually confirms_an_order c
for site in a b c; do
  for user in ann bob eve; do eventually shows "you are $user" "$site" account "$user"; done
  for product in tea jam; do eventually shows "$product costs 9" "$site" "products/$product"; done
done
before=$(numbers shipped site.c | wc -l)
order b 801-900 >/dev/null & order c 901-1000 >/dev/null
wait
works_again() { confirms_an_order c && (($(numbers shipped site.c | wc -l) > before)); }
eventually works_again
unshipped() { comm -23 <(numbers confirmed orders) <(numbers shipped site.? | uniq); }
# Celery keeps the tasks that a worker holds in this hash.
all_ran() { unshipped && [ "$(redis a.example.com -n 2 HLEN unacked)" = 0 ] && (($(unshipped | wc -l) <= 1)); }
eventually all_ran
eventually queue_is 0
for site in a b; do eventually is_idle "$site"; done

lost=$(unshipped)
repeated=$(numbers shipped site.? | uniq --repeated)
echo "confirmed: $(numbers confirmed orders | wc -l); lost: ${lost:-none}; repeated: ${repeated:-none}"
(($(numbers confirmed orders | wc -l) >= 1000))
[ -z "$(comm -23 <(echo "$repeated") <(echo && numbers shipped site.c))" ]
[ -z "$(numbers shipped site.a site.b | uniq --repeated)" ]

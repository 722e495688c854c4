"""Django's cache with the `ShardClient` of django-redis. Leaves 100 keys at the URLs in the arguments."""

import sys
import warnings

from django.conf import settings
from django.core.cache import cache

# ShardClient warns about its own calls.
warnings.filterwarnings("ignore", ".* on sharded client should not specify client")

options = {"CLIENT_CLASS": "django_redis.client.ShardClient"}
backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": sys.argv[1:], "OPTIONS": options}
settings.configure(CACHES={"default": backend})

values = {f"page:{number}": number for number in range(101)}
cache.set_many(values)
assert cache.get_many(list(values)) == values
assert [cache.incr(key) for key in values] == [number + 1 for number in values.values()]
cache.delete("page:0")
assert cache.get("page:0") is None

"""redis-py as a client of shards. test_shards.py describes the input and the output."""

import os
import sys

from redis._parsers.commands import CommandsParser, RequestPolicy
from redis.cluster import RedisCluster
from redis.commands.policies import DynamicPolicyResolver

NAME = sys.argv[1]
# The URL that `causeway init` prints.
URL = f"rediss://:{os.environ['TOKEN']}@127.0.0.1:7001?ssl_cert_reqs=required&ssl_ca_certs={os.environ['CA_FILE']}"
client = RedisCluster.from_url(URL, decode_responses=True)

keys = [f"{NAME}:{number}" for number in range(30)]
pipeline = client.pipeline()
for key in keys:
    pipeline.set(key, key)
assert pipeline.execute() == [True] * len(keys)
assert [client.get(key) for key in keys] == keys
assert client.mget_nonatomic(keys) == keys
assert set(client.scan_iter(f"{NAME}:*")) == set(keys)

# These commands go to the shards that the tips of `COMMAND` name.
policies = DynamicPolicyResolver(CommandsParser(client))
assert policies.resolve("flushall").request_policy == RequestPolicy.ALL_SHARDS
assert policies.resolve("script load").request_policy == RequestPolicy.ALL_NODES

for tag in ("{a}", "{b}", "{c}"):
    first, second, stream, channel = (f"{tag}{NAME}:{name}" for name in ("first", "second", "stream", "channel"))
    assert client.pipeline(transaction=True).incr(first).incrby(second, 2).execute() == [1, 2]
    assert client.register_script("return redis.call('MGET', KEYS[1], KEYS[2])")([first, second]) == ["1", "2"]
    assert client.memory_usage(first) > 0
    assert client.xgroup_create(stream, "workers", mkstream=True)
    assert [group["name"] for group in client.xinfo_groups(stream)] == ["workers"]

    subscriber = client.pubsub()
    subscriber.ssubscribe(channel)
    assert subscriber.get_sharded_message(timeout=None)["type"] == "ssubscribe"
    assert client.spublish(channel, "news") == 1
    assert subscriber.get_sharded_message(timeout=None)["data"] == "news"
    subscriber.close()

print("ready", flush=True)
for line in sys.stdin:
    try:
        print(client.eval(os.environ["WRITE"], 1, line.strip()), flush=True)
    except Exception as error:
        print(repr(error), flush=True)

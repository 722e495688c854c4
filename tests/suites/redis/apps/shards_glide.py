"""valkey-glide as a client of shards. test_shards.py describes the input and the output."""

import os
import sys
from pathlib import Path

import glide_sync as glide

NAME = sys.argv[1]
# The log would go to the standard output.
glide.Logger.set_logger_config(glide.LogLevel.OFF)
tls = glide.TlsAdvancedConfiguration(root_pem_cacerts=Path(os.environ["CA_FILE"]).read_bytes())
configuration = glide.GlideClusterClientConfiguration(
    [glide.NodeAddress("127.0.0.1", 7001)],
    use_tls=True,
    credentials=glide.ServerCredentials(os.environ["TOKEN"]),
    # The defaults are too short for a busy machine.
    request_timeout=10_000,
    advanced_config=glide.AdvancedGlideClusterClientConfiguration(connection_timeout=10_000, tls_config=tls),
)
client = glide.GlideClusterClient.create(configuration)

keys = [f"{NAME}:{number}".encode() for number in range(30)]
pipeline = glide.ClusterBatch(is_atomic=False)
for key in keys:
    pipeline.set(key, key)
assert client.exec(pipeline, raise_on_error=True) == ["OK"] * len(keys)
assert [client.get(key) for key in keys] == keys
assert client.mget(keys) == keys

cursor = glide.ClusterScanCursor()
scanned = set()
while not cursor.is_finished():
    cursor, found = client.scan(cursor, match=f"{NAME}:*")
    scanned.update(found)
assert scanned == set(keys)

for tag in ("{a}", "{b}", "{c}"):
    first, second, stream, channel = (f"{tag}{NAME}:{name}" for name in ("first", "second", "stream", "channel"))
    assert client.exec(glide.ClusterBatch(is_atomic=True).incr(first).incrby(second, 2), raise_on_error=True) == [1, 2]
    script = glide.Script("return redis.call('MGET', KEYS[1], KEYS[2])")
    assert client.invoke_script(script, [first, second]) == [b"1", b"2"]
    assert client.xgroup_create(stream, "workers", "$", glide.StreamGroupOptions(make_stream=True)) == "OK"
    assert [group[b"name"] for group in client.xinfo_groups(stream)] == [b"workers"]

    client.ssubscribe({channel})
    assert client.publish("news", channel, sharded=True) == 1
    assert client.get_pubsub_message().message == b"news"

write = glide.Script(os.environ["WRITE"])
print("ready", flush=True)
for line in sys.stdin:
    try:
        print(client.invoke_script(write, [line.strip()]).decode(), flush=True)
    except glide.GlideError as error:
        print(repr(error), flush=True)

// ioredis as a client of shards. test_shards.py describes the input and the output.
import { deepEqual } from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import Redis from "ioredis";

const name = process.argv[2];
const nodes = [{ host: "127.0.0.1", port: 7001 }];
const redisOptions = { password: process.env.TOKEN, tls: { ca: readFileSync(process.env.CA_FILE) } };
const client = new Redis.Cluster(nodes, { redisOptions });
// As with Redis, ioredis needs this option to subscribe at the shard of a channel.
const subscriber = new Redis.Cluster(nodes, { redisOptions, shardedSubscribers: true });

const keys = Array.from({ length: 30 }, (_, number) => `${name}:${number}`);
await Promise.all(keys.map((key) => client.set(key, key)));
deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys);

for (const tag of ["{a}", "{b}", "{c}"]) {
  const [first, second, stream, channel] = ["first", "second", "stream", "channel"].map((key) => `${tag}${name}:${key}`);
  deepEqual(await client.multi().incr(first).incrby(second, 2).exec(), [[null, 1], [null, 2]]);
  deepEqual(await client.pipeline().get(first).get(second).exec(), [[null, "1"], [null, "2"]]);
  deepEqual(await client.eval("return redis.call('MGET', KEYS[1], KEYS[2])", 2, first, second), ["1", "2"]);
  deepEqual(await client.xgroup("CREATE", stream, "workers", "$", "MKSTREAM"), "OK");
  deepEqual((await client.xinfo("GROUPS", stream))[0].slice(0, 2), ["name", "workers"]);

  await subscriber.ssubscribe(channel);
  const message = once(subscriber, "smessage");
  deepEqual(await client.spublish(channel, "news"), 1);
  deepEqual((await message).slice(0, 2), [channel, "news"]);
}

console.log("ready");
for await (const key of createInterface({ input: process.stdin })) {
  console.log(await client.eval(process.env.WRITE, 1, key).catch((error) => JSON.stringify(`${error}`)));
}

// node-redis as a client of shards. test_shards.py describes the input and the output.
import { deepEqual } from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { createCluster } from "redis";

const name = process.argv[2];
const defaults = { password: process.env.TOKEN, socket: { tls: true, ca: readFileSync(process.env.CA_FILE) } };
const client = createCluster({ rootNodes: [{ url: "rediss://127.0.0.1:7001" }], defaults });
await client.on("error", (error) => console.error(`${error}`)).connect();

const keys = Array.from({ length: 30 }, (_, number) => `${name}:${number}`);
await Promise.all(keys.map((key) => client.set(key, key)));
deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys);

for (const tag of ["{a}", "{b}", "{c}"]) {
  const [first, second, stream, channel] = ["first", "second", "stream", "channel"].map((key) => `${tag}${name}:${key}`);
  deepEqual(await client.multi().incr(first).incrBy(second, 2).exec(), [1, 2]);
  deepEqual(await client.eval("return redis.call('MGET', KEYS[1], KEYS[2])", { keys: [first, second] }), ["1", "2"]);
  deepEqual(await client.xGroupCreate(stream, "workers", "$", { MKSTREAM: true }), "OK");
  deepEqual((await client.xInfoGroups(stream))[0].name, "workers");

  const messages = new EventEmitter();
  const message = once(messages, "message");
  await client.sSubscribe(channel, (text) => messages.emit("message", text));
  deepEqual(await client.sPublish(channel, "news"), 1);
  deepEqual(await message, ["news"]);
}

console.log("ready");
for await (const key of createInterface({ input: process.stdin })) {
  console.log(await client.eval(process.env.WRITE, { keys: [key] }).catch((error) => JSON.stringify(`${error}`)));
}

// Adds numbers to the set KEY, and prints each acknowledged number with the time in seconds.
import { setTimeout } from "node:timers/promises";
import Redis from "ioredis";
import { createSentinel } from "redis";

const token = process.env.TOKEN;
// SETTINGS

const add = (client.sadd ?? client.sAdd).bind(client);
for (let number = 0; number < 100_000; number++) {
  await add(process.env.KEY, `${number}`).then(() => console.log(`${number} ${performance.now() / 1000}`), console.error);
  await setTimeout(50);
}

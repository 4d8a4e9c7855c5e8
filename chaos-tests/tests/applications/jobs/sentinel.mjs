// ioredis or node-redis in Sentinel mode.

import { createRequire } from "node:module";

import { done, serve, url } from "./talk.mjs";

const load = createRequire(process.env.CLIENTS);
const database = Number(new URL(url).pathname.slice(1));
const sentinels = process.env.SENTINELS.split(" ").map((sentinel) => {
  const [host, port] = sentinel.split(":");
  return { host, port: Number(port) };
});

function ioredis() {
  const Redis = load("ioredis");
  return new Redis({
    sentinels,
    name: "mymaster",
    db: database,
    failoverDetector: true,
    sentinelCommandTimeout: 1000,
    commandTimeout: 15_000,
    autoResendUnfulfilledCommands: false,
  }).on("error", console.error);
}

function nodeRedis() {
  const options = { name: "mymaster", sentinelRootNodes: sentinels, nodeClientOptions: { database } };
  return load("redis").createSentinel(options).on("error", console.error).connect();
}

const client = await (process.argv[2] === "ioredis" ? ioredis() : nodeRedis());
await serve({
  async send(number) {
    await client.set(`item:${number}`, String(number * number));
    done(number);
  },
  result: (number) => client.get(`item:${number}`),
});

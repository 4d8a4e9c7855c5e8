// socket.io with two servers. The producer broadcasts an item to a room, whose only member is a
// client of the worker. A result is that client's acknowledgement of another broadcast.
//
//   socket_io.mjs producer|worker redis-adapter|redis-streams-adapter

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { WAIT_MS, done, isWorker, load, serve, url } from "./talk.mjs";

const { Redis } = load("ioredis");
const { Server } = load("socket.io");
const { createAdapter } = load(`@socket.io/${process.argv[3]}`);

const connect = () => new Redis(url).on("error", console.error);
const usesStreams = process.argv[3] === "redis-streams-adapter";
const adapter = usesStreams ? createAdapter(connect()) : createAdapter(connect(), connect());
const http = createServer().listen(0, "127.0.0.1");
const server = new Server(http, { adapter });
await once(http, "listening");

if (isWorker) {
  server.on("connection", (socket) => socket.join("room"));
  load("socket.io-client")
    .io(`http://127.0.0.1:${http.address().port}`)
    .on("item", done)
    .on("square", (number, acknowledge) => acknowledge(number * number));
} else {
  await serve({
    send: (number) => server.to("room").emit("item", number),
    async result(number) {
      const answers = await server.to("room").timeout(WAIT_MS).emitWithAck("square", number);
      assert.equal(answers.length, 1);
      return answers[0];
    },
  });
}

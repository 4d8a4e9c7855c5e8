// BullMQ. The producer receives results from the event stream of the queue.

import { setTimeout } from "node:timers/promises";

import { WAIT_MS, done, isWorker, load, serve, tag, url } from "./talk.mjs";

const { Queue, QueueEvents, Worker } = load("bullmq");
const options = { connection: { url }, ...(tag && { prefix: tag }) };

if (isWorker) {
  new Worker("squares", async (job) => done(job.data.number), options).on("error", console.error);
} else {
  const queue = new Queue("squares", options).on("error", console.error);
  // From the first event on: by default it misses those before its first read.
  const events = new QueueEvents("squares", { ...options, lastEventId: "0" });
  events.on("error", console.error);
  const sent = new Map();
  let hasWorker = false;
  await serve({
    async send(number) {
      sent.set(number, await queue.add("square", { number }));
    },
    async result(number) {
      const square = await sent.get(number).waitUntilFinished(events, WAIT_MS);
      // The worker is a client of the other proxy. Its named connection may open after its first job.
      for (const end = Date.now() + WAIT_MS; !hasWorker; await setTimeout(50)) {
        hasWorker = (await queue.getWorkers()).length > 0;
        if (Date.now() > end) throw new Error("getWorkers lists no worker");
      }
      return square;
    },
  });
}

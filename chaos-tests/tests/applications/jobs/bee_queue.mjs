// bee-queue. The producer receives results by pub/sub.

import { done, isWorker, load, serve, tag, url } from "./talk.mjs";

const Queue = load("bee-queue");
const queue = new Queue("squares", { redis: { url }, isWorker, ...(tag && { prefix: tag }) });
queue.on("error", console.error);
await queue.ready();

if (isWorker) {
  queue.process(async (job) => done(job.data.number));
} else {
  const [results, waiting] = [new Map(), new Map()];
  queue.on("job succeeded", (id, result) => waiting.get(id)?.(result));
  await serve({
    async send(number) {
      // The event can arrive before `save` returns, so the test names the job and listens first.
      const id = `item-${number}`;
      results.set(number, new Promise((resolve) => waiting.set(id, resolve)));
      await queue.createJob({ number }).setId(id).save();
    },
    result: (number) => results.get(number),
  });
}

// The interface between a JavaScript job and the test; see driver.py.

import { appendFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

export const load = createRequire(process.env.MODULES);
export const url = process.env.REDIS_URL;
// A hash tag for the application's prefix setting, or undefined to leave that setting alone.
export const tag = process.env.TAG;
export const isWorker = process.argv[2] === "worker";
export const WAIT_MS = 60_000;

/** Records that an item reached its worker, and returns the result of the item. */
export function done(number) {
  appendFileSync(process.env.DONE, `${number}\n`);
  return number * number;
}

/** Answers the requests of the test. */
export async function serve(calls) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, number] = line.split(" ");
    try {
      console.log("ok", String(await calls[name](Number(number))));
    } catch (error) {
      console.error(error);
      console.log("error", JSON.stringify(String(error)));
    }
  }
}

// Saves a picture of a page in Chromium.
//
//   node scripts/screenshot.mjs URL FILE [--width 1280] [--dark] [--lang zh] [--run JAVASCRIPT]

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const LOAD_MS = 2500;

const { positionals: [url, file], values: options } = parseArgs({
  allowPositionals: true,
  options: {
    width: { type: "string", default: "1280" }, dark: { type: "boolean" }, lang: { type: "string", default: "en" }, run: { type: "string" },
  },
});
const profile = mkdtempSync(join(tmpdir(), "screenshot-"));
// Containers have no sandbox and little shared memory; the page is our own.
const browser = spawn("chromium", ["--headless", "--remote-debugging-pipe", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu",
  "--hide-scrollbars", "--disable-background-networking", `--accept-lang=${options.lang}`, `--user-data-dir=${profile}`],
{ stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] });
const [commands, answers] = /** @type {import("node:stream").Duplex[]} */ (browser.stdio.slice(3));

/** The callbacks of all commands, by their id. @type {((answer: any) => void)[]} */
const waiting = [];
let unread = "";
answers.setEncoding("utf8").on("data", (chunk) => {
  const messages = (unread + chunk).split("\0");
  unread = messages.pop() ?? "";
  for (const message of messages.map((text) => JSON.parse(text))) {
    if (message.method === "Runtime.exceptionThrown") {
      console.error(message.params.exceptionDetails);
      process.exitCode = 1;
    }
    waiting[message.id]?.(message);
  }
});

/** @param {string} method @param {object} params @param {string} [sessionId] */
async function call(method, params, sessionId) {
  commands.write(`${JSON.stringify({ id: waiting.length, method, params, sessionId })}\0`);
  const { result, error } = await new Promise((resolve) => waiting.push(resolve));
  if (error) throw new Error(`${method}: ${error.message}`);
  return result;
}

try {
  const { targetId } = await call("Target.createTarget", { url: "about:blank" });
  const { sessionId } = await call("Target.attachToTarget", { targetId, flatten: true });
  const page = (/** @type {string} */ method, params = {}) => call(method, params, sessionId);
  const resize = (/** @type {number} */ height) =>
    page("Emulation.setDeviceMetricsOverride", { width: Number(options.width), height, deviceScaleFactor: 1, mobile: false });
  await page("Runtime.enable");
  await resize(600);
  await page("Emulation.setEmulatedMedia", { features: [{ name: "prefers-color-scheme", value: options.dark ? "dark" : "light" }] });
  await page("Page.navigate", { url });
  await sleep(LOAD_MS);
  if (options.run) {
    await page("Runtime.evaluate", { expression: options.run });
    await sleep(LOAD_MS / 2);
  }
  await resize(Math.ceil((await page("Page.getLayoutMetrics")).cssContentSize.height));
  writeFileSync(file, Buffer.from((await page("Page.captureScreenshot")).data, "base64"));
} finally {
  browser.kill();
  await once(browser, "exit");
  // Its child processes write to the profile a moment longer.
  await new Promise((resolve) => setTimeout(resolve, 1000));
  rmSync(profile, { recursive: true, force: true, maxRetries: 5 });
}
